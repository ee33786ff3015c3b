//! The binlog archive of one instance at this node: the archiver that writes it, the binlog server that
//! serves it to replicas, and their status.

use std::sync::{Arc, OnceLock};

use weft_actors::archiver::{Archiver, ArchiverArgs};
use weft_actors::ports::archive::Archive;
use weft_actors::shared_cell::SharedCell;
use weft_actors::status::archive::ArchiveStatus;
use weft_core::common::stop::{Reason, StopCode};
use weft_mysql::archive::ArchivedServers;
use weft_mysql::serve::BinlogServer;
use weft_mysql::servers::Servers;

use super::archive_lag::MeasuredLead;
use crate::node::rpc::Rpc;
use crate::node::serving::archive::ArchivePlan;
use crate::node::wall_clock::WallClock;

const REPLICAS_SHOWN_MAX: usize = 100;

pub(super) struct InstanceArchive {
    pub plan: ArchivePlan,
    /// They are not shared with capture, which keeps its own record of the primary.
    pub servers: Arc<Servers>,
    pub archiver: Archiver,
    readable: Arc<dyn Archive>,
    /// None if no replica is attached, or the database cannot be compared with the archive.
    pub lead: SharedCell<Option<MeasuredLead>>,
    pub server: OnceLock<BinlogServer>,
    /// The files are loaded, and the port, if there is one, accepts connections.
    pub is_open: SharedCell<bool>,
}

impl InstanceArchive {
    pub fn new(plan: ArchivePlan, rpc: Rpc) -> InstanceArchive {
        let servers = Arc::new(Servers::new(&plan.instance, plan.endpoints.clone()));
        let archiver = Archiver::new(ArchiverArgs {
            instance: plan.instance.clone(),
            node: plan.node.clone(),
            keep_bytes: plan.keep_bytes,
            archive: plan.archive.0.clone(),
            source: Arc::new(ArchivedServers::new(servers.clone(), &plan.instance, &plan.node)),
            peers: Arc::new(rpc),
            clock: Arc::new(WallClock),
        });
        let (lead, server, is_open) = Default::default();
        let readable: Arc<dyn Archive> = match &plan.log.0 {
            Some(log) => log.released(),
            None => plan.archive.0.clone(),
        };
        InstanceArchive { plan, servers, archiver, readable, lead, server, is_open }
    }

    /// What readers may see of the archive.
    pub fn archive(&self) -> &Arc<dyn Archive> {
        &self.readable
    }

    /// Returns whether the archive is about to open. An archive with a problem may stay closed until an
    /// operator acts.
    pub fn is_opening(&self) -> bool {
        !self.is_open.get() && self.archiver.problems().is_empty()
    }

    pub fn status(&self) -> ArchiveStatus {
        // The lead is read first, so that what the archive gets in between is counted twice instead of being missed.
        let (lead, listing) = (self.lead.get(), self.archive().listing());
        let mut replicas = self.server.get().map(BinlogServer::replicas).unwrap_or_default();
        let attached = replicas.len() as u64;
        replicas.truncate(REPLICAS_SHOWN_MAX);
        if let Some(lead) = lead {
            replicas.iter_mut().for_each(|replica| lead.add_to(replica, &listing));
        }
        let refusal = self.server.get().and_then(BinlogServer::refusal);
        let refusal = refusal.map(|text| StopCode::BinlogServerClosed.because(text));
        let reasons: Vec<Reason> = self.archiver.problems().into_iter().chain(refusal).collect();
        ArchiveStatus {
            instance: self.plan.instance.clone(),
            node: self.plan.node.clone(),
            listen: self.plan.listener.as_ref().map(|listener| listener.address.to_string()),
            first: listing.history().last().map(|(file, _)| file.name()),
            end: listing.history().next().map(|(file, end)| format!("{}:{end}", file.name())),
            gtid: listing.gtids.position().to_string(),
            bytes: self.archiver.stored_bytes.get(),
            reason: reasons
                .iter()
                .map(|one| self.archiver.display(one))
                .reduce(|all, one| format!("{all}; {one}")),
            code: reasons.first().map(|first| first.code),
            attached,
            replicas,
            global: self.plan.log.0.as_ref().and_then(|log| log.status()),
        }
    }
}
