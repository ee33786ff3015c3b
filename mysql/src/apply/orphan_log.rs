//! `weft.orphan`: the rows that arrived without their parents, and the statements that [settle](weft_core::transport::cascade::settle) them.

use std::collections::HashMap;
use std::sync::Arc;

use mysql_async::Error;
use weft_core::capture::ledger::compensations::room_mark;
use weft_core::common::catalog::{TableVersion, is_same_column};
use weft_core::common::instance::InstanceId;
use weft_core::common::tables::{TableName, quote};
use weft_core::transport::cascade::{CascadeGraph, CascadeKey, OrphanProblem, ReferentialAction};
use weft_core::transport::filter::resolver::Row;
use weft_core::transport::filter::verdict::Verdict;

use super::json;
use super::shape::present_table;
use super::sql::text_literal;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{ConnectError, SessionRole, connect};
use crate::heartbeat::log_mark_on;
use crate::install::create_if_missing;
use crate::schema::ORPHAN;
use crate::servers::Servers;

/// The row of `weft.heartbeat` that says that corrections have begun. No instance can have this name.
const BEGUN: &str = "/corrections";
/// Records that are read at once.
const RECORDS_MAX: u64 = 500;
/// InnoDB cascades through no more levels.
const DEPTH_MAX: usize = 15;
/// `ER_ROW_IS_REFERENCED` and `ER_NO_REFERENCED_ROW`, in both of their forms.
pub(super) const BREAKS_FOREIGN_KEY: [u16; 4] = [1216, 1217, 1451, 1452];
/// The SQLSTATE with which a trigger refuses a change.
const SIGNALLED: &str = "45000";

#[derive(Debug, Clone)]
pub struct OrphanRecord {
    pub id: u64,
    pub table: TableName,
    pub foreign_key: String,
    /// The columns of the primary key and of the foreign key, as JSON.
    pub row: String,
    problem: Option<String>,
    key_hash: String,
    noted: u64,
}

/// A recorded row that still exists.
#[derive(Debug)]
pub struct RecordedRow {
    pub key: Arc<CascadeKey>,
    /// The values of the missing parent. `None` if the parent exists, or the row references none.
    pub missing_parent: Option<Vec<ReferencedValue>>,
    /// The SQL condition that finds the row.
    condition: String,
}

/// What a row needs in one column of its parent.
#[derive(Debug)]
pub struct ReferencedValue {
    pub column: String,
    /// The value as SQL, and as the conflict log shows it.
    pub literal: String,
    text: String,
}

/// The records of one channel at an instance's primary, on a session that checks foreign keys.
pub struct OrphanLog {
    conn: Conn,
    channel: String,
    instance: String,
    /// The definitions of the tables of the records that were read last. `None` if a table does not exist.
    tables: HashMap<TableName, Option<TableVersion>>,
}

/// The SQL condition that the row `t` references a missing parent. It waits for any transaction that is
/// deleting that parent.
pub(super) fn lacks_parent(key: &CascadeKey) -> String {
    let pairs =
        || key.columns.iter().zip(&key.parent_columns).map(|(own, parent)| (quote(own), quote(parent)));
    let refers = Vec::from_iter(pairs().map(|(own, _)| format!("t.{own} IS NOT NULL"))).join(" AND ");
    let equal = Vec::from_iter(pairs().map(|(own, parent)| format!("p.{parent}=t.{own}"))).join(" AND ");
    format!(
        "{refers} AND NOT EXISTS(SELECT 1 FROM {} p WHERE {equal} LOCK IN SHARE MODE)",
        key.parent.quoted()
    )
}

/// Whether a two-way channel keeps the foreign keys of this instance intact, or has done so.
pub(super) async fn has_begun_corrections(conn: &mut Conn) -> Result<bool, Error> {
    let select = "SELECT 1 FROM weft.heartbeat WHERE instance = ?";
    Ok(conn.exec_first::<u8, _, _>(select, (BEGUN,)).await?.is_some())
}

/// Creates the table, and stores that corrections have begun.
pub(super) async fn begin(conn: &mut Conn) -> Result<(), Error> {
    create_if_missing(conn, ORPHAN).await?;
    conn.exec_drop("INSERT IGNORE INTO weft.heartbeat (instance, written, node) VALUES (?, 0, '')", (BEGUN,))
        .await
}

impl OrphanRecord {
    pub fn has(&self, problem: OrphanProblem) -> bool {
        self.problem.as_deref() == Some(problem.as_str())
    }
}

impl OrphanLog {
    /// # Errors
    /// This and the following methods fail if the server does not respond, or rejects a statement. The log
    /// must not be used again then.
    pub async fn open(servers: &Servers, instance: &str, channel: &str) -> Result<OrphanLog, ConnectError> {
        let conn = connect(&servers.for_writing(servers.primary().endpoint), SessionRole::Apply).await?;
        Ok(OrphanLog {
            conn,
            channel: channel.to_owned(),
            instance: instance.to_owned(),
            tables: HashMap::new(),
        })
    }

