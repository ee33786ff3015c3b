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
use weft_core::stop::{Reason, StopCode};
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
    pub standstill: Option<Reason>,
    /// Then a gap is ended by resynchronizing that channel.
    pub is_read_by_channel: bool,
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
    reasons: Board<BTreeMap<ArchiveTask, Reason>>,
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
    pub fn complain(&self, task: ArchiveTask, reason: Option<Reason>) {
        self.reasons.update(|reasons| match reason {
            Some(reason) if reasons.get(&task) != Some(&reason) => {
                let (code, text) = (reason.code.as_str(), self.display(&reason));
                tracing::warn!(
                    instance = self.plan.instance,
                    code,
                    "the binlog archive has a problem: {text}"
                );
                reasons.insert(task, reason);
            }
            Some(_) => {}
            None => drop(reasons.remove(&task)),
        });
    }

    fn display(&self, reason: &Reason) -> String {
        match self.duty.borrow().is_read_by_channel {
            true => reason.to_string(),
            false => reason.display_with(&format!(
                "To continue without the lost changes, run weft instance skip {}",
                self.plan.instance
            )),
        }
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
        let refusal = self.server.get().and_then(BinlogServer::refusal);
        let refusal = refusal.map(|text| StopCode::BinlogServerClosed.because(text));
        let reasons: Vec<Reason> = self.reasons.get().into_values().chain(refusal).collect();
        ArchiveStatus {
            instance: self.plan.instance.clone(),
            node: self.plan.node.clone(),
            listen: self.plan.listener.as_ref().map(|listener| listener.address.to_string()),
            first: listing.history().last().map(|(file, _)| file.name()),
            end: listing.history().next().map(|(file, end)| format!("{}:{end}", file.name())),
            gtid: listing.gtids.position().to_string(),
            bytes: self.stored_bytes.get(),
            reason: reasons.iter().map(|one| self.display(one)).reduce(|all, one| format!("{all}; {one}")),
            code: reasons.first().map(|first| first.code),
            attached,
            replicas,
        }
    }
}
