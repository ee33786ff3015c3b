//! Stamping: gives each captured row change its version and its *base*, which is the version that it
//! overwrote.
//!
//! A transaction is first scanned for its tables, keys, row images and marks. It is then stamped against the
//! ledger, which records the new versions. The result depends only on the preceding binlog and on the clock
//! readings that the instance stores ([`ClockRequest`]), so every reader produces the same stamps.
//!
//! - A row whose key is named by the transaction's mark came from another instance, and keeps the version in
//!   the mark.
//! - A row that a mark carries with a version of this instance was restated by a repair. It is its own base,
//!   because the repair has seen what it replaces, and no conflict rule may decide otherwise.
//! - A row to which a mark gives a [note](crate::common::transaction::note) has it in the frame too. It keeps its
//!   true base.
//! - A row that a mark names as [copied](Version::copied) is not a change, and is [removed](drop_copied).
//! - A row that a mark names with a version of this instance is the result of a [merge](crate::apply::applier::merge)
//!   or a [compensating write](crate::apply::applier::compensation_versions). Its key is also listed among the silent keys, which
//!   distinguishes it from a local change.
//! - All other rows are local changes, and share one version. Its time is the commit time (on MariaDB, the
//!   time of the last write), raised above every version that the ledger has for their keys. If the table
//!   uses the merge rule, the [`columns`] that they wrote get this version too. For rows from other
//!   instances, the marks name the columns.
//! - A row of this instance whose base is a compensating write gets a silent key for the change that this
//!   write represents, because a reader may not have received the write.
//! - A local change with which a rule or an operator restored the loser of a conflict is
//!   [noted](note_verdicts) as a verdict.
//!
//! The caller must also report heartbeats with [`Ledger::note_heartbeat`], and the SCN of every transaction
//! with [`Ledger::advance`], even if the transaction has no rows.

pub mod carried;
pub mod columns;
mod current_rows;
mod feed_rows;
mod mark_versions;
pub mod scan;
mod scan_result;
mod statement;
mod time;
mod undo;
mod verdicts;
mod weft_tables;

#[cfg(test)]
mod tests;

use std::cell::LazyCell;
use std::collections::HashSet;

use thin_vec::ThinVec;

pub use columns::MergedTables;
pub use feed_rows::drop_copied;
pub use mark_versions::{MarkVersions, PlacedMark};
pub use scan::{Resolved, Scanned, Scanner, UNSTAMPED};
pub use scan_result::{MarkIdentity, ScanError};
pub use statement::note_statement;
pub use time::{ClockRequest, StampTime, heartbeat_time, max_known, stamp_time};
pub use undo::LedgerUndo;
pub(crate) use verdicts::OVERTURNED;
pub use verdicts::{OverturnedConflict, note_verdicts};
pub use weft_tables::heartbeat_rows;

use crate::capture::ledger::Ledger;
use crate::capture::ledger::columns::INSERTS_ARE_WHOLE;
use crate::capture::ledger::compensations::{first_of_today, may_be_compensation, stands_for};
use crate::capture::mark::Mark;
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, upon_compensation};
use crate::common::time::Micros;
use crate::common::transaction::note::NoteStamp;
use crate::common::transaction::{Body, RowKind, RowStamp, Rows, SilentKey, Transaction};
use crate::common::version::Version;

/// Stamps a whole transaction, records its versions in the ledger, and returns the time that its local rows
/// got. `marks` are the transaction's marks. The scan has already appended the evicted rows that have no
/// event of their own.
pub fn stamp(
    rows: &mut Rows,
    marks: &[PlacedMark],
    ledger: &mut Ledger,
    origin: InstanceId,
    commit_time: Micros,
) -> StampTime {
    let known = max_known(rows, marks, &mut MarkVersions::default(), ledger);
    let time = stamp_time(commit_time, None, known, ledger);
    let mut mark_versions = MarkVersions::default();
    stamp_rows(rows, marks, &mut mark_versions, ledger, Version::new(time.time, origin));
    finish(rows, &mut mark_versions, ledger);
    time
}

