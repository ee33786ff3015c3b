//! A ledger's checkpoint and an event buffer that do not meet, as one of them was damaged or deleted.

use super::history::HistoryDigest;
use crate::ledger::{Ledger, SUB_MAPS};
use crate::scn::Scn;
use crate::time::{JUMP_MAX_US, Micros};

/// Whether a ledger that was saved when the buffer ended at `saved_at` knows of frames that the buffer has lost since. It is of no
/// use then: they are read again, and their rows would rise above all that was written after them.
pub fn is_ahead_of_buffer(ledger: &Ledger, saved_at: Scn, newest: Option<Scn>) -> bool {
    match newest {
        Some(newest) => saved_at > newest,
        None => ledger.heartbeat().is_some() || (0..SUB_MAPS).any(|at| ledger.newest_time(at).is_some()),
    }
}

/// How new the versions can be in a stretch of the binlog that a ledger lacks, by the heartbeats behind it. Commit times do not
/// tell: a session may set any, and MariaDB's are those at which a statement began.
#[derive(Debug, Default)]
pub struct LostVersions {
    first_and_last: Option<(Micros, Micros)>,
}

impl LostVersions {
    /// What lies between a checkpoint that goes up to `saved`, if there is one, and a buffer that begins behind `oldest` with this
    /// digest. None: nothing.
    pub fn between(saved: Option<Scn>, oldest: Scn, digest: Option<HistoryDigest>) -> Option<LostVersions> {
        let begins = digest == Some(HistoryDigest::BEGINNING);
        let meets = match saved {
            Some(saved) => saved >= oldest || begins,
            // Of earlier epochs only the checkpoint knew.
            None => begins && oldest.epoch <= 1,
        };
        (!meets).then(LostVersions::default)
    }

    /// The next heartbeat behind the stretch.
    pub fn note_heartbeat(&mut self, time: Micros) {
        self.first_and_last.get_or_insert((time, time)).1 = time;
    }

    /// A stamp may be a jump ahead of its heartbeat. But no horizon is to be ahead of the clock: it would refuse what other
    /// sites have yet to write.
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
