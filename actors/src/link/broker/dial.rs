//! Opens and authenticates the connection to each node behind a broker. All streams to a node share it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quinn::{Connection, ConnectionError, Endpoint, TransportErrorCode};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::security::{LinkSecurity, binding};
use super::socket::BrokerSocket;
use super::stream::BrokerStream;
use super::{connect_max, settings, statistics};
use crate::ports::PeerError;
use crate::{metrics, task};

/// How long a caller waits for a node that did not respond to the previous attempt either. The attempt continues.
const ABSENT_WAIT_MAX: Duration = Duration::from_secs(1);
/// The most handshakes with one node at a time.
const ATTEMPTS_MAX: usize = 3;

type DialOutcome = Option<Result<Connection, PeerError>>;

/// The connection to one node, or the attempt to open it.
#[derive(Clone)]
struct NodeDial {
    /// It holds `None` while the connection is being opened.
    outcome: watch::Receiver<DialOutcome>,
    /// Starts another handshake. QUIC waits longer and longer before it repeats an unanswered one.
    retry: Arc<Notify>,
    /// The previous attempt got no response.
    was_absent: bool,
}

pub(super) struct Dialer {
    broker: String,
    delay_max: Duration,
    endpoint: Endpoint,
    socket: Arc<BrokerSocket>,
    security: Arc<dyn LinkSecurity>,
    dials: Mutex<BTreeMap<String, NodeDial>>,
}

impl Dialer {
    pub fn new(
        broker: &str,
        delay_max: Duration,
        endpoint: Endpoint,
        socket: Arc<BrokerSocket>,
        security: Arc<dyn LinkSecurity>,
    ) -> Dialer {
        Dialer { broker: broker.to_owned(), delay_max, endpoint, socket, security, dials: Mutex::default() }
    }

    fn dials(&self) -> MutexGuard<'_, BTreeMap<String, NodeDial>> {
        self.dials.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Repeats a pending handshake with the node now, because the node has just called this one.
    pub fn retry(&self, node: &str) {
        if let Some(dial) = self.dials().get(node) {
            dial.retry.notify_one();
        }
    }

    /// Repeats all pending handshakes now, because the broker is back.
    pub fn retry_all(&self) {
        self.dials().values().for_each(|dial| dial.retry.notify_one());
    }

    /// Returns the authenticated connection to the node.
    pub async fn connection(self: &Arc<Self>, node: &str) -> Result<Connection, PeerError> {
        let NodeDial { mut outcome, was_absent, .. } = self.current(node);
        let patience = if was_absent { ABSENT_WAIT_MAX } else { connect_max(self.delay_max) };
        let finished =
            async { outcome.wait_for(Option::is_some).await.ok().and_then(|known| (*known).clone()) };
        timeout(patience, finished).await.ok().flatten().unwrap_or_else(|| Err(self.silent(node)))
    }

    /// Returns the node's open or pending connection, and starts a new one if there is none.
    fn current(self: &Arc<Self>, node: &str) -> NodeDial {
        let mut dials = self.dials();
        let mut was_absent = false;
        if let Some(dial) = dials.get(node) {
            let has_task = dial.outcome.has_changed().is_ok();
            let outcome = dial.outcome.borrow().clone();
            match outcome {
                None if has_task => return dial.clone(),
                Some(Ok(connection)) => match connection.close_reason() {
                    None => return dial.clone(),
                    Some(reason) => was_absent = reason == ConnectionError::TimedOut,
                },
                Some(Err(error)) => was_absent = error == self.silent(node),
                None => {}
            }
        }
        let (finished, outcome) = watch::channel(None);
        let dial = NodeDial { outcome, retry: Arc::default(), was_absent };
        task::spawn(self.clone().hold(node.to_owned(), dial.retry.clone(), finished));
        dials.insert(node.to_owned(), dial.clone());
        dial
    }

    /// Opens the connection, and exports its metrics until it closes.
    async fn hold(self: Arc<Self>, node: String, retry: Arc<Notify>, finished: watch::Sender<DialOutcome>) {
        let opened = self.first_success(&node, &retry).await;
        finished.send_replace(Some(opened.clone()));
        if let Ok(connection) = opened {
            let round_trip = metrics::BROKER_ROUND_TRIP.gauge(&[("broker", &self.broker), ("peer", &node)]);
            statistics::export_until_closed(&self.broker, &connection, Some(round_trip)).await;
        }
    }

    async fn first_success(&self, node: &str, retry: &Notify) -> Result<Connection, PeerError> {
        let mut attempts = FuturesUnordered::new();
        attempts.push(self.attempt(node));
        loop {
            let has_room = attempts.len() < ATTEMPTS_MAX;
            let ended = tokio::select! {
                ended = attempts.next() => ended,
                () = retry.notified(), if has_room => None,
            };
            match ended {
                None => attempts.push(self.attempt(node)),
                Some(Err(PeerError::Unreachable(_))) if !attempts.is_empty() => {}
                Some(ended) => return ended,
            }
        }
    }

    async fn attempt(&self, node: &str) -> Result<Connection, PeerError> {
        let (tls, host) = self.security.client(node)?;
        let cannot = |cause: String| {
            PeerError::Unreachable(format!("cannot call node {node} through broker {}: {cause}", self.broker))
        };
        let address =
            self.socket.address_of(node).ok_or_else(|| cannot("there are too many nodes".to_owned()))?;
        let connecting = self.endpoint.connect_with(settings::client(tls, self.delay_max), address, &host);
        let connecting = connecting.map_err(|cause| cannot(cause.to_string()))?;
        let opening = async {
            let connection = connecting.await.map_err(|cause| self.failure(node, &cause))?;
            let first = connection.open_bi().await.map_err(|cause| self.failure(node, &cause))?;
            match self.security.prove(BrokerStream::new(&connection, first), binding(&connection), node).await
            {
                Ok(()) => Ok(connection),
                // The other node checks this node's certificate only after the handshake has ended here.
                Err(error @ PeerError::Unreachable(_)) => {
                    Err(connection.close_reason().map_or(error, |cause| self.failure(node, &cause)))
                }
                Err(error) => Err(error),
            }
        };
        timeout(connect_max(self.delay_max), opening).await.unwrap_or_else(|_| Err(self.silent(node)))
    }

    fn silent(&self, node: &str) -> PeerError {
        PeerError::Unreachable(format!(
            "node {node} does not respond through broker {}; check that the node runs, and that weft status shows the \
             broker as connected at both sites",
            self.broker
        ))
    }

    /// Explains why the connection to a node ended.
    pub fn failure(&self, node: &str, cause: &ConnectionError) -> PeerError {
        let is_tls = |code: TransportErrorCode| u64::from(code) >> 8 == 1;
        let refusal = match cause {
            ConnectionError::TimedOut => return self.silent(node),
            ConnectionError::TransportError(error) if is_tls(error.code) => {
                format!("TLS with node {node} failed ({})", error.reason)
            }
            // The other end is not authenticated, so its text is not shown.
            ConnectionError::ConnectionClosed(close) if is_tls(close.error_code) => {
                format!("node {node} rejects this node's certificate, or TLS failed there")
            }
            _ => {
                return PeerError::Unreachable(format!(
                    "the connection to node {node} through broker {} was closed",
                    self.broker
                ));
            }
        };
        PeerError::Refused(format!(
            "{refusal}; set [tls] on both nodes or on neither, with certificates of the same CA"
        ))
    }
}
