//! The UDP transport for chitchat, which authenticates every datagram. A datagram that fails verification is
//! dropped and counted, and logged at most once a minute.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ::metrics::Counter;
use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::net::UdpSocket;
use tokio::time::Instant;
use weft_actors::metrics;
use weft_core::cluster::gossip::exchange::{DatagramExchange, Received};
use weft_core::cluster::gossip::packet::{IncarnationId, PacketRejection};

use super::keys::KeySource;

/// Weft sends no longer datagrams. A longer one is truncated, and fails verification.
const READ_BYTES: usize = 2048;
/// The pause after a failed read. The next read may still succeed.
const READ_AGAIN_AFTER: Duration = Duration::from_millis(50);
const COMPLAIN_EVERY: Duration = Duration::from_secs(60);

/// A socket for datagrams, which may be lost, duplicated or delayed.
pub(super) trait Wire: Send + Sync + 'static {
    /// Receives the next datagram into `buffer`, and returns its length and sender. It is cancel-safe.
    fn receive<'a>(&'a self, buffer: &'a mut [u8]) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>>;

    fn send<'a>(&'a self, to: SocketAddr, datagram: &'a [u8]) -> BoxFuture<'a, io::Result<()>>;
}

/// An IPv6 socket may also carry IPv4 traffic. Callers always see plain IPv4 addresses instead of mapped
/// ones.
impl Wire for UdpSocket {
    fn receive<'a>(&'a self, buffer: &'a mut [u8]) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        async {
            let (bytes, from) = self.recv_from(buffer).await?;
            Ok((bytes, SocketAddr::new(from.ip().to_canonical(), from.port())))
        }
        .boxed()
    }

    fn send<'a>(&'a self, to: SocketAddr, datagram: &'a [u8]) -> BoxFuture<'a, io::Result<()>> {
        async move {
            let to = match (self.local_addr()?, to.ip()) {
                (SocketAddr::V6(_), IpAddr::V4(ip)) => SocketAddr::new(ip.to_ipv6_mapped().into(), to.port()),
                _ => to,
            };
            self.send_to(datagram, to).await.map(drop)
        }
        .boxed()
    }
}

/// Opens [`Sealed`] sockets over one datagram socket. Each has a new incarnation id.
pub(super) struct SealedTransport {
    pub(super) wire: Arc<dyn Wire>,
    pub(super) keys: Arc<dyn KeySource>,
}

#[async_trait]
impl Transport for SealedTransport {
    async fn open(&self, _listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        // The counters start at zero, so that Prometheus sees their first increase.
        for cause in [
            PacketRejection::Malformed,
            PacketRejection::Version(0),
            PacketRejection::Forged,
            PacketRejection::Stale,
        ] {
            refused(cause).increment(0);
        }
        Ok(Box::new(Sealed {
            wire: self.wire.clone(),
            keys: self.keys.clone(),
            // The id 0 is reserved for an unknown incarnation.
            exchange: DatagramExchange::new(IncarnationId(rand::random::<u64>().max(1))),
            began: Instant::now(),
            buffer: vec![0; READ_BYTES],
            complained: None,
        }))
    }
}

struct Sealed {
    wire: Arc<dyn Wire>,
    keys: Arc<dyn KeySource>,
    exchange: DatagramExchange,
    began: Instant,
    buffer: Vec<u8>,
    complained: Option<Instant>,
}

#[async_trait]
impl Socket for Sealed {
    /// Never fails, because an unreachable address is treated like a lost datagram.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let bytes = message.serialize_to_vec();
        let datagrams = self.exchange.send(self.began.elapsed(), &self.keys.ring(), to, &bytes);
        for datagram in datagrams {
            self.post(to, &datagram).await;
        }
        Ok(())
    }

    /// Never fails. If it is cancelled, a reply may be lost, as any datagram may be.
    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let (bytes, from) = match self.wire.receive(&mut self.buffer).await {
                Ok(received) => received,
                Err(cause) => {
                    tracing::debug!(%cause, "cannot receive a gossip datagram");
                    tokio::time::sleep(READ_AGAIN_AFTER).await;
                    continue;
                }
            };
            if let Some(message) = self.take(from, bytes).await {
                return Ok((from, message));
            }
        }
    }
}

impl Sealed {
    async fn take(&mut self, from: SocketAddr, bytes: usize) -> Option<ChitchatMessage> {
        let now = self.began.elapsed();
        match self.exchange.receive(now, &self.keys.ring(), from, &self.buffer[..bytes]) {
            Ok(Received::Message(message)) => match ChitchatMessage::deserialize(&mut &message[..]) {
                Ok(message) => return Some(message),
                Err(_) => self.refuse(from, PacketRejection::Malformed),
            },
            Ok(Received::Answer(datagram)) => self.post(from, &datagram).await,
            Ok(Received::Outdated(datagram)) => {
                self.refuse(from, PacketRejection::Stale);
                self.post(from, &datagram).await;
            }
            Ok(Received::Nothing) => {}
            Err(cause) => self.refuse(from, cause),
        }
        None
    }

    async fn post(&self, to: SocketAddr, datagram: &[u8]) {
        if let Err(cause) = self.wire.send(to, datagram).await {
            tracing::debug!(%to, %cause, "cannot send a gossip datagram");
        }
    }

    fn refuse(&mut self, from: SocketAddr, cause: PacketRejection) {
        refused(cause).increment(1);
        // Late or duplicate datagrams are normal. So is an unknown key, if a restarted node has not sent its
        // new one yet.
        let is_usual =
            cause == PacketRejection::Stale || cause == PacketRejection::Forged && !self.keys.are_shared();
        if is_usual || self.complained.is_some_and(|at| at.elapsed() < COMPLAIN_EVERY) {
            return;
        }
        self.complained = Some(Instant::now());
        tracing::warn!(%from, %cause, "ignored a gossip datagram; any others in the next minute are counted but not logged");
    }
}

fn refused(cause: PacketRejection) -> Counter {
    metrics::GOSSIP_REFUSED.counter(&[("reason", cause.as_str())])
}
