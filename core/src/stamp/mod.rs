//! Stamps: the versions and bases that the replicator gives to the rows of each transaction, once.
//!
//! A transaction is first scanned (tables, keys, images, marks: no versions yet), then
//! stamped against the ledger, which takes the new versions in. Everything follows from the binlog
//! before it and from the answers that the instance keeps ([`ClockQuestion`]), so every reader gives the same stamps.
//!
//! - A row whose key the mark at the head of the transaction names is foreign and keeps the version
//!   named there.
//! - A row that a mark carries with a version of this instance is restated by a repair. It is its own base: what it
//!   replaces was seen, and is no conflict that a rule might decide the other way.
//! - A row to which a mark gives a [note](crate::transaction::note) has it in the frame too. It keeps its true base.
//! - A row that a mark names as [copied](Version::copied) is no change, and is [taken out](drop_copied).
//! - A row that a mark names with a version of this instance was [merged](crate::sink::merge) or [answered](crate::sink::answers)
//!   here. Its key stands among the silent ones too, by which it is told from a local change.
//! - All other rows are local changes: one version for all of them, whose time is the commit time (on MariaDB, the last write's),
//!   raised above every version that the ledger knows of any of their keys. Where the instance merges their table, the
//!   [`columns`] that they wrote get it as well; those of foreign rows are named by the marks.
//! - A row of this instance whose base is an answer has a silent key that says what that stands for: a reader may not have the answer.
//! - A local change that a rule or an operator has made of the row that lost a conflict is [noted](note_verdicts) as such.
//!
//! Whoever stamps also tells the ledger of heartbeats that come by, and that it has reached the
//! transaction's SCN, also where the transaction holds no rows: [`Ledger::note_heartbeat`],
//! [`Ledger::advance`].

pub mod carried;
pub mod columns;
mod fed;
mod naming;
mod own;
mod passing;
mod present;
pub mod scan;
mod statement;
mod time;
mod undo;
mod verdicts;

#[cfg(test)]
mod tests;

use std::cell::LazyCell;
use std::collections::HashSet;

use thin_vec::ThinVec;

pub use columns::MergedTables;
pub use fed::drop_copied;
pub use naming::{Naming, PlacedMark};
pub use own::heartbeat_rows;
pub use passing::{Passing, ScanError};
pub use scan::{Resolved, Scanned, Scanner, UNSTAMPED};
pub use statement::note_statement;
pub use time::{ClockQuestion, StampTime, heartbeat_time, max_known, stamp_time};
pub use undo::Undo;
pub(crate) use verdicts::OVERTURNED;
pub use verdicts::{Overturn, note_verdicts};

use crate::instance::InstanceId;
use crate::key_hash::{KeyHash, upon_answer};
use crate::ledger::Ledger;
use crate::ledger::answers::{first_of_today, may_be_an_answer, stands_for};
use crate::ledger::columns::INSERTS_ARE_WHOLE;
use crate::mark::Mark;
use crate::time::Micros;
use crate::transaction::note::NoteStamp;
use crate::transaction::{Body, RowKind, RowStamp, Rows, SilentKey, Transaction};
use crate::version::Version;

/// Stamps a whole transaction at once and records its versions in the ledger; says what time its
/// local rows got. `marks` are those found in it; evicted rows that the transaction itself holds no
/// event of are appended by the scan, as rows.
pub fn stamp(
    rows: &mut Rows,
    marks: &[PlacedMark],
    ledger: &mut Ledger,
    origin: InstanceId,
    commit_time: Micros,
) -> StampTime {
    let known = max_known(rows, marks, &mut Naming::default(), ledger);
    let time = stamp_time(commit_time, None, known, ledger);
    let mut naming = Naming::default();
    stamp_rows(rows, marks, &mut naming, ledger, Version::new(time.time, origin));
    finish(rows, &mut naming, ledger);
    time
}

/// The second pass, of one chunk of a large transaction: gives its rows their versions and bases,
/// foreign ones as named, local ones `local`, and records them. The first pass asks [`max_known`] of
/// every chunk and takes the greatest for [`stamp_time`]. Each pass brings a naming of its own, which
/// goes along from chunk to chunk; after the last chunk comes [`finish`].
pub fn stamp_rows(
    rows: &mut Rows,
    marks: &[PlacedMark],
    naming: &mut Naming,
    ledger: &mut Ledger,
    local: Version,
) {
    stamp_merging(rows, marks, naming, ledger, local, (&MergedTables::default(), &[]));
    drop_copied(rows, local, &[]);
}

