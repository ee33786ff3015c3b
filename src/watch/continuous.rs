//! Runs the continuous comparison of one channel. It compares table after table, one range of rows at a time,
//! and pauses after each range to limit the load.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use weft_actors::node::direction::RunningDirection;
use weft_actors::ports::{Clock, TargetError};
use weft_actors::shared_cell::SharedCell;
use weft_actors::timing::Backoff;
use weft_core::apply::verify::round::{self, RoundLimits, TableRounds};
use weft_core::common::tables::TableName;
use weft_mysql::apply::table_session::TableSession;
use weft_mysql::servers::Servers;

use super::comparer::{Comparer, StretchEnd, StretchOptions, is_of_table};
use super::marks::ChannelMarks;
use super::report::{WatchReport, WatchedTables};
use crate::repair::findings;
use crate::repair::sites::{ComparisonResult, RepairError};
use crate::verify::VerifyError;

/// The first wait while a site is down or a copy is running. It doubles, up to the shortest time between two rounds.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// A table whose queries fail this often in a row is left out of the round.
const FAILURES_MAX: u32 = 3;
/// Rows that were in conflict are the likeliest to differ, so up to this many are checked every
/// [`MET_EVERY`].
const MET_ROWS_MAX: usize = 1_000;
const MET_EVERY: Duration = Duration::from_secs(20);
/// The longest pause. A query that hung for a long time caused no load, and must not cause a long pause.
const REST_MAX: Duration = Duration::from_secs(600);
/// How often a rest is interrupted to take over what other comparisons have found.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub struct ContinuousComparison<'a> {
    pub comparer: Comparer<'a>,
    pub limits: RoundLimits,
    /// The channel's first direction, and the servers and marks of its target.
    pub direction: &'a RunningDirection,
    pub servers: &'a Servers,
    pub marks: &'a ChannelMarks,
    pub clock: &'a dyn Clock,
    pub shown: &'a SharedCell<WatchReport>,
}

/// The state of a running continuous comparison.
struct ComparisonState {
    tables: WatchedTables,
    /// The id of the newest checked row of the conflict log, and when to check again.
    met: (u64, Instant),
    /// No table is read before this time.
    begins: Instant,
    /// The wait after the next interruption.
    backoff: Backoff,
    /// Failed queries in a row.
    failures: u32,
}

/// Clears the status and the metrics when the comparison ends for any reason.
struct ClearReportOnDrop<'a>(&'a ContinuousComparison<'a>);

impl Drop for ClearReportOnDrop<'_> {
    fn drop(&mut self) {
        self.0.show(WatchReport::default());
    }
}

