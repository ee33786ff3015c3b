//! The background task of a serving node for switchovers. It maintains the instance's fence, which keeps it
//! read-only for applications, and drives any switchover to the instance step by step.

use std::time::Duration;

use tokio::time::sleep;
use weft_actors::job::{self, Job};
use weft_actors::node::instance_worker::{InstanceWorker, Role};
use weft_core::cluster::site::audit::Record;
use weft_core::cluster::switchover::driver::{FenceSeal, StepReport, SwitchoverDriver, SwitchoverStep};
use weft_core::cluster::switchover::order::SwitchoverOrder;
use weft_core::cluster::switchover::record::{Switchover, SwitchoverPhase, WriteAccess};
use weft_core::common::stop::StopCode;

use super::proof::{assess, prove};
use super::requests::{REPLY_WITHIN, SwitchoverReply, SwitchoverRequest, ask, now_ms};
use crate::node::operators::audit::AuditLog;
use crate::node::peers::forward::{InstanceRouter, other_release};
use crate::node::runtime::Runtime;
use crate::node::serving::switchover::{SwitchoverSlot, WritesReport};

/// A DBA who turns `read_only` off and on again within this time is not noticed.
const MAINTAIN_EVERY: Duration = Duration::from_millis(200);
const MAINTAIN_AGAIN_AFTER: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// This is longer than other retries, because the old site may be down for days.
const FENCE_AGAIN_AFTER: Duration = Duration::from_secs(1);
const READ_ONLY_LOOK_EVERY: Duration = Duration::from_secs(3);

/// Runs for as long as the configuration is in use. An instance that has no fence and no running switchover
/// is queried only once.
pub async fn keep(router: &InstanceRouter, audit: &AuditLog, runtime: &Runtime, worker: &InstanceWorker) {
    let Some(slot) = runtime.switchovers.get(&worker.instance) else { return };
    let start = move |role: Role| {
        let job = match role {
            Role::Serve { .. } => Job::new(async move {
                tokio::join!(maintain(slot, worker), drive(router, audit, slot));
            }),
            Role::Rest | Role::Follow | Role::Leave => Job::idle(),
        };
        job.with_cleanup(slot.rest())
    };
    job::run(&worker.role, Role::eq, start).await;
}

async fn maintain(slot: &SwitchoverSlot, worker: &InstanceWorker) {
    let (instance, mut known, mut last_error) = (worker.instance.as_str(), None, None);
    loop {
        let report = match slot.carry_out(&SwitchoverOrder::Maintain).await {
            Ok(report) => report.ok(),
            Err(error) => {
                let error = error.to_string();
                if known.is_some() && last_error.as_ref() != Some(&error) {
                    tracing::warn!(instance, error, "cannot maintain the fence of a switchover");
                }
                last_error = Some(error);
                None
            }
        };
        let Some(WritesReport { writes, .. }) = report else {
            sleep(MAINTAIN_AGAIN_AFTER).await;
            continue;
        };
        let now = writes.record.fence.as_ref().map(|fence| (fence.state, fence.serial, writes.access()));
        if let Some((state, _, access)) = now.filter(|_| now != known) {
            let (fence, is_fenced) = (state.as_str(), access == WriteAccess::Fenced);
            tracing::info!(instance, fence, is_fenced, "the fence of a switchover has changed");
        }
        (known, last_error) = (now, None);
        if writes.record.is_at_rest() {
            tokio::select! {
                () = slot.last.wait_for(|last| last.as_ref().is_some_and(|last| !last.writes.record.is_at_rest())) => {}
                () = meets_read_only(worker) => {}
            }
        }
        sleep(MAINTAIN_EVERY).await;
    }
}

/// Returns when a direction finds the instance read-only or busy. The previous serving node may have fenced
/// it after this node checked.
async fn meets_read_only(worker: &InstanceWorker) {
    loop {
        sleep(READ_ONLY_LOOK_EVERY).await;
        let mut reasons = worker.directions.iter().filter_map(|direction| direction.status_cell.get().reason);
        if reasons.any(|reason| matches!(reason.code, StopCode::ReadOnly | StopCode::TargetBusy)) {
            return;
        }
    }
}

