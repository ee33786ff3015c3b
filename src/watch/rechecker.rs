//! Compares the tables of one channel that are marked as unverified or different at one instance, and clears
//! the marks of those that are equal.
//!
//! A comparison reads the marks first, and then waits until everything that was committed anywhere has been
//! applied everywhere. So it sees the effect of the change that caused a mark, which was committed at its
//! source before the mark was stored.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weft_actors::ports::SourceError;
use weft_core::apply::verify::round::{RoundLimits, TableRounds};
use weft_core::apply::verify::schedule::{ComparisonSchedule, Subject};
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::time::Micros;
use weft_core::common::unverified::{DoubtCause, StoredDoubt};

use super::comparer::{Comparer, StretchEnd, StretchOptions};
use super::marks::{ChannelMarks, InstanceMarks};
use crate::repair::sites::{ComparisonResult, RepairError, RepairReply, RepairRequest};
use crate::repair::{barrier, findings};
use crate::verify::VerifyError;
use crate::verify::survey::lacking_table;

/// The least load at which unverified tables are compared, in percent.
const PROMPT_LOAD_PERCENT: u64 = 25;
/// Once a table is known to differ, counting its differences ends after this much work.
const COUNT_FOR: Duration = Duration::from_secs(5);
const IDLE_FOR: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_secs(600);

pub struct MarkedTableChecker<'a> {
    comparer: Comparer<'a>,
    marks: &'a InstanceMarks,
    own: &'a ChannelMarks,
    began: Instant,
    running: BTreeMap<Subject, RunningComparison>,
}

struct RunningComparison {
    /// The marks that were read before the comparison began. It clears only these.
    marks: Vec<StoredDoubt>,
    progress: TableRounds,
}

enum TurnOutcome {
    MoreRows,
    Equal,
    Different(ComparisonResult),
    /// The marks pass to these tables, by their names at the first instance.
    PassesTo(Vec<TableName>),
}

