//! Recognizes the local changes that are [verdicts](crate::transport::filter::resolver), which restore the row that lost
//! a conflict. The transaction of a verdict also marks that conflict as overturned in `weft.conflict`. The
//! row's values cannot be used for this, because an application may write the same ones, and each server
//! formats them in its own way.

use std::sync::Arc;

use crate::capture::binlog::image::Values;
use crate::capture::binlog::rows::{RowImages, RowsEvent, RowsKind};
use crate::capture::binlog::table_map::TableMap;
use crate::capture::binlog::value::Value;
use crate::capture::ledger::{Ledger, LedgerView};
use crate::common::catalog::Column;
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, last_verdict, verdict_for};
use crate::common::tables::WEFT_SCHEMA;
use crate::common::time::Micros;
use crate::common::transaction::{Rows, SilentKey};
use crate::common::version::Version;

/// The indexes of columns in `weft.conflict`. New columns are only added at its end.
const KEY_HASH: usize = 7;
const RULING: usize = 15;
const STANDS_FOR_TIME: usize = 20;
const STANDS_FOR_ORIGIN: usize = 21;
/// The ruling of a conflict whose losing row was restored.
pub(crate) const OVERTURNED: &str = "overturned";

/// A conflict that a transaction closes as overturned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverturnedConflict {
    pub row: KeyHash,
    /// The change whose row is restored, if the conflict record names it.
    pub stands_for: Option<Version>,
}

/// Decodes rows of `weft.conflict` in the binlog. Unreadable rows are skipped, because users may edit or
/// alter the table, and that must not stop capture.
#[derive(Debug, Clone)]
pub(super) struct ConflictLog(Arc<[Column]>);

impl ConflictLog {
    pub(super) fn of(map: &TableMap<'_>) -> Option<ConflictLog> {
        let is_it = map.is_in(WEFT_SCHEMA) && map.name().table == "conflict";
        Some(ConflictLog(is_it.then(|| map.bare_columns())?.ok()?.into()))
    }

    /// The conflicts that the event closes as overturned.
    pub(super) fn overturned(&self, rows: &RowsEvent<'_>, event: &[u8]) -> Vec<OverturnedConflict> {
        let images = rows.images(&self.0).ok().filter(|_| rows.kind == RowsKind::Update);
        let overturn = |RowImages { after, .. }| self.overturn(&event[after?]);
        images.into_iter().flatten().map_while(Result::ok).filter_map(overturn).collect()
    }

    fn overturn(&self, image: &[u8]) -> Option<OverturnedConflict> {
        let value = |place| Values::new(&self.0, image).nth(place)?.ok();
        let text = |place| match value(place)? {
            Value::Bytes(bytes) => str::from_utf8(bytes).ok(),
            _ => None,
        };
        let key = text(KEY_HASH).filter(|_| text(RULING) == Some(OVERTURNED))?;
        // Bare columns are all signed.
        let number = |place| match value(place)? {
            Value::Int(number) => Some(number.cast_unsigned()),
            _ => None,
        };
        let version = |(time, origin)| Version::new(Micros(time), InstanceId(origin as u32));
        let stands_for = number(STANDS_FOR_TIME).zip(number(STANDS_FOR_ORIGIN)).map(version);
        Some(OverturnedConflict { row: KeyHash(u128::from_str_radix(key, 16).ok()?), stands_for })
    }
}

/// Records the verdicts, after their rows are stamped. A verdict that wrote the existing values left no row
/// event, and is ignored.
pub fn note_verdicts(
    rows: &mut Rows,
    overturned: &[OverturnedConflict],
    ledger: &mut Ledger,
    local: Version,
) {
    for &OverturnedConflict { row, stands_for } in overturned {
        if ledger.newest(&row) == Some(local) {
            // An edited conflict record must not put a future time into the ledger.
            let change =
                stands_for.filter(|change| *change < local).map(|change| (verdict_for(row, local), change));
            for (key, version) in [(last_verdict(row), local)].into_iter().chain(change) {
                ledger.record(key, version);
                rows.silent.push(SilentKey { key, version });
            }
        }
    }
}
