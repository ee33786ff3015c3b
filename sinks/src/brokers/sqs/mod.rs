//! Carries the traffic between sites through standard queues of Amazon SQS. A message's body is text, so it is sent in
//! base64.

mod client;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use weft_actors::ports::broker::{BrokerError, BrokerSession, ReceivedMessages};

use self::client::{SqsClient, SqsFailure};
use super::MESSAGE_LIFETIME;
use super::target::BrokerTarget;

/// Each request takes a round trip to SQS, so several run at a time.
const SENDERS: usize = 24;
const RECEIVERS: usize = 4;
/// SQS returns and deletes at most this many messages in one request.
const BATCH_MAX: usize = 10;
/// How long SQS holds a request while the queue is empty.
const WAIT: Duration = Duration::from_secs(10);
const REQUEST_MAX: Duration = Duration::from_secs(8);
/// So many temporary failures in a row end the session. Fewer only count as lost messages.
const FAILURES_MAX: u32 = 8;
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreatedQueue {
    queue_url: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ReceiveReply {
    messages: Vec<SqsMessage>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SqsMessage {
    body: String,
    receipt_handle: String,
}

/// A queue that exists is used as it is, so the permission to create one is needed only if it does not.
pub(super) async fn connect(target: Arc<BrokerTarget>) -> Result<Box<dyn BrokerSession>, BrokerError> {
    let session = SqsSession { client: SqsClient::new(target.clone())?, failures: AtomicU32::new(0) };
    let arguments =
        json!({ "QueueUrl": session.url_of(&target.node), "AttributeNames": ["MessageRetentionPeriod"] });
    match session.client.call::<IgnoredAny>("GetQueueAttributes", arguments, REQUEST_MAX).await {
        Ok(_) => {}
        Err(SqsFailure::NoSuchQueue) => session.create_queue().await?,
        Err(SqsFailure::Temporary(error) | SqsFailure::Lasting(error)) => return Err(error),
    }
    Ok(Box::new(session))
}

struct SqsSession {
    client: SqsClient,
    /// The temporary failures since the last success.
    failures: AtomicU32,
}

impl SqsSession {
    fn url_of(&self, node: &str) -> String {
        let SqsClient { endpoint, target, .. } = &self.client;
        format!("{endpoint}{}/{}", target.url.path, target.queue_of(node))
    }

    async fn create_queue(&self) -> Result<(), BrokerError> {
        let target = &self.client.target;
        let (queue, account) = (target.own_queue(), &target.url.path);
        let lifetime = MESSAGE_LIFETIME.as_secs().to_string();
        let arguments = json!({ "QueueName": queue, "Attributes": { "MessageRetentionPeriod": lifetime } });
        match self.client.call::<CreatedQueue>("CreateQueue", arguments, REQUEST_MAX).await {
            Ok(created) if created.queue_url.ends_with(&format!("/{account}/{queue}")) => Ok(()),
            Ok(_) | Err(SqsFailure::NoSuchQueue) => Err(target.refused(format!(
                "has no queue {queue} in account {account}, and the credentials belong to another account: check {}.url",
                target.options.key
            ))),
            Err(SqsFailure::Temporary(error) | SqsFailure::Lasting(error)) => Err(error),
        }
    }

    /// Sends a request about a node's queue. Returns `None` if it failed in a way that only loses messages.
    async fn request<T: DeserializeOwned>(
        &self,
        node: &str,
        action: &str,
        mut arguments: Value,
        timeout: Duration,
    ) -> Result<Option<T>, BrokerError> {
        arguments["QueueUrl"] = self.url_of(node).into();
        let target = &self.client.target;
        let error = match self.client.call::<T>(action, arguments, timeout).await {
            Ok(reply) => {
                self.failures.store(0, Ordering::Relaxed);
                return Ok(Some(reply));
            }
            Err(SqsFailure::NoSuchQueue) if node != target.node => return Ok(None),
            Err(SqsFailure::NoSuchQueue) => return Err(target.lost("the node's queue was deleted")),
            Err(SqsFailure::Lasting(error)) => return Err(error),
            Err(SqsFailure::Temporary(error)) => error,
        };
        if self.failures.fetch_add(1, Ordering::Relaxed) >= FAILURES_MAX {
            return Err(error);
        }
        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
        Ok(None)
    }
}

impl BrokerSession for SqsSession {
    fn send<'a>(&'a self, to: &'a str, message: Bytes) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            let arguments = json!({ "MessageBody": STANDARD.encode(message) });
            self.request::<IgnoredAny>(to, "SendMessage", arguments, REQUEST_MAX).await.map(drop)
        }
        .boxed()
    }

    fn receive(&self) -> BoxFuture<'_, Result<ReceivedMessages, BrokerError>> {
        async move {
            let arguments = json!({ "MaxNumberOfMessages": BATCH_MAX, "WaitTimeSeconds": WAIT.as_secs() });
            let own = &self.client.target.node;
            let reply =
                self.request::<ReceiveReply>(own, "ReceiveMessage", arguments, WAIT + REQUEST_MAX).await?;
            let mut received = ReceivedMessages::default();
            for SqsMessage { body, receipt_handle } in reply.unwrap_or_default().messages {
                // A body that is not base64 becomes an empty message, which is counted as invalid.
                received.messages.push(STANDARD.decode(body).unwrap_or_default().into());
                received.handles.push(receipt_handle);
            }
            Ok(received)
        }
        .boxed()
    }

    fn delete(&self, handles: Vec<String>) -> BoxFuture<'_, Result<(), BrokerError>> {
        async move {
            let entry =
                |(id, handle): (usize, String)| json!({ "Id": id.to_string(), "ReceiptHandle": handle });
            let entries: Vec<Value> = handles.into_iter().enumerate().map(entry).collect();
            let (own, arguments) = (&self.client.target.node, json!({ "Entries": entries }));
            self.request::<IgnoredAny>(own, "DeleteMessageBatch", arguments, REQUEST_MAX).await.map(drop)
        }
        .boxed()
    }

    fn senders(&self) -> usize {
        SENDERS
    }

    fn receivers(&self) -> usize {
        RECEIVERS
    }
}