/// The second pass over one chunk of a large transaction. It gives the rows their versions and bases, and
/// records them. Rows that a mark names get the named version, and all others get `local`.
///
/// The first pass calls [`max_known`] for every chunk, and passes the greatest result to [`stamp_time`]. Each
/// pass uses its own [`MarkVersions`] for all chunks. [`finish`] must be called after the last chunk.
pub fn stamp_rows(
    rows: &mut Rows,
    marks: &[PlacedMark],
    mark_versions: &mut MarkVersions,
    ledger: &mut Ledger,
    local: Version,
) {
    stamp_merging(rows, marks, mark_versions, ledger, local, (&MergedTables::default(), &[]));
    drop_copied(rows, local, &[]);
}

/// Like [`stamp_rows`], for an instance that merges some tables. `raw` has the events with the row images.
/// The caller must still [drop](drop_copied) the copied rows.
pub fn stamp_merging(
    rows: &mut Rows,
    marks: &[PlacedMark],
    mark_versions: &mut MarkVersions,
    ledger: &mut Ledger,
    local: Version,
    (merged, raw): (&MergedTables, &[u8]),
) {
    let carried = carried_keys(rows);
    let Rows { rows: stamps, silent, notes, .. } = rows;
    // The scan has noted the rows that marks carry. Those come last.
    let of_carried = std::mem::take(notes);
    let mut ahead = marks.iter().peekable();
    for (index, row) in stamps.iter_mut().enumerate() {
        while let Some(placed) = ahead.next_if(|placed| placed.rows_before <= index) {
            take_mark(&placed.mark, &carried, silent, mark_versions, ledger, local);
        }
        if row.is_for_feeds_only() && row.version != UNSTAMPED {
            continue;
        }
        let has_event = row.version == UNSTAMPED;
        let is_noted = of_carried.binary_search_by_key(&row.row, |stamp| stamp.row).is_ok();
        let is_restated =
            !has_event && !is_noted && row.version.origin == local.origin && !row.version.removed;
        let is_local = stamp_row(row, is_restated, silent, mark_versions, ledger, local);
        if has_event && let Some(note) = mark_versions.note(row.key, row.version) {
            notes.push(NoteStamp { row: row.row, note });
        }
        if !merged.is_empty()
            && (is_local || row.kind == RowKind::Insert && mark_versions.names(INSERTS_ARE_WHOLE))
        {
            merged.written(row, raw, |key| {
                if ledger.record(key, row.version) != Some(row.version) {
                    silent.push(SilentKey { key, version: row.version });
                }
            });
        }
    }
    notes.extend(of_carried);
    for placed in ahead {
        take_mark(&placed.mark, &carried, silent, mark_versions, ledger, local);
    }
}

fn is_copied(row: &RowStamp, local: Version) -> bool {
    row.version.is_copied() && row.version != local
}

/// Ends a transaction. It records the keys that the last marks named and that left no row event.
pub fn finish(rows: &mut Rows, mark_versions: &mut MarkVersions, ledger: &mut Ledger) {
    note_silent(mark_versions.close(), &mut rows.silent, mark_versions, ledger);
}

/// Keys whose rows came with the marks and not as events of their own: the scan has set their versions.
fn carried_keys(rows: &Rows) -> HashSet<KeyHash> {
    rows.rows.iter().filter(|row| row.version != UNSTAMPED).map(|row| row.key).collect()
}

fn take_mark(
    mark: &Mark,
    carried: &HashSet<KeyHash>,
    silent: &mut ThinVec<SilentKey>,
    mark_versions: &mut MarkVersions,
    ledger: &mut Ledger,
    local: Version,
) {
    note_silent(Vec::from_iter(first_of_today(mark, local, ledger)), silent, mark_versions, ledger);
    for key in mark_versions.mark(mark, carried).into_iter().filter(|key| !key.version.is_copied()) {
        mark_versions.record_rowless(key, ledger);
        silent.push(key);
    }
}

fn note_silent(
    mut keys: Vec<SilentKey>,
    silent: &mut ThinVec<SilentKey>,
    mark_versions: &mut MarkVersions,
    ledger: &mut Ledger,
) {
    keys.retain(|key| !key.version.is_copied());
    for key in &keys {
        mark_versions.record(key.key, key.version, ledger);
    }
    silent.extend(keys);
}

