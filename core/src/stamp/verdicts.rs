//! Which local changes are [verdicts](crate::filter::referee): those whose transaction closes a conflict of their row as
//! overturned. Their values cannot tell: an application may write the same ones, and a server prints them in its own way.

use std::sync::Arc;

use crate::binlog::image::Values;
use crate::binlog::rows::{RowImages, RowsEvent, RowsKind};
use crate::binlog::table_map::TableMap;
use crate::binlog::value::Value;
use crate::catalog::Column;
use crate::key_hash::{KeyHash, last_verdict};
use crate::ledger::{Ledger, LedgerView};
use crate::tables::WEFT_SCHEMA;
use crate::transaction::{Rows, SilentKey};
use crate::version::Version;

/// Places of columns in `weft.conflict`, which gets new ones at its end.
const KEY_HASH: usize = 7;
const RULING: usize = 15;
/// The ruling of a conflict whose other row was written.
pub(crate) const OVERTURNED: &str = "overturned";

/// `weft.conflict` in the binlog. What cannot be read of it is passed over: people may write to it and alter it, and that is no
/// reason to stop.
#[derive(Debug, Clone)]
pub(super) struct ConflictLog(Arc<[Column]>);

impl ConflictLog {
    pub(super) fn of(map: &TableMap<'_>) -> Option<ConflictLog> {
        let is_it = map.is_in(WEFT_SCHEMA) && map.name().table == "conflict";
        Some(ConflictLog(is_it.then(|| map.bare_columns())?.ok()?.into()))
    }

    /// The keys of the rows whose conflicts the event closes as overturned.
    pub(super) fn overturned(&self, rows: &RowsEvent<'_>, event: &[u8]) -> Vec<KeyHash> {
        let images = rows.images(&self.0).ok().filter(|_| rows.kind == RowsKind::Update);
        let key = |RowImages { after, .. }| self.key_if_overturned(&event[after?]);
        images.into_iter().flatten().map_while(Result::ok).filter_map(key).collect()
    }

    fn key_if_overturned(&self, image: &[u8]) -> Option<KeyHash> {
        let text = |place| match Values::new(&self.0, image).nth(place)?.ok()? {
            Value::Bytes(bytes) => str::from_utf8(bytes).ok(),
            _ => None,
        };
        let key = text(KEY_HASH).filter(|_| text(RULING) == Some(OVERTURNED))?;
        u128::from_str_radix(key, 16).ok().map(KeyHash)
    }
}

/// Records the verdicts of these keys, behind their rows. One that wrote what was there already has left no row, and is none.
pub fn note_verdicts(rows: &mut Rows, overturned: &[KeyHash], ledger: &mut Ledger, local: Version) {
    for row in overturned {
        if ledger.newest(row) == Some(local) {
            let key = last_verdict(*row);
            ledger.record(key, local);
            rows.silent.push(SilentKey { key, version: local });
        }
    }
}
