//! Runs one batch at the target. It asks the state machine `Apply` for the next step, runs the step on the
//! session, and passes the outcome back.

use std::sync::Arc;
use std::time::{Duration, Instant};

use weft_core::apply::applier::batch::Apply;
use weft_core::apply::applier::step::{Outcome, Report, RetryCause, Step};
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::{Stop, StopKind};
use weft_core::transport::cascade::CascadeStep;
use weft_core::transport::delivery::Unit;

use crate::applier::cascades::QueueCascades;
use crate::applier::progress::ShardProgress;
use crate::applier::rekey::{RekeyedBatch, Rekeyer};
use crate::binlog::ledger::SharedLedger;
use crate::direction_report::metrics::DirectionMetrics;
use crate::ports::Session;
use crate::trace::direction::BatchTrace;

/// A large transaction stops waiting for the ledger once capture has read nothing for this long. Whatever
/// blocks capture may be waiting for the rows that the batch has locked.
const STILL_AFTER: Duration = Duration::from_secs(10);

/// How long a refused batch waits for the target's capture to read a DDL statement that may explain the
/// error.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(2);

/// How a batch ended.
#[derive(Debug)]
pub enum BatchEnd {
    Done(Report),
    /// Run the same units again, after a backoff.
    Retry(RetryCause),
    Stop(Stop),
    /// The transaction at the target is still open, and `Apply` waits for the next part of the large
    /// transaction.
    NeedPart,
}

impl BatchEnd {
    /// The result for a chunk of a copy. Returns `None` if the units are no chunk, or are handled like any
    /// other batch. A chunk that cannot be written is given back, because later changes of its keys wait for
    /// it.
    pub fn of_chunk(&self, units: &[Unit]) -> Option<Result<Report, String>> {
        units.first()?.chunk()?;
        match self {
            BatchEnd::Done(report) => Some(Ok(report.clone())),
            BatchEnd::Retry(RetryCause::Deadlock) => {
                Some(Err("another session holds locks at the target; the copy continues when it releases \
                          them"
                    .to_owned()))
            }
            BatchEnd::Stop(Stop { kind: StopKind::DoesNotFit | StopKind::Refused, reason, .. }) => {
                Some(Err(reason.to_string()))
            }
            BatchEnd::Retry(_) | BatchEnd::Stop(_) | BatchEnd::NeedPart => None,
        }
    }
}

/// What a shard's batches need in order to run.
pub struct BatchContext {
    /// The target's ledger. It is empty for a one-way channel.
    pub ledger: Arc<SharedLedger>,
    /// The id of the target's server, as the recovery found it.
    pub server_id: u32,
    pub fence_timeout: Duration,
    /// If this is `None`, rows are applied under the table names and keys that they arrive with.
    pub rekeyer: Option<Arc<Rekeyer>>,
    pub cascades: QueueCascades,
    pub progress: ShardProgress,
    pub metrics: DirectionMetrics,
    pub trace: BatchTrace,
}

/// Starts the batch, or continues with its next `part`, and runs until it ends or needs another part. It
/// waits for the ledger for `patience`, or for as long as locking the rows took, because a retry would repeat
/// that.
pub async fn run(
    context: &BatchContext,
    session: &mut dyn Session,
    apply: &mut Apply,
    part: Option<Unit>,
    patience: Duration,
) -> BatchEnd {
    let mut rekeyed = None;
    if let Some(rekeyer) = &context.rekeyer {
        let units = part.clone().map_or_else(|| apply.units(), |part| Arc::new(vec![part]));
        match rekeyer.prepare(units).await {
            Ok(prepared) => rekeyed = Some(prepared),
            Err(stop) => return BatchEnd::Stop(stop),
        }
    }
    let rekeyed = rekeyed.as_ref();
    let mut step = first_step(apply, part, rekeyed.and_then(|batch| batch.rekeyed.units.clone()));
    let locking = Instant::now();
    loop {
        context.trace.step(&step);
        context.progress.step(&step);
        let outcome = match step {
            Step::Done(report) => {
                context.cascades.committed(&report);
                return BatchEnd::Done(report);
            }
            Step::Retry(cause) => return BatchEnd::Retry(cause),
            Step::Stop(stop) => {
                let is_overtaken = match rekeyed.filter(|_| stop.kind == StopKind::DoesNotFit) {
                    Some(batch) => is_overtaken(context, session, batch).await,
                    None => false,
                };
                return if is_overtaken {
                    BatchEnd::Retry(RetryCause::Deadlock)
                } else {
                    BatchEnd::Stop(stop)
                };
            }
            Step::NeedPart => return BatchEnd::NeedPart,
            Step::AwaitLedger(position) => {
                let began = Instant::now();
                let patience = patience.max(began - locking);
                let outcome = await_ledger(context, position, patience, apply.waits_on()).await;
                context.metrics.fence_waited(began.elapsed());
                // The ledger now has every statement from before the rows were locked.
                let is_outdated =
                    matches!(outcome, Outcome::Ok) && rekeyed.is_some_and(RekeyedBatch::is_outdated);
                if is_outdated { Outcome::Deadlock } else { outcome }
            }
            Step::Cascade(CascadeStep::Admit(loss)) => context.cascades.admit(loss).await,
            other => session.run(other).await,
        };
        if matches!(outcome, Outcome::LockTimedOut) {
            context.progress.retried(RetryCause::Deadlock);
        }
        step = match rekeyed.map(|batch| &batch.rekeyed.inherited).filter(|inherited| !inherited.is_empty()) {
            Some(inherited) => apply.next(outcome, &inherited.over(&*context.ledger.read())),
            None => apply.next(outcome, &*context.ledger.read()),
        };
    }
}

/// `rekeyed` replaces the units of the batch, or the part.
fn first_step(apply: &mut Apply, part: Option<Unit>, rekeyed: Option<Vec<Unit>>) -> Step {
    if let Some(part) = part {
        return apply.part(rekeyed.and_then(|mut units| units.pop()).unwrap_or(part));
    }
    if let Some(units) = rekeyed {
        apply.replace_units(units);
    }
    apply.start()
}

/// Whether the target has renamed or altered a table of the batch, and had not captured that when the batch was prepared.
async fn is_overtaken(context: &BatchContext, session: &mut dyn Session, batch: &RekeyedBatch<'_>) -> bool {
    if let Outcome::Position(position) = session.run(Step::ReadPosition).await {
        context.ledger.passed(context.server_id, position, EXPLAINED_WITHIN).await;
    }
    batch.is_outdated()
}

async fn await_ledger(
    context: &BatchContext,
    position: LogPosition,
    patience: Duration,
    waits_on: bool,
) -> Outcome {
    let (ledger, server_id) = (&context.ledger, context.server_id);
    let passed = match waits_on {
        true => ledger.passed_while_it_reads(server_id, position, STILL_AFTER).await,
        false => ledger.passed(server_id, position, patience).await,
    };
    match passed {
        true => Outcome::Ok,
        // Another server is the primary now, so the ledger will never pass this position.
        false if ledger.server_id() != server_id => Outcome::ConnectionLost,
        // Capture is stopped until an operator acts. The recovery reports why.
        false if ledger.is_capture_stopped() => Outcome::ConnectionLost,
        false => Outcome::FenceTimedOut,
    }
}