/// The same at an instance that merges some tables; with the events that the rows' images are in. Copied rows
/// are still to be [dropped](drop_copied).
pub fn stamp_merging(
    rows: &mut Rows,
    marks: &[PlacedMark],
    naming: &mut Naming,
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
            take_mark(&placed.mark, &carried, silent, naming, ledger, local);
        }
        if row.is_for_feeds_only() && row.version != UNSTAMPED {
            continue;
        }
        let has_event = row.version == UNSTAMPED;
        let is_noted = of_carried.binary_search_by_key(&row.row, |stamp| stamp.row).is_ok();
        let is_restated =
            !has_event && !is_noted && row.version.origin == local.origin && !row.version.removed;
        let is_local = stamp_row(row, is_restated, silent, naming, ledger, local);
        if has_event && let Some(note) = naming.note(row.key, row.version) {
            notes.push(NoteStamp { row: row.row, note });
        }
        if !merged.is_empty() && (is_local || row.kind == RowKind::Insert && naming.names(INSERTS_ARE_WHOLE))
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
        take_mark(&placed.mark, &carried, silent, naming, ledger, local);
    }
}

fn is_copied(row: &RowStamp, local: Version) -> bool {
    row.version.is_copied() && row.version != local
}

/// Ends a transaction behind its last rows: records the keys that its last marks name and that left no
/// row event.
pub fn finish(rows: &mut Rows, naming: &mut Naming, ledger: &mut Ledger) {
    note_silent(naming.close(), &mut rows.silent, naming, ledger);
}

/// Keys whose rows came with the marks and not as events of their own: the scan has set their versions.
fn carried_keys(rows: &Rows) -> HashSet<KeyHash> {
    rows.rows.iter().filter(|row| row.version != UNSTAMPED).map(|row| row.key).collect()
}

fn take_mark(
    mark: &Mark,
    carried: &HashSet<KeyHash>,
    silent: &mut ThinVec<SilentKey>,
    naming: &mut Naming,
    ledger: &mut Ledger,
    local: Version,
) {
    note_silent(Vec::from_iter(first_of_today(mark, local, ledger)), silent, naming, ledger);
    for key in naming.mark(mark, carried).into_iter().filter(|key| !key.version.is_copied()) {
        naming.record_rowless(key, ledger);
        silent.push(key);
    }
}

fn note_silent(
    mut keys: Vec<SilentKey>,
    silent: &mut ThinVec<SilentKey>,
    naming: &mut Naming,
    ledger: &mut Ledger,
) {
    keys.retain(|key| !key.version.is_copied());
    for key in &keys {
        naming.record(key.key, key.version, ledger);
    }
    silent.extend(keys);
}

/// Says whether it is a local change.
fn stamp_row(
    row: &mut RowStamp,
    is_restated: bool,
    silent: &mut ThinVec<SilentKey>,
    naming: &mut Naming,
    ledger: &mut Ledger,
    local: Version,
) -> bool {
    let (mut named_old, mut is_local) = (None, false);
    if row.version == UNSTAMPED {
        let named = naming.row(row.key);
        named_old = row.old_key().and_then(|old_key| naming.row(old_key));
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
        moved.base = naming.base(moved.key, row.version, naming.newest(moved.key, ledger));
    }
    let newest = naming.record(row.key, row.version, ledger);
    let base = naming.base(row.key, row.version, newest);
    row.base = if is_restated { Some(row.version) } else { base };
    if row.version.origin == local.origin {
        note_answers_below(row, silent, naming, ledger);
    }
    if let Some(old_key) = row.old_key() {
        match named_old {
            // Its own version: whoever reads the stamps back must find it.
            Some(version) => note_silent(vec![SilentKey { key: old_key, version }], silent, naming, ledger),
            None => drop(naming.record(old_key, row.version, ledger)),
        }
    }
    is_local
}

fn note_answers_below(
    row: &RowStamp,
    silent: &mut ThinVec<SilentKey>,
    naming: &mut Naming,
    ledger: &mut Ledger,
) {
    let moved = row.moved.as_ref().map(|moved| (moved.key, moved.base));
    for (key, base) in [(row.key, row.base)].into_iter().chain(moved) {
        let Some(base) = base.filter(|base| *base != row.version && may_be_an_answer(*base, ledger)) else {
            continue;
        };
        let written = stands_for(key, base, ledger);
        if written != base {
            note_silent(vec![SilentKey { key: upon_answer(key), version: written }], silent, naming, ledger);
        }
    }
}

/// The keys of a row, without the stand-in of rows that have none.
fn real_keys(row: &RowStamp) -> impl Iterator<Item = KeyHash> {
    row.keys().filter(|key| *key != KeyHash::NONE)
}

/// Records rows that were stamped before: what a start reads back from the event buffer. Gives the
/// ledger the same entries that stamping gave it.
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
    // An eviction comes back to where the row is from; what is restated or merged has its version from a mark.
    let is_local = |row: &&RowStamp| {
        let is_own = row.version.origin == origin && !row.version.removed && !row.is_for_feeds_only();
        is_own && row.base != Some(row.version) && !is_silent(row) && rows.note(row).is_none()
    };
    let local = rows.rows.iter().find(is_local)?;
    Some(local.version.time).filter(|time| *time != transaction.header.commit_time)
}

/// Takes a captured transaction, or a part of one, into a ledger that is behind it, as its capture did.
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