/// Stamps one row, and returns whether it is a local change.
fn stamp_row(
    row: &mut RowStamp,
    is_restated: bool,
    silent: &mut ThinVec<SilentKey>,
    mark_versions: &mut MarkVersions,
    ledger: &mut Ledger,
    local: Version,
) -> bool {
    let (mut named_old, mut is_local) = (None, false);
    if row.version == UNSTAMPED {
        let named = mark_versions.row(row.key);
        named_old = row.old_key().and_then(|old_key| mark_versions.row(old_key));
        row.version = named.or(named_old).unwrap_or(local);
        is_local = named.or(named_old).is_none();
        if is_copied(row, local) {
            return false;
        }
        if !is_local && row.version.origin == local.origin && !row.version.removed {
            silent.push(row.as_silent());
        }
        if row.kind == RowKind::Delete && row.version.removed {
            row.kind = RowKind::Evict;
        }
    }
    if let Some(moved) = &mut row.moved {
        moved.base = mark_versions.base(moved.key, row.version, mark_versions.newest(moved.key, ledger));
    }
    let newest = mark_versions.record(row.key, row.version, ledger);
    let base = mark_versions.base(row.key, row.version, newest);
    row.base = if is_restated { Some(row.version) } else { base };
    if row.version.origin == local.origin {
        note_compensations_below(row, silent, mark_versions, ledger);
    }
    if let Some(old_key) = row.old_key() {
        match named_old {
            // The old key has a version of its own, which must be found when the stamps are replayed.
            Some(version) => {
                note_silent(vec![SilentKey { key: old_key, version }], silent, mark_versions, ledger)
            }
            None => drop(mark_versions.record(old_key, row.version, ledger)),
        }
    }
    is_local
}

fn note_compensations_below(
    row: &RowStamp,
    silent: &mut ThinVec<SilentKey>,
    mark_versions: &mut MarkVersions,
    ledger: &mut Ledger,
) {
    let moved = row.moved.as_ref().map(|moved| (moved.key, moved.base));
    for (key, base) in [(row.key, row.base)].into_iter().chain(moved) {
        let Some(base) = base.filter(|base| *base != row.version && may_be_compensation(*base, ledger))
        else {
            continue;
        };
        let written = stands_for(key, base, ledger);
        if written != base {
            note_silent(
                vec![SilentKey { key: upon_compensation(key), version: written }],
                silent,
                mark_versions,
                ledger,
            );
        }
    }
}

/// The keys of a row, without the placeholder for rows that have no primary key.
fn real_keys(row: &RowStamp) -> impl Iterator<Item = KeyHash> {
    row.keys().filter(|key| *key != KeyHash::NONE)
}

/// Replays rows that are already stamped, such as those read from the event buffer at startup. The ledger
/// gets the same entries as it did when they were stamped.
pub fn record_stamped(rows: &Rows, ledger: &mut Ledger) {
    for silent in &rows.silent {
        ledger.record(silent.key, silent.version);
    }
    let silent = LazyCell::new(|| rows.silent.iter().map(|silent| silent.key).collect::<HashSet<KeyHash>>());
    for row in &rows.rows {
        ledger.record(row.key, row.version);
        let named_apart = |old_key| silent.contains(&old_key);
        if let Some(old_key) = row.old_key().filter(|old_key| !named_apart(*old_key)) {
            ledger.record(old_key, row.version);
        }
    }
}

/// The time that the local rows of a captured transaction got, if it is not the commit time. `origin` is the
/// instance that it was captured from.
pub fn raised_time(transaction: &Transaction, origin: InstanceId) -> Option<Micros> {
    let rows = transaction.rows()?;
    let is_silent = rows.also_silent();
    // An evicted row has the version of its origin, and a restated or merged row has its version from a mark.
    // None of them is a local change.
    let is_local = |row: &&RowStamp| {
        let is_own = row.version.origin == origin && !row.version.removed && !row.is_for_feeds_only();
        is_own && row.base != Some(row.version) && !is_silent(row) && rows.note(row).is_none()
    };
    let local = rows.rows.iter().find(is_local)?;
    Some(local.version.time).filter(|time| *time != transaction.header.commit_time)
}

/// Replays a captured transaction, or a part of one, into a ledger that does not have it yet.
pub fn record_captured(transaction: &Transaction, ledger: &mut Ledger) {
    match &transaction.header.body {
        Body::Rows(rows) => record_stamped(rows, ledger),
        Body::Heartbeat { written } => {
            ledger.note_heartbeat(heartbeat_time(*written, transaction.header.commit_time));
        }
        Body::Ddl(ddl) => note_statement(ddl, transaction.header.scn, transaction.header.commit_time, ledger),
    }
    if let Some(scn) = transaction.completes() {
        ledger.advance(scn);
    }
}
