//! The versions of corrections.
//!
//! A correction has the time of the row's version, raised by its rank, and its author as the origin. An instance whose
//! channels make corrections [leaves room](crate::ledger::answers::ANSWERS_ROOM_US) for some of them between two writes of a
//! row. So an application's write beats them, whether it was made before they arrived or after. If there are more than the
//! room holds, the write may lose. The sites still agree then, and the write is recorded as in any conflict.

use crate::instance::InstanceId;
use crate::ledger::LedgerView;
use crate::time::Micros;
use crate::version::Version;

/// What a correction does. Of two that are made upon the same version, the later kind wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CorrectionKind {
    /// A cascade of a removal that came through a relay. It yields to the relay's own, which is already on its way.
    Relayed = 1,
    Update = 2,
    Delete = 3,
    Restatement = 4,
}

impl CorrectionKind {
    /// The version with which `author` corrects a row that has the version `known`.
    ///
    /// A row that is older than every ledger remembers counts as written half a conflict window ago. For a cascade that is
    /// somewhat earlier, so that a restatement wins whichever site acts first.
    pub fn version(self, known: Option<Version>, author: InstanceId, ledger: &dyn LedgerView) -> Version {
        let floor = ledger.eviction_floor();
        let step_us = ledger.now().map_or(0, |now| now.since(floor) / 8).max(1);
        let least = match self {
            CorrectionKind::Restatement => floor,
            // Rounded, so that sites which act at about the same time agree on it.
            _ => floor.minus(floor.0 % step_us + step_us).max(ledger.horizon()),
        };
        Version::new(known.map_or(Micros::ZERO, |known| known.time).max(least).plus(self as u64), author)
    }
}
