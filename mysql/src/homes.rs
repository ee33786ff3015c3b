//! The home maps of an instance: `weft.home_map` has their state, `weft.home` the rows that applications lock, and
//! `weft.misrouted` the writes that were made at the wrong site.
//!
//! The claims are not in `weft.home`, because storing one must not wait for applications. Every change is one
//! transaction that locks the guard rows first, if it writes any, and then the map's row.

mod guard;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use mysql_async::{Error, Params, Value};
use weft_actors::ports::SourceError;
use weft_core::cluster::home::{
    MISROUTED_ROWS_MAX, MapChange, MisroutedKind, MisroutedWrite, SharedMap, SiteMap,
};
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::transport::filter::resolver::Ruling;

use super::checked_query::{CheckedQuery, UnexpectedResult};
use super::conn::Conn;
use super::identify::binlog_position;
use super::install::create_if_missing;
use super::reusable_session::ReusableSession;
use super::schema::homes::TABLES;
use super::servers::Servers;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Rows in one INSERT.
const ROWS_MAX: usize = 500;
/// READ COMMITTED takes no gap locks, which would block the applications of other buckets.
const BEGIN: &str = "SET SESSION innodb_lock_wait_timeout = 5; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; \
                     START TRANSACTION";
const SELECT_MAP: &str = "SELECT body FROM weft.home_map WHERE instance = ? AND map = ?";
const NO_SUCH_TABLE: u16 = 1146;

/// A map's state could not be read or changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Obstacle(String);

fn obstacle(text: impl Into<String>) -> Error {
    Error::Other(Box::new(Obstacle(text.into())))
}

/// Identifies one home map of one instance.
#[derive(Debug, Clone)]
struct MapKey {
    instance: String,
    map: String,
}

/// Reads and changes one home map of one instance.
#[derive(Debug)]
pub struct HomeStore {
    key: MapKey,
    reading: ReusableSession,
    writing: ReusableSession,
    /// Closing may wait long for applications, and must not delay the other changes.
    closing: ReusableSession,
}

impl HomeStore {
    /// Does not connect yet.
    pub fn new(instance: &str, map: &str, servers: &Arc<Servers>) -> HomeStore {
        let session = || ReusableSession::new(servers.clone(), TIMEOUT);
        let key = MapKey { instance: instance.to_owned(), map: map.to_owned() };
        HomeStore { key, reading: session(), writing: session(), closing: session() }
    }

    /// Returns `None` if the instance has not stored the map yet.
    ///
    /// # Errors
    /// This and the following methods fail if the server does not respond, or rejects a statement.
    pub async fn read(&self) -> Result<Option<SiteMap>, SourceError> {
        let read = self.reading.run("reading weft.home_map", |conn| {
            let key = self.key.clone();
            async move { unless_missing(read(conn, &key, SELECT_MAP).await) }.boxed()
        });
        read.await
    }

    /// Stores the map for the first time, unless another node has done so.
    pub async fn create(&self, site: &str, shared: &SharedMap) -> Result<(), SourceError> {
        let created = self.writing.run("storing a new home map", |conn| {
            create(conn, self.key.clone(), site.to_owned(), shared.clone()).boxed()
        });
        created.await
    }

    /// Makes the change and lists the writes, in one transaction. Returns the kinds of those that were not listed before.
    pub async fn change(
        &self,
        change: &MapChange,
        found: &[MisroutedWrite],
    ) -> Result<Vec<(MisroutedKind, u64)>, SourceError> {
        let (session, what) = match change {
            MapChange::Close(_) => (&self.closing, "closing buckets in weft.home"),
            _ => (&self.writing, "writing weft.home_map"),
        };
        session.run(what, |conn| apply(conn, self.key.clone(), change.clone(), found.to_vec()).boxed()).await
    }

    /// The listed writes, the newest first.
    pub async fn misrouted(&self, limit: usize) -> Result<Vec<MisroutedWrite>, SourceError> {
        let listed = self.reading.run("reading weft.misrouted", |conn| {
            let key = self.key.clone();
            async move { unless_missing(list(conn, key, limit).await) }.boxed()
        });
        listed.await
    }

