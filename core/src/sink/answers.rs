//! Assigns versions to [compensating writes](super::compensation), and recognizes such writes in incoming
//! changes.
//!
//! The target makes a compensating write when it has preserved values in columns that the source's change did
//! not have. The write gets the smallest version above that change. With its own commit time, it would beat
//! later changes of the source that are still in transit. It is not an application's write, so no conflict
//! rule may prefer it and no sum counts it.

use std::collections::BTreeMap;

use super::step::ConflictRecord;
use crate::binlog::image::Values;
use crate::catalog::TableVersion;
use crate::filter::verdict::Verdict;
use crate::instance::InstanceId;
use crate::key_hash::{KeyHash, KeyMap, answered};
use crate::ledger::answers::{LAST_ANSWERED, may_answer};
use crate::mark::Named;
use crate::transaction::{RowKind, RowStamp, Rows};
use crate::version::Version;

/// The versions of the compensating writes in one transaction at the target.
#[derive(Debug, Default)]
pub struct AnswerVersions(KeyMap<Version>);

impl AnswerVersions {
    /// Assigns versions to the compensating writes for these changes, and returns the entries for their mark.
    pub fn answer(
        &mut self,
        changes: impl Iterator<Item = (KeyHash, Version)> + Clone,
        target: InstanceId,
    ) -> Vec<Named> {
        let answers: Vec<_> = changes.clone().map(|(key, change)| (key, answer_to(change, target))).collect();
        self.0.extend(answers.iter().copied());
        [by_version(answers.into_iter()), as_answered(changes, target)].concat()
    }

    /// Gives later parts of a large transaction the version of a row's compensating write. Otherwise that
    /// write would bring back a row that a later part deletes.
    pub fn go_on(&self, named: &mut Vec<Named>) {
        if !self.0.is_empty() {
            let keys = named.iter().flat_map(|named| &named.keys);
            named.extend(by_version(keys.filter_map(|key| Some((*key, *self.0.get(key)?)))));
        }
    }
}

/// Returns a test for whether one of these rows is a compensating write. Only a frame from the row's origin
/// [has that information](crate::stamp).
pub(crate) fn answers_among(rows: &Rows) -> impl Fn(&RowStamp) -> bool {
    let is_silent = rows.also_silent();
    move |row| {
        !row.version.removed
            && (row.goes_on() || may_answer(Some(row.version), row.base))
            && is_silent(row)
            && rows.note(row).is_none()
    }
}

/// The entries of a mark that tell the ledger that the instance `by` has compensated for these changes.
pub(super) fn as_answered(changes: impl Iterator<Item = (KeyHash, Version)>, by: InstanceId) -> Vec<Named> {
    let mut named = by_version(changes.map(|(key, version)| (answered(key, by), version)));
    named.extend(named.last().map(|last| Named { version: last.version, keys: vec![LAST_ANSWERED] }));
    named
}

/// Whether the losing change is a compensating write that another site has relayed, so that no application's
/// write is lost.
///
/// The frame does not [identify it](Rows::answered) if the relay has cut its transaction. It is then
/// recognized by changing only columns that the target's table lacks.
pub fn is_relayed_answer(record: &ConflictRecord, target: &TableVersion) -> bool {
    if record.verdict != Verdict::LocalWon || !may_answer(Some(record.incoming_version), record.base) {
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
fn answer_to(change: Version, target: InstanceId) -> Version {
    if change.origin == target { change } else { change.least_above(target) }
}

pub(super) fn by_version(keys: impl Iterator<Item = (KeyHash, Version)>) -> Vec<Named> {
    let mut named: BTreeMap<Version, Vec<KeyHash>> = BTreeMap::new();
    keys.for_each(|(key, version)| named.entry(version).or_default().push(key));
    named.into_iter().map(|(version, keys)| Named { version, keys }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Micros;

    #[test]
    fn an_answer_stands_between_a_change_and_the_next_one_of_its_site() {
        let [change, next] = [7, 8].map(|time| Version::new(Micros(time), InstanceId(5)));
        for target in [4, 6].map(InstanceId) {
            let merged = change.least_above(target);
            for answer in [change, merged].map(|written| answer_to(written, target)) {
                assert!(change < answer && answer < next && answer.origin == target, "{answer:?}");
            }
        }
    }
}
