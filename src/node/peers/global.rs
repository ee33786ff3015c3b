//! Requests to the node that merges a global binlog: wait until the log is complete, or abandon what it waits for.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use weft_actors::global::GlobalLog;
use weft_core::capture::binlog::resume::log_name;
use weft_core::outputs::global::schema::UnfinishedChange;

use super::forward::{InstanceRequest, InstanceRouter, known, other_release, refused, unserved};
use crate::admin::CommandError;
use crate::admin::globals::SyncedLog;
use crate::admin::waits::WaitError;
use crate::config::Span;
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;

/// One request waits for at most this long, because a node's reply is due within a minute.
const ATTEMPT_MAX: Duration = Duration::from_secs(50);
/// A skip takes effect between two transactions of the log.
const SKIP_MAX: Duration = Duration::from_secs(20);
const AGAIN_AFTER: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum GlobalRequest {
    /// Waits until these members have joined, and the log has everything that was committed until then.
    Sync {
        members: Vec<String>,
        within: Duration,
    },
    Skip,
    Unfinished,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum GlobalReply {
    Synced(SyncedLog),
    /// What the log still waits for.
    Behind(String),
    /// What was abandoned.
    Skipped(String),
    Unfinished(Vec<UnfinishedChange>),
}

impl InstanceRequest for GlobalRequest {
    const KIND: RequestKind = RequestKind::Globals;
    const IS_SLOW: bool = true;
    type Answer = GlobalReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<GlobalReply, CommandError> {
        let log = runtime.archives.get(instance).and_then(|plan| plan.log.0.clone());
        let log = log.ok_or_else(|| refused(unserved(instance)))?;
        let reply = async {
            match self {
                GlobalRequest::Sync { members, within } => {
                    let synced = timeout(within.min(ATTEMPT_MAX), sync_here(&log, instance, &members)).await;
                    synced.map_or_else(
                        |_| Ok(GlobalReply::Behind(awaited(&log))),
                        |end| end.map(GlobalReply::Synced),
                    )
                }
                GlobalRequest::Unfinished => {
                    let status = log.status().ok_or_else(|| refused(unserved(instance)));
                    status.map(|status| GlobalReply::Unfinished(status.unfinished))
                }
                GlobalRequest::Skip => match timeout(SKIP_MAX, log.skip()).await {
                    Ok(skipped) => {
                        skipped.map(GlobalReply::Skipped).map_err(|reason| refused(reason.to_string()))
                    }
                    Err(_) => Err(refused(format!(
                        "the merger of {instance} does not respond. Check it with weft instance show"
                    ))),
                },
            }
        };
        // A new configuration cannot be opened while a request holds the old one.
        runtime.closed.run_until_cancelled(reply).await.unwrap_or_else(|| Err(refused(unserved(instance))))
    }
}

async fn sync_here(log: &GlobalLog, instance: &str, members: &[String]) -> Result<SyncedLog, CommandError> {
    loop {
        // If this node does not merge, the request is repeated, and goes to the node that does.
        let known = log.status().ok_or_else(|| refused(unserved(instance)))?.members;
        if members.iter().all(|name| known.iter().any(|member| member.name == *name && member.is_joined)) {
            break;
        }
        sleep(AGAIN_AFTER).await;
    }
    let mark = log.sync().await.map_err(|reason| refused(reason.to_string()))?;
    let (file, gtid) = (log_name("global", mark.end.number), mark.gtids.position().to_string());
    Ok(SyncedLog { instance: instance.to_owned(), file, position: mark.end.position, gtid })
}

fn awaited(log: &GlobalLog) -> String {
    let wait = log.status().and_then(|status| status.wait);
    wait.map_or_else(|| "it is still merging earlier changes".to_owned(), |wait| wait.reason)
}

/// Waits until the log contains everything that its members have committed. It continues through a failover.
///
/// # Errors
/// The instance is not a global one, or the time is over.
pub async fn sync(router: &InstanceRouter, instance: &str, within: Duration) -> Result<SyncedLog, WaitError> {
    let members = members_of(&router.current.get(), instance)?;
    sync_with(router, instance, &members, within).await
}

/// As [`sync`], after these members have joined.
///
/// # Errors
/// The time is over.
pub async fn sync_with(
    router: &InstanceRouter,
    instance: &str,
    members: &[String],
    within: Duration,
) -> Result<SyncedLog, WaitError> {
    let deadline = Instant::now() + within;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let asking =
            router.ask(instance.to_owned(), GlobalRequest::Sync { members: members.to_vec(), within: left });
        let why = match timeout(left + Duration::from_secs(2), asking).await {
            Ok(Ok(GlobalReply::Synced(end))) => return Ok(end),
            Ok(Ok(GlobalReply::Behind(why))) => why,
            Ok(Ok(GlobalReply::Skipped(_) | GlobalReply::Unfinished(_))) => {
                return Err(other_release().into());
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the node that merges it does not respond".to_owned(),
        };
        if Instant::now() + AGAIN_AFTER >= deadline {
            return Err(WaitError::TimedOut(format!(
                "the log of {instance} is not complete after {}: {why}",
                Span(within)
            )));
        }
        sleep(AGAIN_AFTER).await;
    }
}

/// Returns what was abandoned.
///
/// # Errors
/// The log waits for nothing that can be skipped, or no node merges it.
pub async fn skip(router: &InstanceRouter, instance: String) -> Result<String, CommandError> {
    match router.ask(instance, GlobalRequest::Skip).await? {
        GlobalReply::Skipped(what) => Ok(what),
        _ => Err(other_release()),
    }
}

/// The schema changes that have not reached all shards yet.
///
/// # Errors
/// No node merges the log.
pub async fn unfinished(
    router: &InstanceRouter,
    instance: &str,
) -> Result<Vec<UnfinishedChange>, CommandError> {
    match router.ask(instance.to_owned(), GlobalRequest::Unfinished).await? {
        GlobalReply::Unfinished(changes) => Ok(changes),
        _ => Err(other_release()),
    }
}

fn members_of(runtime: &Runtime, instance: &str) -> Result<Vec<String>, CommandError> {
    known(runtime, instance)?;
    let global = runtime.neighbours.deployment.global(instance).map(|global| global.members.clone());
    global.ok_or_else(|| {
        refused(format!(
            "{instance} is not a global instance. To wait for its changes at another instance, use weft wait"
        ))
    })
}
