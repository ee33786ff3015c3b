//! What nodes run beside replication in the scenes `repair`, `feeds` and `archive`. The actors are the product's own.
//!
//! | file | what |
//! |---|---|
//! | `mailbox` | requests between nodes |
//! | `repair` | runs repairs, and answers their requests |
//! | `feeds` | publishes each instance's feed |
//! | `sink` | a model of a message broker |
//! | `archive` | archives each instance's binlog, and mirrors the archive |
//! | `archive_disk` | a model of the archive's files |

mod archive;
pub mod archive_disk;
mod feeds;
mod mailbox;
mod repair;
pub mod sink;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use weft_actors::archiver::mirror::{ArchivePart, ArchiveRequest};
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::ports::Clock;
use weft_actors::publisher::status::SinkStatus;
use weft_actors::shared_cell::SharedCell;
use weft_actors::site::Group;
use weft_core::cluster::gossip::liveness::Members;

use super::instance::Instance;
use super::net::{Net, site_of};
use super::ports::ServerRoute;
use super::setup::{Scene, Setup};
use super::topology::{ModelInstanceId, Topology};
use archive_disk::ArchiveDisk;
pub use feeds::captured_feeds;
use mailbox::Mailboxes;
use repair::{RepairQuestion, RepairReply};
use sink::SinkContents;

/// What outlives the processes of a run.
#[derive(Default)]
pub struct Services {
    /// While this lists an instance of each site, one node repairs them again and again. The first has the correct rows.
    pub repaired: SharedCell<Vec<Instance>>,
    /// When the last repair started that ran to its end and left no difference, in milliseconds.
    pub clean_repair_ms: SharedCell<Option<u64>>,
    pub sinks: SharedCell<BTreeMap<ModelInstanceId, SinkContents>>,
    /// By node and group.
    pub feed_statuses: SharedCell<BTreeMap<(String, usize), SharedCell<SinkStatus>>>,
    repair_mail: Mailboxes<RepairQuestion, Option<RepairReply>>,
    archive_mail: Mailboxes<ArchiveRequest, ArchivePart>,
}

/// What the services get from their process.
pub struct ServiceHost {
    pub name: String,
    pub setup: Arc<Setup>,
    pub topology: Topology,
    /// The nodes of all sites.
    pub everyone: Vec<String>,
    pub net: Net,
    pub clock: Arc<dyn Clock>,
    pub members: watch::Receiver<Arc<Members>>,
    /// These three are by group.
    pub instances: Vec<Instance>,
    pub workers: Vec<Arc<InstanceWorker>>,
    pub archives: Vec<ArchiveDisk>,
    pub services: Arc<Services>,
}

impl ServiceHost {
    /// Spawns the tasks of the run's scene, if it has any.
    pub fn start(self, group: &Group) {
        match self.setup.service {
            Some(Scene::Repair) => repair::start(&Arc::new(self)),
            Some(Scene::Feeds) => feeds::start(&Arc::new(self), group),
            Some(Scene::Archive) => archive::start(&Arc::new(self)),
            _ => {}
        }
    }

    fn way(&self, instance: &Instance) -> ServerRoute {
        let (net, setup) = (self.net.clone(), self.setup.clone());
        ServerRoute { net, node: self.name.as_str().into(), instance: instance.clone(), setup }
    }

    /// The nodes at the site of this instance.
    fn nodes_of(&self, instance: &str) -> Vec<String> {
        self.everyone.iter().filter(|node| site_of(node) == site_of(instance)).cloned().collect()
    }
}
