//! What the ledger records about [compensating writes](crate::sink::answers), and when versions leave room for them.
//!
//! The ledger has each site's last compensating write to a row. If that write compensates for another one, the steps in
//! between may never have arrived, so it gets a key of its own. This is rare, because it takes three different definitions
//! of a table, or two that each have an extra column.
//!
//! Versions leave room on the day on which a mark asks for it, and on the next. The switch is in the binlog, and not at a
//! stored SCN, because a transaction gets another SCN when it is read again from a promoted replica. It must still get the
//! same version. For the same reason, binlog from older releases keeps its versions.

use super::{Ledger, LedgerView};
use crate::instance::InstanceId;
use crate::key_hash::{KeyHash, about, answered, first_answered};
use crate::mark::{Mark, Named};
use crate::scn::Scn;
use crate::time::Micros;
use crate::transaction::SilentKey;
use crate::version::Version;

/// Has the last change of any row that was answered: part of the formats of marks and checkpoints.
pub const LAST_ANSWERED: KeyHash = KeyHash(2);

/// How far a change stays above the one that it overwrites while there are answers. An answer to an answer may be a microsecond above
/// that, and would else beat the next change of the same second.
pub const ANSWERS_ROOM_US: u64 = 16;

const DAY_US: u64 = 86_400_000_000;

fn day_us(window_us: u64) -> u64 {
    (window_us / 2).clamp(1, DAY_US)
}

/// A mark that makes changes leave [room](ANSWERS_ROOM_US) today and tomorrow, before any compensating write has arrived.
///
/// An instance that needs the room writes this mark into its own binlog. It names [`LAST_ANSWERED`] with the earliest
/// possible time, so that no real version is taken for a compensating write. Release e7a59f37 reads it in the same way.
pub fn room_mark(instance: InstanceId) -> Mark {
    let named = vec![Named { version: Version::new(Micros(1), instance), keys: vec![LAST_ANSWERED] }];
    Mark { named, ..Mark::at(instance, Scn::ZERO, Micros::ZERO) }
}

/// How often the [`room_mark`] is written, in microseconds: several times in each of the days of this conflict window.
pub fn room_renewal_us(window_us: u64) -> u64 {
    day_us(window_us) / 4
}

/// When the present day began, and the one before: by the heartbeats, or where there was none yet by the `time` of the transaction at
/// hand. A short window has shorter days, so that no horizon reaches them.
fn last_days(ledger: &Ledger, time: Micros) -> [Micros; 2] {
    let day_us = ledger.window_us().map_or(DAY_US, day_us);
    let now = ledger.heartbeat().unwrap_or(time);
    let today = now.minus(now.0 % day_us);
    [today, today.minus(day_us)]
}

/// A key for each day on which a mark has told of an answer. [`LAST_ANSWERED`] would not do for stamps: who
/// [undoes](crate::stamp::Undo) transactions cannot tell what it had before them.
fn answers_on(day: Micros) -> KeyHash {
    KeyHash(about(LAST_ANSWERED, day.0))
}

/// Today's key, if this mark is the first to need it.
pub(crate) fn first_of_today(mark: &Mark, local: Version, ledger: &Ledger) -> Option<SilentKey> {
    mark.named.iter().find(|named| named.keys == [LAST_ANSWERED])?;
    let [today, _] = last_days(ledger, local.time);
    let key = answers_on(today);
    ledger.newest(&key).is_none().then_some(SilentKey { key, version: Version::new(today, local.origin) })
}

/// Whether changes leave [room](ANSWERS_ROOM_US). Only the binlog may decide that, by an answer or a [`room_mark`], because every
/// reader must give the same stamps.
pub(crate) fn has_answers_lately(ledger: &Ledger, time: Micros) -> bool {
    last_days(ledger, time).into_iter().any(|day| ledger.newest(&answers_on(day)).is_some())
}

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
