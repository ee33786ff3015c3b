//! Writes the audit log: this site's group keeps it, and one node of every other site is told, as what is changed
//! here shows there.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use weft_actors::site::{Group, OrderError};
use weft_actors::task;
use weft_core::site::SiteCommand;
use weft_core::site::audit::Record;

use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc};
use crate::node::runtime::CurrentRuntime;

/// No change waits longer for its record. A site without a majority is the one that needs somebody to act.
const NOTED_WITHIN: Duration = Duration::from_secs(2);
/// The wait before a record is offered again to a site without a majority.
const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// So many records wait for a majority at most.
const LATE_MAX: usize = 200;

/// The audit log of the node's site.
pub struct AuditLog {
    site: String,
    group: Group,
    current: CurrentRuntime,
    rpc: Rpc,
    /// Places for records that wait for a majority.
    late: Arc<Semaphore>,
}

impl AuditLog {
    pub fn new(site: String, group: Group, current: CurrentRuntime, rpc: Rpc) -> AuditLog {
        AuditLog { site, group, current, rpc, late: Arc::new(Semaphore::new(LATE_MAX)) }
    }

    /// Keeps a record, and waits until this node shows it. What cannot be kept in time is in the node's log, and is
    /// kept once a majority runs, if this node still does.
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

    /// What became of a change may come before the change itself here: the log takes them in any order.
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

    /// A site that cannot be reached was not changed from here either.
    fn tell_others(&self, record: &Record) {
        let neighbours = self.current.get().neighbours.clone();
        let sites = neighbours.deployment.sites.iter().filter(|site| **site != self.site);
        for site in sites {
            let there = neighbours.members_of(site);
            let (rpc, record) = (self.rpc.clone(), record.clone());
            task::spawn(async move {
                // All at once, as it is kept once only.
                let mut told: FuturesUnordered<_> = there.iter().map(|node| rpc.ask(node, &record)).collect();
                while let Some(answer) = told.next().await {
                    if matches!(answer, Ok(IsKept(true))) {
                        return;
                    }
                }
                tracing::debug!("cannot send an audit record to another site");
            });
        }
    }

    /// Keeps what another site tells.
    pub async fn answer(&self, record: Record) -> IsKept {
        let kept = timeout(NOTED_WITHIN, self.group.propose(SiteCommand::Note(record.cut()))).await;
        IsKept(kept.is_ok_and(|kept| kept.is_ok()))
    }
}

impl NodeRequest for Record {
    const KIND: RequestKind = RequestKind::Audit;
    type Answer = IsKept;
}

/// Whether the other site has kept a record: the word [`KEPT`], or nothing.
pub struct IsKept(pub bool);

const KEPT: &[u8] = b"kept";

impl Payload for IsKept {
    fn encode(&self) -> Vec<u8> {
        if self.0 { KEPT.to_vec() } else { Vec::new() }
    }

    fn decode(bytes: &[u8]) -> Result<IsKept, String> {
        Ok(IsKept(bytes == KEPT))
    }
}
