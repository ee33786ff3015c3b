//! The Kafka sink. It delivers at least once with an idempotent producer. With `exactly_once`, each batch is
//! a Kafka transaction that also stores the feed's progress.
//!
//! Calls to librdkafka block, and so does its shutdown. Each publisher therefore has a thread, which owns the
//! producer and exits once the publisher is dropped.
//!
//! | Module | Purpose |
//! |---|---|
//! | `client` | The settings, reports and errors of librdkafka. |
//! | `admin` | Creates topics, and asks for the permissions on them. |
//! | `registry` | Registers the schemas of Avro messages. |
//! | `producer` | Sends and commits a batch. |
//! | `positions` | Finds the last committed progress. |

mod admin;
mod client;
mod positions;
mod producer;
mod registry;

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::error::{Broker, SinkError};
use crate::url::SinkUrl;
use crate::{Message, Publisher, SinkOptions};
use client::KafkaSettings;
use producer::FeedProducer;
use registry::{SchemaIds, SchemaRegistry};

type Reply<T> = oneshot::Sender<Result<T, SinkError>>;

enum Order {
    Recover(Reply<Option<String>>),
    CheckAccess(Vec<Arc<str>>, Reply<()>),
    Publish { messages: Vec<Message>, schema_ids: Vec<Option<SchemaIds>>, progress: String, reply: Reply<()> },
}

pub(crate) struct KafkaPublisher {
    broker: Broker,
    orders: mpsc::Sender<Order>,
    registry: Option<SchemaRegistry>,
}

impl KafkaPublisher {
    pub async fn connect(
        url: SinkUrl,
        options: &SinkOptions,
        epoch: u64,
        timeout: Duration,
    ) -> Result<Self, SinkError> {
        let settings = KafkaSettings::new(&url, options, epoch, timeout)?;
        let registry = SchemaRegistry::of_sink(options, timeout)?;
        let broker = settings.broker.clone();
        let ((orders, inbox), (reply, answer)) = (mpsc::channel(), oneshot::channel());
        thread::Builder::new()
            .name("kafka-sink".to_owned())
            .spawn(move || serve(settings, reply, &inbox))
            .map_err(|error| {
                broker.unreachable(format!(
                    "cannot be used, because this node failed to start a thread for it ({error})"
                ))
            })?;
        let publisher = KafkaPublisher { broker, orders, registry };
        publisher.outcome(answer).await?;
        Ok(publisher)
    }

    async fn ask<T>(&self, order: impl FnOnce(Reply<T>) -> Order) -> Result<T, SinkError> {
        let (reply, answer) = oneshot::channel();
        // If the thread has ended, the reply channel is dropped with the request.
        let _ = self.orders.send(order(reply));
        self.outcome(answer).await
    }

    /// This needs no timeout, because each wait of the thread has one.
    async fn outcome<T>(&self, answer: oneshot::Receiver<Result<T, SinkError>>) -> Result<T, SinkError> {
        answer.await.map_err(|_| {
            self.broker.unreachable("was disconnected after a batch failed: Weft will reconnect")
        })?
    }
}

impl Publisher for KafkaPublisher {
    fn recover(&mut self) -> BoxFuture<'_, Result<Option<String>, SinkError>> {
        Box::pin(self.ask(Order::Recover))
    }

    fn publish<'a>(
        &'a mut self,
        messages: &'a [Message],
        progress: &'a str,
    ) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(async move {
            let schema_ids = match &mut self.registry {
                Some(registry) => registry.ids_of(messages).await?,
                None => Vec::new(),
            };
            let (messages, progress) = (messages.to_vec(), progress.to_owned());
            self.ask(|reply| Order::Publish { messages, schema_ids, progress, reply }).await
        })
    }

    fn check_access<'a>(&'a mut self, topics: &'a [Arc<str>]) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(async move {
            if let Some(registry) = &self.registry {
                registry.check_access().await?;
            }
            self.ask(|reply| Order::CheckAccess(topics.to_vec(), reply)).await
        })
    }
}

/// Handles requests until one fails or the caller stops waiting.
fn serve(settings: KafkaSettings, connected: Reply<()>, inbox: &mpsc::Receiver<Order>) {
    let mut producer = match FeedProducer::new(settings) {
        Ok(producer) => producer,
        Err(error) => return drop(connected.send(Err(error))),
    };
    let reached = producer.reach(&|| connected.is_closed());
    let mut well = answer(connected, reached);
    while well && let Ok(order) = inbox.recv() {
        well = match order {
            Order::Recover(reply) => {
                let progress = producer.recover(&|| reply.is_closed());
                answer(reply, progress)
            }
            Order::CheckAccess(topics, reply) => answer(reply, producer.check_access(&topics)),
            Order::Publish { messages, schema_ids, progress, reply } => {
                let published = producer.publish(&messages, &schema_ids, &progress, &|| reply.is_closed());
                if published.is_err() {
                    // Purge the queue before the caller learns of the failure and resends the batch with
                    // another producer.
                    producer.forget_unsent();
                }
                answer(reply, published)
            }
        };
    }
    producer.abort();
}

/// Sends the reply, and returns whether the request succeeded and the caller was still waiting.
fn answer<T>(reply: Reply<T>, outcome: Result<T, SinkError>) -> bool {
    let well = outcome.is_ok();
    reply.send(outcome).is_ok() && well
}
