//! Writes and trims the conflict log, `weft.conflict`. A conflict is recorded in the transaction that
//! resolves it, so the log shows only what was committed.

use mysql_async::{Error, Value as Sql};
use weft_core::apply::applier::compensation_versions::is_relayed_compensation;
use weft_core::apply::applier::merge::MergeAccount;
use weft_core::apply::applier::step::ConflictRecord;
use weft_core::capture::binlog::value::Value;
use weft_core::common::catalog::TableVersion;
use weft_core::transport::filter::resolver::{Row, Ruling, StoredColumns};
use weft_core::transport::filter::verdict::Verdict;

use super::TargetSession;
use super::find::{self, RowRead};
use super::orphans::EvictedRow;
use crate::apply::errors::StepFailure;
use crate::apply::operator_log::{REWOUND, SKIPPED};
use crate::apply::{json, row_literals, values};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::schema::UNKNOWN_COLUMN;

/// Kind of a conflict of two rows that were both inserted.
const OF_INSERTS: &str = "inserts";
/// Kind of a merge that did not keep every write.
const WITH_LOSS: &str = "loss";
/// Columns of an inserted conflict.
const COLUMNS: [&str; WIDTH] = [
    "channel",
    "source",
    "scn",
    "table_schema",
    "table_name",
    "key_hash",
    "incoming",
    "local",
    "incoming_time",
    "incoming_origin",
    "local_time",
    "local_origin",
    "verdict",
    "base_time",
    "base_origin",
    "ruling",
    "row_key",
    "loser",
    "kind",
    "merged",
];
const WIDTH: usize = 20;
/// The number of columns that exist even if the account could not add the newer ones.
const NEEDED: usize = 18;
/// The maximum number of conflicts in one statement.
const RECORDS_MAX: usize = 100;
/// Room for a record's numbers, and for the lengths of its texts.
const RECORD_SLACK_BYTES: usize = 1 << 10;
/// For a larger statement, the driver sends each value separately, so a packet need only hold the longest.
const SENT_TOGETHER_BYTES_MAX: usize = 1 << 24;
/// A session trims the log after writing `TRIM_EVERY` records, and deletes at most `TRIM_ROWS` at a time.
const TRIM_EVERY: u64 = 500;
const TRIM_ROWS: u64 = 2_000;
/// With the merge rule, conflicts that lost a write are kept this many times as long as others.
const LOSSES_KEPT_TIMES: u64 = 10;
/// Harmless merges are trimmed within a range of this many ids, which is more than all sessions write between
/// two trims.
const HARMLESS_LOOKED_AT: u64 = 20_000;

/// Inserts the records.
pub(super) async fn record(
    session: &mut TargetSession,
    records: &[ConflictRecord],
) -> Result<(), StepFailure> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for record in records {
        let moments = moments_here(session, record).await?;
        let row = fields(session, record, moments)?;
        let lengths = row.iter().map(|field| if let Sql::Bytes(text) = field { text.len() } else { 0 });
        let (length, longest) = (lengths.clone().sum::<usize>(), lengths.max().unwrap_or_default());
        let packet = if length > SENT_TOGETHER_BYTES_MAX { longest } else { length };
        if packet + RECORD_SLACK_BYTES > session.packet_bytes {
            return Err(too_long(session, record));
        }
        bytes += length + RECORD_SLACK_BYTES;
        if !rows.is_empty() && (rows.len() == RECORDS_MAX || bytes > session.packet_bytes) {
            insert_known(session, &std::mem::take(&mut rows)).await?;
            bytes = length + RECORD_SLACK_BYTES;
        }
        rows.push(row);
    }
    if !rows.is_empty() {
        insert_known(session, &rows).await?;
    }
    session.conflicts_written += records.len() as u64;
    Ok(())
}

fn too_long(session: &TargetSession, record: &ConflictRecord) -> StepFailure {
    let table = &record.delivery.tables[usize::from(record.table)].name;
    session.too_long(table, &format!("a conflicting row of {table}"))
}

/// Inserts the records, without the newer columns if the table lacks them.
async fn insert_known(session: &mut TargetSession, rows: &[[Sql; WIDTH]]) -> Result<(), StepFailure> {
    let mut result = insert(&mut session.conn, &COLUMNS, rows).await;
    if matches!(&result, Err(Error::Server(error)) if error.code == UNKNOWN_COLUMN) {
        result = insert(&mut session.conn, &COLUMNS[..NEEDED], rows).await;
    }
    result.map_err(|error| session.options.failure(&error, "recording conflicts"))
}

