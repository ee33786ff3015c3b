//! Recovers a direction's position from the target, at every start and reconnection. It fences off the
//! previous owner by raising the epoch in the marks, and reads the position from them. If the target is
//! captured too, it then waits until that write, the probe, appears in the target's binlog. This proves that
//! the ledger is up to date.

use std::sync::Arc;
use std::time::Duration;

use weft_core::apply::hold::queue::HeldQueues;
use weft_core::apply::hold::ties::ForeignKeyGraph;
use weft_core::capture::mark::{Epoch, ScnRange};
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::transport::channel::recovery::{ScheduleStart, StoredWatermark, start_after};
use weft_core::transport::channel::watermark::Watermark;
use weft_core::transport::link::broker::CONNECT_ROUND_TRIPS;

use super::args::{CheckStart, PullFrom, StartObstacle, StartPull};
use crate::binlog::ledger::SharedLedger;
use crate::panics::Panicked;
use crate::ports::{Target, TargetError, WatermarkStore};
use crate::pulled::Pulled;

/// How long the probe may take to appear in the target's binlog.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a recovery, from which the direction starts to run.
#[derive(Debug)]
pub struct RecoveredStart {
    pub epoch: Epoch,
    /// The id of the target's server.
    pub server_id: u32,
    pub start: ScheduleStart,
    /// See [`crate::ports::Recovered::renews_to`].
    pub renews_to: Option<Scn>,
    /// The ranges of SCNs that each shard has applied.
    pub runs: Vec<(u16, Vec<ScnRange>)>,
    pub shards: u16,
    pub lines: HeldQueues,
    /// The foreign keys around the held tables. Only the main queue reads them.
    pub foreign_keys: ForeignKeyGraph,
    /// The changes after the watermark that an operator skipped.
    pub skipped: Vec<Scn>,
}

/// Why a recovery failed. The direction retries after every error.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Target(#[from] TargetError),
    /// The direction has never run, so the source must say where the channel starts.
    #[error("the direction has no position at its target yet")]
    NoMarks,
    /// The source's node cannot say yet where the channel starts.
    #[error("{0}")]
    NoStart(Reason),
    /// The channel cannot start until an operator intervenes.
    #[error("{0}")]
    StartRefused(Reason),
    #[error("{}", Reason::internal("taking over the direction", .0))]
    Broken(#[from] Panicked),
    #[error("{0}")]
    NotCaptured(Reason),
    #[error(
        "the mark that Weft wrote at {target} did not appear in its binlog within {seconds} s. Check that \
         {target} is being captured, that no binlog filter hides the schema weft, and that sql_log_bin is \
         on for Weft's account"
    )]
    ProbeLost { target: String, seconds: u64 },
}

impl RecoveryError {
    pub fn reason(&self) -> Reason {
        match self {
            RecoveryError::Target(error) => error.reason(),
            RecoveryError::NoStart(reason)
            | RecoveryError::StartRefused(reason)
            | RecoveryError::NotCaptured(reason) => reason.clone(),
            RecoveryError::NoMarks => StopCode::NodeNotReady.because(self.to_string()),
            RecoveryError::Broken(_) => StopCode::InternalError.because(self.to_string()),
            RecoveryError::ProbeLost { .. } => StopCode::ServerSetting.because(self.to_string()),
        }
    }
}

/// What a recovery needs.
pub struct RecoveryContext {
    pub target: Arc<dyn Target>,
    pub target_name: String,
    /// The name under which the marks are stored: that of the channel, or of a held-table queue.
    pub channel: String,
    /// This is a held-table queue. It gets its marks when it is created, so it has been joined if it has
    /// none.
    pub is_held_queue: bool,
    pub source_name: String,
    pub shards: u16,
    /// The target's ledger, if the target is captured too. It reports the arrival of the probe.
    pub ledger: Option<Arc<SharedLedger>>,
    /// Stores the direction's watermark, under the name in `direction`.
    pub watermarks: Arc<dyn WatermarkStore>,
    pub direction: String,
    /// Runs only while the direction has no marks.
    pub check_start: Option<CheckStart>,
}

