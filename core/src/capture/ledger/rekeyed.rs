//! What the ledger records about statements that may give rows other key hashes.
//!
//! After such a statement, a row's earlier versions are stored under a hash that no longer matches the row. The next local
//! change of the row would not be stamped above them, and could lose against its own predecessor at another site. So the
//! statement sets a floor: all later local changes get a version above every version that the ledger had then.
//!
//! The floors are ordinary entries, so checkpoints keep them, and they expire together with the versions below them.

use super::{Ledger, LedgerView};
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, about};
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::version::Version;

/// The entry with the floor of the last such statement. It is part of the format of checkpoints.
const LAST_FLOOR: KeyHash = KeyHash(3 << 64);

/// The entries that the statement with this SCN sets.
pub fn entries_of(statement: Scn) -> [KeyHash; 2] {
    let file = u128::from(statement.epoch) << 32 | u128::from(statement.log_index);
    [LAST_FLOOR, KeyHash(about(KeyHash(LAST_FLOOR.0 | file), statement.log_pos))]
}

/// Local changes must be stamped above this time.
pub fn last_floor(ledger: &impl LedgerView) -> Option<Micros> {
    ledger.newest(&LAST_FLOOR).map(|version| version.time)
}

/// No version from before the statement is above this time. None: the statement changed no key hashes, or all versions from
/// before it have expired.
pub fn floor_of(ledger: &impl LedgerView, statement: Scn) -> Option<Micros> {
    let [_, own] = entries_of(statement);
    ledger.newest(&own).map(|version| version.time)
}

impl Ledger {
    /// Sets the floor of a statement to the time of the newest version, within `earliest` and `latest` (both inclusive).
    pub fn note_rekeying(&mut self, statement: Scn, (earliest, latest): (Micros, Micros)) {
        let floor = Version::new(self.greatest_time.min(latest).max(earliest), InstanceId(0));
        for key in entries_of(statement) {
            self.record(key, floor);
        }
    }
}