async fn drive(router: &InstanceRouter, audit: &AuditLog, slot: &SwitchoverSlot) {
    let mut driver = SwitchoverDriver::default();
    loop {
        let incoming = slot.incoming();
        let step = incoming.as_ref().and_then(|switchover| driver.step(switchover, now_ms()));
        let Some((switchover, step)) = incoming.clone().zip(step) else {
            slot.waits_for.set(None);
            changed(slot, incoming.as_ref()).await;
            continue;
        };
        let is_order = matches!(step, SwitchoverStep::AtOld(_) | SwitchoverStep::AtNew(_));
        let report = tokio::select! {
            report = take(router, &switchover, &step) => report,
            // An abort need not wait for the proof.
            () = changed(slot, Some(&switchover)), if !is_order => continue,
        };
        let has_failed = matches!(report, StepReport::Waits(_) | StepReport::Refused(_));
        driver.report(&switchover, &step, report);
        slot.waits_for.set(driver.waits_for().map(str::to_owned));
        if has_failed {
            sleep(if switchover.phase == SwitchoverPhase::Done { FENCE_AGAIN_AFTER } else { RETRY_AFTER })
                .await;
        } else if let SwitchoverStep::AtNew(SwitchoverOrder::Advance { from, next }) = &step
            && next.phase.is_finished()
            && !from.is_finished()
        {
            record_end(router, audit, next).await;
        }
    }
}

/// Returns when the stored switchover is no longer this one.
async fn changed(slot: &SwitchoverSlot, known: Option<&Switchover>) {
    slot.last
        .wait_for(|last| last.as_ref().and_then(|last| last.writes.record.incoming.as_ref()) != known)
        .await;
}

async fn take(router: &InstanceRouter, switchover: &Switchover, step: &SwitchoverStep) -> StepReport {
    let Switchover { from, to, .. } = switchover;
    let (instance, request) = match step {
        SwitchoverStep::AtOld(order) => (from, SwitchoverRequest::Order(order.clone())),
        SwitchoverStep::AtNew(order) => (to, SwitchoverRequest::Order(order.clone())),
        SwitchoverStep::Drain => (from, SwitchoverRequest::Drain),
        SwitchoverStep::Prove => {
            return prove(router, switchover).await.map_or_else(StepReport::Waits, |()| StepReport::Passed);
        }
        SwitchoverStep::Assess { is_closed } => {
            return StepReport::Assessed(assess(router, switchover, *is_closed).await);
        }
    };
    let closes = matches!(step, SwitchoverStep::AtOld(SwitchoverOrder::Close { .. }));
    match ask(router, instance, request, REPLY_WITHIN).await {
        Ok(SwitchoverReply::Done(report)) if closes => match report.writes.standing_fence() {
            Some(fence) => {
                StepReport::Sealed(FenceSeal { serial: fence.serial, bypassed_at: report.bypassed_at })
            }
            None => StepReport::Waits(format!("{from} is not fenced yet")),
        },
        Ok(SwitchoverReply::Done(_)) => StepReport::Passed,
        Ok(SwitchoverReply::Refused(refusal)) => StepReport::Refused(refusal),
        Ok(SwitchoverReply::Unfinished(left)) => match left.as_slice() {
            [] => StepReport::Passed,
            [only] => StepReport::Waits(format!("{only} at {from} has not ended")),
            [first, more @ ..] => {
                StepReport::Waits(format!("{first} and {} more at {from} have not ended", more.len()))
            }
        },
        Ok(_) => StepReport::Waits(other_release().to_string()),
        Err(error) => StepReport::Waits(error.to_string()),
    }
}

/// The audit log already says who started it.
async fn record_end(router: &InstanceRouter, audit: &AuditLog, ended: &Switchover) {
    let Switchover { id, channel, from, to, writes_closed_ms, .. } = ended;
    let at_risk: Vec<&str> = ended.at_risk.iter().map(|source| source.instance.as_str()).collect();
    let outcome = match ended.phase {
        SwitchoverPhase::Done if at_risk.is_empty() => "done".to_owned(),
        SwitchoverPhase::Done => format!("done without proof for {}", at_risk.join(", ")),
        _ => format!("aborted: {}", ended.problem.as_deref().unwrap_or_default()),
    };
    tracing::info!(
        switchover = id.0,
        channel,
        from,
        to,
        ?writes_closed_ms,
        outcome,
        "a switchover has ended"
    );
    let record = Record {
        id: rand::random(),
        time_ms: now_ms(),
        who: "weft".to_owned(),
        node: router.current.get().neighbours.own.clone(),
        action: "end switchover".to_owned(),
        subject: format!("channel {channel}"),
        detail: format!("from {from} to {to}"),
        outcome: Some(outcome),
        effect: None,
    };
    audit.note(record).await;
}
