//! Accepts connections from the nodes behind a broker. Each is authenticated on its first stream, and only then are its
//! other streams served.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quinn::{Connecting, Connection, Endpoint};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::dial::Dialer;
use super::security::{LinkSecurity, binding};
use super::settings::{self, HALF_OPEN_MAX};
use super::socket::BrokerSocket;
use super::stream::BrokerStream;
use super::{ServeStream, connect_max, statistics};
use crate::task;

pub(super) struct Acceptor {
    pub broker: String,
    pub delay_max: Duration,
    pub socket: Arc<BrokerSocket>,
    pub security: Arc<dyn LinkSecurity>,
    pub dialer: Arc<Dialer>,
    pub serve: ServeStream,
}

impl Acceptor {
    /// Runs until the endpoint is closed.
    pub async fn run(self, endpoint: &Endpoint) {
        let acceptor = Arc::new(self);
        let mut half_open: JoinSet<Option<Connection>> = JoinSet::new();
        let mut served: JoinSet<()> = JoinSet::new();
        let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
        loop {
            tokio::select! {
                incoming = endpoint.accept() => {
                    let Some(incoming) = incoming else { return };
                    let config = settings::server(acceptor.security.server(), acceptor.delay_max);
                    let Ok(connecting) = incoming.accept_with(Arc::new(config)) else { continue };
                    oldest_first.retain(|attempt| !attempt.is_finished());
                    // The oldest gives way, so that a burst of replayed handshakes cannot lock out a live node.
                    if oldest_first.len() >= HALF_OPEN_MAX
                        && let Some(oldest) = oldest_first.pop_front()
                    {
                        oldest.abort();
                    }
                    oldest_first.push_back(task::spawn_in(&mut half_open, acceptor.clone().authenticate(connecting)));
                }
                Some(ended) = half_open.join_next() => {
                    if let Ok(Some(connection)) = ended {
                        task::spawn_in(&mut served, acceptor.clone().serve_connection(connection));
                    }
                }
                Some(_) = served.join_next() => {}
            }
        }
    }

    async fn authenticate(self: Arc<Self>, connecting: Connecting) -> Option<Connection> {
        let proving = async {
            let connection = connecting.await.ok()?;
            let first = BrokerStream::new(&connection, connection.accept_bi().await.ok()?);
            let is_proven = self.security.verify(first, binding(&connection)).await;
            is_proven.then_some(connection)
        };
        timeout(connect_max(self.delay_max), proving).await.ok().flatten()
    }

    async fn serve_connection(self: Arc<Self>, connection: Connection) {
        settings::admit(&connection);
        if let Some(node) = self.socket.node_at(connection.remote_address()) {
            self.dialer.retry(&node);
        }
        let serving = async {
            let mut streams: JoinSet<()> = JoinSet::new();
            while let Ok(stream) = connection.accept_bi().await {
                while streams.try_join_next().is_some() {}
                task::spawn_in(
                    &mut streams,
                    (self.serve)(BrokerStream::new(&connection, stream), self.delay_max),
                );
            }
            // A request that has arrived is carried out to its end, as it is when a TCP connection breaks.
            while streams.join_next().await.is_some() {}
        };
        tokio::join!(serving, statistics::export_until_closed(&self.broker, &connection, None));
    }
}
