//! Splits gossip messages into authenticated datagrams, reassembles them, and rejects replays.
//!
//! Each node draws a random incarnation number when it starts. A datagram names the incarnation that it is
//! meant for, and has a sequence number within the sender's incarnation. A node accepts each datagram once,
//! and none that was meant for an earlier incarnation. An attacker who records and holds back datagrams can
//! only deliver each of them late, once. A node that has died may then look alive until they run out, which
//! costs callers a connection attempt. No wall clock is used, so a wrong clock locks nobody out.
//!
//! To learn the incarnation at an address, a node sends a probe to it. The reply has the incarnation and the
//! address as it was dialled, because a host may reply from another address.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::key::KeyRing;
use super::packet::{BODY_BYTES_MAX, IncarnationId, Packet, PacketKind, PacketRejection};

/// The size limit of a message, which has at most 255 parts.
pub const MESSAGE_BYTES_MAX: usize = BODY_BYTES_MAX * u8::MAX as usize;
/// An address that has been silent for this long is probed again, because its node may have restarted.
const PROBE_AFTER: Duration = Duration::from_secs(1);
/// Old addresses and incarnations are evicted once this many are stored.
const REMEMBERED_MAX: usize = 4096;
/// Eviction removes the entries that have been silent for this long.
const FORGET_AFTER: Duration = Duration::from_secs(600);
/// The replay window: how many sequence numbers a message may arrive after a newer one.
const WINDOW: u64 = 64;

/// The result of receiving a datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Received {
    /// A whole message.
    Message(Vec<u8>),
    /// There is no message, and this reply must be sent back to the sender.
    Answer(Vec<u8>),
    /// The datagram was meant for an earlier incarnation. This reply tells the sender the current one.
    Outdated(Vec<u8>),
    /// No message is complete yet.
    Nothing,
}

/// One node's state for exchanging datagrams with all others. `now` is always the time since a fixed moment
/// on a monotonic clock.
#[derive(Debug)]
pub struct DatagramExchange {
    incarnation: IncarnationId,
    number: u64,
    /// The incarnation at each address, and when it was last heard from.
    at: HashMap<SocketAddr, (IncarnationId, Duration)>,
    senders: HashMap<IncarnationId, Sender>,
}

/// What has been received from one incarnation.
#[derive(Debug, Default)]
struct Sender {
    heard_at: Duration,
    newest: u64,
    /// Bit `n` is set if message `newest - n` was accepted.
    taken: u64,
    /// The message that is being reassembled. One is enough, because every gossip round sends a newer one.
    partial: Option<Partial>,
}

#[derive(Debug)]
struct Partial {
    number: u64,
    parts: Vec<Option<Vec<u8>>>,
}

impl DatagramExchange {
    /// Creates the state of a starting node. `incarnation` must never have been used before.
    pub fn new(incarnation: IncarnationId) -> DatagramExchange {
        DatagramExchange { incarnation, number: 0, at: HashMap::new(), senders: HashMap::new() }
    }

    /// Returns the datagrams that carry `message` to an address. If the incarnation at that address is
    /// unknown, it returns only a probe and the message is lost, as any datagram may be.
    pub fn send(&mut self, now: Duration, keys: &KeyRing, to: SocketAddr, message: &[u8]) -> Vec<Vec<u8>> {
        let known = self.at.get(&to).copied();
        let mut datagrams = Vec::new();
        if known.is_none_or(|(_, heard_at)| now.saturating_sub(heard_at) >= PROBE_AFTER) {
            datagrams
                .push(self.packet(PacketKind::Probe, IncarnationId(0), to.to_string().as_bytes()).seal(keys));
        }
        if let Some((incarnation, _)) = known
            && message.len() <= MESSAGE_BYTES_MAX
        {
            let parts = message.chunks(BODY_BYTES_MAX);
            let count = parts.len() as u8;
            let first = self.packet(PacketKind::Part, incarnation, &[]);
            datagrams.extend(
                (0u8..)
                    .zip(parts)
                    .map(|(part, body)| Packet { part, parts: count, body, ..first }.seal(keys)),
            );
        }
        datagrams
    }

