//! Works through the [orphans](weft_core::transport::cascade::settle), which are rows without a parent row, that one
//! two-way channel has recorded at one instance. Once the changes in flight have arrived, it applies the
//! foreign key's action to each row, repairs it, or raises an alert.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weft_actors::metrics;
use weft_actors::ports::Target;
use weft_core::apply::repair::Authority;
use weft_core::capture::ledger::compensations::room_renewal_us;
use weft_core::common::tables::{TableName, quote};
use weft_core::transport::cascade::{
    CascadeGraph, OrphanFate, OrphanProblem, OrphanState, SETTLING_ROUNDS, settle,
};
use weft_mysql::apply::orphan_log::{OrphanLog, OrphanRecord, RecordedRow, ReferencedValue};
use weft_mysql::connect::ConnectError;
use weft_mysql::servers::Servers;

use super::comparer::{Comparer, is_of_table};
use crate::repair::report::RepairKey;
use crate::repair::scope::TableScope;
use crate::repair::sites::RepairError;
use crate::repair::table_repair::{RepairTerms, TableRepairer};
use crate::repair::{barrier, findings};
use crate::verify::session::finds_row;

const LOOK_EVERY: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_secs(10);
/// The timeout for one page of records, because a connection can die silently.
const PAGE_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
enum SettlingError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Server(#[from] mysql_async::Error),
    #[error(transparent)]
    Sites(#[from] RepairError),
    #[error("it took more than {} seconds", PAGE_MAX.as_secs())]
    TimedOut,
}

pub struct OrphanSettler<'a> {
    pub comparer: Comparer<'a>,
    pub instance: &'a str,
    pub servers: &'a Servers,
    /// The target of the channel's direction into the instance.
    pub target: &'a dyn Target,
}

