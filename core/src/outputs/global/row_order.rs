//! Orders the rows of an XA transaction's branches, so that a row which moves between shards is deleted before it is
//! inserted.
//!
//! The branches are written in three passes. Within a branch, the changes of each key keep their order.

use std::ops::RangeInclusive;

use hashbrown::{HashMap, HashSet};

use crate::capture::binlog::image::Values;
use crate::capture::key::TableKeys;
use crate::common::catalog::{CatalogId, TableVersion};
use crate::common::key_hash::KeyHash;
use crate::common::transaction::{RowKind, RowStamp, Transaction};

/// A branch that writes more keys, or has more runs of deletes, keeps the order of its remaining rows.
const REMEMBERED_MAX: usize = 500_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowPass {
    /// The deletes of rows that their branch has not written.
    EarlyDeletes,
    /// The other rows, up to the last of the other deletes.
    ToLastDelete,
    Rest,
}

impl RowPass {
    /// The passes for these branches, of which those that are `None` are not in memory.
    pub fn needed<'a>(
        mut frames: impl ExactSizeIterator<Item = Option<&'a Transaction>>,
    ) -> &'static [RowPass] {
        let deletes = |frame: &Transaction| frame.rows().is_some_and(|rows| rows.rows.iter().any(is_delete));
        match frames.len() > 1 && frames.any(|frame| frame.is_none_or(deletes)) {
            true => &[RowPass::EarlyDeletes, RowPass::ToLastDelete, RowPass::Rest],
            false => &[RowPass::Rest],
        }
    }
}

fn is_delete(row: &RowStamp) -> bool {
    matches!(row.kind, RowKind::Delete | RowKind::Evict)
}

/// Assigns the rows of one branch to the passes. Without the first pass, all belong to the last.
#[derive(Debug, Default)]
pub struct BranchPasses {
    keys: HashMap<CatalogId, TableKeys>,
    written: HashSet<KeyHash>,
    /// The numbers of the rows of the first pass.
    early: Vec<RangeInclusive<u32>>,
    /// The number of the last row of the second pass, or 0.
    last_delete: u32,
}

impl BranchPasses {
    /// Whether the branch must be read for this pass.
    pub fn may_have_rows(&self, pass: RowPass) -> bool {
        pass != RowPass::ToLastDelete || self.last_delete > 0
    }

    /// Whether the row is written in this pass. Each pass must ask about all rows, in their order.
    pub(super) fn includes(
        &mut self,
        pass: RowPass,
        row: &RowStamp,
        table: (CatalogId, &TableVersion),
        frame: &Transaction,
    ) -> bool {
        match pass {
            RowPass::EarlyDeletes => self.plan(row, table, frame),
            RowPass::ToLastDelete => row.row <= self.last_delete && !self.is_early(row.row),
            RowPass::Rest => row.row > self.last_delete && !self.is_early(row.row),
        }
    }

    fn is_early(&self, row: u32) -> bool {
        self.early
            .get(self.early.partition_point(|run| *run.end() < row))
            .is_some_and(|run| run.contains(&row))
    }

    fn plan(&mut self, row: &RowStamp, table: (CatalogId, &TableVersion), frame: &Transaction) -> bool {
        let has_room = self.written.len() < REMEMBERED_MAX && self.early.len() < REMEMBERED_MAX;
        let image = frame.bytes(if is_delete(row) { row.before } else { row.after });
        let key = if has_room { self.key(table, image) } else { None };
        if !is_delete(row) {
            self.written.extend(key);
            return false;
        } else if key.is_none_or(|key| self.written.contains(&key)) {
            self.last_delete = row.row;
            return false;
        }
        match self.early.last_mut() {
            Some(run) if *run.end() + 1 == row.row => *run = *run.start()..=row.row,
            _ => self.early.push(row.row..=row.row),
        }
        true
    }

    fn key(&mut self, (id, table): (CatalogId, &TableVersion), image: &[u8]) -> Option<KeyHash> {
        if table.is_keyless() {
            return None;
        }
        let keys = self.keys.entry(id).or_insert_with(|| TableKeys::new(table));
        let values: Result<Vec<_>, _> =
            Values::new(&table.columns, image).take(keys.columns_needed()).collect();
        Some(keys.primary(&table.columns, &values.ok()?))
    }
}