impl ContinuousComparison<'_> {
    pub async fn run(&self) -> Infallible {
        let (_clear_report, begins) = (ClearReportOnDrop(self), Instant::now() + self.limits.first_wait());
        let backoff = Backoff::new(AGAIN_AFTER, self.limits.round_min());
        let mut walk =
            ComparisonState { tables: BTreeMap::new(), met: (0, begins), begins, backoff, failures: 0 };
        loop {
            if let Err(problem) = self.round(&mut walk).await {
                // A node that has just started may not have found its primary or the other sites yet.
                if Instant::now() >= walk.begins {
                    self.report(&walk, Some(problem));
                }
                sleep(walk.backoff.next_pause()).await;
            }
        }
    }

    fn name(&self) -> &str {
        &self.comparer.channel.name
    }

    fn report(&self, walk: &ComparisonState, problem: Option<String>) {
        self.show(WatchReport::of(self.name(), self.limits, &walk.tables, problem));
    }

    fn show(&self, watched: WatchReport) {
        self.shown.update(|before| {
            watched.measure(before, self.name(), self.limits);
            *before = watched;
        });
    }

    /// Finishes the current round. The error says why it is interrupted.
    async fn round(&self, walk: &mut ComparisonState) -> Result<(), String> {
        let mut stored =
            self.session().await?.rounds(self.name()).await.map_err(|error| error.to_string())?;
        walk.tables = stored.iter().map(|(table, rounds)| (table.clone(), (rounds.clone(), 0))).collect();
        if Instant::now() < walk.begins {
            self.report(walk, None);
            sleep_until(walk.begins).await;
        }
        self.require_no_copy()?;
        let began = Instant::now();
        let there = self.comparer.tables().await.map_err(|error| error.to_string())?;
        walk.tables = there
            .into_iter()
            .map(|(table, rows)| (table.clone(), (stored.remove(&table).unwrap_or_default(), rows)))
            .collect();
        for gone in stored.keys() {
            self.save(gone, None).await?;
        }
        self.report(walk, None);
        let for_the_list = self.limits.rest(began.elapsed()).min(REST_MAX);
        let round = round::current(walk.tables.values().map(|(rounds, _)| rounds));
        let left: Vec<TableName> = walk
            .tables
            .iter()
            .filter(|(_, (rounds, _))| rounds.round < round)
            .map(|(table, _)| table.clone())
            .collect();
        for table in left {
            while self.stretch(walk, &table, round).await? {}
        }
        self.rest(walk, (began + self.limits.round_min()).max(Instant::now() + for_the_list)).await
    }

    fn require_no_copy(&self) -> Result<(), String> {
        match self.direction.copy.current_status.get() {
            Some(_) => Err(format!("existing rows are being copied to {}", self.direction.to)),
            None => Ok(()),
        }
    }

    /// Compares the next rows of the table, and rests. Returns false if they were the last.
    async fn stretch(
        &self,
        walk: &mut ComparisonState,
        table: &TableName,
        round: u64,
    ) -> Result<bool, String> {
        self.require_no_copy()?;
        let mut rounds = walk.tables[table].0.clone();
        let (before, began) = (rounds.walk, Instant::now());
        // Unlogged changes at a primary never reach its replicas, so every second round reads the primaries.
        let options = StretchOptions { prefers_replicas: round % 2 == 1, checks_all_columns: true };
        let compared = self.comparer.stretch(table, &mut rounds, options).await;
        rounds.is_left_out = compared.is_err();
        let end = match compared {
            Ok(end) => end,
            Err(error) => {
                walk.failures += u32::from(matches!(error, RepairError::Compare(VerifyError::Query { .. })));
                if !is_of_table(&error) && walk.failures < FAILURES_MAX {
                    return Err(error.to_string());
                }
                StretchEnd::LastRows(Some(error.to_string()))
            }
        };
        walk.failures = 0;
        walk.backoff.reset();
        let worked = Duration::from_micros(rounds.walk.worked_us - before.worked_us);
        if rounds.walk.different > before.different {
            self.publish(table, rounds.walk.different).await;
        }
        let has_more = matches!(end, StretchEnd::MoreRows);
        if let StretchEnd::LastRows(problem) = end {
            rounds.end(round, problem, self.clock.now().0 / 1_000);
        }
        self.save(table, Some(&rounds)).await?;
        walk.tables.entry(table.clone()).or_default().0 = rounds;
        self.report(walk, None);
        self.rest(walk, began + self.limits.spread(worked).min(REST_MAX)).await?;
        Ok(has_more)
    }

    async fn publish(&self, table: &TableName, rows: u64) {
        let Comparer { channel, sites, .. } = self.comparer;
        // An earlier note that the table is equal is out of date now.
        let local = findings::name_at(channel, &self.direction.to, table);
        self.marks.equal_again.update(|tables| tables.remove(&local));
        findings::publish(sites, channel, table, &ComparisonResult::Different { rows, problem: None }).await;
    }

    async fn rest(&self, walk: &mut ComparisonState, until: Instant) -> Result<(), String> {
        loop {
            sleep_until(until.min(Instant::now() + LOOK_EVERY)).await;
            self.forget_repaired(walk).await?;
            if walk.met.1 <= Instant::now() {
                self.look_at_conflicts(walk).await?;
                walk.met.1 = Instant::now() + MET_EVERY;
            }
            if until <= Instant::now() {
                return Ok(());
            }
        }
    }

    /// A table that another comparison has found equal need not wait for its next turn, which may be days away.
    async fn forget_repaired(&self, walk: &mut ComparisonState) -> Result<(), String> {
        for local in self.marks.equal_again.update(std::mem::take) {
            let table = findings::name_at_first(self.comparer.channel, &self.direction.to, &local);
            if let Some((rounds, _)) = walk.tables.get_mut(&table) {
                rounds.found_equal(self.clock.now().0 / 1_000);
                self.save(&table, Some(rounds)).await?;
                self.report(walk, None);
            }
        }
        Ok(())
    }

    async fn look_at_conflicts(&self, walk: &mut ComparisonState) -> Result<(), String> {
        let met = self.session().await?.recent_conflict_rows(self.name(), walk.met.0, MET_ROWS_MAX).await;
        let mut by_table: BTreeMap<TableName, Vec<String>> = BTreeMap::new();
        for (id, table, row) in met.map_err(|error| error.to_string())? {
            walk.met.0 = walk.met.0.max(id);
            by_table.entry(table).or_default().push(row);
        }
        for (table, rows) in by_table {
            let Some((rounds, _)) = walk.tables.get_mut(&table) else { continue };
            let Ok(scope) = self.comparer.scope(&table) else { continue };
            // An error is ignored, because it is reported when the table's turn comes.
            let count = self
                .comparer
                .differing(scope, async |repairer| repairer.repair_logged_rows(&rows).await)
                .await
                .unwrap_or(0);
            if count > rounds.different() {
                rounds.last.different = count;
                self.publish(&table, count).await;
                self.save(&table, Some(rounds)).await?;
                self.report(walk, None);
            }
        }
        Ok(())
    }

    async fn session(&self) -> Result<TableSession, String> {
        let to = &self.direction.to;
        if !self.servers.is_known() {
            return Err(format!("the primary of {to} has not been found yet"));
        }
        let session = TableSession::open(self.servers.primary().endpoint, to).await;
        session.map_err(|error: TargetError| error.to_string())
    }

    async fn save(&self, table: &TableName, rounds: Option<&TableRounds>) -> Result<(), String> {
        self.session()
            .await?
            .save_rounds((self.name(), table), rounds)
            .await
            .map_err(|error| error.to_string())
    }
}
