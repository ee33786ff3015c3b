//! Checks at startup whether the ledger's checkpoint and the event buffer fit together. They may not, if one
//! of them was damaged or deleted. If row versions were lost, this file also estimates how recent they can
//! be.

use super::digest::HistoryDigest;
use crate::capture::ledger::{Ledger, SUB_MAPS};
use crate::common::scn::Scn;
use crate::common::time::{JUMP_MAX_US, Micros};

/// Whether a ledger that was saved when the buffer ended at `saved_at` covers frames that the buffer has
/// since lost. Such a ledger is unusable: when those frames are captured again, their rows would get versions
/// above everything that was written after them.
pub fn is_ahead_of_buffer(ledger: &Ledger, saved_at: Scn, newest: Option<Scn>) -> bool {
    match newest {
        Some(newest) => saved_at > newest,
        None => ledger.heartbeat().is_some() || (0..SUB_MAPS).any(|at| ledger.newest_time(at).is_some()),
    }
}

/// Estimates how recent the versions can be in a part of the binlog that the ledger lacks, from the
/// heartbeats after that part. Commit times are of no use, because a session can set any time, and MariaDB
/// logs the start of the statement.
#[derive(Debug, Default)]
pub struct LostVersions {
    first_and_last: Option<(Micros, Micros)>,
}

impl LostVersions {
    /// Returns `None` if nothing is missing between the checkpoint and the buffer. The checkpoint, if any,
    /// ends at `saved`. The buffer begins after `oldest`, where the history has this digest.
    pub fn between(saved: Option<Scn>, oldest: Scn, digest: Option<HistoryDigest>) -> Option<LostVersions> {
        let begins = digest == Some(HistoryDigest::BEGINNING);
        let meets = match saved {
            Some(saved) => saved >= oldest || begins,
            // Only the checkpoint had the versions of earlier epochs.
            None => begins && oldest.epoch <= 1,
        };
        (!meets).then(LostVersions::default)
    }

    /// Records the next heartbeat after the missing part.
    pub fn note_heartbeat(&mut self, time: Micros) {
        self.first_and_last.get_or_insert((time, time)).1 = time;
    }

    /// The time below which versions may be lost. A version can be up to ten minutes ahead of its heartbeat.
    /// The result is never ahead of the clock, because such a horizon would reject future writes of other
    /// sites.
    pub fn horizon(&self, now: Micros) -> Micros {
        self.first_and_last.map_or(now, |(first, last)| first.plus(JUMP_MAX_US).min(last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_checkpoint_only_a_buffer_from_the_first_epochs_beginning_has_all() {
        let lacks = |saved, epoch, digest| {
            LostVersions::between(saved, Scn::of_transaction(epoch, 1, 4), digest).is_some()
        };
        let begins = Some(HistoryDigest::BEGINNING);
        assert!(!lacks(None, 1, begins) && lacks(None, 2, begins) && lacks(None, 1, None));
        assert!(!lacks(Some(Scn::ZERO), 2, begins) && lacks(Some(Scn::ZERO), 2, None));
    }

    #[test]
    fn the_horizon_is_a_jump_behind_the_stretch_and_never_ahead_of_the_clock() {
        let was_ahead = [9_000_000, 1_001];
        for (heartbeats, horizon) in
            [(&[1_000, 1_001, 4_000][..], 1_600), (&[1_000, 1_020], 1_020), (&was_ahead, 1_001), (&[], 5_000)]
        {
            let mut lost = LostVersions::default();
            heartbeats.iter().for_each(|second| lost.note_heartbeat(Micros::from_secs(*second)));
            assert_eq!(lost.horizon(Micros::from_secs(5_000)), Micros::from_secs(horizon), "{heartbeats:?}");
        }
    }
}