    /// The greatest id up to `at_most` of the open conflicts of these tables.
    pub async fn newest_open_conflict(
        &self,
        tables: &[TableName],
        at_most: u64,
    ) -> Result<Option<u64>, SourceError> {
        let select = format!(
            "SELECT MAX(id) FROM weft.conflict WHERE ruling = ? AND id <= ? AND ({})",
            vec!["(table_schema = ? AND table_name = ?)"; tables.len()].join(" OR ")
        );
        let names = tables.iter().flat_map(|name| [name.schema.as_str(), name.table.as_str()]);
        let mut values = vec![Value::from(Ruling::Open.as_str()), Value::from(at_most)];
        values.extend(names.map(Value::from));
        let newest = self.reading.run("reading the open conflicts", |conn| {
            let (select, values) = (select.clone(), Params::Positional(values.clone()));
            async move { conn.exec_first::<Option<u64>, _, _>(select, values).await }.boxed()
        });
        Ok(newest.await?.flatten())
    }
}

/// The tables are created with the first map.
fn unless_missing<T: Default>(result: Result<T, Error>) -> Result<T, Error> {
    match result {
        Err(Error::Server(error)) if error.code == NO_SUCH_TABLE => Ok(T::default()),
        result => result,
    }
}

async fn read(conn: &mut Conn, key: &MapKey, select: &str) -> Result<Option<SiteMap>, Error> {
    let body: Option<String> = conn.exec_first(select, (&key.instance, &key.map)).await?;
    let unreadable = |error| obstacle(format!("the stored home map {} cannot be read: {error}", key.map));
    body.map(|body| serde_json::from_str::<SiteMap>(&body).map_err(unreadable)).transpose()
}

fn body_of(map: &SiteMap) -> String {
    serde_json::to_string(map).expect("plain data is always JSON")
}

/// The SCN of the binlog's end. It does not depend on how far capture has read.
async fn position(conn: &mut Conn, instance: &str) -> Result<Scn, Error> {
    let select = "SELECT epoch FROM weft.capture WHERE instance = ? AND server_id = @@GLOBAL.server_id";
    let epoch: Option<u32> = conn.exec_first(select, (instance,)).await?;
    let end = binlog_position(conn).await?.and_then(|(file, offset)| LogPosition::in_file(&file, offset));
    match epoch.zip(end) {
        Some((epoch, LogPosition { log_index, log_pos })) => Ok(Scn { epoch, log_index, log_pos, row: 0 }),
        None => Err(obstacle(format!("Weft has not started to capture this server of {instance} yet"))),
    }
}

async fn create(conn: &mut Conn, key: MapKey, site: String, shared: SharedMap) -> Result<(), Error> {
    if conn.is_galera() {
        return Err(obstacle(format!(
            "{} is a Galera cluster, where locks on weft.home hold on one node only. Remove the home map {}",
            key.instance, key.map
        )));
    }
    conn.require_writable().await?;
    position(conn, &key.instance).await?;
    for table in TABLES {
        create_if_missing(conn, table).await?;
    }
    conn.query_drop(BEGIN).await?;
    let map = SiteMap::new(&site, shared, position(conn, &key.instance).await?);
    let insert = "INSERT IGNORE INTO weft.home_map (instance, map, body) VALUES (?, ?, ?)";
    conn.exec_drop(insert, (&key.instance, &key.map, body_of(&map))).await?;
    if conn.affected_rows() == 1 {
        guard::create(conn, &key.map, map.shared.rule.buckets(), &map.writable).await?;
    }
    conn.query_drop("COMMIT").await
}

