//! Accepts connections from other nodes at the peer address. Each connection is authenticated and then served
//! in a task of its own.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use weft_actors::link::server::LinkServer;
use weft_actors::link::stream::LinkError;
use weft_actors::metrics;
use weft_actors::task;

use super::security::{PeerSecurity, SecurityError};

/// The maximum number of connections at a time. A deployment has a few for each pair of nodes and channel.
pub const CONNECTIONS_MAX: usize = 4096;
/// The wait after an accept that failed for want of file descriptors or memory.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// How long it takes before the same cause of a refusal is logged again.
const REFUSAL_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// The maximum number of different causes that are logged within that time.
const REFUSALS_MAX: usize = 100;
/// How long stopping waits for the connections to close.
const STOP_MAX: Duration = Duration::from_secs(2);

/// The node cannot listen at its peer address.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    #[error(
        "config key {key}: the address {address} is in use; stop the program that uses it, or choose another port"
    )]
    InUse { key: String, address: String },
    #[error("config key {key}: cannot listen on {address}: {cause}; choose an address of this machine")]
    Bind { key: String, address: String, cause: io::Error },
}

/// A listening node. Dropping it stops it at once; [`PeerListener::stop`] waits.
#[derive(Debug)]
pub struct PeerListener {
    address: SocketAddr,
    stopping: CancellationToken,
    hangs_up: watch::Sender<()>,
    task: JoinHandle<()>,
}

impl PeerListener {
    /// Listens at `address`. `key` is its configuration key, such as `sites.sh.nodes.sh-1.peer`.
    ///
    /// # Errors
    /// The port is in use, or the address is invalid or not this machine's.
    pub async fn bind(
        address: &str,
        key: &str,
        server: LinkServer,
        security: PeerSecurity,
    ) -> Result<PeerListener, ListenError> {
        let bound = async {
            let listener = TcpListener::bind(address).await?;
            let address = listener.local_addr()?;
            Ok((listener, address))
        };
        let (listener, local) = bound.await.map_err(|cause: io::Error| match cause.kind() {
            io::ErrorKind::AddrInUse => ListenError::InUse { key: key.into(), address: address.into() },
            _ => ListenError::Bind { key: key.into(), address: address.into(), cause },
        })?;
        let (stopping, hangs_up) = (CancellationToken::new(), watch::Sender::new(()));
        let ends = CloseSignals { stopping: stopping.clone(), hung_up: hangs_up.subscribe() };
        let task = task::spawn(task::vital(
            "listening for other nodes",
            accept_until(listener, server, security, ends),
        ));
        tracing::info!(address = %local, "listening for other nodes");
        Ok(PeerListener { address: local, stopping, hangs_up, task })
    }

    /// Returns the listening address, with the actual port if port 0 was requested.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Closes every connection and keeps listening, so that the other nodes reconnect.
    pub fn hang_up(&self) {
        self.hangs_up.send_replace(());
    }

    /// Changes with each [`PeerListener::hang_up`], for connections that arrive by another way.
    pub fn hang_ups(&self) -> watch::Receiver<()> {
        self.hangs_up.subscribe()
    }

    /// Stops listening and closes every connection; the others see an end of stream.
    pub async fn stop(mut self) {
        self.stopping.cancel();
        if timeout(STOP_MAX, &mut self.task).await.is_err() {
            tracing::warn!("connections of other nodes did not close in time");
        }
    }
}

impl Drop for PeerListener {
    fn drop(&mut self) {
        self.stopping.cancel();
        self.task.abort();
    }
}

/// The signals with which this node closes its connections.
#[derive(Clone)]
struct CloseSignals {
    stopping: CancellationToken,
    hung_up: watch::Receiver<()>,
}

impl CloseSignals {
    async fn either(mut self) {
        tokio::select! {
            () = self.stopping.cancelled() => {}
            _ = self.hung_up.changed() => {}
        }
    }
}

