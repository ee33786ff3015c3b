//! Lists and searches the conflict log, `weft.conflict`, for display to operators.

use std::collections::BTreeMap;

use mysql_async::{Error, Params, Row as SqlRow, Value};
use weft_actors::ports::TargetError;
use weft_actors::resolver::ports::OpenCase;
use weft_core::apply::applier::merge::MergeAccount;
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::Row;
use weft_core::transport::filter::verdict::Verdict;

use super::{ServerConflicts, failed, find, keep, limited};
use crate::apply::deferred::DeferredStatements;
use crate::apply::discards::DISCARDED;
use crate::apply::{TargetOptions, sql};
use crate::checked_query::CheckedQuery;
use crate::schema::UNKNOWN_COLUMN;

/// A row that is longer as JSON, in bytes, is not shown.
const SHOWN_BYTES_MAX: u64 = 64 << 10;

/// Which conflicts are read.
#[derive(Debug, Clone, Default)]
pub struct ConflictSelection {
    pub channel: Option<String>,
    /// `schema.table`, or the table's name alone.
    pub table: Option<String>,
    /// A value that one of the rows has in some column, such as the primary key's. Or a key as it is printed: `id = 7`.
    pub value: Option<String>,
    /// Only those with a smaller id.
    pub before: Option<u64>,
    /// The maximum number of conflicts to return, the newest first.
    pub limit: u32,
}

/// One entry of the conflict log.
#[derive(Debug, Clone, PartialEq)]
pub struct ConflictEntry {
    pub id: u64,
    /// Microseconds since 1970.
    pub at_us: u64,
    pub channel: String,
    /// Full name of the instance that the channel reads from.
    pub source: String,
    pub scn: String,
    /// `None` if the entry is a note.
    pub table: Option<TableName>,
    /// The names of the primary key's columns. Empty if the losing row cannot be restored.
    pub key: Vec<String>,
    pub incoming: RecordedSide,
    pub local: RecordedSide,
    pub verdict: String,
    /// The row was skipped. It did not conflict with another row, and cannot be restored.
    pub is_discarded: bool,
    pub ruling: Option<String>,
    pub ruled_by: Option<String>,
    /// `inserts`: both rows were inserted; `loss`: a merge did not keep every write.
    pub kind: Option<String>,
    pub merged: Option<MergeAccount>,
    /// The winning row, if the losing one was saved. It lets the caller check whether the winner is still the
    /// current row.
    pub winner: Option<RecordedWinner>,
    /// Describes a skip or rewind by an operator. Such an entry has no rows.
    pub note: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct RecordedWinner {
    pub case: OpenCase,
    pub version: Version,
    pub side: RecordedSide,
}

#[derive(Debug, Clone, PartialEq)]
pub struct RecordedSide {
    /// `None` if there is no row, or it is too long to be shown.
    pub row: Option<Row>,
    pub is_long: bool,
    pub time_us: Option<u64>,
    pub origin: Option<InstanceId>,
}

/// The row that a table currently has for some key, if any.
#[derive(Debug, Clone, PartialEq)]
pub struct CurrentRow(Option<Row>);

impl CurrentRow {
    /// Whether it is the recorded row; None if that was too long to be read.
    pub fn equals(&self, side: &RecordedSide) -> Option<bool> {
        (!side.is_long).then(|| self.0 == side.row)
    }
}

impl ServerConflicts {
    /// Returns the recorded conflicts, the newest first. They include evictions, harmless differences, and
    /// changes that an operator skipped.
    ///
    /// # Errors
    /// The instance does not respond.
    pub async fn log(&self, wanted: &ConflictSelection) -> Result<Vec<ConflictEntry>, TargetError> {
        let options = self.options()?;
        limited(&options, self.read_log(&options, wanted)).await
    }

    /// Counts the conflicts that were recorded in the last 24 hours, by channel.
    ///
    /// # Errors
    /// The instance does not respond.
    pub async fn count_of_last_day(&self) -> Result<BTreeMap<String, u64>, TargetError> {
        let options = self.options()?;
        let counting = async {
            let mut pooled = self.session(&options).await?;
            let query = "SELECT channel, COUNT(*) FROM weft.conflict WHERE at > NOW() - INTERVAL 1 DAY AND \
                         table_name <> '' AND verdict NOT IN ('discarded', 'repaired') GROUP BY channel";
            let counts: Vec<(String, u64)> =
                pooled.conn.query(query).await.map_err(|error| failed(&options, &error))?;
            // The result is complete, so an error in disconnecting does not matter.
            let _ = pooled.conn.disconnect().await;
            Ok(counts.into_iter().collect())
        };
        limited(&options, counting).await
    }

