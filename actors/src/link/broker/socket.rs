//! The socket that QUIC sees. It wraps outgoing datagrams in broker messages, and unwraps incoming ones. QUIC knows its
//! peers by socket addresses, so each node gets a made-up one that is never used on a network.

use std::fmt;
use std::io::{self, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::sync::mpsc;
use weft_core::transport::link::broker::message::{BrokerMessage, DATAGRAMS_MAX, InvalidBrokerMessage};
use weft_core::transport::link::broker::repeats::RecentMessages;
use weft_core::transport::link::handshake::LocalIdentity;

use super::IsBrokerPeer;

/// The most messages that wait to be sent. Further ones are dropped, and QUIC sends their contents again.
const OUTGOING_MAX: usize = 1024;
/// The most datagrams that wait for QUIC. Further ones stay in the broker.
const INCOMING_MAX: usize = 1024;
/// A node's made-up address has this host, and its position in the list of nodes plus one as the port.
const HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

/// A message and its recipient.
pub(super) type OutgoingMessage = (Arc<str>, Bytes);
/// A datagram and the made-up address of its sender.
pub(super) type IncomingDatagram = (SocketAddr, Bytes);

/// The broker's ends of the socket's queues.
pub(super) struct SocketQueues {
    pub outgoing: mpsc::Receiver<OutgoingMessage>,
    pub incoming: mpsc::Sender<IncomingDatagram>,
}

pub(super) struct BrokerSocket {
    own: LocalIdentity,
    is_peer: IsBrokerPeer,
    nodes: Mutex<Vec<Arc<str>>>,
    recent: Mutex<RecentMessages>,
    outgoing: mpsc::Sender<OutgoingMessage>,
    incoming: Mutex<mpsc::Receiver<IncomingDatagram>>,
}

impl BrokerSocket {
    pub fn new(own: LocalIdentity, is_peer: IsBrokerPeer) -> (Arc<BrokerSocket>, SocketQueues) {
        let (to_broker, outgoing) = mpsc::channel(OUTGOING_MAX);
        let (incoming, from_broker) = mpsc::channel(INCOMING_MAX);
        let socket = BrokerSocket {
            own,
            is_peer,
            nodes: Mutex::default(),
            recent: Mutex::default(),
            outgoing: to_broker,
            incoming: Mutex::new(from_broker),
        };
        (Arc::new(socket), SocketQueues { outgoing, incoming })
    }

    /// Returns the made-up address of a node, and assigns one if needed. `None` if all 65,535 are taken.
    pub fn address_of(&self, node: &str) -> Option<SocketAddr> {
        let mut nodes = locked(&self.nodes);
        let index = nodes.iter().position(|known| &**known == node).unwrap_or(nodes.len());
        let port = u16::try_from(index + 1).ok()?;
        if index == nodes.len() {
            nodes.push(node.into());
        }
        Some(SocketAddr::from((HOST, port)))
    }

    pub fn node_at(&self, address: SocketAddr) -> Option<Arc<str>> {
        locked(&self.nodes).get(usize::from(address.port()).checked_sub(1)?).cloned()
    }

    /// Checks a message from the broker, and returns its datagrams.
    pub fn unpack(&self, bytes: &Bytes) -> Result<Vec<IncomingDatagram>, InvalidBrokerMessage> {
        let (message, checksum) = BrokerMessage::decode(bytes)?;
        let is_known = locked(&self.nodes).iter().any(|known| &**known == message.sender);
        let is_for_this_node = message.cluster == self.own.cluster && message.recipient == self.own.node;
        if !is_for_this_node || !(is_known || (self.is_peer)(message.sender)) {
            return Err(InvalidBrokerMessage::Foreign);
        }
        if !locked(&self.recent).is_new(checksum) {
            return Err(InvalidBrokerMessage::Repeated);
        }
        let from = self.address_of(message.sender).ok_or(InvalidBrokerMessage::Foreign)?;
        Ok(message.datagrams.iter().map(|datagram| (from, bytes.slice_ref(datagram))).collect())
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for BrokerSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerSocket").field("node", &self.own.node).finish_non_exhaustive()
    }
}

impl AsyncUdpSocket for BrokerSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if let Some(recipient) = self.node_at(transmit.destination)
            && let Ok(room) = self.outgoing.try_reserve()
        {
            let datagram_bytes = transmit.segment_size.unwrap_or(transmit.contents.len()).max(1);
            let message = BrokerMessage {
                cluster: &self.own.cluster,
                sender: &self.own.node,
                recipient: &recipient,
                datagrams: transmit.contents.chunks(datagram_bytes).collect(),
            }
            .encode();
            room.send((recipient, message.into()));
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let (mut incoming, mut received) = (locked(&self.incoming), 0);
        for (buffer, meta) in buffers.iter_mut().zip(metas) {
            let Poll::Ready(Some((addr, datagram))) = incoming.poll_recv(cx) else { break };
            let len = datagram.len().min(buffer.len());
            buffer[..len].copy_from_slice(&datagram[..len]);
            *meta = RecvMeta { addr, len, stride: len, ecn: None, dst_ip: None };
            received += 1;
        }
        if received == 0 { Poll::Pending } else { Poll::Ready(Ok(received)) }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(SocketAddr::from((HOST, 0)))
    }

    fn max_transmit_segments(&self) -> usize {
        DATAGRAMS_MAX
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