/// Recovers. `start` is where a channel begins that has no mark yet.
///
/// # Errors
/// As the variants of [`RecoveryError`] say.
pub async fn recover(context: &RecoveryContext, start: Option<Scn>) -> Result<RecoveredStart, RecoveryError> {
    if let Some(ledger) = &context.ledger {
        ledger.forget_marks(&context.channel, &context.source_name);
    }
    let recovered = context.target.recover(context.shards, start).await?;
    let Some(marks) = &recovered.marks else { return Err(RecoveryError::NoMarks) };
    let start = start_after(
        recovered.before,
        marks,
        &recovered.skipped,
        context.watermarks.load(&context.direction).as_ref(),
    );
    // A watermark that was stored under the previous epoch would be invalid after the next recovery.
    let Watermark { scn: watermark, time } = start.watermark;
    let gtids = start.gtids.clone();
    let stored = StoredWatermark { watermark, time, epoch: recovered.epoch, committed: Vec::new(), gtids };
    context.watermarks.save(&context.direction, stored);
    let ready = RecoveredStart {
        epoch: recovered.epoch,
        server_id: recovered.server_id,
        start,
        renews_to: recovered.renews_to,
        runs: marks.iter().map(|(shard, mark)| (*shard, mark.runs.clone())).collect(),
        shards: context.shards,
        lines: recovered.lines.clone(),
        foreign_keys: ForeignKeyGraph::default(),
        skipped: recovered.skipped.clone(),
    };
    if let Some(ledger) = &context.ledger {
        let (server_id, probe) = (recovered.server_id, (&*context.channel, &*context.source_name));
        let returned = |within| ledger.probe_returned(server_id, probe, recovered.epoch, within);
        // If capture is far behind, the recovery keeps waiting. Writing another probe would only delay it.
        let comes_back = async {
            returned(PROBE_TIMEOUT).await
                || ledger.passed_while_it_reads(server_id, recovered.position, PROBE_TIMEOUT).await
                    && returned(Duration::ZERO).await
        };
        let came_back = tokio::select! {
            came_back = comes_back => came_back,
            why = ledger.wait_until_stopped() => {
                let what = format!("the binlog of {} is not being read", context.target_name);
                return Err(RecoveryError::NotCaptured(why.context(what)));
            }
        };
        if !came_back {
            let (target, seconds) = (context.target_name.clone(), PROBE_TIMEOUT.as_secs());
            return Err(RecoveryError::ProbeLost { target, seconds });
        }
    }
    Ok(ready)
}

/// Recovers, and asks the source where to start if the channel has never run. A former owner does not take
/// the direction from a live owner. The new owner has killed its sessions, which looks like a lost
/// connection, and the two would otherwise take the direction from each other forever.
pub async fn take_over(
    context: &RecoveryContext,
    owned_once: bool,
    pulls: StartPull,
) -> Result<RecoveredStart, RecoveryError> {
    if owned_once && context.target.owned_by_other().await? {
        let reason = format!(
            "another node now runs this direction to {}. If both nodes keep trying, stop one of them",
            context.target_name
        );
        return Err(RecoveryError::Target(TargetError::Fenced(reason)));
    }
    match recover(context, None).await {
        Err(RecoveryError::NoMarks) if !context.is_held_queue => {
            let start = ask_start(&pulls).await?;
            if let Some(check) = &context.check_start {
                check().await.map_err(|obstacle| match obstacle {
                    StartObstacle::NotChecked(reason) => {
                        RecoveryError::NoStart(StopCode::NodeNotReady.because(reason))
                    }
                    StartObstacle::Refused(reason) => {
                        RecoveryError::StartRefused(StopCode::CheckFailed.because(reason))
                    }
                })?;
            }
            recover(context, Some(start)).await
        }
        other => other,
    }
}

/// Asks the source's node where the channel begins.
async fn ask_start(pulls: &StartPull) -> Result<Scn, RecoveryError> {
    const PATIENCE: Duration = Duration::from_secs(10);
    let mut pull = pulls(PullFrom::default());
    let patience = PATIENCE + CONNECT_ROUND_TRIPS * pull.delay_max;
    let answer = tokio::time::timeout(patience, async {
        let mut trouble =
            StopCode::NodeNotReady.because("the source's node has not reported where the channel starts");
        while let Some(pulled) = pull.pulled.recv().await {
            match pulled {
                Pulled::Begins { after, .. } => return Ok(after),
                Pulled::Refused { reason, retry: true } => return Err(RecoveryError::NoStart(reason)),
                Pulled::Refused { reason, retry: false } => return Err(RecoveryError::StartRefused(reason)),
                Pulled::Disconnected { reason } => trouble = reason,
                Pulled::Delivery(..)
                | Pulled::Progress { .. }
                | Pulled::Floor { .. }
                | Pulled::OutOfCredit
                | Pulled::Restarted { .. } => {}
            }
        }
        Err(RecoveryError::NoStart(trouble))
    });
    let silent = |_| {
        Err(RecoveryError::NoStart(StopCode::NodeUnreachable.because("the source's node has not answered")))
    };
    answer.await.unwrap_or_else(silent)
}
