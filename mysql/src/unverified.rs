//! `weft.unverified`: the tables that must be compared, and those that are known to differ.
//!
//! The table is created with the first mark. An empty channel or table name in it means all of them.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use mysql_async::{Error, Params, Value};
use weft_actors::ports::SourceError;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::unverified::{Doubt, DoubtCause, StoredDoubt};

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::install::create_if_missing;
use super::reusable_session::ReusableSession;
use super::schema::UNVERIFIED;
use super::servers::Servers;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Rows in one INSERT.
const ROWS_MAX: usize = 500;
/// The server's clock, in microseconds since 1970.
const NOW_US: &str = "CAST(UNIX_TIMESTAMP(NOW(6)) * 1000000 AS UNSIGNED)";
const OF_TABLE: &str = "instance = ? AND channel = ? AND table_schema = ? AND table_name = ?";

/// Stores the doubt for one channel, or for every channel of the instance.
pub(crate) async fn mark(
    conn: &mut Conn,
    instance: &str,
    channel: Option<&str>,
    doubt: &Doubt,
) -> Result<(), Error> {
    let row = |table| StoredDoubt {
        channel: channel.map(str::to_owned),
        table,
        cause: doubt.cause,
        since: Micros::ZERO,
        marked: Micros::ZERO,
        rows: 0,
        problem: None,
    };
    let mut rows: Vec<StoredDoubt> = doubt.tables.iter().cloned().map(Some).map(row).collect();
    if rows.is_empty() {
        rows.push(row(None));
    }
    store(conn, instance, &rows).await?;
    let tables = doubt.tables.first().map_or_else(|| "all".to_owned(), TableName::to_string);
    let (cause, more) = (doubt.cause.as_str(), rows.len() - 1);
    tracing::warn!(
        instance,
        channel,
        cause,
        tables,
        more,
        "marked tables as unverified until they have been compared"
    );
    Ok(())
}

/// Inserts the marks, or renews those that exist. A `since` of zero means now.
async fn store(conn: &mut Conn, instance: &str, doubts: &[StoredDoubt]) -> Result<(), Error> {
    conn.require_writable().await?;
    create_if_missing(conn, UNVERIFIED).await?;
    for doubts in doubts.chunks(ROWS_MAX) {
        let row = format!("(?, ?, ?, ?, ?, IFNULL(?, {NOW_US}), {NOW_US}, ?, ?)");
        let insert = format!(
            "INSERT INTO weft.unverified (instance, channel, table_schema, table_name, cause, since, marked, different, \
             problem) VALUES {} ON DUPLICATE KEY UPDATE marked = GREATEST(marked + 1, VALUES(marked)), \
             different = VALUES(different), problem = VALUES(problem)",
            vec![row; doubts.len()].join(", ")
        );
        let values = doubts.iter().flat_map(|doubt| {
            let since = Some(doubt.since.0).filter(|since| *since > 0);
            let rest: [Value; 4] =
                [doubt.cause.as_str().into(), since.into(), doubt.rows.into(), doubt.problem.clone().into()];
            key(instance, doubt).into_iter().chain(rest)
        });
        let values = Params::Positional(values.collect());
        conn.exec_drop(insert, values).await?;
    }
    Ok(())
}

/// The values of [`OF_TABLE`].
fn key(instance: &str, doubt: &StoredDoubt) -> Vec<Value> {
    let (schema, table) = doubt.table.as_ref().map_or(("", ""), |name| (&*name.schema, &*name.table));
    [instance, doubt.channel.as_deref().unwrap_or_default(), schema, table].map(Value::from).to_vec()
}

type DoubtRow = (String, String, String, String, u64, u64, u64, Option<String>);

async fn read(conn: &mut Conn, instance: String) -> Result<Vec<StoredDoubt>, Error> {
    let exists =
        "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'weft' AND TABLE_NAME = 'unverified'";
    if conn.query_first::<u8, _>(exists).await?.is_none() {
        return Ok(Vec::new());
    }
    let select = "SELECT channel, table_schema, table_name, cause, since, marked, different, problem FROM weft.unverified \
                  WHERE instance = ? ORDER BY channel, table_schema, table_name, cause";
    let rows: Vec<DoubtRow> = conn.exec(select, (instance,)).await?;
    let doubt = |(channel, schema, table, cause, since, marked, rows, problem): DoubtRow| StoredDoubt {
        channel: (!channel.is_empty()).then_some(channel),
        table: (!table.is_empty()).then(|| TableName::new(schema, table)),
        cause: DoubtCause::named(&cause),
        since: Micros(since),
        marked: Micros(marked),
        rows,
        problem,
    };
    Ok(rows.into_iter().map(doubt).collect())
}

/// The marks of one instance, on a session of their own.
#[derive(Debug)]
pub struct DoubtStore {
    instance: String,
    session: ReusableSession,
}

impl DoubtStore {
    /// Does not connect yet.
    pub fn new(instance: &str, servers: Arc<Servers>) -> DoubtStore {
        DoubtStore { instance: instance.to_owned(), session: ReusableSession::new(servers, TIMEOUT) }
    }

    /// # Errors
    /// This and the following methods fail if the server does not respond, or rejects a statement.
    pub async fn read(&self) -> Result<Vec<StoredDoubt>, SourceError> {
        self.session.run("reading weft.unverified", |conn| read(conn, self.instance.clone()).boxed()).await
    }

    /// Inserts the marks, or renews those that exist. A `since` of zero means now.
    pub async fn store(&self, doubts: &[StoredDoubt]) -> Result<(), SourceError> {
        let stored = self.session.run("writing weft.unverified", |conn| {
            let (instance, doubts) = (self.instance.clone(), doubts.to_vec());
            async move { store(conn, &instance, &doubts).await }.boxed()
        });
        stored.await
    }

    /// Deletes the mark, unless it was renewed after it had been read.
    pub async fn clear(&self, doubt: &StoredDoubt) -> Result<(), SourceError> {
        // A cause from a later release is read as `Unknown`, which is not its name in the table.
        let cause = Some(doubt.cause).filter(|cause| *cause != DoubtCause::Unknown).map(DoubtCause::as_str);
        self.delete(doubt, "marked = ? AND cause = IFNULL(?, cause)", [doubt.marked.0.into(), cause.into()])
            .await
    }

    /// Deletes the mark, unless it was renewed within this time.
    pub async fn clear_if_older(&self, doubt: &StoredDoubt, age: Duration) -> Result<(), SourceError> {
        let values = [(age.as_micros() as u64).into(), doubt.cause.as_str().into()];
        self.delete(doubt, &format!("marked + ? < {NOW_US} AND cause = ?"), values).await
    }

    async fn delete(&self, doubt: &StoredDoubt, only_if: &str, more: [Value; 2]) -> Result<(), SourceError> {
        let delete = format!("DELETE FROM weft.unverified WHERE {OF_TABLE} AND {only_if}");
        let values = [key(&self.instance, doubt), more.to_vec()].concat();
        let deleted = self.session.run("clearing a row of weft.unverified", |conn| {
            let (delete, values) = (delete.clone(), Params::Positional(values.clone()));
            async move {
                conn.require_writable().await?;
                conn.exec_drop(delete, values).await
            }
            .boxed()
        });
        deleted.await
    }
}
