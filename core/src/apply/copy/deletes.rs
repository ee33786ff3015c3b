//! Counts the rows that a copy would delete, and decides whether an operator must approve that.
//!
//! A copy in the wrong direction would empty a table. A copy that would delete more than a fifth of a table
//! therefore changes nothing in it until an operator approves.

use serde::{Deserialize, Serialize};

/// A copy may delete one in this many rows without approval.
const UNAPPROVED_ONE_IN: u64 = 5;

/// How a job deletes rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletedBy {
    /// A comparison deletes nothing at a target that has a `where` filter.
    Comparison,
    /// A reload replaces all rows of a table without a key.
    Reload,
}

impl DeletedBy {
    /// Whether an instance may lose rows. `is_authoritative` means that its rows count as correct.
    pub fn may_delete(self, is_authoritative: bool, is_filtered: bool) -> bool {
        !is_authoritative && (self == DeletedBy::Reload || !is_filtered)
    }
}

/// The rows of a table that one instance has and the authoritative instance lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurplusRows {
    /// Full name of the instance where they would be deleted.
    pub instance: String,
    pub rows: u64,
    /// All rows of the table at that instance.
    pub table_rows: u64,
    /// If false, the table was too large to be counted in time, and both numbers are estimates.
    pub is_exact: bool,
}

impl SurplusRows {
    /// Extrapolates from the first `examined` rows, of which `surplus` would be deleted. `table_rows` and
    /// `authoritative_rows` are the servers' row estimates for this instance and for the authoritative one.
    pub fn estimate(
        instance: String,
        (surplus, examined): (u64, u64),
        table_rows: u64,
        authoritative_rows: u64,
    ) -> SurplusRows {
        let table_rows = table_rows.max(examined);
        let scaled = u128::from(surplus) * u128::from(table_rows) / u128::from(examined.max(1));
        // The first rows say nothing about the newest ones. The difference of the sizes does, if it is too large to be an
        // error of the estimates.
        let beyond = if authoritative_rows < table_rows / 2 { table_rows - authoritative_rows } else { 0 };
        SurplusRows { instance, rows: (scaled as u64).max(beyond), table_rows, is_exact: false }
    }

    pub fn needs_approval(&self) -> bool {
        self.rows.saturating_mul(UNAPPROVED_ONE_IN) > self.table_rows
    }
}

/// What a job would delete, and whether it may.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteGuard {
    /// One entry for each instance that was counted.
    counted: Vec<SurplusRows>,
    needs_approval: bool,
}

impl DeleteGuard {
    /// An earlier approval does not cover these rows.
    pub fn add(&mut self, surplus: SurplusRows) {
        self.needs_approval |= surplus.needs_approval();
        self.counted.push(surplus);
    }

    pub fn counted(&self) -> &[SurplusRows] {
        &self.counted
    }

    pub fn has_counted(&self, instance: &str) -> bool {
        self.counted.iter().any(|surplus| surplus.instance == instance)
    }

    pub fn needs_approval(&self) -> bool {
        self.needs_approval
    }

    pub fn approve(&mut self) {
        self.needs_approval = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn surplus((rows, table_rows): (u64, u64)) -> SurplusRows {
        SurplusRows { instance: "bj.main".into(), rows, table_rows, is_exact: true }
    }

    #[test]
    fn more_than_a_fifth_needs_approval() {
        let counts = [(0, 0), (100, 500), (101, 500), (1, 1)];
        assert_eq!(counts.map(|count| surplus(count).needs_approval()), [false, false, true, true]);
    }

    #[test]
    fn an_approval_covers_only_what_was_counted_before_it() {
        let mut guard = DeleteGuard::default();
        guard.add(surplus((500, 500)));
        guard.add(surplus((0, 500)));
        assert!(guard.needs_approval());
        guard.approve();
        guard.add(surplus((1, 500)));
        assert!(!guard.needs_approval());
        guard.add(surplus((400, 500)));
        assert!(guard.needs_approval());
    }

    #[test]
    fn an_estimate_goes_by_the_first_rows_and_by_the_sizes() {
        let rows = |seen, authoritative_rows| {
            SurplusRows::estimate(String::new(), seen, 1_000, authoritative_rows).rows
        };
        assert_eq!(
            [rows((10, 100), 1_000), rows((0, 100), 900), rows((0, 100), 300), rows((0, 0), 0)],
            [100, 0, 700, 1_000]
        );
    }

    #[test]
    fn only_a_reload_deletes_at_a_filtered_target_and_nothing_deletes_at_an_instance_that_is_right() {
        for by in [DeletedBy::Comparison, DeletedBy::Reload] {
            assert!(by.may_delete(false, false) && !by.may_delete(true, false));
            assert_eq!(by.may_delete(false, true), by == DeletedBy::Reload);
        }
    }
}
