//! Carries the peer protocol through a message broker. QUIC turns the broker's unreliable messages into encrypted,
//! reliable streams, and each connection of the peer protocol is one stream.
//!
//! A node has one QUIC connection to each node that it calls, and one from each node that calls it. The first stream of
//! a connection authenticates both ends, and no other stream is served before that.
//!
//! | Module | Purpose |
//! |---|---|
//! | `security` | The port that provides certificates and proves the cluster's token. |
//! | `settings` | The settings of QUIC, and its congestion controller. |
//! | `socket` | Turns datagrams into broker messages and back. |
//! | `session` | Keeps a connection to the broker open, and moves the messages. |
//! | `stream` | One stream, which combines small writes. |
//! | `statistics` | The metrics of a connection. |
//! | `dial` | Opens connections to other nodes. |
//! | `accept` | Serves the connections of other nodes. |

mod accept;
mod dial;
pub mod security;
mod session;
mod settings;
mod socket;
mod statistics;
pub mod stream;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use quinn::{Endpoint, TokioRuntime, VarInt};
use tokio::sync::watch;
use tokio::time::timeout;
use weft_core::transport::link::broker::CONNECT_ROUND_TRIPS;
use weft_core::transport::link::broker::address::BrokerAddress;
use weft_core::transport::link::handshake::LocalIdentity;
use weft_core::transport::link::message::{Hello, Purpose};

use self::accept::Acceptor;
use self::dial::Dialer;
use self::security::LinkSecurity;
use self::session::SessionKeeper;
use self::socket::{BrokerSocket, SocketQueues};
use self::stream::BrokerStream;
use super::client::Connection;
use super::server::LinkServer;
use crate::ports::broker::Broker;
use crate::ports::{PeerError, PeerStream, Peers};
use crate::shared_cell::SharedCell;
use crate::status::broker::{BrokerState, BrokerStatus};
use crate::timing::PROOF_MAX;

/// How long a node that shuts down takes to tell the others.
const CLOSE_MAX: Duration = Duration::from_millis(300);

/// Tells whether the node with this id is reached through the broker. Messages of other senders are discarded.
pub type IsBrokerPeer = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// What a node needs to use one broker.
pub struct BrokerLinkArgs {
    /// The broker's name in the configuration.
    pub name: String,
    pub own: LocalIdentity,
    /// The longest round trip that is not a failure.
    pub delay_max: Duration,
    pub broker: Arc<dyn Broker>,
    pub security: Arc<dyn LinkSecurity>,
    pub is_peer: IsBrokerPeer,
}

/// A node's link to all nodes behind one broker. No message moves unless [`BrokerLink::run`] is running.
pub struct BrokerLink {
    name: String,
    delay_max: Duration,
    broker: Arc<dyn Broker>,
    security: Arc<dyn LinkSecurity>,
    endpoint: Endpoint,
    socket: Arc<BrokerSocket>,
    /// [`BrokerLink::run`] takes these.
    queues: Mutex<Option<SocketQueues>>,
    dialer: Arc<Dialer>,
    status: SharedCell<BrokerStatus>,
}