    /// Reads the row that has the winner's key now, without locking it. None if that cannot be told, for example because
    /// the table is gone.
    ///
    /// # Errors
    /// The instance does not answer.
    pub async fn current_row(&self, winner: &RecordedWinner) -> Result<Option<CurrentRow>, TargetError> {
        let options = self.options()?;
        let reading = async {
            let mut pooled = self.session(&options).await?;
            let deferred = &mut DeferredStatements::default();
            let found =
                find(&options, &mut pooled.conn, deferred, &self.shapes, &winner.case, sql::read).await;
            pooled.conn.query_drop("ROLLBACK").await.map_err(|error| failed(&options, &error))?;
            keep(&self.idle, pooled);
            Ok(found.ok().map(|(_, row)| CurrentRow(row)))
        };
        limited(&options, reading).await
    }

    /// The columns of a table's primary key, for entries that were recorded without them.
    ///
    /// # Errors
    /// The instance does not answer.
    pub async fn primary_key(&self, table: &TableName) -> Result<Vec<String>, TargetError> {
        let options = self.options()?;
        let reading = async {
            let mut pooled = self.session(&options).await?;
            let query = "SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? \
                         AND COLUMN_KEY = 'PRI' ORDER BY ORDINAL_POSITION";
            let names = (table.schema.to_string(), table.table.to_string());
            let columns = pooled.conn.exec(query, names).await.map_err(|error| failed(&options, &error))?;
            keep(&self.idle, pooled);
            Ok(columns)
        };
        limited(&options, reading).await
    }