    /// Processes a datagram from an address.
    ///
    /// # Errors
    /// The datagram is rejected, and the caller should skip it.
    pub fn receive(
        &mut self,
        now: Duration,
        keys: &KeyRing,
        from: SocketAddr,
        datagram: &[u8],
    ) -> Result<Received, PacketRejection> {
        let packet = Packet::open(datagram, keys)?;
        if packet.from == self.incarnation {
            // The addresses of this node's earlier incarnations lead back to this node.
            return Ok(Received::Nothing);
        }
        if packet.kind == PacketKind::Probe {
            return Ok(Received::Answer(
                self.packet(PacketKind::ProbeReply, packet.from, packet.body).seal(keys),
            ));
        }
        if packet.to != self.incarnation {
            return match (packet.kind, packet.part) {
                (PacketKind::Part, 0) => {
                    Ok(Received::Outdated(self.packet(PacketKind::ProbeReply, packet.from, &[]).seal(keys)))
                }
                _ => Err(PacketRejection::Stale),
            };
        }
        self.make_room(now);
        let sender = self.senders.entry(packet.from).or_default();
        sender.heard_at = now;
        let message = sender.take(&packet)?;
        self.at.insert(from, (packet.from, now));
        if packet.kind == PacketKind::Part {
            return Ok(message.map_or(Received::Nothing, Received::Message));
        }
        if let Some(dialled) = std::str::from_utf8(packet.body).ok().and_then(|text| text.parse().ok()) {
            self.at.insert(dialled, (packet.from, now));
        }
        Ok(Received::Nothing)
    }

    fn packet<'a>(&mut self, kind: PacketKind, to: IncarnationId, body: &'a [u8]) -> Packet<'a> {
        self.number += 1;
        Packet { kind, from: self.incarnation, to, number: self.number, part: 0, parts: 1, body }
    }

    fn make_room(&mut self, now: Duration) {
        let is_new = |heard_at: Duration| now.saturating_sub(heard_at) < FORGET_AFTER;
        if self.senders.len() >= REMEMBERED_MAX {
            self.senders.retain(|_, sender| is_new(sender.heard_at));
        }
        if self.at.len() >= REMEMBERED_MAX {
            self.at.retain(|_, (_, heard_at)| is_new(*heard_at));
        }
    }
}

impl Sender {
    /// Returns the message that this packet completes, if any.
    fn take(&mut self, packet: &Packet) -> Result<Option<Vec<u8>>, PacketRejection> {
        let number = packet.number;
        if number <= self.newest {
            let behind = self.newest - number;
            if behind >= WINDOW || self.taken & (1 << behind) != 0 {
                return Err(PacketRejection::Stale);
            }
        }
        let message = if packet.parts == 1 { Some(packet.body.to_vec()) } else { self.join(packet) };
        if message.is_some() {
            self.mark_taken(number);
        }
        Ok(message)
    }

    fn mark_taken(&mut self, number: u64) {
        if number > self.newest {
            self.taken = self.taken.checked_shl((number - self.newest).min(WINDOW) as u32).unwrap_or(0);
            self.newest = number;
        }
        self.taken |= 1 << (self.newest - number);
    }

    fn join(&mut self, packet: &Packet) -> Option<Vec<u8>> {
        let newer = self.partial.as_ref().is_none_or(|partial| partial.number < packet.number);
        if newer {
            self.partial =
                Some(Partial { number: packet.number, parts: vec![None; usize::from(packet.parts)] });
        }
        let partial = self.partial.as_mut().filter(|partial| partial.number == packet.number)?;
        // If the part count differs from the first part's, the sender is faulty and the message never
        // completes.
        *partial.parts.get_mut(usize::from(packet.part))? = Some(packet.body.to_vec());
        if partial.parts.iter().any(Option::is_none) {
            return None;
        }
        let parts = self.partial.take()?.parts;
        Some(parts.into_iter().flatten().flatten().collect())
    }
}
