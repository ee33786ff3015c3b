//! The one time of a transaction's local rows.

use std::collections::HashSet;

use super::{Naming, PlacedMark, UNSTAMPED, real_keys};
use crate::ledger::answers::{ANSWERS_ROOM_US, has_answers_lately};
use crate::ledger::rekeyed::last_floor;
use crate::ledger::{Ledger, LedgerView};
use crate::time::{JUMP_MAX_US, Micros};
use crate::transaction::Rows;

/// The time of a transaction's local rows, and how it came about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StampTime {
    pub time: Micros,
    /// It is not the time that the binlog gave: the ledger had a hand in it.
    pub bumped: bool,
    /// By how many microseconds the commit time was ahead of what is allowed; 0: it was not.
    pub jump_us: u64,
}

/// How far the clock of a node may be from its server's before its heartbeats count by the server's. With as much
/// again between a heartbeat and the next commit, that commit's time is still within [`JUMP_MAX_US`].
const APART_MAX_US: u64 = JUMP_MAX_US / 2;

/// The time that a heartbeat proves: what the node's clock said when it wrote it, or what the server's said at its
/// commit, if the two are far apart. A node's clock is not to decide who wrote last: one that is ahead would carry
/// away the versions of all that is written at its site, and long after it was set right, as the ledger's heartbeat
/// never falls; by one that is behind, all that is written would be taken for a jump ahead, and made older.
pub fn heartbeat_time(written: Micros, commit_time: Micros) -> Micros {
    let apart_us = written.since(commit_time).max(commit_time.since(written));
    if apart_us > APART_MAX_US { commit_time } else { written }
}

/// A commit time is far ahead of the last heartbeat. Either no node wrote one for long, or a session set its own time:
/// only the server's clock tells which. Every reader of the binlog must get the same answer, so the instance keeps the
/// first that was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockQuestion {
    pub heartbeat: Micros,
    /// The commit time, rounded down: one answer serves minutes of commits, and cuts none of them that is honest.
    pub commits_from: Micros,
}

impl ClockQuestion {
    /// None: the heartbeats vouch for this commit time, or there never was one.
    #[inline]
    pub fn of(commit_time: Micros, ledger: &Ledger) -> Option<ClockQuestion> {
        let heartbeat = ledger.heartbeat().filter(|heartbeat| commit_time.since(*heartbeat) > JUMP_MAX_US)?;
        Some(ClockQuestion { heartbeat, commits_from: commit_time.minus(commit_time.0 % APART_MAX_US) })
    }
}

/// The greatest time of the versions that the ledger knows of the local rows' keys. For a large
/// transaction: ask for each chunk, before any of them is stamped, and take the greatest.
///
/// A row may have versions under a former key hash, which are all below the [floor](crate::ledger::rekeyed).
///
/// A local row of a transaction that was applied in parts may be of a key that a part before it brought,
/// which the ledger does not show yet: everything those parts named counts as well.
pub fn max_known(
    rows: &Rows,
    marks: &[PlacedMark],
    naming: &mut Naming,
    ledger: &impl LedgerView,
) -> Option<Micros> {
    ledger.fetch(&mut rows.rows.iter().map(|row| row.key));
    let none = HashSet::new();
    let (mut greatest, floor) = (None, last_floor(ledger));
    let mut ahead = marks.iter().peekable();
    let take = |naming: &mut Naming, placed: &PlacedMark| drop(naming.mark(&placed.mark, &none));
    for (index, row) in rows.rows.iter().enumerate() {
        while let Some(placed) = ahead.next_if(|placed| placed.rows_before <= index) {
            take(naming, placed);
        }
        let is_local = row.version == UNSTAMPED && row.keys().all(|key| !naming.names(key));
        if is_local {
            let known = real_keys(row).filter_map(|key| ledger.newest(&key)).map(|version| version.time);
            greatest = greatest.max(known.max()).max(naming.closed()).max(floor);
        }
        // A row that a mark carries stands behind the others, whatever the window.
        if row.version == UNSTAMPED {
            naming.row(row.key);
        }
    }
    ahead.for_each(|placed| take(naming, placed));
    greatest
}

/// The time for the local rows of a transaction: its commit time, as
/// [every server has it](crate::binlog::assembled::RawTransaction::write_time), but
/// - at most [`JUMP_MAX_US`] after the last heartbeat, so that one session does not carry the versions of a site
///   away; or after `clock`, the answer to its [`ClockQuestion`], if that shows that no node was up for minutes;
/// - at most as long before the last heartbeat, or a conflict window where that is shorter: the commit came
///   after that heartbeat, and a version from long ago would be refused by a site that has evicted entries as
///   old as that. No horizon that heartbeats raise is above this, so that it does not show in the stamps how
///   far this node's horizon is;
/// - not below the horizon, as an entry that was lost may have been as new as that;
/// - above `max_known`, always, so that the versions of a key only rise; and while there are answers, above those to it as well.
pub fn stamp_time(
    commit_time: Micros,
    clock: Option<Micros>,
    max_known: Option<Micros>,
    ledger: &Ledger,
) -> StampTime {
    let back_us = ledger.window_us().map_or(JUMP_MAX_US, |window_us| window_us.min(JUMP_MAX_US));
    let earliest = ledger.heartbeat().map_or(commit_time, |heartbeat| heartbeat.minus(back_us));
    let reached =
        |heartbeat| clock.filter(|clock| clock.since(heartbeat) > APART_MAX_US).unwrap_or(heartbeat);
    let latest = ledger.heartbeat().map_or(commit_time, |heartbeat| reached(heartbeat).plus(JUMP_MAX_US));
    let time = commit_time.min(latest).max(earliest).max(ledger.horizon());
    let needs_room = |known: Micros| {
        known >= earliest && time < known.plus(ANSWERS_ROOM_US) && has_answers_lately(ledger, time)
    };
    let above = |known: Micros| known.plus(if needs_room(known) { ANSWERS_ROOM_US } else { 1 });
    let time = time.max(max_known.map_or(Micros::ZERO, above));
    StampTime { time, bumped: time != commit_time, jump_us: commit_time.since(latest) }
}
