//! A model of a message broker that receives a feed. It is located next to its instance, so the same network
//! partitions cut it off.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::sink::{Publisher, SinkError};
use weft_core::outputs::feed::outbox::QueueMessage;

use super::ServiceHost;
use crate::sim::coverage::{Situation, saw_if};
use crate::sim::mutation::Mutation;
use crate::sim::topology::ModelInstanceId;

/// The chance that the broker's connection breaks during a batch.
const BREAKS: f64 = 0.05;

/// Whether the instance's sink commits the progress together with the messages, as Kafka does.
pub fn is_exactly_once(place: ModelInstanceId) -> bool {
    place.site.is_multiple_of(2)
}

/// What the broker has stored for one feed.
#[derive(Clone, Default)]
pub struct SinkContents {
    pub messages: Vec<QueueMessage>,
    progress: Option<String>,
    /// The number of the newest connection. An exactly-once sink fences off the earlier ones.
    producer: u64,
}

pub(super) struct ModelPublisher {
    host: Arc<ServiceHost>,
    place: ModelInstanceId,
    producer: u64,
}

fn broken() -> SinkError {
    SinkError::Unreachable { why: "the connection to the broker broke".to_owned(), retry_after: None }
}

impl ModelPublisher {
    pub fn new(host: Arc<ServiceHost>, place: ModelInstanceId) -> ModelPublisher {
        ModelPublisher { host, place, producer: 0 }
    }

    async fn call<T>(&self, request: impl FnOnce(&mut SinkContents) -> T) -> Result<T, SinkError> {
        let (host, broker) = (&self.host, self.place.name());
        if !host.net.travel(&host.name, &broker).await {
            return Err(broken());
        }
        let reply = host.services.sinks.update(|sinks| request(sinks.entry(self.place).or_default()));
        host.net.travel(&broker, &host.name).await.then_some(reply).ok_or_else(broken)
    }

    /// If the connection breaks, a transaction is committed whole or not at all. Any other sink keeps the first messages.
    fn store(
        &self,
        sink: &mut SinkContents,
        messages: &[QueueMessage],
        progress: &str,
    ) -> Result<(), SinkError> {
        let (setup, breaks) = (&self.host.setup, rand::random_bool(BREAKS));
        if !is_exactly_once(self.place) {
            let kept = if breaks { rand::random_range(0..=messages.len()) } else { messages.len() };
            sink.messages.extend_from_slice(&messages[..kept]);
            return if breaks && !setup.has(Mutation::LossySink) { Err(broken()) } else { Ok(()) };
        }
        if sink.producer != self.producer {
            return Err(SinkError::Fenced("another producer has connected".to_owned()));
        }
        if !breaks || rand::random_bool(0.5) {
            saw_if(breaks && !messages.is_empty(), Situation::SinkCommitUnheard);
            sink.messages.extend_from_slice(messages);
            if !breaks || !setup.has(Mutation::StaleSinkProgress) {
                sink.progress = Some(progress.to_owned());
            }
        }
        if breaks { Err(broken()) } else { Ok(()) }
    }
}

fn admit(sink: &mut SinkContents) -> (u64, Option<String>) {
    sink.producer += 1;
    (sink.producer, sink.progress.clone())
}

impl Publisher for ModelPublisher {
    fn recover(&mut self) -> BoxFuture<'_, Result<Option<String>, SinkError>> {
        async move {
            let (producer, progress) = self.call(admit).await?;
            self.producer = producer;
            Ok(progress)
        }
        .boxed()
    }

    fn publish<'a>(
        &'a mut self,
        messages: &'a [QueueMessage],
        progress: &'a str,
    ) -> BoxFuture<'a, Result<(), SinkError>> {
        let this: &'a ModelPublisher = self;
        async move { this.call(move |sink| this.store(sink, messages, progress)).await? }.boxed()
    }
}
