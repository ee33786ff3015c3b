//! What all that runs in a node has in common.

use std::sync::Arc;

use tokio::sync::watch;
use weft_actors::ports::{Clock, Peers};
use weft_core::gossip::roll::Members;

use crate::config::{Deployment, Node};
use crate::node::neighbours::Neighbours;
use crate::node::neighbours::clocks::Clocks;
use crate::node::serving::store::WatermarkFile;
use weft_storage::data::DataDir;

/// What all that runs in a node has in common, whatever the configuration.
pub struct NodeContext {
    pub node: Node,
    pub members: watch::Receiver<Arc<Members>>,
    pub data: Arc<DataDir>,
    pub watermarks: Arc<WatermarkFile>,
    pub clock: Arc<dyn Clock>,
    pub peers: Arc<dyn Peers>,
    pub clocks: Clocks,
}

impl NodeContext {
    pub fn neighbours(&self, deployment: Deployment) -> Neighbours {
        let deployment = Arc::new(deployment.with_node(&self.node));
        Neighbours { deployment, own: self.node.id.clone(), members: self.members.clone() }
    }
}
