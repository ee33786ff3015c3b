//! Assigns versions to corrections, which are the changes that Weft makes itself to keep the foreign keys of
//! a two-way channel intact.
//!
//! A correction has the time of the row's version, raised by its rank, and its author as the origin. An
//! instance whose channels make corrections [leaves room](crate::capture::ledger::compensations::COMPENSATION_ROOM_US) for some
//! of them between two writes of a row. So an application's write beats them, whether it was made before they
//! arrived or after. If there are more than the room holds, the write may lose. The sites still agree then,
//! and the write is recorded as in any conflict.

use crate::capture::ledger::LedgerView;
use crate::common::instance::InstanceId;
use crate::common::time::Micros;
use crate::common::version::Version;

/// What a correction does. Of two that are made upon the same version, the later kind wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CorrectionKind {
    /// A restatement of a row that was asked for, although the target lacks its ancestor. A cascade may be on its way to it.
    Orphaned = 1,
    /// A cascade of a removal that came through a relay. It yields to the relay's own, which is already on its way.
    Relayed = 2,
    Update = 3,
    Delete = 4,
    Restatement = 5,
}

/// Stands for half a conflict window until a ledger has had a heartbeat.
const FIRST_REACH_US: u64 = 30_000_000;

impl CorrectionKind {
    /// The version with which `author` corrects a row that has the version `known`, because of a change that was committed
    /// at the time `caused`.
    ///
    /// A row that is older than every ledger remembers counts as written half a conflict window ago. After a long lag that is
    /// earlier, so that the writes which are still queued win, as far as the other sites' horizons allow. For a cascade it
    /// is somewhat earlier again, so that a restatement wins whichever site acts first.
    pub fn version(
        self,
        known: Option<Version>,
        (author, caused): (InstanceId, Micros),
        ledger: &dyn LedgerView,
    ) -> Version {
        let (now, floor) =
            ledger.now().map_or((caused, caused.minus(FIRST_REACH_US)), |now| (now, ledger.eviction_floor()));
        // A sixteenth of the window.
        let step_us = (now.since(floor) / 8).max(1);
        let least = floor.min(caused.minus(4 * step_us)).max(now.minus(13 * step_us));
        let least = match self {
            CorrectionKind::Restatement => least,
            // Rounded, so that sites which act at about the same time agree on it.
            _ => least.minus(least.0 % step_us + step_us),
        };
        let base = known.map_or(Micros::ZERO, |known| known.time).max(least).max(ledger.horizon());
        Version::new(base.plus(self as u64), author)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::ledger::Ledger;

    #[test]
    fn a_correction_of_a_forgotten_row_stays_between_the_horizons_and_the_change_that_caused_it() {
        let day = |days: u64| Micros::from_secs(days * 86_400);
        let mut ledger = Ledger::default();
        ledger.set_window(day(7).0);
        ledger.note_heartbeat(day(100));
        for caused in [day(100), day(98), day(95)] {
            let [delete, restatement] = [CorrectionKind::Delete, CorrectionKind::Restatement]
                .map(|kind| kind.version(None, (InstanceId(1), caused), &ledger));
            assert!(day(93) < delete.time && delete < restatement && restatement.time < caused, "{caused:?}");
        }
    }
}