impl OrphanSettler<'_> {
    /// Runs while this node serves the instance.
    pub async fn run(self) -> Infallible {
        let (mut log, mut after, mut reported) = (None, 0, String::new());
        let (mut began, mut room_left) = (Instant::now(), Instant::now());
        loop {
            let graph = self.target.cascades();
            if graph.is_empty() || graph.is_dormant() {
                // The channel's foreign keys may have been dropped.
                if log.take().is_some() {
                    self.measure(0);
                }
                sleep(LOOK_EVERY).await;
                began = Instant::now();
                continue;
            }
            let page = timeout(PAGE_MAX, self.page(&mut log, (after, &mut room_left), &graph)).await;
            after = page.unwrap_or(Err(SettlingError::TimedOut)).unwrap_or_else(|error| {
                // An unreachable site or server is already shown in the status.
                let is_shown =
                    matches!(error, SettlingError::Connect(_) | SettlingError::Sites(RepairError::Away(_)));
                if !is_shown && std::mem::replace(&mut reported, error.to_string()) != reported {
                    tracing::warn!(channel = self.comparer.channel.name, instance = self.instance, %error,
                        "cannot settle the rows in weft.orphan; trying again");
                }
                log = log.take().filter(|_| matches!(error, SettlingError::Sites(_)));
                0
            });
            if after == 0 {
                // The pause grows with the work, so that many unresolvable records do not keep the server
                // busy.
                sleep(began.elapsed().clamp(LOOK_EVERY, REST_MAX)).await;
                began = Instant::now();
            }
        }
    }

    fn measure(&self, rows: u64) {
        let labels = [("channel", self.comparer.channel.name.as_str()), ("database", self.instance)];
        metrics::ORPHANS_UNRESOLVED.gauge(&labels).set(rows as f64);
    }

    /// Settles the records after this id, and returns the last of them, or 0 if there was none.
    async fn page(
        &self,
        open_log: &mut Option<OrphanLog>,
        (after, room_left): (u64, &mut Instant),
        graph: &CascadeGraph,
    ) -> Result<u64, SettlingError> {
        let log = match open_log {
            Some(log) => log,
            None => open_log
                .insert(OrphanLog::open(self.servers, self.instance, &self.comparer.channel.name).await?),
        };
        if room_left.elapsed() > self.room_renewal() {
            log.leave_room().await?;
            *room_left = Instant::now();
        }
        self.measure(log.unresolved().await?);
        let records = log.read(after).await?;
        let (last, mut waiting) = (records.last().map_or(0, |record| record.id), Vec::new());
        let mut scopes = BTreeMap::new();
        for record in records {
            match self.sort_out(log, &record, graph, &mut scopes).await {
                Ok(waits) => waiting.extend(waits.then_some(record)),
                Err(error) => self.give_up(log, std::slice::from_ref(&record), error).await?,
            }
        }
        for _ in 0..SETTLING_ROUNDS {
            for scope in scopes.values() {
                barrier::pass(self.comparer.sites, scope).await?;
            }
        }
        let mut adopted: BTreeMap<TableName, Vec<OrphanRecord>> = BTreeMap::new();
        for record in waiting {
            match self.settle_one(log, &record, graph).await {
                Ok(true) => adopted.entry(record.table.clone()).or_default().push(record),
                Ok(false) => {}
                Err(error) => self.give_up(log, std::slice::from_ref(&record), error).await?,
            }
        }
        for (table, records) in adopted {
            if let Err(error) = self.restate_if_different(&table, &records).await {
                self.give_up(log, &records, error.into()).await?;
                continue;
            }
            for record in &records {
                log.forget(record).await?;
            }
        }
        Ok(last)
    }

    fn room_renewal(&self) -> Duration {
        let window = self.comparer.deployment.instances[self.instance].conflict_window;
        Duration::from_micros(room_renewal_us(window.as_micros() as u64))
    }

    /// Returns whether the record must wait for the barriers. If so, the scopes of its tables are added to
    /// `scopes`.
    async fn sort_out(
        &self,
        log: &mut OrphanLog,
        record: &OrphanRecord,
        graph: &CascadeGraph,
        scopes: &mut BTreeMap<TableName, TableScope>,
    ) -> Result<bool, SettlingError> {
        let Some(RecordedRow { key, missing_parent, .. }) = log.find(record, graph).await? else {
            log.forget(record).await?;
            return Ok(false);
        };
        let is_final = record.has(OrphanProblem::Restricted) || record.has(OrphanProblem::Evicted);
        if is_final && missing_parent.is_some() {
            return Ok(false);
        }
        for table in [&key.parent, &key.child] {
            scopes.insert(table.clone(), self.scope(table)?);
        }
        Ok(true)
    }

    /// Returns whether the row has a parent by now, and is still to be compared.
    async fn settle_one(
        &self,
        log: &mut OrphanLog,
        record: &OrphanRecord,
        graph: &CascadeGraph,
    ) -> Result<bool, SettlingError> {
        let row = log.find(record, graph).await?;
        match (settle(self.state(log, row.as_ref()).await?), row) {
            (OrphanFate::Compare, _) => return Ok(true),
            (OrphanFate::Alert(problem), _) => self.alert(log, record, problem).await?,
            (OrphanFate::Act(action), Some(row)) => {
                if log.is_open().await? && !log.act(record, &row, action, graph).await? {
                    self.alert(log, record, OrphanProblem::Restricted).await?;
                }
            }
            (OrphanFate::Forget | OrphanFate::Act(_), _) => _ = log.forget(record).await?,
        }
        Ok(false)
    }

    /// Raises the alert for records whose error may be permanent, so that the others can proceed. All are
    /// retried in the next round.
    async fn give_up(
        &self,
        log: &mut OrphanLog,
        records: &[OrphanRecord],
        error: SettlingError,
    ) -> Result<(), SettlingError> {
        /// `ER_LOCK_WAIT_TIMEOUT` and `ER_LOCK_DEADLOCK`.
        const BUSY: [u16; 2] = [1205, 1213];
        match &error {
            SettlingError::Server(mysql_async::Error::Server(refusal)) if BUSY.contains(&refusal.code) => {
                return Ok(());
            }
            SettlingError::Server(mysql_async::Error::Server(_)) => {}
            SettlingError::Sites(cause) if is_of_table(cause) => {}
            _ => return Err(error),
        }
        for record in records.iter().filter(|record| !record.has(OrphanProblem::Failed)) {
            log.alert(record, OrphanProblem::Failed).await?;
            tracing::warn!(channel = self.comparer.channel.name, instance = self.instance, table = %record.table,
                row = record.row, %error, "cannot settle this row, which arrived without its parent");
        }
        Ok(())
    }

    fn scope(&self, table: &TableName) -> Result<TableScope, RepairError> {
        self.comparer.scope(&findings::name_at_first(self.comparer.channel, self.instance, table))
    }

    async fn state(
        &self,
        log: &mut OrphanLog,
        row: Option<&RecordedRow>,
    ) -> Result<OrphanState, SettlingError> {
        let Some(RecordedRow { key, missing_parent, .. }) = row else { return Ok(OrphanState::Gone) };
        let Some(parent) = missing_parent else { return Ok(OrphanState::Adopted) };
        let is_elsewhere = self.is_elsewhere(&key.parent, parent).await?;
        let was_evicted = log.was_evicted(&key.parent, parent).await?;
        Ok(OrphanState::Orphaned { on_delete: key.on_delete, was_evicted, is_elsewhere })
    }

    /// Whether another site that takes writes has a row of the table with these values.
    async fn is_elsewhere(&self, table: &TableName, values: &[ReferencedValue]) -> Result<bool, RepairError> {
        let scope = self.scope(table)?;
        let own = &scope.copies[scope.writer(self.instance)?];
        for copy in &scope.copies[..scope.writers] {
            if copy.instance == own.instance {
                continue;
            }
            let equal = Vec::from_iter(values.iter().map(|ReferencedValue { column, literal, .. }| {
                let first = own
                    .transform
                    .as_ref()
                    .map_or(column.as_str(), |transform| transform.source_column(column));
                let name = copy.transform.as_ref().map_or(first, |transform| transform.target_column(first));
                format!("{}={literal}", quote(name))
            }));
            let select =
                format!("SELECT 1 FROM {} WHERE {} LIMIT 1", copy.table.quoted(), equal.join(" AND "));
            let place = self.comparer.sites.server(&copy.instance);
            if finds_row(&place, select).await.map_err(RepairError::Refused)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Repairs the rows if they differ. If their versions do not decide, this instance wins, because it has
    /// the row and its parent.
    async fn restate_if_different(
        &self,
        table: &TableName,
        records: &[OrphanRecord],
    ) -> Result<(), RepairError> {
        let (scope, report) = (self.scope(table)?, |_: RepairKey| ());
        let authority = Authority::Ranked(vec![scope.writer(self.instance)?]);
        let terms =
            RepairTerms { channel: &self.comparer.channel.name, who: "weft", authority, applies: true };
        let rows = Vec::from_iter(records.iter().map(|record| record.row.clone()));
        TableRepairer::open(self.comparer.sites, scope, terms, report).await?.repair_logged_rows(&rows).await
    }

    async fn alert(
        &self,
        log: &mut OrphanLog,
        record: &OrphanRecord,
        problem: OrphanProblem,
    ) -> Result<(), SettlingError> {
        if record.has(problem) {
            return Ok(());
        }
        log.alert(record, problem).await?;
        tracing::warn!(channel = self.comparer.channel.name, instance = self.instance, table = %record.table,
            row = record.row, foreign_key = record.foreign_key, problem = problem.as_str(),
            "this row lacks its parent; insert the parent again, or delete the row");
        Ok(())
    }
}

/// Resets the metric when this node stops serving the instance.
impl Drop for OrphanSettler<'_> {
    fn drop(&mut self) {
        if !self.target.cascades().is_empty() {
            self.measure(0);
        }
    }
}
