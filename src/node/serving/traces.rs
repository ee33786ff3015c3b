//! Sets up tracing for one configuration. It starts the OTLP exporter, and creates the tracers that captures
//! and directions use.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use weft_actors::ports::Clock;
use weft_actors::trace::direction::{DirectionTrace, DirectionTraceArgs};
use weft_actors::trace::source::{SourceTrace, SourceTraceArgs};
use weft_core::common::instance::InstanceId;
use weft_core::outputs::trace::id::TraceSampler;

use crate::config::{ConfigError, Direction, Instance};
use crate::node::error::NodeError;
use crate::node::neighbours::Neighbours;
use crate::node::neighbours::clocks::Clocks;
use crate::node::serving::context::NodeContext;
use crate::otlp::{Exporter, Sender};

/// The node's tracing setup, which exists only if tracing is on.
pub struct Traces {
    exporter: Arc<Exporter>,
    one_in: NonZeroU32,
    clock: Arc<dyn Clock>,
    clocks: Clocks,
    neighbours: Neighbours,
}

impl Traces {
    /// Returns `None` if the configuration names no collector.
    ///
    /// # Errors
    /// A variable or a file that the configuration names is missing or invalid.
    pub fn open(context: &NodeContext, neighbours: &Neighbours) -> Result<Option<Traces>, NodeError> {
        let (node, deployment) = (&context.node, &neighbours.deployment);
        let (Some(tracing), Some(collector)) = (&deployment.tracing, deployment.collector()?) else {
            return Ok(None);
        };
        let sender = Sender {
            service: tracing.service.clone(),
            cluster: deployment.cluster.clone(),
            site: node.site.clone(),
            node: node.id.clone(),
        };
        let exporter = Exporter::start(collector, &sender)
            .map_err(|problem| ConfigError { file: deployment.file.clone(), problem })?;
        Ok(Some(Traces {
            exporter: Arc::new(exporter),
            one_in: tracing.one_in,
            clock: context.clock.clone(),
            clocks: context.clocks.clone(),
            neighbours: neighbours.clone(),
        }))
    }

    fn draw(&self, instance: &str) -> TraceSampler {
        TraceSampler::new(&self.neighbours.deployment.cluster, instance, self.one_in)
    }

    /// Returns the tracer for an instance of this site. `passes_on` says whether it relays other instances'
    /// changes.
    pub fn of_source(&self, instance: &Instance, passes_on: bool) -> SourceTrace {
        let instances = self.neighbours.deployment.instances.values();
        let names: HashMap<InstanceId, String> = instances.map(|one| (one.id, one.name.clone())).collect();
        SourceTrace::new(SourceTraceArgs {
            draw: self.draw(&instance.name),
            spans: self.exporter.clone(),
            clock: self.clock.clone(),
            instance: instance.name.clone(),
            id: instance.id,
            passes_on,
            names,
        })
    }

    /// Returns the tracer for a direction into this site.
    pub fn of_direction(&self, channel: &str, direction: &Direction) -> DirectionTrace {
        let (clocks, neighbours, from) =
            (self.clocks.clone(), self.neighbours.clone(), direction.from.clone());
        DirectionTrace::new(DirectionTraceArgs {
            draw: self.draw(&direction.from),
            spans: self.exporter.clone(),
            clock: self.clock.clone(),
            channel: channel.to_owned(),
            source: direction.from.clone(),
            target: direction.to.clone(),
            apart: Arc::new(move || {
                let (node, _) = neighbours.around(&from).into_iter().next()?;
                clocks.apart(&node, &neighbours.own)
            }),
        })
    }

    /// Sends the remaining spans, waiting for at most the given time.
    pub async fn flush(&self, most: Duration) {
        self.exporter.flush(most).await;
    }
}
