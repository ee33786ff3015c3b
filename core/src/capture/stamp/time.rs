//! Chooses the version time that all local rows of a transaction share. It is normally the commit time. It is
//! adjusted if a clock seems wrong, and so that the versions of a key only increase.

use std::collections::HashSet;

use super::{MarkVersions, PlacedMark, UNSTAMPED, real_keys};
use crate::capture::ledger::compensations::{COMPENSATION_ROOM_US, has_recent_compensations};
use crate::capture::ledger::rekeyed::last_floor;
use crate::capture::ledger::{Ledger, LedgerView};
use crate::common::time::{JUMP_MAX_US, Micros};
use crate::common::transaction::Rows;

/// The time of a transaction's local rows, and how it came about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StampTime {
    pub time: Micros,
    /// Whether the time was adjusted, and differs from the one in the binlog.
    pub bumped: bool,
    /// By how many microseconds the commit time exceeded the latest allowed time, or 0 if it did not.
    pub jump_us: u64,
}

/// If a node's clock differs from its server's by more than this, the server's clock is used for heartbeats.
/// Even with the same delay again before the next commit, that commit is within [`JUMP_MAX_US`] of the
/// heartbeat.
const APART_MAX_US: u64 = JUMP_MAX_US / 2;

/// The time of a heartbeat: the node's clock when it wrote the row, or the server's commit time if the two
/// are far apart.
///
/// A node's clock must not decide which write is the last. If it were ahead, it would push all versions of
/// its site into the future, even long after it was corrected. If it were behind, every write would look like
/// a jump forward, and would be made older.
pub fn heartbeat_time(written: Micros, commit_time: Micros) -> Micros {
    let apart_us = written.since(commit_time).max(commit_time.since(written));
    if apart_us > APART_MAX_US { commit_time } else { written }
}

/// A request for the server's clock, made when a commit time is far ahead of the last heartbeat. Either no
/// node wrote heartbeats for a long time, or a session set its own timestamp, and only the clock shows which.
/// Every reader of the binlog must get the same reply, so the instance stores the first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClockRequest {
    pub heartbeat: Micros,
    /// The commit time, rounded down. One reply thus serves several minutes of commits, without capping any
    /// genuine commit time.
    pub commits_from: Micros,
}

impl ClockRequest {
    /// Returns `None` if the commit time is close to the last heartbeat, or if there has been no heartbeat.
    #[inline]
    pub fn of(commit_time: Micros, ledger: &Ledger) -> Option<ClockRequest> {
        let heartbeat = ledger.heartbeat().filter(|heartbeat| commit_time.since(*heartbeat) > JUMP_MAX_US)?;
        Some(ClockRequest { heartbeat, commits_from: commit_time.minus(commit_time.0 % APART_MAX_US) })
    }
}

/// The greatest time of the versions that the ledger knows of the local rows' keys. For a large
/// transaction: ask for each chunk, before any of them is stamped, and take the greatest.
///
/// A row may have versions under a former key hash, which are all below the [floor](crate::capture::ledger::rekeyed).
///
/// A local row of a transaction that was applied in parts may be of a key that a part before it brought,
/// which the ledger does not show yet: everything those parts named counts as well.
pub fn max_known(
    rows: &Rows,
    marks: &[PlacedMark],
    mark_versions: &mut MarkVersions,
    ledger: &impl LedgerView,
) -> Option<Micros> {
    ledger.fetch(&mut rows.rows.iter().map(|row| row.key));
    let none = HashSet::new();
    let (mut greatest, floor) = (None, last_floor(ledger));
    let mut ahead = marks.iter().peekable();
    let take =
        |mark_versions: &mut MarkVersions, placed: &PlacedMark| drop(mark_versions.mark(&placed.mark, &none));
    for (index, row) in rows.rows.iter().enumerate() {
        while let Some(placed) = ahead.next_if(|placed| placed.rows_before <= index) {
            take(mark_versions, placed);
        }
        let is_local = row.version == UNSTAMPED && row.keys().all(|key| !mark_versions.names(key));
        if is_local {
            let known = real_keys(row).filter_map(|key| ledger.newest(&key)).map(|version| version.time);
            greatest = greatest.max(known.max()).max(mark_versions.closed()).max(floor);
        }
        // Rows that marks carry are appended after all others, so they belong to no window.
        if row.version == UNSTAMPED {
            mark_versions.row(row.key);
        }
    }
    ahead.for_each(|placed| take(mark_versions, placed));
    greatest
}

/// The time for the local rows of a transaction. It is the commit time as [every server logs
/// it](crate::capture::binlog::assembled::RawTransaction::write_time), within these limits:
/// - It is at most [`JUMP_MAX_US`] after the last heartbeat, so that one session cannot push a site's
///   versions into the future. If `clock`, the reply to the [`ClockRequest`], shows that no node ran for
///   minutes, the limit counts from `clock` instead.
/// - It is at most the same time before the last heartbeat, or one conflict window if that is shorter. The
///   commit came after that heartbeat, and a site whose entries of that age have expired would reject a much
///   older version. Heartbeats never raise the horizon above this limit, so the stamps do not depend on this
///   node's horizon.
/// - It is not below the horizon, because a lost entry may have been that recent.
/// - It is always above `max_known`, so that the versions of a key only increase. While compensating writes
///   are in use, it also leaves space for them.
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
        known >= earliest && time < known.plus(COMPENSATION_ROOM_US) && has_recent_compensations(ledger, time)
    };
    let above = |known: Micros| known.plus(if needs_room(known) { COMPENSATION_ROOM_US } else { 1 });
    let time = time.max(max_known.map_or(Micros::ZERO, above));
    StampTime { time, bumped: time != commit_time, jump_us: commit_time.since(latest) }
}