/// `columns`: the first of [`COLUMNS`].
async fn insert(conn: &mut Conn, columns: &[&str], rows: &[[Sql; WIDTH]]) -> Result<(), Error> {
    let row = format!("({})", vec!["?"; columns.len()].join(","));
    let statement = format!(
        "INSERT INTO weft.conflict ({}) VALUES {}",
        columns.join(", "),
        vec![row; rows.len()].join(",")
    );
    let params: Vec<Sql> = rows.iter().flat_map(|row| &row[..columns.len()]).cloned().collect();
    conn.exec_drop(statement, params).await
}

/// Converts the incoming row's times to the zone of the target's columns, because a rule compares them with
/// the local row's. This queries the server only while one site has changed a column to or from TIMESTAMP and
/// the other has not.
async fn moments_here(session: &mut TargetSession, record: &ConflictRecord) -> Result<Row, StepFailure> {
    let table = &record.delivery.tables[usize::from(record.table)];
    let Some(incoming) = record.incoming else { return Ok(Row::new()) };
    let values = values::decode(&session.options, table, record.delivery.transaction.bytes(incoming))?;
    let Some(object) = json::moments(table, &values, &session.shapes.verified(&table.name).table) else {
        return Ok(Row::new());
    };
    let rows = session.rows(&format!("SELECT {object}"), "recording conflicts").await?;
    let text = rows.first().and_then(|row| row.get_opt::<String, _>(0)?.ok());
    Ok(text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
}

fn fields(
    session: &mut TargetSession,
    record: &ConflictRecord,
    moments: Row,
) -> Result<[Sql; WIDTH], StepFailure> {
    let table = &record.delivery.tables[usize::from(record.table)];
    let image = |span| values::decode(&session.options, table, record.delivery.transaction.bytes(span));
    let incoming = record.incoming.map(image).transpose()?;
    let local = record.local.and_then(|index| session.rows_read.get(index as usize)).cloned();
    let local = local.unwrap_or_default();
    let counts = !is_relayed_compensation(record, &session.shapes.verified(&table.name).table);
    let has_lost = counts && record.has_lost(local.json.is_some(), local.as_incoming);
    // In a one-way channel, only the source inserts.
    let both_inserted = session.options.by_version && local.json.is_some() && record.both_inserted();
    let is_of_inserts = both_inserted && (has_lost || record.merged.is_none());
    let kind = if is_of_inserts {
        Some(OF_INSERTS)
    } else {
        (has_lost && record.merged.is_some()).then_some(WITH_LOSS)
    };
    session.losses.inserts += u64::from(is_of_inserts);
    session.losses.unfit += u64::from(record.merged.as_ref().is_some_and(MergeAccount::has_unfit));
    if has_lost && session.options.alert_losses.chooses(&table.name) {
        // The record's own image may be that of the row that took the unique value.
        let evicted = local.json.as_deref().filter(|_| record.verdict == Verdict::LocalEvicted);
        let key = match evicted.and_then(|row| json::key_in(table, row)) {
            Some(key) => key,
            None => json::key(table, &image(record.image)?),
        };
        session.losses.watched.push((table.name.clone(), key));
    }
    let is_contest = counts && record.opens();
    let is_unread = record.verdict != Verdict::LocalWon && local.json.is_some() && local.exact.is_none();
    if is_contest && is_unread && session.options.decides {
        return Err(too_long(session, record));
    }
    let stored = match is_contest {
        true => LosingRow::new(
            session,
            (table, &image(record.image)?),
            incoming.as_deref(),
            record.verdict,
            &local,
        ),
        // A merge has no losing row, but its key is still recorded.
        false if record.merged.is_some() => LosingRow::key_only(session, table, &image(record.image)?),
        false => None,
    };
    // What cannot be written as SQL cannot be written again later.
    let ruling = if stored.is_some() { Ruling::Open } else { Ruling::Abandoned };
    let ruling = (is_contest && session.options.decides).then_some(ruling.as_str());
    let (row_key, loser) = stored.map_or((None, None), |stored| (Some(stored.row_key), stored.loser));
    let incoming = incoming.map(|values| json::object(table, &values, moments));
    note_eviction(session, record, incoming.as_deref(), local.json.as_deref());
    Ok([
        session.options.channel.as_str().into(),
        session.options.source.as_str().into(),
        record.scn.to_string().into(),
        table.name.schema.as_str().into(),
        table.name.table.as_str().into(),
        format!("{:?}", record.key).into(),
        incoming.into(),
        local.json.into(),
        record.incoming_version.time.0.into(),
        record.incoming_version.origin.0.into(),
        record.local_version.map(|version| version.time.0).into(),
        record.local_version.map(|version| version.origin.0).into(),
        record.verdict.as_str().into(),
        record.base.map(|version| version.time.0).into(),
        record.base.map(|version| version.origin.0).into(),
        ruling.into(),
        row_key.into(),
        loser.into(),
        kind.into(),
        record.merged.as_ref().map(|account| serde_json::to_string(account).expect("texts are JSON")).into(),
    ])
}

/// Notes an evicted row, so that its children are checked after the commit. In a one-way channel, a copy
/// restores the row if the source has it.
fn note_eviction(
    session: &mut TargetSession,
    record: &ConflictRecord,
    incoming: Option<&str>,
    local: Option<&str>,
) {
    let shown = match record.verdict {
        Verdict::IncomingEvicted => incoming,
        Verdict::LocalEvicted => local,
        _ => None,
    };
    let Some(shown) = shown.filter(|_| session.options.by_version) else { return };
    let table = &record.delivery.tables[usize::from(record.table)].name;
    let evicted = EvictedRow::of(&session.shapes.verified(table).table, shown);
    session.losses.evicted.entry(table.clone()).or_default().extend(evicted);
}

/// The data needed to restore the losing row, if a rule or an operator chooses it later.
struct LosingRow {
    row_key: String,
    /// None: the row was deleted.
    loser: Option<String>,
}

impl LosingRow {
    /// `key_row` is any row with the key, and `local` is the stored row. Returns `None` if a value has no
    /// literal, or the row is too long to be recorded twice.
    fn new(
        session: &TargetSession,
        (table, key_row): (&TableVersion, &[Value<'_>]),
        incoming: Option<&[Value<'_>]>,
        verdict: Verdict,
        local: &RowRead,
    ) -> Option<LosingRow> {
        let target = &session.shapes.verified(&table.name).table;
        let columns = StoredColumns::of(target, &session.options.history.lineage(&table.name));
        let formats = session.options.upgrade.formats();
        let loser = match verdict {
            Verdict::LocalWon => incoming
                .map(|values| row_literals::stored_of_values(table, values, target, columns, formats))
                .transpose()
                .ok()?,
            _ if local.json.is_some() && local.exact.is_none() => return None,
            _ => local.exact.as_deref().map(|literals| row_literals::stored(literals, &columns, formats)),
        };
        let is_long = loser.as_ref().is_some_and(|text| text.len() > 2 * find::SAVED_ROW_BYTES_MAX);
        let key = LosingRow::key_only(session, table, key_row)?;
        (session.options.decides || !is_long).then_some(LosingRow { loser, ..key })
    }

    fn key_only(session: &TargetSession, table: &TableVersion, key_row: &[Value<'_>]) -> Option<LosingRow> {
        let row_key =
            row_literals::key_of(table, key_row, &session.shapes.verified(&table.name).table).ok()?;
        Some(LosingRow { row_key: serde_json::to_string(&row_key).expect("texts are JSON"), loser: None })
    }
}

/// Occasionally deletes old records, in a separate transaction after the commit. A failure does not affect
/// the batch, and the next trim tries again.
pub(super) async fn trim(session: &mut TargetSession) {
    if session.conflicts_written < TRIM_EVERY {
        return;
    }
    session.conflicts_written = 0;
    const NEWEST: &str = "(SELECT newest FROM (SELECT MAX(id) newest FROM weft.conflict) m)";
    let (merges, max) = (session.options.merges, session.options.conflicts_max);
    let oldest = format!(
        "DELETE FROM weft.conflict WHERE verdict NOT IN (?, ?) AND NOT (ruling <=> ?) AND id + ? <= {NEWEST} ORDER BY id LIMIT ?"
    );
    let stored = if merges { LOSSES_KEPT_TIMES * max } else { max };
    let mut result =
        session.conn.exec_drop(oldest, (SKIPPED, REWOUND, Ruling::Open.as_str(), stored, TRIM_ROWS)).await;
    // A frequently written row is merged constantly, and those records must not push out the records of lost
    // writes.
    if merges && result.is_ok() {
        let harmless = format!(
            "DELETE FROM weft.conflict WHERE verdict = ? AND kind IS NULL AND id BETWEEN CAST({NEWEST} AS SIGNED) - {} AND \
             CAST({NEWEST} AS SIGNED) - {max}",
            max + HARMLESS_LOOKED_AT
        );
        result = session.conn.exec_drop(harmless, (Verdict::Merged.as_str(),)).await;
    }
    if let Err(error) = result {
        tracing::warn!(channel = session.options.channel, instance = session.options.target, %error,
            "cannot delete old records from the conflict log");
    }
}