impl<'a> MarkedTableChecker<'a> {
    pub fn new(comparer: Comparer<'a>, marks: &'a InstanceMarks) -> MarkedTableChecker<'a> {
        let own = &marks.channels[&comparer.channel.name];
        MarkedTableChecker { comparer, marks, own, began: Instant::now(), running: BTreeMap::new() }
    }

    pub async fn run(mut self) -> Infallible {
        loop {
            let now = self.now();
            let next = self.own.agenda.update(|agenda| {
                self.running.retain(|subject, _| !agenda.marks_of(subject).is_empty());
                agenda.next(now)
            });
            match next {
                Some(subject) => self.take_turn(&subject).await,
                None => _ = timeout(IDLE_FOR, self.own.changed.notified()).await,
            }
        }
    }

    fn now(&self) -> Micros {
        Micros(self.began.elapsed().as_micros() as u64)
    }

    fn schedule(&self, change: impl FnOnce(&mut ComparisonSchedule)) {
        self.own.agenda.update(change);
    }

    /// Compares the next stretch of the table, acts on the outcome, and rests.
    async fn take_turn(&mut self, subject: &Subject) {
        let marks = self.own.agenda.update(|agenda| agenda.marks_of(subject).to_vec());
        if marks.iter().any(|mark| mark.channel.is_none()) {
            // A mark for the whole instance is about to be replaced by one for each channel.
            return self.schedule(|agenda| agenda.retry(subject, self.now(), None));
        }
        let running = self.running.remove(subject);
        let is_first = running.is_none();
        let mut running = running.unwrap_or(RunningComparison { marks, progress: TableRounds::default() });
        let worked_before = running.progress.walk.worked_us;
        let outcome = self.compare(subject, &mut running, is_first).await;
        let worked = Duration::from_micros(running.progress.walk.worked_us - worked_before);
        let (usual, prompt) = self.limits();
        // Known differences share the usual load. They are compared again only to learn when they are gone.
        let tables = self.own.agenda.update(|agenda| agenda.len()) as u32;
        let later =
            self.now().plus(usual.rest(worked).saturating_mul(tables).min(REST_MAX).as_micros() as u64);
        match outcome {
            Ok(TurnOutcome::MoreRows) => {
                let is_doubt = running.marks.iter().any(|mark| mark.cause != DoubtCause::Difference);
                let due = if is_doubt { self.now() } else { later };
                self.schedule(|agenda| agenda.continue_at(subject, due));
                self.running.insert(subject.clone(), running);
            }
            Ok(TurnOutcome::Different(finding)) => {
                self.schedule(|agenda| agenda.retry(subject, later, None));
                if let Some(table) = self.at_first(subject) {
                    findings::publish(self.comparer.sites, self.comparer.channel, &table, &finding).await;
                }
            }
            Ok(TurnOutcome::Equal) => self.finish(subject, &running, None).await,
            Ok(TurnOutcome::PassesTo(tables)) => self.finish(subject, &running, Some(&tables)).await,
            Err(error @ (RepairError::Away(_) | RepairError::Compare(VerifyError::Connect(_)))) => {
                self.schedule(|agenda| agenda.retry_all(self.now(), &error.to_string()));
                self.running.extend((!is_first).then(|| (subject.clone(), running)));
            }
            Err(error) => self.schedule(|agenda| agenda.retry(subject, self.now(), Some(error.to_string()))),
        }
        sleep(prompt.rest(worked).min(REST_MAX)).await;
    }

    /// The channel's usual load, and the load for unverified tables.
    fn limits(&self) -> (RoundLimits, RoundLimits) {
        let usual = self.comparer.channel.verify.unwrap_or_default();
        (usual, RoundLimits { load_percent: usual.load_percent.max(PROMPT_LOAD_PERCENT), ..usual })
    }

    /// The name at the first instance, if the subject is one table.
    fn at_first(&self, subject: &Subject) -> Option<TableName> {
        let table = subject.as_ref().filter(|table| !table.is_schema())?;
        Some(findings::name_at_first(self.comparer.channel, &self.marks.instance, table))
    }

    fn local_name(&self, table: &TableName) -> TableName {
        findings::name_at(self.comparer.channel, &self.marks.instance, table)
    }

    async fn list(&self) -> Result<Vec<TableName>, RepairError> {
        Ok(self.comparer.tables().await?.into_iter().map(|(table, _)| table).collect())
    }

    async fn compare(
        &self,
        subject: &Subject,
        running: &mut RunningComparison,
        is_first: bool,
    ) -> Result<TurnOutcome, RepairError> {
        let Comparer { channel, sites, .. } = self.comparer;
        if channel.delay.is_some() {
            let name = &channel.name;
            return Err(RepairError::Refused(format!(
                "channel {name} is delayed, so it cannot be compared; make the table equal with weft copy start, and \
                 then run weft verify dismiss {name}"
            )));
        }
        let Some(table) = self.at_first(subject) else {
            let is_meant = |table: &TableName| {
                let schema = self.local_name(table).schema;
                subject
                    .iter()
                    .all(|all| all.schema == "*" || all.schema.to_lowercase() == schema.to_lowercase())
            };
            return Ok(TurnOutcome::PassesTo(self.list().await?.into_iter().filter(is_meant).collect()));
        };
        if is_first {
            let scope = self.comparer.scope(&table)?;
            barrier::pass(sites, &scope).await?;
            let lacking = lacking_table(&scope.copies, |instance| sites.server(instance)).await?;
            if lacking.len() == scope.copies.len() {
                return self.successors(&table).await.map(TurnOutcome::PassesTo);
            }
            if !lacking.is_empty() {
                let problem = Some(format!("the table is missing at {}", lacking.join(" and ")));
                return Ok(TurnOutcome::Different(ComparisonResult::Different { rows: 0, problem }));
            }
        }
        let checks_all_columns = running.marks.iter().any(|mark| mark.problem.is_some());
        let options = StretchOptions { prefers_replicas: false, checks_all_columns };
        let end = self.comparer.stretch(&table, &mut running.progress, options).await?;
        let (rows, worked) =
            (running.progress.walk.different, Duration::from_micros(running.progress.walk.worked_us));
        Ok(match end {
            StretchEnd::LastRows(None) if rows == 0 => TurnOutcome::Equal,
            StretchEnd::LastRows(problem) => {
                TurnOutcome::Different(ComparisonResult::Different { rows, problem })
            }
            StretchEnd::MoreRows if rows == 0 || worked < COUNT_FOR => TurnOutcome::MoreRows,
            StretchEnd::MoreRows => {
                let rows = running.marks.iter().map(|mark| mark.rows).fold(rows, u64::max);
                TurnOutcome::Different(ComparisonResult::Different { rows, problem: None })
            }
        })
    }

    /// The tables that may have the rows of one that no instance has any more. There is none if it was dropped.
    async fn successors(&self, table: &TableName) -> Result<Vec<TableName>, RepairError> {
        let Comparer { channel, sites, .. } = self.comparer;
        let names =
            match sites.ask(&channel.directions[0].from, RepairRequest::Successors(table.clone())).await? {
                RepairReply::Tables(names) => names,
                other => return Err(other.into()),
            };
        let mut tables = self.list().await?;
        tables.retain(|table| names.contains(&NameCase::Ignored.name(table.clone())));
        Ok(tables)
    }

    /// Clears the marks of a table that is equal, or passes them to other tables.
    async fn finish(&self, subject: &Subject, running: &RunningComparison, passes_to: Option<&[TableName]>) {
        if let Err(error) = self.replace(&running.marks, passes_to.unwrap_or_default()).await {
            return self.schedule(|agenda| agenda.retry(subject, self.now(), Some(error.to_string())));
        }
        let (Comparer { channel, sites, .. }, Some(table)) = (self.comparer, self.at_first(subject)) else {
            return;
        };
        if passes_to.is_none() {
            tracing::info!(channel = channel.name, %table, "an unverified or differing table was compared, and is now equal");
            if running.marks.iter().any(|mark| mark.cause == DoubtCause::Difference) {
                self.own.equal_again.update(|tables| tables.extend(subject.clone()));
            }
            // Other instances may have marks of the same table, and be waiting for their next try.
            findings::publish(sites, channel, &table, &ComparisonResult::Repaired).await;
        }
    }

    async fn replace(&self, marks: &[StoredDoubt], tables: &[TableName]) -> Result<(), SourceError> {
        for mark in marks {
            let cause = if mark.cause == DoubtCause::Difference { DoubtCause::Renamed } else { mark.cause };
            let passed = |table: &TableName| StoredDoubt {
                table: Some(self.local_name(table)),
                cause,
                rows: 0,
                problem: None,
                ..mark.clone()
            };
            let passed: Vec<StoredDoubt> = tables.iter().map(passed).collect();
            if !passed.is_empty() {
                self.marks.store.store(&passed).await?;
            }
            self.marks.store.clear(mark).await?;
        }
        self.marks.read().await
    }
}
