//! Restates rows for a [repair](weft_core::apply::repair): writes their current values to the binlog again, so that
//! they are replicated to the other sites.
//!
//! The table itself is not written, so no trigger fires. Each row is carried in a mark, which is inserted and
//! deleted in the same transaction.

use mysql_async::{Params, Row as SqlRow};
use weft_actors::ports::TargetError;
use weft_core::apply::verify::RowKey;
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::mark::{Carried, Mark};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;

use super::TableSession;
use crate::apply::errors::StepFailure;
use crate::apply::recover;
use crate::apply::values::{printed_values, row_number};
use crate::checked_query::CheckedQuery;

/// The channel name of these marks. No real channel can have it.
const MARK_CHANNEL: &str = "/repair";
/// The verdict of a repair in the conflict log.
const VERDICT: &str = "repaired";

/// A row that was asked for by its key.
pub struct KeyedRow {
    pub key: KeyHash,
    /// For the conflict log; None: there is no such row.
    pub json: Option<String>,
    /// The image of the whole row if it exists and is locked, and otherwise of its key.
    image: Vec<u8>,
}

/// What a repair replaces at another instance.
pub struct RepairRecord<'a> {
    pub channel: &'a str,
    pub who: &'a str,
    /// Full name of that instance.
    pub at: &'a str,
    /// Its row as JSON, and the version of that.
    pub replaced: (Option<&'a str>, Option<Version>),
    pub kept: (&'a KeyedRow, Option<Version>),
}

impl TableSession {
    /// The rows of these keys, in their order. It locks none.
    pub async fn look(&mut self, table: &TableName, keys: &[RowKey]) -> Result<Vec<KeyedRow>, TargetError> {
        let rows = self.read(table, keys, false).await?;
        rows.ok_or_else(|| {
            TargetError::Refused(
                StopCode::TargetBusy.because(format!("{table} is locked at {}", self.options.place())),
            )
        })
    }

    /// Starts a transaction that locks the rows, or the gaps of missing ones. Returns `None` if another
    /// session has locked one.
    pub async fn hold(
        &mut self,
        table: &TableName,
        keys: &[RowKey],
    ) -> Result<Option<Vec<KeyedRow>>, TargetError> {
        recover::refuse_read_only(&mut self.conn, &self.options).await?;
        self.options.refuse_partial_rows(&mut self.conn).await?;
        self.read(table, keys, true).await
    }

    async fn read(
        &mut self,
        table: &TableName,
        keys: &[RowKey],
        holds: bool,
    ) -> Result<Option<Vec<KeyedRow>>, TargetError> {
        self.begin().await?;
        match self.read_rows(table, keys, holds).await {
            Err(StepFailure::Deadlock | StepFailure::LockTimedOut) => Ok(None),
            rows => Ok(Some(rows?)),
        }
    }

    async fn read_rows(
        &mut self,
        name: &TableName,
        keys: &[RowKey],
        holds: bool,
    ) -> Result<Vec<KeyedRow>, StepFailure> {
        let table = self.packed(name).await?;
        let TableSession { conn, options, .. } = self;
        let (mut rows, mut literals) = (Vec::new(), Vec::new());
        for key in keys {
            let image = table.key_image(conn, options, key).await?;
            let (key, of_key) = table.key_of(options, &image)?;
            rows.push(KeyedRow { key, json: None, image });
            literals.push(of_key);
        }
        let select = table.select(conn.dialect(), &literals, holds);
        let found = conn.query::<SqlRow, _>(select).await;
        for found in found.map_err(|error| options.failure(&error, &format!("reading rows of {name}")))? {
            let row = &mut rows[row_number(options, &found, keys.len())?];
            row.json = Some(found.get_opt(1).and_then(Result::ok).unwrap_or_default());
            if holds {
                row.image = table.row_image(options, &printed_values(found, 2))?;
                row.key = table.key_of(options, &row.image)?.0;
            }
        }
        Ok(rows)
    }

    /// Logs the locked rows. With `clears`, the other sites first delete all of them, because a one-way
    /// target does not evict the holder of a unique value by itself.
    pub async fn restate(
        &mut self,
        rows: &[KeyedRow],
        version: Version,
        clears: bool,
    ) -> Result<(), TargetError> {
        let table = self.table.clone().expect("rows are held before they are restated");
        let deletes =
            rows.iter().filter(|row| clears || row.json.is_none()).map(|row| (RowsKind::Delete, row));
        let writes = rows.iter().filter(|row| row.json.is_some()).map(|row| (RowsKind::Write, row));
        let changes: Vec<(RowsKind, &KeyedRow)> = deletes.chain(writes).collect();
        for (kind, row) in changes {
            let mark = Mark {
                carried: vec![Carried { key: row.key, version, events: table.events(kind, &row.image) }],
                ..Mark::at(version.origin, Scn::ZERO, Micros::ZERO)
            };
            let insert =
                "INSERT INTO weft.mark (channel, source, shard, epoch, body) VALUES (?, '', 0, 0, ?)";
            self.execute(insert, (MARK_CHANNEL, mark.encode()).into()).await?;
            self.execute(
                "DELETE FROM weft.mark WHERE channel = ? AND source = '' AND shard = 0",
                (MARK_CHANNEL,).into(),
            )
            .await?;
        }
        Ok(())
    }

    /// Records the repair in the conflict log, in the same transaction.
    pub async fn record(&mut self, table: &TableName, record: RepairRecord<'_>) -> Result<(), TargetError> {
        let RepairRecord { channel, who, at, replaced, kept: (kept, version) } = record;
        let key = format!("{:?}", kept.key);
        let texts = [channel, at, &table.schema, &table.table, &key, VERDICT, VERDICT, who];
        let mut values = texts.map(mysql_async::Value::from).to_vec();
        for (row, version) in [replaced, (kept.json.as_deref(), version)] {
            values.extend([
                row.into(),
                version.map(|of| of.time.0).into(),
                version.map(|of| of.origin.0).into(),
            ]);
        }
        let insert = "INSERT INTO weft.conflict (scn, ruled_at, channel, source, table_schema, table_name, key_hash, verdict, \
                      ruling, ruled_by, incoming, incoming_time, incoming_origin, local, local_time, local_origin) \
                      VALUES ('', NOW(6), ?, ?, ?, ?, ?, ?, ?, LEFT(?, 64), ?, ?, ?, ?, ?, ?)";
        self.execute(insert, Params::Positional(values)).await
    }
}