    async fn read_log(
        &self,
        options: &TargetOptions,
        wanted: &ConflictSelection,
    ) -> Result<Vec<ConflictEntry>, TargetError> {
        let mut pooled = self.session(options).await?;
        let (conditions, mut values) = conditions(wanted);
        values.push(wanted.limit.into());
        let shown = |name: &str| format!("IF(LENGTH({name}) <= {SHOWN_BYTES_MAX}, {name}, NULL) `{name}`");
        let query = |kind: &str| {
            format!(
                "SELECT id, CAST(UNIX_TIMESTAMP(at) * 1000000 AS UNSIGNED) at, channel, source, scn, table_schema, \
             table_name, {}, {}, incoming IS NOT NULL has_incoming, local IS NOT NULL has_local, incoming_time, \
             incoming_origin, local_time, local_origin, verdict, ruling, ruled_by, row_key, key_hash, {kind} FROM \
             weft.conflict WHERE {conditions} ORDER BY id DESC LIMIT ?",
                shown("incoming"),
                shown("local")
            )
        };
        let mut found: Result<Vec<SqlRow>, Error> =
            pooled.conn.exec(query("kind, merged"), Params::Positional(values.clone())).await;
        // The table may come from an earlier release, and lack the newer columns.
        for earlier in ["kind", "NULL kind"] {
            if matches!(&found, Err(Error::Server(error)) if error.code == UNKNOWN_COLUMN) {
                found = pooled.conn.exec(query(earlier), Params::Positional(values.clone())).await;
            }
        }
        let rows = found.map_err(|error| failed(options, &error))?;
        keep(&self.idle, pooled);
        Ok(rows.iter().map(recorded).collect())
    }
}

/// What follows WHERE, and its values.
fn conditions(wanted: &ConflictSelection) -> (String, Vec<Value>) {
    let mut conditions = vec!["TRUE".to_owned()];
    let mut values: Vec<Value> = Vec::new();
    if let Some(channel) = &wanted.channel {
        conditions.push("channel = ?".to_owned());
        values.push(channel.into());
    }
    if let Some(table) = &wanted.table {
        // A skipped statement is recorded as a note, which may name the table without its schema.
        let in_note = "table_name = '' AND incoming REGEXP ?";
        conditions.push(format!("(? IN (table_name, CONCAT(table_schema, '.', table_name)) OR {in_note})"));
        let name = table.split_once('.').map_or(table.as_str(), |(_, name)| name);
        values.extend([Value::from(table), Value::from(word_pattern(name))]);
    }
    if let Some(value) = &wanted.value {
        let rows = ["incoming", "local"].map(|row| row_condition(row, value, &mut values)).join(" OR ");
        // Notes have plain text instead of rows, and MySQL's JSON functions fail on that.
        conditions.push(format!("CASE table_name WHEN '' THEN FALSE ELSE {rows} END"));
    }
    if let Some(before) = wanted.before {
        conditions.push("id < ?".to_owned());
        values.push(before.into());
    }
    (conditions.join(" AND "), values)
}

/// A regular expression that finds the name where it is not part of a longer one.
fn word_pattern(name: &str) -> String {
    let escaped =
        name.chars().map(|c| if c.is_ascii_punctuation() { format!("\\{c}") } else { c.to_string() });
    format!("(^|[^[:alnum:]_]){}([^[:alnum:]_]|$)", String::from_iter(escaped))
}

/// The condition that the JSON in the column `row` has the value, or has the key that the value spells out.
fn row_condition(row: &str, value: &str, values: &mut Vec<Value>) -> String {
    // JSON_SEARCH takes a LIKE pattern.
    values.push(value.replace('\\', "\\\\").replace('%', "\\%").replace('_', "\\_").into());
    let anywhere = format!("JSON_SEARCH({row}, 'one', ?) IS NOT NULL");
    let mut key: Row = Row::new();
    let mut column = "";
    for part in value.split(", ") {
        if let Some((name, text)) = part.split_once(" = ") {
            column = name;
            key.insert(name.to_owned(), Some(text.to_owned()));
        } else if let Some(Some(text)) = key.get_mut(column) {
            // The comma was part of the previous value.
            text.extend([", ", part]);
        } else {
            return anywhere;
        }
    }
    values.push(serde_json::json!(key).to_string().into());
    format!("{anywhere} OR JSON_CONTAINS({row}, ?)")
}

fn recorded(row: &SqlRow) -> ConflictEntry {
    let text = |name: &str| row.get_opt::<Option<String>, _>(name)?.ok()?;
    let number = |name: &str| row.get_opt::<Option<u64>, _>(name)?.ok()?;
    let table = text("table_name").filter(|table| !table.is_empty());
    let side = |name: &str| {
        let row = text(name).filter(|_| table.is_some()).and_then(|text| serde_json::from_str(&text).ok());
        RecordedSide {
            is_long: table.is_some() && row.is_none() && number(&format!("has_{name}")) == Some(1),
            row,
            time_us: number(&format!("{name}_time")),
            origin: number(&format!("{name}_origin")).and_then(|id| u32::try_from(id).ok()).map(InstanceId),
        }
    };
    let key: Option<Vec<(String, String)>> =
        text("row_key").and_then(|text| serde_json::from_str(&text).ok());
    let is_discarded = text("verdict").as_deref() == Some(DISCARDED);
    let discarded_key: Option<Row> =
        text("row_key").filter(|_| is_discarded).and_then(|text| serde_json::from_str(&text).ok());
    let winner = || {
        let has_incoming_won = text("verdict")? == Verdict::IncomingWon.as_str();
        let side = side(if has_incoming_won { "incoming" } else { "local" });
        let case = OpenCase {
            key: KeyHash(u128::from_str_radix(&text("key_hash")?, 16).ok()?),
            channel: text("channel")?,
            table: TableName::new(text("table_schema")?, text("table_name")?),
            row_key: key.clone()?,
        };
        Some(RecordedWinner { case, version: Version::new(Micros(side.time_us?), side.origin?), side })
    };
    ConflictEntry {
        winner: winner(),
        id: number("id").unwrap_or_default(),
        at_us: number("at").unwrap_or_default(),
        channel: text("channel").unwrap_or_default(),
        source: text("source").unwrap_or_default(),
        scn: text("scn").unwrap_or_default(),
        table: table.clone().map(|table| TableName::new(text("table_schema").unwrap_or_default(), table)),
        note: table.is_none().then(|| text("incoming").unwrap_or_default()),
        key: match discarded_key {
            Some(key) => key.into_keys().collect(),
            None => key.into_iter().flatten().map(|(name, _)| name).collect(),
        },
        is_discarded,
        incoming: side("incoming"),
        local: side("local"),
        verdict: text("verdict").unwrap_or_default(),
        ruling: text("ruling"),
        ruled_by: text("ruled_by"),
        kind: text("kind"),
        merged: text("merged").and_then(|text| serde_json::from_str(&text).ok()),
    }
}
