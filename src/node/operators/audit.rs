//! Writes the audit log, which records operators' actions. The site's consensus group stores each record.
//! Completed actions are also sent to every other site, because their effects are visible there too.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use weft_actors::site::{Group, OrderError};
use weft_actors::task;
use weft_core::cluster::site::SiteCommand;
use weft_core::cluster::site::audit::Record;

use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc};
use crate::node::runtime::CurrentRuntime;

/// An action waits no longer than this for its record, because operators must be able to act on a site that
/// has lost its majority.
const NOTED_WITHIN: Duration = Duration::from_secs(2);
/// The wait before a record is offered again to a site without a majority.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The maximum number of records that wait for a majority.
const LATE_MAX: usize = 200;

/// The audit log of the node's site.
pub struct AuditLog {
    site: String,
    group: Group,
    current: CurrentRuntime,
    rpc: Rpc,
    /// Limits the records that wait for a majority.
    late: Arc<Semaphore>,
}

impl AuditLog {
    pub fn new(site: String, group: Group, current: CurrentRuntime, rpc: Rpc) -> AuditLog {
        AuditLog { site, group, current, rpc, late: Arc::new(Semaphore::new(LATE_MAX)) }
    }

    /// Stores a record, and waits until this node shows it. A record that cannot be stored in time is written
    /// to the node's log. It is stored later, when a majority is back, if this node is still running.
    pub async fn note(&self, record: Record) {
        let record = record.cut();
        if record.outcome.is_some() {
            self.tell_others(&record);
        }
        let missed = match timeout(NOTED_WITHIN, self.keep(record.clone())).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => error,
            Err(_) => format!(
                "the nodes of site {} did not confirm the entry in time. Check that a majority of them is \
                 running",
                self.site
            ),
        };
        self.keep_late(record.clone());
        let Record { who, action, subject, detail, outcome, .. } = record;
        let outcome = outcome.as_deref().unwrap_or("in progress");
        tracing::warn!(
            who,
            action,
            subject,
            detail,
            outcome,
            "an operator's action is not in the audit log yet: {missed}"
        );
    }

    /// Keeps retrying in the background. An action's outcome may thus be stored before its start, which the
    /// audit log allows.
    fn keep_late(&self, record: Record) {
        let Ok(place) = self.late.clone().try_acquire_owned() else { return };
        let group = self.group.clone();
        task::spawn(async move {
            while let Err(OrderError::NoLeader { .. }) =
                group.propose(SiteCommand::Note(record.clone())).await
            {
                sleep(AGAIN_AFTER).await;
            }
            drop(place);
        });
    }

    async fn keep(&self, record: Record) -> Result<(), String> {
        let said = |error: &dyn Display| error.to_string();
        self.group.propose(SiteCommand::Note(record.clone())).await.map_err(|error| said(&error))?;
        let mut state = self.group.state();
        let is_shown = state.wait_for(|state| {
            let known = state.audit.newest().find(|known| known.id == record.id);
            known.is_some_and(|known| known.outcome.is_some() || record.outcome.is_none())
        });
        is_shown.await.map(|_| ()).map_err(|error| said(&error))
    }

    /// Sends the record to the other sites without retries, because the action has not changed an unreachable
    /// site either.
    fn tell_others(&self, record: &Record) {
        let neighbours = self.current.get().neighbours.clone();
        let sites = neighbours.deployment.sites.iter().filter(|site| **site != self.site);
        for site in sites {
            let there = neighbours.members_of(site);
            let (rpc, record) = (self.rpc.clone(), record.clone());
            task::spawn(async move {
                // All nodes are asked at once, because a site stores a record only once.
                let mut told: FuturesUnordered<_> = there.iter().map(|node| rpc.ask(node, &record)).collect();
                while let Some(answer) = told.next().await {
                    if matches!(answer, Ok(AuditStored(true))) {
                        return;
                    }
                }
                tracing::debug!("cannot send an audit record to another site");
            });
        }
    }

    /// Stores a record that another site has sent.
    pub async fn answer(&self, record: Record) -> AuditStored {
        let kept = timeout(NOTED_WITHIN, self.group.propose(SiteCommand::Note(record.cut()))).await;
        AuditStored(kept.is_ok_and(|kept| kept.is_ok()))
    }
}

impl NodeRequest for Record {
    const KIND: RequestKind = RequestKind::Audit;
    type Answer = AuditStored;
}

/// The reply that says whether the other site has stored a record. It is encoded as [`STORED`], or as no bytes.
pub struct AuditStored(pub bool);

const STORED: &[u8] = b"kept";

impl Payload for AuditStored {
    fn encode(&self) -> Vec<u8> {
        if self.0 { STORED.to_vec() } else { Vec::new() }
    }

    fn decode(bytes: &[u8]) -> Result<AuditStored, String> {
        Ok(AuditStored(bytes == STORED))
    }
}
