//! Emits the tracing spans for a shard's batches and their steps, such as locking, writing and committing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use weft_core::apply::applier::step::{Report, Step};
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::transport::delivery::Unit;

use super::{DirectionTracer, by_transaction};
use crate::trace::{Span, SpanValue};

/// Traces the batches of one shard. The default traces nothing.
#[derive(Default)]
pub struct BatchTrace(Option<ShardTrace>);

struct ShardTrace {
    direction: Arc<DirectionTracer>,
    shard: u16,
    /// The current batch, if it contains a sampled transaction.
    batch: Mutex<Option<Batch>>,
}

/// Times are by this node's clock.
struct Batch {
    changes: Changes,
    /// The number of units, whether sampled or not.
    units: usize,
    began: Micros,
    /// Tries that were rolled back.
    retries: u64,
    steps: Vec<TraceStage>,
    step: Option<(&'static str, Micros)>,
}

/// The sampled transactions of a batch, each with its number of rows. `None` means all rows of a large
/// transaction.
type Changes = BTreeMap<Scn, Option<usize>>;

#[derive(Clone, Copy)]
struct TraceStage {
    name: &'static str,
    from: Micros,
    to: Micros,
}

/// The most steps that are reported for one batch. A batch that is retried often has many.
const STEPS_MAX: usize = 64;

impl BatchTrace {
    pub(super) fn new(direction: Arc<DirectionTracer>, shard: u16) -> BatchTrace {
        BatchTrace(Some(ShardTrace { direction, shard, batch: Mutex::default() }))
    }

    /// A batch of these units begins, or is tried again.
    pub fn begins(&self, units: &[Unit]) {
        let Some(shard) = &self.0 else { return };
        let (args, mut batch) = (&shard.direction.args, shard.batch());
        let state = shard.direction.state();
        let mut changes = Changes::new();
        if !state.passages.is_empty() {
            for (first, rows) in by_transaction(units) {
                let scn = first.scn.transaction();
                if args.draw.drawn(scn).is_some() && state.passages.get(scn).is_some() {
                    let all = changes.entry(scn).or_insert(Some(0));
                    *all = all.filter(|_| first.part().is_none()).map(|all| all + rows);
                }
            }
        }
        if changes.is_empty() {
            *batch = None;
            return;
        }
        if batch.as_ref().is_some_and(|before| before.retries > 0 && before.changes == changes) {
            return;
        }
        let now = args.clock.now();
        for passage in changes.keys().filter_map(|scn| state.passages.get(*scn)) {
            let queue = Span::below(passage.span, passage.trace, "queue", passage.handed, passage.at(now));
            args.spans.take(queue.with("weft.shard", u64::from(shard.shard)));
        }
        let units = units.len();
        *batch = Some(Batch { changes, units, began: now, retries: 0, steps: Vec::new(), step: None });
    }

    /// Records that the previous step is done, and that this one starts.
    pub fn step(&self, step: &Step) {
        let Some(shard) = &self.0 else { return };
        let mut guard = shard.batch();
        let Some(batch) = guard.as_mut() else { return };
        let now = shard.direction.args.clock.now();
        batch.go_on(name_of(step), now);
        match step {
            Step::Retry(_) => batch.retries += 1,
            Step::Done(report) => {
                shard.tell(batch, now, &Ok(report));
                let mut state = shard.direction.state();
                let changes = batch.changes.iter();
                changes.for_each(|(scn, rows)| shard.direction.committed(&mut state, *scn, *rows, now));
                drop(state);
                *guard = None;
            }
            Step::Stop(stop) => {
                let at = stop.scn.map(Scn::transaction);
                batch.changes.retain(|scn, _| at.is_none_or(|at| at == *scn));
                shard.tell(batch, now, &Err(&stop.reason.text));
                *guard = None;
            }
            _ => {}
        }
    }
}

impl Batch {
    fn go_on(&mut self, next: Option<&'static str>, now: Micros) {
        if let Some((name, from)) = self.step.take() {
            let goes_on = |last: &&mut TraceStage| last.name == name && last.to == from;
            if let Some(last) = self.steps.last_mut().filter(goes_on) {
                last.to = now;
            } else if self.steps.len() < STEPS_MAX {
                self.steps.push(TraceStage { name, from, to: now });
            }
        }
        self.step = next.map(|name| (name, now));
    }
}

impl ShardTrace {
    fn batch(&self) -> MutexGuard<'_, Option<Batch>> {
        self.batch.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Emits the batch's spans into the trace of each sampled transaction in it.
    fn tell(&self, batch: &Batch, now: Micros, outcome: &Result<&Report, &String>) {
        let state = self.direction.state();
        for passage in batch.changes.keys().filter_map(|scn| state.passages.get(*scn)) {
            let stage = |parent, name, from, to| {
                Span::below(parent, passage.trace, name, passage.at(from), passage.at(to))
            };
            let mut span = stage(passage.span, "batch", batch.began, now);
            span.facts = self.facts(batch, outcome);
            span.trouble = outcome.err().cloned();
            let id = span.id;
            self.direction.args.spans.take(span);
            for TraceStage { name, from, to } in &batch.steps {
                self.direction.args.spans.take(stage(id, name, *from, *to));
            }
        }
    }

    fn facts(&self, batch: &Batch, outcome: &Result<&Report, &String>) -> Vec<(&'static str, SpanValue)> {
        let mut facts = vec![
            ("weft.shard", u64::from(self.shard).into()),
            ("weft.batch.changes", (batch.units as u64).into()),
        ];
        if batch.retries > 0 {
            facts.push(("weft.batch.retries", batch.retries.into()));
        }
        if let Ok(report) = outcome {
            let conflicts: u64 = report.conflicts.iter().map(|(_, count)| count).sum();
            facts.push(("weft.batch.rows_applied", report.rows_applied.into()));
            facts.push(("weft.batch.rows_skipped", report.rows_skipped.into()));
            facts.push(("weft.batch.conflicts", conflicts.into()));
        }
        facts
    }
}

/// The span name of a step. Only steps that wait for other sessions or for a disk have one.
fn name_of(step: &Step) -> Option<&'static str> {
    match step {
        Step::Lock(_) => Some("lock"),
        Step::AwaitLedger(_) => Some("ledger"),
        Step::WriteMark(_) | Step::Write(_) => Some("write"),
        Step::Cascade(_) => Some("cascade"),
        Step::NeedPart => Some("parts"),
        Step::Commit => Some("commit"),
        _ => None,
    }
}
