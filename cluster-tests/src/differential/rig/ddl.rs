//! Creates and alters the tables of a differential test case, either at each site or at one site whose
//! channel replicates the DDL.

use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

use super::journal::DUPLICATE_ENTRY;
use super::{Run, TestRig, must};
use crate::differential::case::schema::CaseColumn;
use crate::differential::case::{Case, Path, Side};
use crate::differential::report::Difference;

/// The errors for a column that already exists or no longer exists.
const DONE_ALREADY: [u16; 3] = [1060, 1091, 1054];
const NO_REFERENCED_ROW: u16 = 1452;

impl TestRig {
    pub(super) async fn create(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        let Run { case, out, names } = run;
        let is_brought = case.channel.replicates_ddl() && case.path == Path::Replay;
        // Tables of one name that differ would be held.
        let logs = u8::from(is_brought || !case.channel.replicates_ddl());
        for &side in self.sides() {
            for sql in case.creates(side, out, names) {
                if side == Side::Sh || !is_brought {
                    for sql in [&format!("SET sql_log_bin = {logs}"), &sql, "SET sql_log_bin = 1"] {
                        must(&mut self.conns[side as usize], sql).await;
                    }
                }
                self.journals[side as usize].note(sql);
            }
        }
        let is_untold = logs == 0 && self.show_addresses(run).await;
        if is_brought || is_untold { self.exchange(case.channel).await } else { Ok(()) }
    }

    /// Inserts and deletes a row in each table whose UUID column will change its type, and returns whether
    /// there is such a table. Without a logged definition or row, Weft could not know that the column was a
    /// UUID, and would rightly hold its rows.
    async fn show_addresses(&mut self, Run { case, out, names }: &Run<'_>) -> bool {
        let is_retyped = |column: &CaseColumn| column.definition == "UUID" && column.later.is_some();
        let mut is_any = false;
        for (table, name) in case.tables.iter().zip(names) {
            if !out.contains(&table.part) && table.columns.iter().any(is_retyped) {
                is_any = true;
                for &side in case.channel.ways.sources() {
                    let id = 1_000_000 + side as u32;
                    let sql = format!(
                        "INSERT IGNORE INTO {name} (id) VALUES ({id}); DELETE FROM {name} WHERE id = {id}"
                    );
                    must(&mut self.conns[side as usize], &sql).await;
                }
            }
        }
        is_any
    }

    /// Alters the tables for a phase, at these sides one after the other.
    pub(super) async fn alter(
        &mut self,
        run: &Run<'_>,
        number: usize,
        sides: &[Side],
    ) -> Result<(), Difference> {
        let Run { case, out, names } = run;
        let phase = &case.phases[number];
        for &side in sides {
            let (is_first, mut statements) = (side == phase.order[0], case.alters(number, side, out, names));
            let ahead = case.alters_ahead(number, side, out, names);
            statements.retain(|sql| !ahead.contains(sql));
            if statements.is_empty() {
                continue;
            }
            if is_first && phase.quiet && phase.early > 0 {
                self.settle(run, number).await?;
            }
            if is_first || !phase.brought {
                self.run_script(case, side, &statements, !is_first && case.channel.replicates_ddl()).await?;
            } else if side == phase.order[1] && !case.channel.orders_ddl() {
                self.exchange(case.channel).await?;
            }
            statements.into_iter().for_each(|sql| self.journals[side as usize].note(sql));
        }
        Ok(())
    }

    /// Runs what the sides alter ahead of a phase's writes, where none is early.
    pub(super) async fn alter_ahead(&mut self, run: &Run<'_>, number: usize) -> Result<(), Difference> {
        let Run { case, out, names } = run;
        if case.phases[number].quiet {
            self.nodes_run(true).await;
            self.settle(run, number).await?;
        }
        for &side in &case.phases[number].order {
            let statements = case.alters_ahead(number, side, out, names);
            self.run_script(case, side, &statements, false).await?;
            statements.into_iter().for_each(|sql| self.journals[side as usize].note(sql));
        }
        Ok(())
    }

    /// With `is_on_its_way`, the channel may have replicated the statements already.
    async fn run_script(
        &mut self,
        case: &Case,
        side: Side,
        statements: &[String],
        is_on_its_way: bool,
    ) -> Result<(), Difference> {
        let conn = &mut self.conns[side as usize];
        for sql in statements {
            let mut altered = insist(conn, sql).await;
            let meets_orphan =
                matches!(&altered, Err(Error::Server(error)) if error.code == NO_REFERENCED_ROW);
            if meets_orphan && case.may_leave_orphans() {
                must(conn, "SET foreign_key_checks = 0").await;
                altered = insist(conn, sql).await;
                must(conn, "SET foreign_key_checks = 1").await;
            }
            match altered {
                Err(Error::Server(error)) if is_on_its_way && DONE_ALREADY.contains(&error.code) => {}
                Err(error) => {
                    return Err(Difference::Refused(format!("{} refuses {sql}: {error}", side.name())));
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }
}

/// Alters a table that others write to, and retries on a duplicate key. An online rebuild can mistake a value
/// that moves between rows for a duplicate. Source: MySQL's manual, "Online DDL Limitations".
async fn insist(conn: &mut Conn, sql: &str) -> mysql_async::Result<()> {
    for _ in 0..50 {
        match conn.query_drop(sql).await {
            Err(Error::Server(error)) if error.code == DUPLICATE_ENTRY => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            done => return done,
        }
    }
    conn.query_drop(sql).await
}
