//! Compares the sites at the end of a differential test case: with each other by rows, `CHECKSUM TABLE` and
//! `weft verify`, and with the same statements run on tables that are not replicated.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use mysql_async::Row;
use mysql_async::prelude::Queryable;

use super::{Run, TestRig, must};
use crate::differential::case::schema::CaseColumn;
use crate::differential::case::{CaseRows, CaseTopology, Path, Side};
use crate::differential::report::Difference;
use crate::nodes::run_program;
use crate::servers::{Flavour, row_text};

/// A change may cause a compensating write at another site, and that write another one.
const EXCHANGES_MAX: u32 = 4;
/// A schema that no channel has.
pub(super) const ALONE: &str = "alone";

impl TestRig {
    /// Waits until all sites have the writes of the first `phases` phases, compares them, and returns the
    /// number of rows.
    pub(super) async fn settle(&mut self, run: &Run<'_>, phases: usize) -> Result<u64, Difference> {
        let mut exchanges = 0;
        loop {
            self.exchange(run.case.channel).await?;
            exchanges += 1;
            self.ruled(run.case.channel.decider()).await?;
            match self.alike(run, phases).await {
                // An eviction may be on its way back.
                Err(_) if run.case.channel.ways != CaseTopology::One && exchanges < EXCHANGES_MAX => {}
                Err(difference) => return Err(difference),
                Ok(rows) => return self.only_written_values(run, phases).await.map(|()| rows),
            }
        }
    }

    /// The number of rows that all sides have now.
    async fn alike(&mut self, run: &Run<'_>, phases: usize) -> Result<u64, Difference> {
        let sh = self.rows(Side::Sh, run, phases).await;
        for &side in &self.sides()[1..] {
            let has = self.rows(side, run, phases).await;
            if let Some(at) = (0..sh.len()).find(|at| sh[*at] != has[*at]) {
                let (sh, has) = (sh[at].clone(), has[at].clone());
                return Err(Difference::Rows { table: run.names[at].clone(), sh, side, has });
            }
        }
        Ok(sh.iter().map(|rows| rows.len() as u64).sum())
    }

