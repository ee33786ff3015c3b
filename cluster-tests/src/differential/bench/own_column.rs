//! A column that only the target of one way has: its values stay with their rows, whatever becomes of their keys.

use super::{Bench, Run, must};
use crate::differential::case::Side;
use crate::differential::report::Difference;

impl Bench {
    /// Has each old row remember its id: at both sides in `born`, which no statement writes, and at bj in `own` too.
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

    /// Says nothing of new rows: one that replaces another may keep what that had.
    pub(super) async fn own_values_stayed(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        for name in run.kept_names() {
            self.none_emptied(Side::Bj, name, "own", "born IS NOT NULL AND NOT (own <=> born)").await?;
            // `weft verify` would name it.
            must(&mut self.conns[Side::Bj as usize], &format!("ALTER TABLE {name} DROP own")).await;
        }
        Ok(())
    }
}
