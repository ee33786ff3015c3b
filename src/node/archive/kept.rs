//! One archive at this node: what its tasks are told, and what they have to say.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use weft_actors::board::Board;
use weft_actors::ports::archive::Archive;
use weft_actors::status::archive::ArchiveStatus;
use weft_core::archive::copy::ArchiveCopies;
use weft_core::binlog::resume::CapturedServer;
use weft_core::site::Member;
use weft_mysql::serve::BinlogServer;
use weft_mysql::servers::Servers;
use weft_storage::archive::DiskArchive;

use super::gauge::MeasuredLead;
use crate::node::serving::archive::ArchivePlan;

const REPLICAS_SHOWN_MAX: usize = 100;

/// What the node does for the instance.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct ArchiveDuty {
    pub serves: bool,
    /// Whom it captures. The archive goes where capture goes: which server has the instance's history is decided once.
    pub captured: Option<CapturedServer>,
    pub capture_runs: bool,
    /// Why capture waits for a person.
    pub standstill: Option<String>,
    /// The living nodes of the site, who serves the instance first.
    pub others: Vec<Member>,
}

/// Who has something to complain of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ArchiveTask {
    Filling,
    Tidying,
    Listening,
}

pub(super) struct KeptArchive {
    pub plan: ArchivePlan,
    /// Not those of capture, which has its own idea of who the primary is.
    pub servers: Arc<Servers>,
    pub duty: watch::Sender<ArchiveDuty>,
    pub copies: Board<ArchiveCopies>,
    pub stored_bytes: Board<u64>,
    /// None: no client is attached, or the database cannot be compared with the archive.
    pub lead: Board<Option<MeasuredLead>>,
    pub server: OnceLock<BinlogServer>,
    /// Its files are read, and its port, if it has one, takes clients.
    pub is_open: Board<bool>,
    reasons: Board<BTreeMap<ArchiveTask, String>>,
}

impl KeptArchive {
    pub fn new(plan: ArchivePlan) -> KeptArchive {
        KeptArchive {
            servers: Arc::new(Servers::new(&plan.instance, plan.endpoints.clone())),
            plan,
            duty: watch::Sender::default(),
            copies: Board::default(),
            stored_bytes: Board::default(),
            lead: Board::default(),
            server: OnceLock::new(),
            is_open: Board::default(),
            reasons: Board::default(),
        }
    }

    pub fn archive(&self) -> &Arc<DiskArchive> {
        &self.plan.archive.0
    }

    /// Waiting helps. One that has a complaint may stay closed until a person comes.
    pub fn is_opening(&self) -> bool {
        !self.is_open.get() && self.reasons.get().is_empty()
    }

    /// None: it gets on again.
    pub fn complain(&self, task: ArchiveTask, reason: Option<String>) {
        self.reasons.update(|reasons| match reason {
            Some(reason) if reasons.get(&task) != Some(&reason) => {
                tracing::warn!(instance = self.plan.instance, "the binlog archive has a problem: {reason}");
                reasons.insert(task, reason);
            }
            Some(_) => {}
            None => drop(reasons.remove(&task)),
        });
    }

    pub fn status(&self) -> ArchiveStatus {
        // In this order: what the archive gets in between counts twice, and never not at all.
        let (lead, listing) = (self.lead.get(), self.archive().listing());
        let mut replicas = self.server.get().map(BinlogServer::replicas).unwrap_or_default();
        let attached = replicas.len() as u64;
        replicas.truncate(REPLICAS_SHOWN_MAX);
        if let Some(lead) = lead {
            replicas.iter_mut().for_each(|replica| lead.add_to(replica, &listing));
        }
        ArchiveStatus {
            instance: self.plan.instance.clone(),
            node: self.plan.node.clone(),
            listen: self.plan.listener.as_ref().map(|listener| listener.address.to_string()),
            first: listing.history().last().map(|(file, _)| file.name()),
            end: listing.history().next().map(|(file, end)| format!("{}:{end}", file.name())),
            gtid: listing.gtids.position().to_string(),
            bytes: self.stored_bytes.get(),
            reason: self
                .reasons
                .get()
                .into_values()
                .chain(self.server.get().and_then(BinlogServer::refusal))
                .reduce(|all, one| format!("{all}; {one}")),
            attached,
            replicas,
        }
    }
}
