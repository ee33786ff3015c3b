//! Tells the parts of a node that write data for other nodes which formats those nodes can read.

use std::sync::Arc;

use tokio::sync::watch;
use weft_core::cluster::gossip::liveness::Members;
use weft_core::cluster::gossip::upgrade::{ConfiguredNodes, all_read_notes, common_formats};
use weft_core::common::formats::Formats;

/// The progress of a rolling upgrade, as gossip reports it. The default is a cluster whose nodes are all upgraded.
#[derive(Debug, Clone)]
pub struct UpgradeGate {
    members: watch::Receiver<Arc<Members>>,
    configured: Arc<ConfiguredNodes>,
}

impl Default for UpgradeGate {
    fn default() -> UpgradeGate {
        UpgradeGate::new(watch::channel(Arc::default()).1, ConfiguredNodes::new())
    }
}

impl UpgradeGate {
    pub fn new(members: watch::Receiver<Arc<Members>>, configured: ConfiguredNodes) -> UpgradeGate {
        UpgradeGate { members, configured: Arc::new(configured) }
    }

    /// The formats to write now. See [`common_formats`].
    pub fn formats(&self) -> Formats {
        common_formats(&self.members.borrow(), &self.configured)
    }

    /// See [`all_read_notes`].
    pub fn all_read_notes(&self) -> bool {
        all_read_notes(&self.members.borrow(), &self.configured)
    }

    /// Waits until all nodes read notes. Returns false if gossip ends first.
    pub async fn wait_until_all_read_notes(&self) -> bool {
        self.members.clone().wait_for(|members| all_read_notes(members, &self.configured)).await.is_ok()
    }
}
