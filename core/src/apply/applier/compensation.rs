//! Decides about compensating writes, which preserve values in columns that the source's table does not have yet.
//!
//! The source's rows arrive without those columns, so the target keeps its values in them. The target's row then differs
//! from the one that the source wrote, although it has the same version. Other sites might use that version to reject the
//! very change that brought the value. The row therefore gets [a version of its own](super::compensation_versions). The source's change
//! replaces one such value with another, and after a further mark the value is written back. That write is a change of the
//! target, and is replicated to all other sites. A row that is deleted for a moment, so that another row can take its
//! unique value, gets its values back in the same way.

mod value;

use super::compensation_versions::CompensationVersions;
use super::step::{RowWrite, WriteOp};
use crate::capture::ddl::column_history::keeps_former_key;
use crate::capture::mark::Mark;
use crate::common::catalog::TableVersion;
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, KeyMap};
use crate::common::version::Version;
pub use value::PreservedValue;

/// The compensating writes of the open transaction at the target.
#[derive(Debug, Default)]
pub struct Compensations {
    /// The transaction's last mark, without the keys that it names. None if the channel does not use versions.
    mark: Option<Mark>,
    /// The statements that are still to run, each with the change that it compensates for.
    owed: Vec<(String, (KeyHash, Version))>,
    versions: CompensationVersions,
}

impl Compensations {
    /// Whether writes of this kind to the source's `table` can need compensating writes at all.
    pub fn may_follow(&self, op: WriteOp, table: &TableVersion) -> bool {
        self.mark.is_some() && !matches!(op, WriteOp::Insert { .. }) && !keeps_former_key(table)
    }

    /// Notes a statement that restores values in the row of this write.
    pub fn owe(&mut self, write: &RowWrite, statement: String) {
        self.owed.push((statement, (write.key, write.version)));
    }

    /// Forgets the statements, because the writes that they follow were rolled back.
    pub fn rolled_back(&mut self) {
        self.owed.clear();
    }

    /// Whether the statements must run before this mark, because it starts another part of the transaction. They also run
    /// before the commit.
    pub fn are_due_before(mark: &Mark) -> bool {
        mark.carried.is_empty()
    }

    /// Completes a mark that is about to be written, and remembers it. `by_version` says that the channel uses versions.
    pub fn prepare_mark(&mut self, mark: &mut Mark, by_version: bool) {
        self.versions.go_on(&mut mark.named);
        self.mark = by_version.then(|| mark.unnamed());
    }

    /// Takes the statements that are owed, with the mark to write before them. `target` is the target's full name.
    pub fn take(&mut self, target: &str) -> Option<(Mark, Vec<String>)> {
        let owed = std::mem::take(&mut self.owed);
        let mut mark = self.mark.as_ref().filter(|_| !owed.is_empty())?.clone();
        mark.named = self.versions.compensate(owed.iter().map(|(_, change)| *change), InstanceId::of(target));
        Some((mark, owed.into_iter().map(|(statement, _)| statement).collect()))
    }
}

/// The writes of one step. Only a row's last write is compensated for, because it may set the column or delete the row.
#[derive(Debug)]
pub struct StepWrites<'a> {
    all: &'a [RowWrite],
    /// Each key's last write, and whether it has others. This is built when it is first needed.
    last: KeyMap<(&'a RowWrite, bool)>,
}

impl<'a> StepWrites<'a> {
    pub fn new(all: &'a [RowWrite]) -> StepWrites<'a> {
        StepWrites { all, last: KeyMap::default() }
    }

    /// Whether this write of the step is the last one of its row.
    pub fn is_last(&mut self, write: &RowWrite) -> bool {
        self.last_of(write.key).is_some_and(|(last, _)| std::ptr::eq(last, write))
    }

    /// Whether the row's kept values are written again after this write of the step. `changes_table` tells whether an
    /// update changes a column that the target's table has.
    pub fn needs_compensation(&mut self, write: &RowWrite, changes_table: impl FnOnce() -> bool) -> bool {
        let Some((last, has_others)) = self.last_of(write.key) else { return false };
        match write.op {
            WriteOp::Update { .. } => {
                std::ptr::eq(last, write) && write.is_to_be_compensated(has_others, changes_table)
            }
            WriteOp::Delete { .. } => write.is_undone_by(last),
            WriteOp::Insert { .. } | WriteOp::DeleteHolder { .. } => false,
        }
    }

    fn last_of(&mut self, key: KeyHash) -> Option<(&'a RowWrite, bool)> {
        if self.last.is_empty() {
            for row in self.all {
                self.last.entry(row.key).and_modify(|last| *last = (row, true)).or_insert((row, false));
            }
        }
        self.last.get(&key).copied()
    }
}
