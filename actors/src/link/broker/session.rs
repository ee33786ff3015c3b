//! Keeps a connection to the broker open, moves messages between it and the socket, and reports its state.

use std::convert::Infallible;
use std::time::Duration;

use ::metrics::{Counter, Gauge};
use futures::future::try_join_all;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep, timeout};
use weft_core::transport::link::broker::message::InvalidBrokerMessage;

use super::socket::{BrokerSocket, IncomingDatagram, OutgoingMessage, SocketQueues};
use crate::metrics;
use crate::ports::broker::{Broker, BrokerError, BrokerSession, ReceivedMessages};
use crate::shared_cell::SharedCell;
use crate::status::broker::{BrokerState, BrokerStatus};
use crate::timing::Backoff;

/// The longest pause is short, so that all nodes of a site are back at about the same time after an outage.
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// A connection that fails sooner does not reset the backoff.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// How long the broker may take to accept a message or a deletion.
const REQUEST_MAX: Duration = Duration::from_secs(30);

pub(super) struct SessionKeeper<'a> {
    name: &'a str,
    socket: &'a BrokerSocket,
    status: &'a SharedCell<BrokerStatus>,
    outgoing: Mutex<mpsc::Receiver<OutgoingMessage>>,
    incoming: mpsc::Sender<IncomingDatagram>,
    up: Gauge,
    sent: Counter,
    /// In the order of [`InvalidBrokerMessage::ALL`].
    invalid: [Counter; 3],
}

impl<'a> SessionKeeper<'a> {
    pub fn new(
        name: &'a str,
        socket: &'a BrokerSocket,
        status: &'a SharedCell<BrokerStatus>,
        SocketQueues { outgoing, incoming }: SocketQueues,
    ) -> SessionKeeper<'a> {
        let labels = [("broker", name)];
        let invalid = InvalidBrokerMessage::ALL
            .map(|reason| metrics::BROKER_INVALID.counter(&[("broker", name), ("reason", reason.label())]));
        let (up, sent) = (metrics::BROKER_UP.gauge(&labels), metrics::BROKER_SENT.counter(&labels));
        // The counters are exported at zero, or Prometheus would miss their first increment.
        for counter in invalid.iter().chain([&sent, &metrics::BROKER_LOST.counter(&labels)]) {
            counter.increment(0);
        }
        up.set(0.0);
        SessionKeeper { name, socket, status, outgoing: Mutex::new(outgoing), incoming, up, sent, invalid }
    }

    /// Never returns. `connected` is called after each login.
    pub async fn run(self, broker: &dyn Broker, connected: &(dyn Fn() + Sync)) {
        let mut backoff = RECONNECT;
        loop {
            let error = match broker.connect().await {
                Ok(session) => {
                    let began = Instant::now();
                    self.discard_waiting().await;
                    self.report(BrokerState::Connected, None);
                    connected();
                    let error = self.exchange(session.as_ref()).await;
                    if began.elapsed() >= STEADY_AFTER {
                        backoff.reset();
                    }
                    error
                }
                Err(error) => error,
            };
            match error {
                BrokerError::Unreachable(reason) => self.report(BrokerState::Unreachable, Some(reason)),
                BrokerError::Refused(reason) => self.report(BrokerState::Refused, Some(reason)),
            }
            sleep(backoff.next(rand::random())).await;
        }
    }

    /// Messages from the time of an outage are outdated, and QUIC sends again what is still needed.
    async fn discard_waiting(&self) {
        let mut outgoing = self.outgoing.lock().await;
        while outgoing.try_recv().is_ok() {}
    }

    fn report(&self, state: BrokerState, reason: Option<String>) {
        self.up.set(f64::from(u8::from(state == BrokerState::Connected)));
        let status = BrokerStatus { name: self.name.to_owned(), state, reason };
        if self.status.update(|known| std::mem::replace(known, status.clone())) == status {
            return;
        }
        match status.reason {
            None => tracing::info!(broker = self.name, "connected to the message broker"),
            Some(reason) => {
                tracing::warn!(broker = self.name, %reason, "cannot use the message broker; retrying")
            }
        }
    }

    /// Moves messages until the session fails.
    async fn exchange(&self, session: &dyn BrokerSession) -> BrokerError {
        let senders: Vec<_> = (0..session.senders().max(1)).map(|_| self.keep_sending(session)).collect();
        let receivers: Vec<_> =
            (0..session.receivers().max(1)).map(|_| self.keep_receiving(session)).collect();
        let ended = tokio::select! {
            ended = try_join_all(senders) => ended,
            ended = try_join_all(receivers) => ended,
        };
        ended.expect_err("the loops end only with an error")
    }

    async fn keep_sending(&self, session: &dyn BrokerSession) -> Result<Infallible, BrokerError> {
        loop {
            let next = self.outgoing.lock().await.recv().await;
            let (to, message) = next.expect("the socket holds the sender");
            in_time(session.send(&to, message)).await?;
            self.sent.increment(1);
        }
    }

    async fn keep_receiving(&self, session: &dyn BrokerSession) -> Result<Infallible, BrokerError> {
        loop {
            let ReceivedMessages { messages, handles } = session.receive().await?;
            for message in messages {
                match self.socket.unpack(&message) {
                    Ok(datagrams) => {
                        for datagram in datagrams {
                            self.incoming.send(datagram).await.expect("the socket holds the receiver");
                        }
                    }
                    Err(cause) => {
                        tracing::trace!(broker = self.name, %cause, "discarded a message");
                        self.invalid[cause as usize].increment(1);
                    }
                }
            }
            if !handles.is_empty() {
                in_time(session.delete(handles)).await?;
            }
            // A flood of invalid messages must not keep the senders from running.
            tokio::task::coop::consume_budget().await;
        }
    }
}

async fn in_time(request: impl Future<Output = Result<(), BrokerError>>) -> Result<(), BrokerError> {
    timeout(REQUEST_MAX, request).await.unwrap_or_else(|_| {
        Err(BrokerError::Unreachable(format!(
            "the broker accepted nothing for {} s: check whether it hangs, or is short of memory or disk space",
            REQUEST_MAX.as_secs()
        )))
    })
}