/// After an error the session is dropped, which rolls the transaction back.
async fn apply(
    conn: &mut Conn,
    key: MapKey,
    change: MapChange,
    found: Vec<MisroutedWrite>,
) -> Result<Vec<(MisroutedKind, u64)>, Error> {
    let missing = || obstacle(format!("the home map {} is not stored", key.map));
    conn.require_writable().await?;
    conn.query_drop(BEGIN).await?;
    let guard_rows = read(conn, &key, SELECT_MAP).await?.ok_or_else(missing)?.guard_rows(&change);
    if let Some((buckets, is_writable)) = &guard_rows {
        guard::set(conn, &key.map, buckets, *is_writable).await?;
    }
    let stored = read(conn, &key, &format!("{SELECT_MAP} FOR UPDATE")).await?.ok_or_else(missing)?;
    if stored.guard_rows(&change) != guard_rows {
        return Err(obstacle("the map changed at the same time, so Weft tries again"));
    }
    let mut map = stored.clone();
    map.apply(&change, position(conn, &key.instance).await?);
    if map != stored {
        let update = "UPDATE weft.home_map SET body = ? WHERE instance = ? AND map = ?";
        conn.exec_drop(update, (body_of(&map), &key.instance, &key.map)).await?;
    }
    let listed = insert(conn, &key, &found).await?;
    conn.query_drop("COMMIT").await?;
    Ok(listed)
}

/// Lists the writes that are not listed yet, and deletes the oldest beyond the limit.
async fn insert(
    conn: &mut Conn,
    key: &MapKey,
    found: &[MisroutedWrite],
) -> Result<Vec<(MisroutedKind, u64)>, Error> {
    let mut listed = Vec::new();
    for kind in MisroutedKind::ALL {
        let writes: Vec<&MisroutedWrite> = found.iter().filter(|write| write.kind == kind).collect();
        for chunk in writes.chunks(ROWS_MAX) {
            let insert = format!(
                "INSERT IGNORE INTO weft.misrouted (instance, map, scn, committed, table_schema, table_name, row_key, \
                 bucket, kind) VALUES {}",
                vec!["(?, ?, ?, ?, ?, ?, ?, ?, ?)"; chunk.len()].join(", ")
            );
            let values: Vec<Value> = chunk.iter().flat_map(|write| values_of(key, write)).collect();
            conn.exec_drop(insert, Params::Positional(values)).await?;
            listed.push((kind, conn.affected_rows()));
        }
    }
    if !listed.is_empty() {
        let select = format!(
            "SELECT scn FROM weft.misrouted WHERE instance = ? AND map = ? ORDER BY scn DESC LIMIT 1 OFFSET \
             {MISROUTED_ROWS_MAX}"
        );
        if let Some(scn) = conn.exec_first::<String, _, _>(select, (&key.instance, &key.map)).await? {
            let delete = "DELETE FROM weft.misrouted WHERE instance = ? AND map = ? AND scn <= ?";
            conn.exec_drop(delete, (&key.instance, &key.map, scn)).await?;
        }
    }
    Ok(listed)
}

fn values_of(key: &MapKey, write: &MisroutedWrite) -> [Value; 9] {
    [
        key.instance.as_str().into(),
        key.map.as_str().into(),
        write.scn.to_string().into(),
        write.committed.0.into(),
        write.table.schema.as_str().into(),
        write.table.table.as_str().into(),
        write.key.as_str().into(),
        write.bucket.into(),
        write.kind.as_str().into(),
    ]
}

type MisroutedRow = (String, u64, String, String, String, Option<u16>, String);

async fn list(conn: &mut Conn, key: MapKey, limit: usize) -> Result<Vec<MisroutedWrite>, Error> {
    let select = "SELECT scn, committed, table_schema, table_name, row_key, bucket, kind FROM weft.misrouted WHERE \
                  instance = ? AND map = ? ORDER BY scn DESC LIMIT ?";
    let rows: Vec<MisroutedRow> = conn.exec(select, (key.instance, key.map, limit as u64)).await?;
    let write = |(scn, committed, schema, table, key, bucket, kind): MisroutedRow| {
        let known = MisroutedKind::ALL.into_iter().find(|known| known.as_str() == kind);
        let Some((scn, kind)) = scn.parse::<Scn>().ok().zip(known) else {
            return Err(Error::Other(Box::new(UnexpectedResult::new(
                format!("{scn:?} and {kind:?}"),
                select,
            ))));
        };
        let (committed, table) = (Micros(committed), TableName::new(schema, table));
        Ok(MisroutedWrite { scn, committed, table, key, bucket, kind })
    };
    rows.into_iter().map(write).collect()
}