    /// The next records after this id.
    pub async fn read(&mut self, after: u64) -> Result<Vec<OrphanRecord>, Error> {
        type RecordFields = (u64, String, String, String, String, Option<String>, String, u64);
        self.tables.clear();
        let select = "SELECT id, table_schema, table_name, foreign_key, row_json, problem, key_hash, noted \
                      FROM weft.orphan WHERE channel = ? AND id > ? ORDER BY id LIMIT ?";
        let rows: Vec<RecordFields> =
            self.conn.exec(select, (self.channel.as_str(), after, RECORDS_MAX)).await?;
        let record = |(id, schema, table, foreign_key, row, problem, key_hash, noted): RecordFields| {
            let table = TableName::new(schema, table);
            OrphanRecord { id, table, foreign_key, row, problem, key_hash, noted }
        };
        Ok(rows.into_iter().map(record).collect())
    }

    /// Has the instance [leave room](room_mark) for corrections for another while.
    pub async fn leave_room(&mut self) -> Result<(), Error> {
        if self.conn.takes_writes().await? {
            log_mark_on(&mut self.conn, room_mark(InstanceId::of(&self.instance)).encode()).await?;
        }
        Ok(())
    }

    /// How many records have a problem.
    pub async fn unresolved(&mut self) -> Result<u64, Error> {
        let count = "SELECT COUNT(*) FROM weft.orphan WHERE channel = ? AND problem IS NOT NULL";
        Ok(self.conn.exec_first(count, (self.channel.as_str(),)).await?.unwrap_or(0))
    }

    /// Whether applications may write to the server. If they may not, orphans are not changed either.
    pub async fn is_open(&mut self) -> Result<bool, Error> {
        self.conn.is_open_to_applications().await
    }

    /// Finds the recorded row. Returns `None` if the row or its foreign key no longer exists.
    pub async fn find(
        &mut self,
        record: &OrphanRecord,
        graph: &CascadeGraph,
    ) -> Result<Option<RecordedRow>, Error> {
        let key = graph
            .table(&record.table)
            .and_then(|table| table.own.iter().find(|key| key.name == record.foreign_key));
        let Some(key) = key else { return Ok(None) };
        if !self.tables.contains_key(&record.table) {
            let table = present_table(&mut self.conn, &record.table).await?;
            self.tables.insert(record.table.clone(), table);
        }
        let Some(table) = &self.tables[&record.table] else { return Ok(None) };
        let row: Row = serde_json::from_str(&record.row).unwrap_or_default();
        let equal = table.primary_key.iter().map(|at| {
            let column = &table.columns[usize::from(*at)];
            Some(format!(
                "{}={}",
                quote(&column.name),
                json::literal_of(column, value_of(&row, &column.name)?)?
            ))
        });
        let Some(equal) = equal.collect::<Option<Vec<String>>>().filter(|equal| !equal.is_empty()) else {
            return Ok(None);
        };
        let columns = key.columns.iter().filter_map(|name| table.column(name)).map(|at| &table.columns[at]);
        let (condition, values) = (equal.join(" AND "), json::of_columns(columns));
        let select = format!(
            "SELECT IF({},{values},NULL) FROM {} t WHERE {condition}",
            lacks_parent(key),
            record.table.quoted()
        );
        let Some(found) = self.conn.query_first::<Option<String>, _>(select).await? else { return Ok(None) };
        let missing_parent = found.map(|values| {
            let values: Row = serde_json::from_str(&values).unwrap_or_default();
            let referenced = |(parent, own): (&String, &String)| {
                let text = value_of(&values, own).unwrap_or_default().to_owned();
                let literal = table.column(own).and_then(|at| json::literal_of(&table.columns[at], &text));
                ReferencedValue {
                    column: parent.clone(),
                    text,
                    literal: literal.unwrap_or_else(|| "NULL".to_owned()),
                }
            };
            key.parent_columns.iter().zip(&key.columns).map(referenced).collect()
        });
        Ok(Some(RecordedRow { key: Arc::clone(key), missing_parent, condition }))
    }

    /// Whether the conflict log has an evicted row of the table that may have had these values.
    pub async fn was_evicted(
        &mut self,
        table: &TableName,
        values: &[ReferencedValue],
    ) -> Result<bool, Error> {
        let select = "SELECT IF(verdict = ?, incoming, local) FROM weft.conflict WHERE verdict IN (?, ?) AND \
                      LOWER(table_schema) = LOWER(?) AND LOWER(table_name) = LOWER(?)";
        let [incoming, local] = [Verdict::IncomingEvicted, Verdict::LocalEvicted].map(Verdict::as_str);
        let rows: Vec<Option<String>> =
            self.conn.exec(select, (incoming, incoming, local, &*table.schema, &*table.table)).await?;
        // Ignores case and trailing spaces, as most collations do.
        let loosely = |text: Option<&str>| text.map(|text| text.trim_end().to_lowercase());
        let has_values = |row: Row| {
            values.iter().all(|one| loosely(value_of(&row, &one.column)) == loosely(Some(&one.text)))
        };
        Ok(rows.iter().flatten().filter_map(|row| serde_json::from_str::<Row>(row).ok()).any(has_values))
    }