async fn accept_until(
    listener: TcpListener,
    server: LinkServer,
    security: PeerSecurity,
    mut ends: CloseSignals,
) {
    let stopping = ends.stopping.clone();
    let peers = metrics::LINK_PEERS.gauge(&[]);
    // The counters start at zero, so that Prometheus sees their first increase.
    for reason in SecurityError::LABELS {
        metrics::LINK_STRANGERS.counter(&[("reason", reason)]).increment(0);
    }
    let mut connections = JoinSet::new();
    let refusals = Arc::new(Refusals::default());
    loop {
        peers.set(connections.len() as f64);
        tokio::select! {
            () = stopping.cancelled() => break,
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, from)) => {
                    // An earlier hang-up must not close this new connection.
                    ends.hung_up.mark_unchanged();
                    let (server, security, ended) = (server.clone(), security.clone(), ends.clone().either());
                    let refusals = refusals.clone();
                    task::spawn_in(&mut connections, async move {
                        tokio::select! {
                            () = ended => {}
                            () = serve(&server, &security, &refusals, stream, from) => {}
                        }
                    });
                }
                Err(cause) => {
                    tracing::warn!(%cause, "cannot accept a connection on the peer address; retrying");
                    tokio::time::sleep(ACCEPT_AGAIN_AFTER).await;
                }
            },
            Some(ended) = connections.join_next() => {
                if let Err(cause) = ended {
                    tracing::error!(%cause, "a connection from another node crashed; please report this bug");
                }
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
    peers.set(0.0);
}

/// The causes of refusals that were logged in the last minute. A refused node retries every second, which
/// would flood the log.
#[derive(Default)]
struct Refusals(Mutex<HashMap<String, Instant>>);

impl Refusals {
    /// Returns whether this cause should be logged, because it was not within the last minute.
    fn is_news(&self, cause: &str, now: Instant) -> bool {
        let mut told = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        told.retain(|_, at| now - *at < REFUSAL_AGAIN_AFTER);
        // The set is limited, because callers can influence the text of some causes.
        let is_news = told.len() < REFUSALS_MAX && !told.contains_key(cause);
        if is_news {
            told.insert(cause.to_owned(), now);
        }
        is_news
    }
}

async fn serve(
    server: &LinkServer,
    security: &PeerSecurity,
    refusals: &Refusals,
    stream: TcpStream,
    from: SocketAddr,
) {
    if let Err(cause) = stream.set_nodelay(true) {
        tracing::debug!(%from, %cause, "a connection was closed before it could be served");
        return;
    }
    let stream = match security.receive(stream, &server.own).await {
        Ok(stream) => stream,
        Err(cause) => {
            metrics::LINK_STRANGERS.counter(&[("reason", cause.label())]).increment(1);
            match refusals.is_news(&cause.to_string(), Instant::now()) {
                true => tracing::warn!(%from, %cause, "refused a connection to the peer address"),
                false => tracing::debug!(%from, %cause, "refused a connection to the peer address"),
            }
            return;
        }
    };
    match server.serve(stream).await {
        Ok(()) | Err(LinkError::Closed | LinkError::Io(_)) => {
            tracing::debug!(%from, "another node closed its connection")
        }
        Err(cause) if refusals.is_news(&cause.to_string(), Instant::now()) => {
            tracing::warn!(%from, %cause, "closed a connection from another node");
        }
        Err(cause) => tracing::debug!(%from, %cause, "closed a connection from another node"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_of_refusals_is_news_once_a_minute() {
        let (refusals, began) = (Refusals::default(), Instant::now());
        let after = |seconds| began + Duration::from_secs(seconds);
        let said = [("a", 0), ("b", 58), ("a", 59), ("b", 59), ("a", 60), ("a", 119), ("a", 120)];
        let news = said.map(|(cause, at)| refusals.is_news(cause, after(at)));
        assert_eq!(news, [true, true, false, false, true, false, true]);
    }
}
