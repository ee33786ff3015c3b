//! Checks that a column which only the target of a one-way channel has keeps its values, even when the keys
//! of its rows change.

use super::{Run, TestRig, must};
use crate::differential::case::Side;
use crate::differential::report::Difference;

impl TestRig {
    /// Stores each initial row's id in the column `born` at both sites, which no statement writes, and also
    /// in `own` at bj.
    pub(super) async fn add_own_columns(&mut self, run: &Run<'_>) {
        for name in run.kept_names() {
            for (side, add, set) in [
                (Side::Sh, "born INT", "born = id"),
                (Side::Bj, "(born INT, own INT)", "born = id, own = id"),
            ] {
                let sql = format!(
                    "ALTER TABLE {name} ADD {add}; SET sql_log_bin = 0, timestamp = 1600000000; UPDATE {name} SET {set}; \
                     SET sql_log_bin = 1, timestamp = DEFAULT"
                );
                must(&mut self.conns[side as usize], &sql).await;
            }
        }
    }

    /// New rows are not checked, because one that replaces another may keep that row's value.
    pub(super) async fn own_values_stayed(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        for name in run.kept_names() {
            self.none_emptied(Side::Bj, name, "own", "born IS NOT NULL AND NOT (own <=> born)").await?;
            // `weft verify` would name it.
            must(&mut self.conns[Side::Bj as usize], &format!("ALTER TABLE {name} DROP own")).await;
        }
        Ok(())
    }
}
