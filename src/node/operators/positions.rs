//! Handles the requests of a [barrier](crate::barrier) at the node that serves an instance. It reports the
//! instance's current position, and how far each direction has applied its source's changes.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::direction_report::status::{DirectionStatus, Phase};
use weft_actors::global::GlobalLog;
use weft_actors::node::direction::RunningDirection;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_core::capture::buffer::frame;
use weft_core::common::gtid::{Gtid, GtidPosition};
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::outputs::feed::position::FeedPosition;
use weft_mysql::binlog_end::BinlogEnd;

use crate::admin::CommandError;
use crate::barrier::request::{BarrierReply, BarrierRequest, BarrierSites, CaptureGoal, SeenCommits};
use crate::copy::source::{TableOrigin, global_end};
use crate::node::peers::forward::{InstanceRequest, InstanceRouter, refused, unserved};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;

/// The longest that a request waits for progress. The node that asks gives up after five seconds.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(1);

impl BarrierSites for InstanceRouter {
    fn ask_serving_node<'a>(
        &'a self,
        instance: &'a str,
        request: BarrierRequest,
    ) -> BoxFuture<'a, Result<BarrierReply, String>> {
        async move { self.ask(instance.to_owned(), request).await.map_err(|error| error.to_string()) }.boxed()
    }
}

impl InstanceRequest for BarrierRequest {
    const KIND: RequestKind = RequestKind::Barriers;
    type Answer = BarrierReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<BarrierReply, CommandError> {
        let worker = runtime.served(instance).ok_or_else(|| refused(unserved(instance)))?;
        // A runtime that is being replaced must not be kept open.
        tokio::select! {
            reply = reply(self, runtime, worker).boxed() => reply.map_err(refused),
            () = runtime.closed.cancelled() => Err(refused(unserved(instance))),
        }
    }
}

async fn reply(
    request: BarrierRequest,
    runtime: &Runtime,
    worker: &InstanceWorker,
) -> Result<BarrierReply, String> {
    let instance = &worker.instance;
    let capture = || {
        let capture = worker.captured.as_ref().map(|captured| &*captured.args);
        capture.ok_or_else(|| format!("no channel or feed reads from {instance}"))
    };
    match request {
        BarrierRequest::Position { seen, goal } => position(runtime, capture()?, &seen, goal).await,
        BarrierRequest::Describe(scn) => {
            let capture = capture()?;
            let gtid = gtid_at(capture, scn);
            Ok(BarrierReply::Described(FeedPosition::new(capture.id, scn, gtid)))
        }
        BarrierRequest::Watermark { channel, from, wanted, within } => {
            let direction = worker.directions.iter().find(|one| one.channel == channel && one.from == from);
            let direction = direction.ok_or_else(|| {
                format!("the site of {instance} runs a configuration without this direction. Run weft apply")
            })?;
            Ok(watermark(direction, wanted, within.min(HOLD_MAX)).await)
        }
    }
}

/// The reply to [`BarrierRequest::Position`].
pub(super) async fn position(
    runtime: &Runtime,
    capture: &ReplicatorArgs,
    seen: &SeenCommits,
    goal: Option<CaptureGoal>,
) -> Result<BarrierReply, String> {
    let goal = match goal.filter(|goal| goal.server_id == capture.ledger.server_id()) {
        Some(goal) => goal,
        None => {
            let required = seen.gtids.parse::<GtidPosition>().map_err(|error| error.to_string())?;
            let end = match runtime.table_origin(&capture.instance) {
                TableOrigin::Global(_, log) => end_of_global(&log, &required).await,
                TableOrigin::Server(_) => runtime.binlog_ends[&capture.instance]
                    .read(&required)
                    .await
                    .map_err(|error| error.to_string()),
            };
            let Some(BinlogEnd { server_id, position }) = end? else {
                return Ok(BarrierReply::Missing);
            };
            CaptureGoal { server_id, log_index: position.log_index, log_pos: position.log_pos }
        }
    };
    let CaptureGoal { server_id, log_index, log_pos } = goal;
    if !capture.ledger.passed(server_id, LogPosition { log_index, log_pos }, HOLD_MAX).await {
        return Ok(BarrierReply::Capturing(goal));
    }
    let position = capture.tip();
    Ok(if seen.scn > Some(position) { BarrierReply::Missing } else { BarrierReply::Reached(position) })
}

/// The end of a global binlog, or `None` if it lacks the required GTIDs.
async fn end_of_global(log: &GlobalLog, required: &GtidPosition) -> Result<Option<BinlogEnd>, String> {
    let (server_id, position) = global_end(log).await.map_err(|error| error.to_string())?;
    Ok(log
        .released()
        .listing()
        .gtids
        .position()
        .contains(required)
        .then_some(BinlogEnd { server_id, position }))
}

/// Returns the transaction's GTID, which also identifies it on a promoted replica. Returns `None` if the
/// event buffer does not have it.
fn gtid_at(capture: &ReplicatorArgs, scn: Scn) -> Option<Gtid> {
    let mut reader = capture.buffer.reader(Scn { log_pos: scn.log_pos.checked_sub(1)?, ..scn }).ok()?;
    let bytes = reader.next().ok()??;
    let header = frame::decode(&bytes).ok()?.header;
    header.gtid.filter(|_| header.scn.transaction() == scn)
}

async fn watermark(direction: &RunningDirection, wanted: Scn, within: Duration) -> BarrierReply {
    let applied = |status: &DirectionStatus| {
        let is_copying = direction.copy.is_unplanned.get() || direction.copy.current_status.get().is_some();
        complete_to(status).filter(|watermark| !is_copying && *watermark >= wanted)
    };
    // The status is read again below, whether or not the time has run out.
    let _ = tokio::time::timeout(within, direction.status_cell.wait_for(|status| applied(status).is_some()))
        .await;
    let status = direction.status_cell.get();
    match applied(&status) {
        Some(watermark) => BarrierReply::Reached(watermark),
        None => BarrierReply::Behind(obstacle(&status, wanted)),
    }
}

/// The SCN up to which the target has the changes of all tables, including held ones. A direction that does not run has
/// none, because its target may have been replaced by a server that lacks the last commits. During a copy, rows are missing.
fn complete_to(status: &DirectionStatus) -> Option<Scn> {
    status.lowest_watermark().filter(|_| status.phase == Phase::Running)
}

fn obstacle(status: &DirectionStatus, wanted: Scn) -> String {
    let held = status.held.iter().filter(|held| held.watermark < wanted);
    let held: Vec<&str> = held.flat_map(|held| &held.shown.tables).map(String::as_str).collect();
    let reason = status.stall().map(|outage| &outage.reason).or(status.reason.as_ref().map(|why| &why.text));
    match (status.phase, reason) {
        (Phase::Paused, _) => "it is paused. Resume it with weft channel resume".to_owned(),
        (Phase::Copying, _) => "a copy of existing rows has not finished. Check weft status".to_owned(),
        (_, Some(reason)) => reason.clone(),
        (Phase::Starting | Phase::Stopped, None) => {
            "it is not running. Run weft status to see why".to_owned()
        }
        (Phase::Running, None) if !held.is_empty() => {
            format!("changes to {} are held. Run weft held list to see why", held.join(", "))
        }
        (Phase::Running, None) => "it is lagging, or its delay has not passed. Check weft status".to_owned(),
    }
}
