//! Connects the replication of DDL and the conflict resolver to the simulated ports.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use weft_actors::direction::holding::Holding;
use weft_actors::node::captured::CapturedInstance;
use weft_actors::node::resolver;
use weft_actors::node::supervisor::Child;
use weft_actors::resolver::actor::{ResolverMetrics, SESSIONS_MAX};
use weft_actors::resolver::args::{ChannelRule, ResolverArgs, WebhookSettings};
use weft_core::apply::hold::migration_tables::MigrationTables;
use weft_core::capture::ddl::DdlPolicy;
use weft_core::transport::filter::resolver::Rule;

use super::NodeSetup;
use crate::sim::instance::Instance;
use crate::sim::ports::conflict_log::{ModelConflictLog, ModelWebhook};
use crate::sim::ports::ddl::ModelSourceTables;
use crate::sim::ports::target::ModelTarget;
use crate::sim::topology::ModelInstanceId;

/// How many questions the webhook gets at a time.
const WEBHOOK_CONCURRENCY: usize = 8;

impl NodeSetup {
    /// What the direction from `source` to `place` needs to run DDL and to hold tables. None if the run has no DDL.
    pub(super) fn holding(
        &self,
        (source, place): (ModelInstanceId, ModelInstanceId),
        target: Arc<ModelTarget>,
        captured: Option<&CapturedInstance>,
    ) -> Option<Holding> {
        let ddl = self.setup.ddl?;
        let from =
            self.all_instances.iter().find(|one| one.place == source).expect("every site has the instance");
        Some(Holding {
            policy: DdlPolicy::Replicate,
            fuse: None,
            ddl_rows_max: ddl.rows_max,
            is_compared: false,
            migration_tables: MigrationTables::default(),
            delay: Duration::ZERO,
            two_way: !self.setup.is_one_way(),
            filter: self.topology.filter(source.site, place),
            target,
            source: Arc::new(ModelSourceTables(self.way(from))),
            history: captured.map(|captured| captured.args.buffer.clone()),
            held_queue: None,
        })
    }

    /// The conflict resolver of an instance. None if its site decides nothing.
    pub(super) fn resolver(&self, instance: &Instance, captured: Option<&CapturedInstance>) -> Option<Child> {
        let place = instance.place;
        let rule = self.setup.rule_at(place.site)?;
        let asking = matches!(rule, Rule::Webhook { .. }).then(|| WebhookSettings {
            arbiter: Arc::new(ModelWebhook),
            retries: 1,
            permits: Arc::new(Semaphore::new(WEBHOOK_CONCURRENCY)),
        });
        let rule = ChannelRule { rule: rule.clone(), asking };
        Some(resolver::child(Arc::new(ResolverArgs {
            instance: place.name(),
            pending_conflicts: Arc::new(ModelConflictLog(self.way(instance))),
            ledger: captured?.args.ledger.clone(),
            rules: self
                .topology
                .sources(place.site)
                .map(|from| (place.channel(from), rule.clone()))
                .collect(),
            metrics: ResolverMetrics::new(&instance.name, std::iter::empty()),
            sessions: Semaphore::new(SESSIONS_MAX),
            homes: Arc::default(),
        })))
    }
}