impl BrokerLink {
    /// It must be called within a tokio runtime.
    pub fn new(args: BrokerLinkArgs) -> BrokerLink {
        let BrokerLinkArgs { name, own, delay_max, broker, security, is_peer } = args;
        let reset_key = security.key(&format!("weft broker reset {name} {}", own.node));
        let (socket, queues) = BrokerSocket::new(own, is_peer);
        let endpoint = Endpoint::new_with_abstract_socket(
            settings::endpoint(reset_key),
            Some(settings::server(security.server(), delay_max)),
            socket.clone(),
            Arc::new(TokioRuntime),
        )
        .expect("the socket always has a local address");
        let dialer = Dialer::new(&name, delay_max, endpoint.clone(), socket.clone(), security.clone());
        let reason = Some("the node has not connected to the broker yet".to_owned());
        let status = BrokerStatus { name: name.clone(), state: BrokerState::Unreachable, reason };
        BrokerLink {
            name,
            delay_max,
            broker,
            security,
            endpoint,
            socket,
            queues: Mutex::new(Some(queues)),
            dialer: Arc::new(dialer),
            status: SharedCell::new(status),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn status(&self) -> BrokerStatus {
        self.status.get()
    }

    /// Stays connected to the broker, and lets `server` serve the other nodes, until the future is dropped. Each change of
    /// `hang_ups` closes the streams that are being served.
    pub async fn run(&self, server: LinkServer, hang_ups: watch::Receiver<()>) {
        let serve = move |stream: BrokerStream, delay: Duration| {
            let (server, mut hang_ups) = (server.clone(), hang_ups.clone());
            // An earlier hang-up must not close this new stream.
            hang_ups.mark_unchanged();
            async move {
                tokio::select! {
                    Ok(()) = hang_ups.changed() => {}
                    ended = server.serve_delayed(stream, delay) => {
                        tracing::debug!(?ended, "a stream from another node through the broker ended");
                    }
                }
            }
            .boxed()
        };
        self.run_with(Arc::new(serve)).await;
    }

    /// Like [`BrokerLink::run`], with any function that serves a stream. Only the first call of either does anything.
    pub async fn run_with(&self, serve: ServeStream) {
        let queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(queues) = queues else { return };
        let keeper = SessionKeeper::new(&self.name, &self.socket, &self.status, queues);
        let acceptor = Acceptor {
            broker: self.name.clone(),
            delay_max: self.delay_max,
            socket: self.socket.clone(),
            security: self.security.clone(),
            dialer: self.dialer.clone(),
            serve,
        };
        let connected = || self.dialer.retry_all();
        tokio::join!(keeper.run(self.broker.as_ref(), &connected), acceptor.run(&self.endpoint));
    }

    /// Opens a stream to the node with this id. Dropping the future does not abandon a connection that is being opened.
    ///
    /// # Errors
    /// The node does not respond, or authentication failed.
    pub async fn open(&self, node: &str) -> Result<BrokerStream, PeerError> {
        let connection = self.dialer.connection(node).await?;
        let opened = connection.open_bi().await.map_err(|cause| self.dialer.failure(node, &cause))?;
        Ok(BrokerStream::new(&connection, opened))
    }

    /// Closes all connections, so that the other nodes need not wait for a timeout.
    pub async fn close(&self) {
        self.endpoint.close(VarInt::from_u32(0), b"");
        let _ = timeout(CLOSE_MAX, self.endpoint.wait_idle()).await;
    }
}

impl Drop for BrokerLink {
    fn drop(&mut self) {
        self.endpoint.close(VarInt::from_u32(0), b"");
    }
}

/// Serves one stream of an authenticated node. The duration is the broker's `delay_max`.
pub type ServeStream = Arc<dyn Fn(BrokerStream, Duration) -> BoxFuture<'static, ()> + Send + Sync>;

/// The timeout for opening and authenticating a connection.
fn connect_max(delay_max: Duration) -> Duration {
    PROOF_MAX + CONNECT_ROUND_TRIPS * delay_max
}

/// Connects to a [`BrokerAddress`] through its broker, and to any other address by `direct`.
pub struct BrokerPeers {
    pub direct: Arc<dyn Peers>,
    pub links: Vec<Arc<BrokerLink>>,
}

impl BrokerPeers {
    fn link(&self, broker: &str) -> Option<&BrokerLink> {
        self.links.iter().map(|link| &**link).find(|link| link.name == broker)
    }
}

impl Peers for BrokerPeers {
    fn connect(
        &self,
        address: String,
        mut hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        let Some(BrokerAddress { broker, node }) = BrokerAddress::parse(&address) else {
            return self.direct.connect(address, hello);
        };
        let (link, node) = (self.link(broker), node.to_owned());
        async move {
            let unknown =
                || PeerError::Refused(format!("this node was started without the broker of {address}"));
            let link = link.ok_or_else(unknown)?;
            if let Purpose::Pull(pull) = &mut hello.purpose {
                pull.packed = true;
            }
            let stream = link.open(&node).await?;
            Ok(Box::new(Connection::open_delayed(stream, &hello, link.delay_max).await?)
                as Box<dyn PeerStream>)
        }
        .boxed()
    }

    fn delay_max(&self, address: &str) -> Duration {
        let link = BrokerAddress::parse(address).and_then(|address| self.link(address.broker));
        link.map_or(Duration::ZERO, |link| link.delay_max)
    }
}
