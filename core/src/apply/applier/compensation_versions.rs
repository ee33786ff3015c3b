//! Assigns versions to [compensating writes](super::compensation), and recognizes such writes in incoming
//! changes.
//!
//! The target makes a compensating write when it has preserved values in columns that the source's change did
//! not have. The write gets the smallest version above that change. With its own commit time, it would beat
//! later changes of the source that are still in transit. It is not an application's write, so no conflict
//! rule may prefer it and no sum counts it.

use std::collections::BTreeMap;

use super::step::ConflictRecord;
use crate::capture::binlog::image::Values;
use crate::capture::ledger::compensations::{LAST_COMPENSATED, may_compensate};
use crate::capture::mark::NamedKeys;
use crate::common::catalog::TableVersion;
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, KeyMap, compensated};
use crate::common::transaction::{RowKind, RowStamp, Rows};
use crate::common::version::Version;
use crate::transport::filter::verdict::Verdict;

/// The versions of the compensating writes in one transaction at the target.
#[derive(Debug, Default)]
pub struct CompensationVersions(KeyMap<Version>);

impl CompensationVersions {
    /// Assigns versions to the compensating writes for these changes, and returns the entries for their mark.
    pub fn compensate(
        &mut self,
        changes: impl Iterator<Item = (KeyHash, Version)> + Clone,
        target: InstanceId,
    ) -> Vec<NamedKeys> {
        let compensations: Vec<_> =
            changes.clone().map(|(key, change)| (key, compensation_version(change, target))).collect();
        self.0.extend(compensations.iter().copied());
        [by_version(compensations.into_iter()), as_compensated(changes, target)].concat()
    }

    /// Gives later parts of a large transaction the version of a row's compensating write. Otherwise that
    /// write would bring back a row that a later part deletes.
    pub fn go_on(&self, named: &mut Vec<NamedKeys>) {
        if !self.0.is_empty() {
            let keys = named.iter().flat_map(|named| &named.keys);
            named.extend(by_version(keys.filter_map(|key| Some((*key, *self.0.get(key)?)))));
        }
    }
}

/// Returns a test for whether one of these rows is a compensating write. Only a frame from the row's origin
/// [has that information](crate::capture::stamp).
pub(crate) fn compensations_among(rows: &Rows) -> impl Fn(&RowStamp) -> bool {
    let is_silent = rows.also_silent();
    move |row| {
        !row.version.removed
            && (row.overwrites_own_change() || may_compensate(Some(row.version), row.base))
            && is_silent(row)
            && rows.note(row).is_none()
    }
}

/// The entries of a mark that tell the ledger that the instance `by` has compensated for these changes.
pub(super) fn as_compensated(
    changes: impl Iterator<Item = (KeyHash, Version)>,
    by: InstanceId,
) -> Vec<NamedKeys> {
    let mut named = by_version(changes.map(|(key, version)| (compensated(key, by), version)));
    named.extend(named.last().map(|last| NamedKeys { version: last.version, keys: vec![LAST_COMPENSATED] }));
    named
}

/// Whether the losing change is a compensating write that another site has relayed, so that no application's
/// write is lost.
///
/// The frame does not [identify it](Rows::compensated) if the relay has cut its transaction. It is then
/// recognized by changing only columns that the target's table lacks.
pub fn is_relayed_compensation(record: &ConflictRecord, target: &TableVersion) -> bool {
    if record.verdict != Verdict::LocalWon || !may_compensate(Some(record.incoming_version), record.base) {
        return false;
    }
    let Some(row) = record.stamp().filter(|row| row.kind == RowKind::Update) else { return false };
    let columns = &record.delivery.tables[usize::from(record.table)].columns;
    let [before, after] =
        [row.before, row.after].map(|image| Values::new(columns, record.delivery.transaction.bytes(image)));
    let mut changed = columns.iter().zip(before.zip(after)).filter(|(_, (old, new))| old != new).peekable();
    changed.peek().is_some() && changed.all(|(column, _)| target.column(&column.name).is_none())
}

/// A [merged](super::merge) row already has the target's only version before the source's next change, so its
/// compensating write shares that version.
fn compensation_version(change: Version, target: InstanceId) -> Version {
    if change.origin == target { change } else { change.least_above(target) }
}

pub(super) fn by_version(keys: impl Iterator<Item = (KeyHash, Version)>) -> Vec<NamedKeys> {
    let mut named: BTreeMap<Version, Vec<KeyHash>> = BTreeMap::new();
    keys.for_each(|(key, version)| named.entry(version).or_default().push(key));
    named.into_iter().map(|(version, keys)| NamedKeys { version, keys }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::time::Micros;

    #[test]
    fn an_answer_stands_between_a_change_and_the_next_one_of_its_site() {
        let [change, next] = [7, 8].map(|time| Version::new(Micros(time), InstanceId(5)));
        for target in [4, 6].map(InstanceId) {
            let merged = change.least_above(target);
            for compensate in [change, merged].map(|written| compensation_version(written, target)) {
                assert!(
                    change < compensate && compensate < next && compensate.origin == target,
                    "{compensate:?}"
                );
            }
        }
    }
}
