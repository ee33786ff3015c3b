//! What the ledger records about [compensating writes](crate::apply::applier::compensation_versions), and when consecutive versions
//! of a row are spaced apart so that such writes fit between them.
//!
//! The ledger has each site's last compensating write to a row. If that write compensates for another one,
//! the steps in between may never have arrived, so it gets a key of its own. This is rare, because it takes
//! three different definitions of a table, or two that each have an extra column.
//!
//! Versions are spaced on the day on which a mark asks for it, and on the next. The switch is in the binlog,
//! and not at a stored SCN, because a transaction gets another SCN when it is read again from a promoted
//! replica. It must still get the same version. For the same reason, binlog from older releases keeps its
//! versions.

use super::{Ledger, LedgerView};
use crate::capture::mark::{Mark, NamedKeys};
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, about, compensated, first_compensated};
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::SilentKey;
use crate::common::version::Version;

/// The key for the last change of any row that got a compensating write. It is part of the formats of marks
/// and checkpoints.
pub const LAST_COMPENSATED: KeyHash = KeyHash(2);

/// The minimum distance between a change and the one that it overwrites, while compensating writes are in
/// use. A compensating write for another one can be a microsecond newer, and would otherwise beat the next
/// change in the same second.
pub const COMPENSATION_ROOM_US: u64 = 16;

const DAY_US: u64 = 86_400_000_000;

fn day_us(window_us: u64) -> u64 {
    (window_us / 2).clamp(1, DAY_US)
}

/// A mark that makes changes leave [room](COMPENSATION_ROOM_US) today and tomorrow, before any compensating write has arrived.
///
/// An instance that needs the room writes this mark into its own binlog. It names [`LAST_COMPENSATED`] with the earliest
/// possible time, so that no real version is taken for a compensating write. Release e7a59f37 reads it in the same way.
pub fn room_mark(instance: InstanceId) -> Mark {
    let named = vec![NamedKeys { version: Version::new(Micros(1), instance), keys: vec![LAST_COMPENSATED] }];
    Mark { named, ..Mark::at(instance, Scn::ZERO, Micros::ZERO) }
}

/// How often the [`room_mark`] is written, in microseconds: several times in each of the days of this conflict window.
pub fn room_renewal_us(window_us: u64) -> u64 {
    day_us(window_us) / 4
}

/// The start of the current day and of the previous one. The current time is the last heartbeat, or `time` if
/// there has been none. With a short conflict window the days are shorter, so that no horizon reaches them.
fn last_days(ledger: &Ledger, time: Micros) -> [Micros; 2] {
    let day_us = ledger.window_us().map_or(DAY_US, day_us);
    let now = ledger.heartbeat().unwrap_or(time);
    let today = now.minus(now.0 % day_us);
    [today, today.minus(day_us)]
}

/// The key that records a day on which a mark reported a compensating write. Stamps cannot rely on
/// [`LAST_COMPENSATED`], because its earlier value cannot be restored when transactions are
/// [undone](crate::capture::stamp::LedgerUndo).
fn compensations_on(day: Micros) -> KeyHash {
    KeyHash(about(LAST_COMPENSATED, day.0))
}

/// Today's key, if this mark is the first to need it.
pub(crate) fn first_of_today(mark: &Mark, local: Version, ledger: &Ledger) -> Option<SilentKey> {
    mark.named.iter().find(|named| named.keys == [LAST_COMPENSATED])?;
    let [today, _] = last_days(ledger, local.time);
    let key = compensations_on(today);
    ledger.newest(&key).is_none().then_some(SilentKey { key, version: Version::new(today, local.origin) })
}

/// Whether versions are [spaced apart](COMPENSATION_ROOM_US). Only the binlog may decide that, by a compensating
/// write or a [`room_mark`], because every reader must assign the same versions.
pub(crate) fn has_recent_compensations(ledger: &Ledger, time: Micros) -> bool {
    last_days(ledger, time).into_iter().any(|day| ledger.newest(&compensations_on(day)).is_some())
}

/// Whether the version could be that of a compensating write for `change`. If commit times are whole seconds,
/// an application's write can have the same version.
pub(crate) fn may_compensate(version: Option<Version>, change: Option<Version>) -> bool {
    version.zip(change).is_some_and(|(version, change)| {
        version.origin != change.origin && version == change.least_above(version.origin)
    })
}

/// A quick test that rules out nearly all versions, without a lookup of their rows.
pub(crate) fn may_be_compensation(version: Version, ledger: &dyn LedgerView) -> bool {
    ledger.newest(&LAST_COMPENSATED).is_some_and(|last| version.time <= last.time.plus(1))
}

/// The change for which this version of the row compensates, which may itself be a compensating write.
/// Returns `None` if the ledger does not know the version as a compensating write.
pub(crate) fn compensated_change(key: KeyHash, version: Version, ledger: &dyn LedgerView) -> Option<Version> {
    ledger
        .newest(&compensated(key, version.origin))
        .filter(|change| may_compensate(Some(version), Some(*change)))
}

/// The application change that this version of the row represents: the version itself, or the change for
/// which it compensates.
pub fn stands_for(key: KeyHash, version: Version, ledger: &dyn LedgerView) -> Version {
    let by_steps = || compensated_change(key, version, ledger).map(|change| stands_for(key, change, ledger));
    ledger.newest(&first_compensated(key, version)).or_else(by_steps).unwrap_or(version)
}