    /// Waits until the deciding side has no open conflict.
    async fn ruled(&mut self, decider: Side) -> Result<(), Difference> {
        let began = Instant::now();
        loop {
            let sql = "SELECT table_name FROM weft.conflict WHERE ruling = 'open' LIMIT 1";
            let open: Option<String> =
                self.conns[decider as usize].query_first(sql).await.expect("the nodes have made it");
            let Some(table) = open else { return Ok(()) };
            if began.elapsed() > self.waits.arrival {
                return Err(Difference::Stopped(format!("a conflict of {table} stays open")));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Checks that the site still has exactly these rows.
    pub(super) async fn unchanged(
        &mut self,
        run: &Run<'_>,
        side: Side,
        wrote: Vec<Vec<String>>,
    ) -> Result<(), Difference> {
        let has = self.rows(side, run, run.case.phases.len()).await;
        match (0..wrote.len()).find(|at| wrote[*at] != has[*at]) {
            None => Ok(()),
            Some(at) => {
                let (wrote, has) = (wrote[at].clone(), has[at].clone());
                Err(Difference::OwnRows { table: run.names[at].clone(), wrote, has })
            }
        }
    }

    /// Checks that no row at the site matches the condition, which finds rows that lost their value in the
    /// column.
    pub(super) async fn none_emptied(
        &mut self,
        side: Side,
        table: &str,
        column: &str,
        condition: &str,
    ) -> Result<(), Difference> {
        let found =
            self.conns[side as usize].query(format!("SELECT id FROM {table} WHERE {condition}")).await;
        let (table, column, ids): (_, _, Vec<i64>) =
            (table.to_owned(), column.to_owned(), found.expect("the table has the column"));
        if ids.is_empty() { Ok(()) } else { Err(Difference::Emptied { table, column, ids }) }
    }

    /// Checks that each site's own rows equal the result of its statements on tables that are not replicated.
    /// Sites that all lose the same write are still equal, so only this check finds that.
    pub(super) async fn as_if_alone(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        let mut wrote = self.rows_alone(run).await;
        wrote.iter_mut().for_each(|rows| rows.sort());
        self.unchanged(run, Side::Sh, wrote).await
    }

    /// Each sum of the first table is what all sides' statements add to it in tables that nothing replicates.
    pub(super) async fn added_up(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        let added = sums(&self.rows_alone(run).await[0]);
        let has = sums(&self.rows(Side::Sh, run, run.case.phases.len()).await[0]);
        if added == has { Ok(()) } else { Err(Difference::Sums { table: run.names[0].clone(), added, has }) }
    }

    /// The rows of each table that each side's statements make where nothing replicates.
    async fn rows_alone(&mut self, run: &Run<'_>) -> Vec<Vec<String>> {
        let mut wrote = vec![Vec::new(); run.names.len()];
        for &side in self.sides() {
            let conn = &mut self.conns[side as usize];
            must(conn, &format!("USE {ALONE}; SET sql_log_bin = 0")).await;
            self.journals[side as usize].repeat(conn).await;
            for (all, rows) in wrote.iter_mut().zip(self.rows(side, run, run.case.phases.len()).await) {
                all.extend(rows);
            }
            let back = format!("USE {}; SET sql_log_bin = 1", run.case.channel.name);
            must(&mut self.conns[side as usize], &back).await;
        }
        wrote
    }

    /// Compares with `CHECKSUM TABLE`, which sees differences that no `SELECT` shows. This needs the same
    /// flavour and table definitions. Generated columns prevent it: a virtual one has no bytes of its own,
    /// and with a stored one MariaDB returns varying checksums for an unchanged table.
    pub(super) async fn checksums(&mut self, run: &Run<'_>) -> Result<(), Difference> {
        let alike = self.servers[0].flavour() == self.servers[1].flavour();
        if !alike || run.case.path != Path::Replay || run.case.has_own_column {
            return Ok(());
        }
        let is_mysql = self.servers[0].flavour() == Flavour::MySql;
        let unsettles = if is_mysql { CaseColumn::is_virtual } else { CaseColumn::is_generated };
        for (table, name) in run.case.tables.iter().zip(&run.names) {
            if run.out.contains(&table.part) || table.columns.iter().any(unsettles) {
                continue;
            }
            let mut sums = vec![None; self.servers.len()];
            for &side in self.sides() {
                let sum: Result<Option<(String, Option<i64>)>, _> =
                    self.conns[side as usize].query_first(format!("CHECKSUM TABLE {name}")).await;
                sums[side as usize] = sum.expect("the table is there").and_then(|(_, sum)| sum);
            }
            if sums.iter().any(|sum| *sum != sums[0]) {
                return Err(Difference::Checksums { table: name.clone(), sums });
            }
        }
        Ok(())
    }

    /// Compares all tables of all cases by `weft verify`.
    ///
    /// # Errors
    /// What it says.
    pub fn verify(&self) -> Result<(), Difference> {
        let config = self.deployment.config();
        let config = config.to_str().expect("a path that the test chose");
        match run_program(&["verify", "--config", config]) {
            (Some(0), _, _) => Ok(()),
            (status, out, err) => Err(Difference::Verify(format!("status {status:?}\n{out}{err}"))),
        }
    }

    /// All rows of each table at a side, sorted; none of a table that is left out.
    pub(super) async fn rows(&mut self, side: Side, run: &Run<'_>, phases: usize) -> Vec<Vec<String>> {
        let conn = &mut self.conns[side as usize];
        let mut all = Vec::new();
        for (table, name) in run.case.tables.iter().zip(&run.names) {
            let mut rows = Vec::new();
            if !run.out.contains(&table.part) {
                let sql = table.select(name, phases, run.out);
                let found: Result<Vec<Row>, _> = conn.query(&sql).await;
                let found = found.unwrap_or_else(|error| panic!("{sql}: {error}"));
                rows = found.into_iter().map(row_text).collect();
                rows.sort();
            }
            all.push(rows);
        }
        all
    }

    /// Returns whether the deciding site merged a compensating write before the change that caused it. The
    /// writer then saw an older state of its row, on which its later writes depend.
    pub(super) async fn has_set_rows_back(&mut self, run: &Run<'_>) -> bool {
        let writer = match run.case.writer() {
            _ if !run.case.may_compensate_beside_a_merge() => return false,
            Some(side) => (side as usize).to_string(),
            None if run.case.rows == CaseRows::Own => "JSON_VALUE(incoming, '$.owner')".to_owned(),
            None => return false,
        };
        let decider = run.case.channel.decider();
        let others: Vec<Side> = Side::ALL.into_iter().filter(|side| *side != decider).collect();
        let third = |of: usize| format!("WHEN {} THEN '{}.main'", others[of] as usize, others[1 - of].name());
        // No compensating write can overtake a change of the deciding site itself.
        let sql = format!(
            "SELECT 1 FROM weft.conflict WHERE table_name = '{}' AND verdict = 'merged' AND incoming_origin <> base_origin AND \
             incoming_time <= base_time + 1 AND source = CASE {writer} {} {} END",
            run.names[0],
            third(0),
            third(1)
        );
        let found: Option<u8> =
            self.conns[decider as usize].query_first(sql).await.expect("the nodes have made it");
        found.is_some()
    }

    /// The conflicts of its tables that are kept at all sides.
    pub(super) async fn conflicts(&mut self, run: &Run<'_>) -> Vec<String> {
        let names: Vec<String> = run.names.iter().map(|name| format!("'{name}'")).collect();
        let sql = format!(
            "SELECT table_name, verdict, source, incoming, local, CONCAT_WS(' ', 'versions', incoming_time, incoming_origin, 'over', \
             base_time, base_origin, 'met', local_time, local_origin) FROM weft.conflict WHERE table_name IN ({}) ORDER BY id",
            names.join(", ")
        );
        let mut all = Vec::new();
        for conn in &mut self.conns {
            let rows: Vec<Row> = conn.query(&sql).await.expect("the nodes have made it");
            all.extend(rows.into_iter().map(row_text));
        }
        all
    }
}

/// Sums the column `n` of these rows for each `id`.
fn sums(rows: &[String]) -> BTreeMap<i64, i64> {
    let mut sums = BTreeMap::new();
    for row in rows {
        let mut values = row.split('|');
        let mut number =
            || values.next().and_then(|text| text.parse().ok()).expect("rows begin with id and n");
        let (id, n): (i64, i64) = (number(), number());
        *sums.entry(id).or_default() += n;
    }
    sums
}
