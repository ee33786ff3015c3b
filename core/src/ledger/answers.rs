//! What a ledger knows of [answers](crate::sink::answers).
//!
//! It has each site's last answer to a row, which tells of the row's newest version. Where that answers another answer, the steps in
//! between may never have come here: so it has a key of its own. Those are few, as they need three kinds of tables, or two that each
//! have a column more.

use super::LedgerView;
use crate::key_hash::{KeyHash, answered, first_answered};
use crate::version::Version;

/// Has the last change of any row that was answered: part of the formats of marks and checkpoints.
pub const LAST_ANSWERED: KeyHash = KeyHash(2);

/// Whether the version is that of an answer to `change`. Where commits have no fractions of a second, an application's write may
/// have it too.
pub(crate) fn may_answer(version: Option<Version>, change: Option<Version>) -> bool {
    version.zip(change).is_some_and(|(version, change)| {
        version.origin != change.origin && version == change.least_above(version.origin)
    })
}

/// False for nearly all versions, and cheaper than asking after their rows.
pub(crate) fn may_be_an_answer(version: Version, ledger: &dyn LedgerView) -> bool {
    ledger.newest(&LAST_ANSWERED).is_some_and(|last| version.time <= last.time.plus(1))
}

/// The change that this version of the row answers, which may be an answer too; None: it is none that the ledger knows of.
pub(crate) fn answered_by(key: KeyHash, version: Version, ledger: &dyn LedgerView) -> Option<Version> {
    ledger.newest(&answered(key, version.origin)).filter(|change| may_answer(Some(version), Some(*change)))
}

/// The application's change that this version of the row is, or answers.
pub fn stands_for(key: KeyHash, version: Version, ledger: &dyn LedgerView) -> Version {
    let by_steps = || answered_by(key, version, ledger).map(|change| stands_for(key, change, ledger));
    ledger.newest(&first_answered(key, version)).or_else(by_steps).unwrap_or(version)
}
