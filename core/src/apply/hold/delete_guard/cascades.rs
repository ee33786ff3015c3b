//! The mass-delete guard for rows that [cascades](crate::transport::cascade) delete.
//!
//! Those rows are not in the source's binlog, so they are counted as the target finds them, together with the logged inserts
//! and deletes of their tables. Tables have their names at the target.

use std::collections::BTreeSet;

use super::{DeleteCount, DeleteGuardLimit, Fuse};
use crate::apply::hold::queue::{ChangeRange, GuardTrip};
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::transport::cascade::{CascadeLoss, NetDeletes};

/// The guard for the cascades of one queue, until its next recovery.
#[derive(Debug, Clone)]
pub struct CascadeDeleteGuard {
    fuse: Fuse,
    /// The deletes about which an operator has decided.
    passes: Vec<ChangeRange>,
    /// The tables into which those are cascading now.
    passed: BTreeSet<TableName>,
    /// Several shards may stop at once.
    blown: Vec<GuardTrip>,
}

impl CascadeDeleteGuard {
    /// The cascades of the deletes in `passes` are not counted.
    pub fn new(limit: DeleteGuardLimit, passes: Vec<ChangeRange>) -> CascadeDeleteGuard {
        CascadeDeleteGuard { fuse: Fuse::new(limit), passes, passed: BTreeSet::new(), blown: Vec::new() }
    }

    /// Returns `None` if the cascade may continue. Otherwise that depends on the size of the table.
    pub fn admit(&mut self, loss: &CascadeLoss) -> Option<DeleteCount> {
        let CascadeLoss { table, rows, parent, scn, time } = loss;
        if self.passes.iter().any(|pass| pass.first == *scn || pass.covers(parent, *scn, *time)) {
            self.passed.insert(table.clone());
            return None;
        }
        self.fuse.now = self.fuse.now.max(*time);
        self.fuse.exceeding(table, *rows, (*scn, *time))
    }

    /// Whether the cascade must wait for an operator, if the table has so many committed rows.
    pub fn blows(&mut self, loss: &CascadeLoss, losses: &DeleteCount, rows: u64) -> bool {
        let blows = self.fuse.blows(losses, rows);
        if blows {
            // The operator passes or skips the deletes that the source has logged.
            let (table, cascades_into) = (loss.parent.clone(), Some(loss.table.clone()));
            self.blown.push(GuardTrip { table, scn: loss.scn, time: loss.time, cascades_into });
        }
        blows
    }

    /// Where the guard was tripped in this transaction, if it was.
    pub fn blown_at(&self, scn: Scn) -> Option<GuardTrip> {
        self.blown.iter().find(|blown| blown.scn == scn.transaction()).cloned()
    }

    /// Counts a committed batch.
    pub fn committed(&mut self, batch: &NetDeletes) {
        self.fuse.now = self.fuse.now.max(batch.time);
        for (table, net) in &batch.tables {
            if !self.passed.remove(table) {
                self.fuse.count(table, *net, Scn::ZERO);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::time::Micros;

    const LIMIT: DeleteGuardLimit = DeleteGuardLimit { percent: 10, rows: 100 };

    fn loss(rows: u64, second: u64) -> CascadeLoss {
        let (table, parent) = (TableName::new("s", "child"), TableName::new("s", "parent"));
        CascadeLoss {
            table,
            rows,
            parent,
            scn: Scn::of_transaction(1, 1, second),
            time: Micros::from_secs(second),
        }
    }

    fn commit(fuse: &mut CascadeDeleteGuard, net: i64, second: u64) {
        fuse.committed(&NetDeletes {
            tables: [(loss(0, 0).table, net)].into(),
            time: Micros::from_secs(second),
        });
    }

    #[test]
    fn cascades_within_a_minute_count_together_and_inserts_make_up_for_them() {
        let mut fuse = CascadeDeleteGuard::new(LIMIT, Vec::new());
        commit(&mut fuse, 80, 1);
        commit(&mut fuse, -20, 2);
        assert_eq!(fuse.admit(&loss(40, 3)), None);
        let losses = fuse.admit(&loss(41, 3)).expect("101 rows are too many");
        assert!(!fuse.blows(&loss(41, 3), &losses, 2_000) && fuse.blows(&loss(41, 3), &losses, 500));
        let blown = fuse.blown_at(loss(0, 3).scn).expect("it blew there");
        assert_eq!((blown.table, blown.cascades_into), (loss(0, 0).parent, Some(loss(0, 0).table)));
        assert_eq!(fuse.admit(&loss(100, 70)), None, "the earlier ones are forgotten");
    }

    #[test]
    fn a_cascade_that_was_passed_is_not_counted() {
        let CascadeLoss { parent, scn, time, .. } = loss(0, 5);
        let mut fuse = CascadeDeleteGuard::new(
            LIMIT,
            vec![ChangeRange { table: parent, first: scn, last: scn, until: time }],
        );
        assert_eq!(fuse.admit(&loss(1_000, 5)), None);
        commit(&mut fuse, 1_000, 5);
        assert_eq!(fuse.admit(&loss(100, 6)), None);
        assert!(fuse.admit(&loss(101, 6)).is_some());
    }
}
