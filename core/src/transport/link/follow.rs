//! The messages between a follower and the node that captures its instance, which is called its master.
//!
//! A follower copies the frames, the catalog, the ledger, the raised stamps and the watermarks. It may hold another history
//! than its master, if it has captured the instance while it was cut off, or has copied from a node that did. SCNs do not
//! show that, so the two first compare digests, and a follower discards a history that differs.

use rkyv::{Archive, Deserialize, Serialize};

use crate::capture::binlog::log_file::LogFiles;
use crate::capture::buffer::digest::HistoryDigest;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::transport::channel::recovery::WatermarkRecord;
use crate::transport::channel::recovery::legacy::PackedWatermark;

/// What a follower asks for.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct Follow {
    /// Full name of the instance.
    pub source: String,
    /// The history that the follower has, or `None` if it has none.
    pub held: Option<FollowerHistory>,
    /// Bytes of frames and of the ledger that may be sent before more credit comes.
    pub credit_bytes: u64,
}

/// A summary of a follower's history, as digests.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerHistory {
    /// The newest whole transaction.
    pub scn: Scn,
    /// The digest of all frames up to `scn`.
    pub frames: HistoryDigest,
    /// How many entries its catalog has, and their digest.
    pub entries: u32,
    pub catalog: HistoryDigest,
}

/// The messages from a master to its follower.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub enum ToFollower {
    /// The master has not read as far as the follower yet. Another message will follow.
    NotYet,
    /// The follower's history is a prefix of the master's, and the rest follows.
    Continues,
    /// The follower must discard its history. The new one starts after `after`. Its catalog and stamps
    /// follow, then the ledger at that SCN, and then frames.
    Begins {
        after: Scn,
        /// The digest of all frames up to `after`.
        frames: HistoryDigest,
        /// GTIDs up to `after`, as text.
        gtids: String,
    },
    /// The next part of the ledger, as `ledger::checkpoint` encodes it.
    Ledger(Vec<u8>),
    /// Transactions whose version is not their commit time, before their frames.
    Stamps(Vec<(Scn, Micros)>),
    /// The most recently captured binlog files. This is sent before the first frame of the newest file.
    Files(LogFiles),
    /// The master's current position. It is sent at least every half second once frames are being sent.
    Position(FollowedPosition),
    /// The watermarks of the directions into the instance that have changed. Release e7a59f37 cannot read this message.
    Watermarks(Vec<WatermarkRecord>),
}

/// The parts of the master's position that change even without new frames.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct FollowedPosition {
    /// Everything up to here was sent.
    pub scn: Scn,
    /// The GTIDs up to `scn` and of later transactions without a frame, as text. It is `None` if the master
    /// is ahead of `scn`.
    pub gtids: Option<String>,
    /// The id of the captured server, or 0 if it is not known yet.
    pub server_id: u32,
    /// The last `file:position` that was read.
    pub file: String,
    /// The horizon of the master's ledger.
    pub horizon: Micros,
    /// Always zero and never read. It exists because protocol 1 has the field.
    pub reading_since: Micros,
    /// Why capture is stopped until an operator intervenes.
    pub stop_reason: Option<String>,
    /// Takes the place of [`ToFollower::Watermarks`] until all nodes are upgraded.
    pub legacy_watermarks: Vec<PackedWatermark>,
}

/// How a follower's history and its master's are related.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryRelation {
    /// The master or its catalog has not reached the follower's position, so the histories cannot be compared
    /// yet.
    Ahead,
    /// The follower's history is a prefix of the master's.
    Beginning,
    /// The follower has no history, a different one, or one that the master has already dropped.
    Other,
}

/// Compares a follower's history with its master's.
///
/// `newest` is the master's newest SCN. `frames` returns the master's digest up to a transaction, and
/// `catalog` the digest of its first entries. `is_current` means that the master has captured something that
/// was written after the follower's request, and so has everything that the follower can have from the same
/// binlog.
pub fn relation(
    held: Option<&FollowerHistory>,
    newest: Option<Scn>,
    is_current: bool,
    frames: impl FnOnce(Scn) -> Option<HistoryDigest>,
    catalog: impl FnOnce(u32) -> Option<HistoryDigest>,
) -> HistoryRelation {
    match (held, newest) {
        (_, None) => HistoryRelation::Ahead,
        (Some(held), Some(newest)) if newest < held.scn && !is_current => HistoryRelation::Ahead,
        (Some(held), Some(_)) if frames(held.scn) == Some(held.frames) => match catalog(held.entries) {
            Some(digest) if digest == held.catalog => HistoryRelation::Beginning,
            // The previous master sent the follower the entry of a new table, and died before it sent the
            // rows. This master adds the same entry when it reaches those rows.
            None if !is_current => HistoryRelation::Ahead,
            _ => HistoryRelation::Other,
        },
        _ => HistoryRelation::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn scn(pos: u64) -> Scn {
        Scn::of_transaction(1, 1, pos)
    }

    const SAME: HistoryDigest = HistoryDigest([7; 16]);

    fn held(pos: u64) -> FollowerHistory {
        FollowerHistory { scn: scn(pos), frames: SAME, entries: 3, catalog: SAME }
    }

    #[test]
    fn a_history_is_gone_on_with_only_where_frames_and_catalog_are_the_masters() {
        let master =
            |held: Option<FollowerHistory>, frames: Option<HistoryDigest>, catalog: Option<HistoryDigest>| {
                relation(held.as_ref(), Some(scn(90)), false, |_| frames, |_| catalog)
            };
        let other = HistoryDigest([8; 16]);
        assert_eq!(master(Some(held(90)), Some(SAME), Some(SAME)), HistoryRelation::Beginning);
        assert_eq!(master(Some(held(80)), Some(other), Some(SAME)), HistoryRelation::Other);
        assert_eq!(master(Some(held(80)), Some(SAME), Some(other)), HistoryRelation::Other);
        assert_eq!(
            master(Some(held(80)), None, Some(SAME)),
            HistoryRelation::Other,
            "reclaimed, or never there"
        );
        assert_eq!(master(None, Some(SAME), Some(SAME)), HistoryRelation::Other);
    }

    #[test]
    fn a_master_that_is_not_there_yet_cannot_tell() {
        let nothing = |held: Option<FollowerHistory>, newest| {
            relation(held.as_ref(), newest, false, |_| None, |_| None)
        };
        assert_eq!(nothing(Some(held(91)), Some(scn(90))), HistoryRelation::Ahead);
        assert_eq!(nothing(Some(held(91)), None), HistoryRelation::Ahead);
        assert_eq!(nothing(None, None), HistoryRelation::Ahead);
    }

    #[test]
    fn a_follower_that_knows_a_table_before_its_master_waits_until_that_could_know_it() {
        let master =
            |is_current| relation(Some(&held(80)), Some(scn(90)), is_current, |_| Some(SAME), |_| None);
        assert_eq!(master(false), HistoryRelation::Ahead);
        assert_eq!(master(true), HistoryRelation::Other, "it has read all that the follower can have seen");
    }

    /// The instance was restored to an older state and resynchronized, on all nodes but one.
    #[test]
    fn a_master_that_has_read_everything_and_is_not_there_has_another_history() {
        let current = relation(Some(&held(91)), Some(scn(90)), true, |_| None, |_| None);
        assert_eq!(current, HistoryRelation::Other);
    }
}