    /// Deletes the record, unless its row was found without a parent again since it was read. Returns whether it did.
    pub async fn forget(&mut self, record: &OrphanRecord) -> Result<bool, Error> {
        self.conn.require_writable().await?;
        self.conn
            .exec_drop("DELETE FROM weft.orphan WHERE id = ? AND noted = ?", (record.id, record.noted))
            .await?;
        Ok(self.conn.affected_rows() == 1)
    }

    pub async fn alert(&mut self, record: &OrphanRecord, problem: OrphanProblem) -> Result<(), Error> {
        self.conn.require_writable().await?;
        let update = "UPDATE weft.orphan SET problem = ? WHERE id = ? AND noted = ?";
        self.conn.exec_drop(update, (problem.as_str(), record.id, record.noted)).await
    }

    /// Carries out the action if the row is still an orphan, and puts what that changes into the conflict log. False: a foreign
    /// key or a trigger forbids it.
    pub async fn act(
        &mut self,
        record: &OrphanRecord,
        row: &RecordedRow,
        action: ReferentialAction,
        graph: &CascadeGraph,
    ) -> Result<bool, Error> {
        self.conn.query_drop("SET SESSION foreign_key_checks = 1, innodb_lock_wait_timeout = 5").await?;
        self.conn.query_drop("START TRANSACTION").await?;
        let acted = self.act_in_transaction(record, row, action, graph).await;
        self.conn.query_drop(if acted.is_ok() { "COMMIT" } else { "ROLLBACK" }).await?;
        match acted {
            Err(Error::Server(error))
                if BREAKS_FOREIGN_KEY.contains(&error.code) || error.state == SIGNALLED =>
            {
                Ok(false)
            }
            acted => acted.map(|()| true),
        }
    }

    async fn act_in_transaction(
        &mut self,
        record: &OrphanRecord,
        RecordedRow { key, condition, .. }: &RecordedRow,
        action: ReferentialAction,
        graph: &CascadeGraph,
    ) -> Result<(), Error> {
        let table = record.table.quoted();
        let lock = format!("SELECT {} FROM {table} t WHERE {condition} FOR UPDATE", lacks_parent(key));
        if self.conn.query_first::<u8, _>(lock).await? != Some(1) || !self.forget(record).await? {
            return Ok(());
        }
        if action == ReferentialAction::SetNull {
            self.record(&record.table, condition, &record.key_hash, "orphan-nulled").await?;
            let nulls =
                Vec::from_iter(key.columns.iter().map(|name| format!("{}=NULL", quote(name)))).join(",");
            return self.conn.query_drop(format!("UPDATE {table} SET {nulls} WHERE {condition}")).await;
        }
        let list = |columns: &[String]| Vec::from_iter(columns.iter().map(|name| quote(name))).join(",");
        let mut reached = vec![(record.table.clone(), condition.clone(), 0)];
        while let Some((parent, rows, depth)) = reached.pop() {
            let key_hash = if depth == 0 { record.key_hash.as_str() } else { "" };
            if !self.record(&parent, &rows, key_hash, "orphan-deleted").await? || depth == DEPTH_MAX {
                continue;
            }
            let referring = graph.table(&parent).into_iter().flat_map(|table| &table.referring);
            for key in referring.filter(|key| key.on_delete == Some(ReferentialAction::Cascade)) {
                let (columns, referenced) = (list(&key.columns), list(&key.parent_columns));
                let children =
                    format!("({columns}) IN (SELECT {referenced} FROM {} WHERE {rows})", parent.quoted());
                reached.push((key.child.clone(), children, depth + 1));
            }
        }
        self.conn.query_drop(format!("DELETE FROM {table} WHERE {condition}")).await
    }

    /// Puts the rows into the conflict log. Returns whether there are any.
    async fn record(
        &mut self,
        table: &TableName,
        condition: &str,
        key_hash: &str,
        verdict: &str,
    ) -> Result<bool, Error> {
        let Some(version) = present_table(&mut self.conn, table).await? else { return Ok(false) };
        let names = [&*self.channel, &*self.instance, &*table.schema, &*table.table, key_hash, verdict]
            .map(text_literal)
            .join(",");
        let insert = format!(
            "INSERT INTO weft.conflict (channel, source, table_schema, table_name, key_hash, verdict, scn, local) \
             SELECT {names},'',{} FROM {} t WHERE {condition}",
            json::bounded_of(&version),
            table.quoted()
        );
        self.conn.query_drop(insert).await?;
        Ok(self.conn.affected_rows() > 0)
    }
}

fn value_of<'a>(row: &'a Row, column: &str) -> Option<&'a str> {
    row.iter().find(|(name, _)| is_same_column(name, column))?.1.as_deref()
}
