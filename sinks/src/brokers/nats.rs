//! Carries the traffic between sites through NATS. Each node subscribes to one subject. The server stores nothing, so a
//! message for a node that is not connected is lost, and the sender repeats it.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use async_nats::{Client, ConnectErrorKind, ConnectOptions, Event, ServerError, Subscriber};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use tokio::sync::{Mutex, watch};
use weft_actors::ports::broker::{BrokerError, BrokerSession, ReceivedMessages};
use weft_core::transport::link::broker::message::BROKER_MESSAGE_BYTES_MAX;

use super::target::BrokerTarget;
use crate::{socket, tls};

/// The most messages that wait in the client, in each direction.
const WAITING_MAX: usize = 1024;
/// A server that misses three pings counts as lost.
const PING_EVERY: Duration = Duration::from_secs(4);
/// The server reports a missing permission a moment after the command, and never confirms one.
const DENIAL_WITHIN: Duration = Duration::from_millis(200);

pub(super) async fn connect(target: Arc<BrokerTarget>) -> Result<Box<dyn BrokerSession>, BrokerError> {
    let (failed, failure) = watch::channel(None);
    let reporting = target.clone();
    let mut options = ConnectOptions::new()
        .name(format!("weft {}", target.node))
        // The node reconnects itself, and only to the address that it was given.
        .max_reconnects(1)
        .ignore_discovered_servers()
        .ping_interval(PING_EVERY)
        .client_capacity(WAITING_MAX)
        .subscription_capacity(WAITING_MAX)
        .event_callback(move |event| {
            if let Some(error) = failure_of(&reporting, event) {
                failed.send_modify(|first: &mut Option<BrokerError>| _ = first.get_or_insert(error));
            }
            ready(())
        });
    if target.url.tls {
        let config = tls::config(&target.transport, &target.errors).map_err(|error| target.error(error))?;
        options = options.require_tls(true).tls_client_config(config);
    }
    options = match (target.url.user.clone(), target.url.password.clone()) {
        (Some(user), password) => options.user_and_password(user, password.unwrap_or_default()),
        (None, Some(token)) => options.token(token),
        (None, None) => options,
    };
    let client = options.connect(format!("nats://{}", target.url.address())).await.map_err(|error| {
        match error.kind() {
            ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
                target.wrong_login()
            }
            _ => target.error(socket::failure(&error, &target.errors)),
        }
    })?;
    if client.max_payload() < BROKER_MESSAGE_BYTES_MAX {
        return Err(target.refused(format!(
            "allows only small messages: raise its max_payload to {BROKER_MESSAGE_BYTES_MAX}"
        )));
    }
    let subscriber = client.subscribe(target.own_queue()).await.map_err(|error| target.lost(error))?;
    client.flush().await.map_err(|error| target.lost(error))?;
    let session = NatsSession { target, client, subscriber: Mutex::new(subscriber), failure };
    let denial = tokio::time::timeout(DENIAL_WITHIN, session.failed()).await;
    match denial {
        Ok(error) => Err(error),
        Err(_) => Ok(Box::new(session)),
    }
}

fn failure_of(target: &BrokerTarget, event: Event) -> Option<BrokerError> {
    match event {
        Event::Disconnected | Event::Closed => Some(target.lost("the connection was closed")),
        Event::ServerError(ServerError::AuthorizationViolation) => Some(target.wrong_login()),
        Event::ServerError(ServerError::Other(text))
            if text.to_lowercase().contains("permissions violation") =>
        {
            Some(target.denied(text))
        }
        _ => None,
    }
}

struct NatsSession {
    target: Arc<BrokerTarget>,
    client: Client,
    subscriber: Mutex<Subscriber>,
    failure: watch::Receiver<Option<BrokerError>>,
}

impl NatsSession {
    /// Waits until the client reports a failure.
    async fn failed(&self) -> BrokerError {
        let mut failure = self.failure.clone();
        let reported = failure.wait_for(Option::is_some).await.ok().and_then(|error| (*error).clone());
        reported.unwrap_or_else(|| self.target.lost("the connection was closed"))
    }
}

impl BrokerSession for NatsSession {
    fn send<'a>(&'a self, to: &'a str, message: Bytes) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            self.client
                .publish(self.target.queue_of(to), message)
                .await
                .map_err(|error| self.target.lost(error))
        }
        .boxed()
    }

    fn receive(&self) -> BoxFuture<'_, Result<ReceivedMessages, BrokerError>> {
        async move {
            let mut subscriber = self.subscriber.lock().await;
            let message = tokio::select! {
                biased;
                error = self.failed() => return Err(error),
                message = subscriber.next() => message,
            };
            let message = message.ok_or_else(|| self.target.lost("the subscription was closed"))?;
            Ok(ReceivedMessages { messages: vec![message.payload], handles: Vec::new() })
        }
        .boxed()
    }
}
