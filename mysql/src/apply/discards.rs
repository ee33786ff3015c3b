//! Records each row that a direction skipped in the conflict log.

use std::collections::BTreeSet;
use std::sync::Arc;

use mysql_async::Value as Sql;
use weft_actors::ports::TargetError;
use weft_core::common::transaction::{RowKind, RowStamp};
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::resolver::Row;

use super::watchdog::watched;
use super::{TargetOptions, json, recover, values};
use crate::checked_query::CheckedQuery;
use crate::connect::{SessionRole, connect};

/// The verdict of such a row. Its `row_key` is a JSON object, from which no release can write the row again.
pub(super) const DISCARDED: &str = "discarded";

const COLUMNS: &str = "channel, source, scn, table_schema, table_name, key_hash, verdict, incoming_time, \
                       incoming_origin, row_key, incoming, local";
const WIDTH: usize = 12;
/// Only the key of a longer row is recorded, so that one statement stays below 4 MiB.
const ROW_BYTES_MAX: usize = 16 << 10;
const RECORDS_MAX: usize = 200;

/// See [`weft_actors::ports::holding::HoldingTarget::record_discards`].
pub(super) async fn record(
    options: &TargetOptions,
    deliveries: &[Arc<Delivery>],
) -> Result<u64, TargetError> {
    let rows = deliveries.iter().flat_map(|delivery| {
        let stamps = delivery.transaction.rows().into_iter().flat_map(|rows| &rows.rows);
        stamps.map(move |row| (row.scn(delivery.transaction.header.scn).to_string(), &**delivery, row))
    });
    let mut rows: Vec<(String, &Delivery, &RowStamp)> = rows.collect();
    let Some((first, last)) =
        rows.first().zip(rows.last()).map(|(first, last)| (first.0.clone(), last.0.clone()))
    else {
        return Ok(0);
    };
    let conn = connect(&options.endpoint, SessionRole::Control).await?;
    watched(options, conn, |mut conn| async move {
        let failed = |error| TargetError::from(options.failure(&error, "recording skipped rows"));
        recover::refuse_read_only(&mut conn, options).await?;
        // A queue that restarts skips the same rows again, and they must not be recorded twice.
        let select = "SELECT scn FROM weft.conflict WHERE channel = ? AND source = ? AND verdict = ? AND scn BETWEEN ? AND ?";
        let range = (&options.channel, &options.source, DISCARDED, first, last);
        let known: Vec<String> = conn.exec(select, range).await.map_err(failed)?;
        let known = BTreeSet::from_iter(known);
        rows.retain(|(scn, ..)| !known.contains(scn));
        for some in rows.chunks(RECORDS_MAX) {
            let record = format!("({})", ["?"; WIDTH].join(","));
            let insert = format!("INSERT INTO weft.conflict ({COLUMNS}) VALUES {}", vec![record; some.len()].join(","));
            let mut fields = Vec::with_capacity(some.len() * WIDTH);
            for (scn, delivery, row) in some {
                fields.extend(fields_of(options, scn, delivery, row));
            }
            conn.exec_drop(insert, fields).await.map_err(failed)?;
        }
        conn.disconnect().await.map_err(failed)?;
        Ok(rows.len() as u64)
    })
    .await
}

/// A row that cannot be read, or whose masks could not be applied, is recorded without its values.
fn fields_of(options: &TargetOptions, scn: &str, delivery: &Delivery, row: &RowStamp) -> [Sql; WIDTH] {
    let table = &delivery.tables[usize::from(row.table)];
    let is_delete = matches!(row.kind, RowKind::Delete | RowKind::Evict);
    let image = delivery.transaction.bytes(if is_delete { row.before } else { row.after });
    let values = values::decode(options, table, image).ok().filter(|_| delivery.refused.is_none());
    let key_hash = values.as_ref().map(|_| format!("{:?}", row.key)).unwrap_or_default();
    let key = values.as_ref().map(|values| json::key(table, values));
    let whole = values.map(|values| json::object(table, &values, Row::new()));
    let shown = whole.filter(|text| text.len() <= ROW_BYTES_MAX).or_else(|| key.clone());
    let (incoming, local) = if is_delete { (None, shown) } else { (shown, None) };
    [
        options.channel.as_str().into(),
        options.source.as_str().into(),
        scn.into(),
        table.name.schema.as_str().into(),
        table.name.table.as_str().into(),
        key_hash.into(),
        DISCARDED.into(),
        row.version.time.0.into(),
        row.version.origin.0.into(),
        key.into(),
        incoming.into(),
        local.into(),
    ]
}
