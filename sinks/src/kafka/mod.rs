//! Kafka: an idempotent producer, at least once; with `exactly_once`, a transaction a batch, the progress in it.
//!
//! Calls of librdkafka block, and so does its end. So each publisher has a thread, which owns the producer and ends by
//! itself once the publisher is dropped.
//!
//! | file | what |
//! |---|---|
//! | `client` | settings, what librdkafka reports, and what its errors mean |
//! | `producer` | a batch, from the first message to the commit |
//! | `positions` | the progress that was committed last |

mod client;
mod positions;
mod producer;

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::error::{Broker, SinkError};
use crate::url::SinkUrl;
use crate::{Message, Publisher, SinkOptions};
use client::KafkaSettings;
use producer::FeedProducer;

type Reply<T> = oneshot::Sender<Result<T, SinkError>>;

enum Order {
    Recover(Reply<Option<String>>),
    Publish { messages: Vec<Message>, progress: String, reply: Reply<()> },
}

pub(crate) struct KafkaPublisher {
    broker: Broker,
    orders: mpsc::Sender<Order>,
}

impl KafkaPublisher {
    pub async fn connect(
        url: SinkUrl,
        options: &SinkOptions,
        epoch: u64,
        timeout: Duration,
    ) -> Result<Self, SinkError> {
        let settings = KafkaSettings::new(&url, options, epoch, timeout)?;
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
        let publisher = KafkaPublisher { broker, orders };
        publisher.outcome(answer).await?;
        Ok(publisher)
    }

    async fn ask<T>(&self, order: impl FnOnce(Reply<T>) -> Order) -> Result<T, SinkError> {
        let (reply, answer) = oneshot::channel();
        // If the thread has ended, the reply is dropped with the order.
        let _ = self.orders.send(order(reply));
        self.outcome(answer).await
    }

    /// Needs no timeout: each wait of the thread has one.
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
        Box::pin(self.ask(|reply| Order::Publish {
            messages: messages.into(),
            progress: progress.to_owned(),
            reply,
        }))
    }
}

/// Carries out orders until one fails, or nobody waits for them any more.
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
            Order::Publish { messages, progress, reply } => {
                let published = producer.publish(&messages, &progress, &|| reply.is_closed());
                if published.is_err() {
                    // Before the caller knows, and sends the batch again by another producer.
                    producer.forget_unsent();
                }
                answer(reply, published)
            }
        };
    }
    producer.abort();
}

/// Whether it went well, and was heard.
fn answer<T>(reply: Reply<T>, outcome: Result<T, SinkError>) -> bool {
    let well = outcome.is_ok();
    reply.send(outcome).is_ok() && well
}
