//! The resources that last as long as the node's process, such as its data directory, clock and connections
//! to peers. Each new runtime is built from them.

use std::sync::{Arc, OnceLock, Weak};

use futures::future::BoxFuture;
use tokio::sync::watch;
use weft_actors::direction::args::{CheckStart, StartObstacle};
use weft_actors::ports::holding::{SourceTables, TableAtServer};
use weft_actors::ports::{Clock, Peers};
use weft_actors::resolver::args::LateHomeRules;
use weft_core::apply::applier::rekey::RenameProgress;
use weft_core::apply::hold::approval::Coverage;
use weft_core::capture::ddl::objects::definition::{ObjectListing, ObjectRequest};
use weft_core::capture::ddl::origin::StatementId;
use weft_core::cluster::gossip::liveness::Members;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use crate::config::{Deployment, Node};
use crate::node::neighbours::Neighbours;
use crate::node::neighbours::clocks::Clocks;
use crate::node::neighbours::routes::BrokerRoutes;
use crate::node::serving::archive::DiskArchives;
use crate::node::serving::store::WatermarkFile;
use weft_storage::data::DataDir;

/// The resources that all parts of a node share, whatever the configuration.
pub struct NodeContext {
    pub node: Node,
    pub members: watch::Receiver<Arc<Members>>,
    pub data: Arc<DataDir>,
    pub watermarks: Arc<WatermarkFile>,
    pub clock: Arc<dyn Clock>,
    pub peers: Arc<dyn Peers>,
    pub routes: BrokerRoutes,
    pub clocks: Clocks,
    pub sources: Arc<LateSources>,
    pub archives: DiskArchives,
    /// Set once the node can ask other nodes.
    pub start_checks: Arc<OnceLock<Weak<dyn StartChecks>>>,
    pub home_rules: LateHomeRules,
}

/// Runs `weft check` for a channel that starts for the first time.
pub trait StartChecks: Send + Sync {
    fn check<'a>(
        &'a self,
        deployment: &'a Arc<Deployment>,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<(), StartObstacle>>;
}

/// A [`SourceTables`] that is set after startup. The real implementation is created after the context, and
/// holds the runtime that is built from it.
#[derive(Default)]
pub struct LateSources(pub OnceLock<Weak<dyn SourceTables>>);

impl LateSources {
    fn asks(&self) -> Result<Arc<dyn SourceTables>, &'static str> {
        self.0.get().and_then(Weak::upgrade).ok_or("the node is shutting down")
    }
}

impl SourceTables for LateSources {
    fn objects<'a>(
        &'a self,
        instance: &'a str,
        question: &'a ObjectRequest,
    ) -> BoxFuture<'a, Result<ObjectListing, String>> {
        Box::pin(async move { self.asks()?.objects(instance, question).await })
    }

    fn copy_missing<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        are_new: bool,
    ) -> BoxFuture<'a, Result<Vec<TableName>, String>> {
        Box::pin(async move { self.asks()?.copy_missing(direction, tables, are_new).await })
    }

    fn coverage<'a>(
        &'a self,
        statement: StatementId,
        tables: &'a [TableName],
        destroys: bool,
    ) -> BoxFuture<'a, Result<Coverage, String>> {
        Box::pin(async move { self.asks()?.coverage(statement, tables, destroys).await })
    }

    fn look<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        time: Micros,
    ) -> BoxFuture<'a, Result<TableAtServer, String>> {
        Box::pin(async move { self.asks()?.look(instance, table, time).await })
    }

    fn altered_by<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        since: Scn,
    ) -> BoxFuture<'a, Result<Vec<InstanceId>, String>> {
        Box::pin(async move { self.asks()?.altered_by(instance, table, since).await })
    }

    fn rename_progress<'a>(
        &'a self,
        direction: &'a DirectionName,
        table: &'a TableName,
        scns: (Scn, Scn),
    ) -> BoxFuture<'a, Result<RenameProgress, String>> {
        Box::pin(async move { self.asks()?.rename_progress(direction, table, scns).await })
    }

    fn has_seen<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        scn: Scn,
    ) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move { self.asks()?.has_seen(instance, table, scn).await })
    }

    fn order_copy<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        statement: Scn,
        source_is_right: bool,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.asks()?.order_copy(direction, tables, statement, source_is_right).await })
    }
}

impl NodeContext {
    /// The check that a direction of this channel passes before it applies its first change.
    pub fn check_start(&self, deployment: &Arc<Deployment>, channel: &str) -> CheckStart {
        let captured = (self.start_checks.clone(), deployment.clone(), channel.to_owned());
        Arc::new(move || {
            let (checks, deployment, channel) = captured.clone();
            Box::pin(async move {
                let stopping = || StartObstacle::NotChecked("the node is shutting down".to_owned());
                let checks = checks.get().and_then(Weak::upgrade).ok_or_else(stopping)?;
                checks.check(&deployment, &channel).await
            })
        })
    }

    pub fn neighbours(&self, deployment: Deployment) -> Neighbours {
        let deployment = Arc::new(deployment.with_node(&self.node));
        Neighbours {
            deployment,
            own: self.node.id.clone(),
            members: self.members.clone(),
            routes: self.routes.clone(),
        }
    }
}
