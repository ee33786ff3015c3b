//! Encodes and decodes one authenticated gossip datagram.
//!
//! | Bytes | Field | Meaning |
//! |---|---|---|
//! | 0 | version | 1 |
//! | 1 | kind | 0 is a probe, 1 is the reply to a probe, and 2 is part of a message. |
//! | 2..10 | from | The sender's incarnation. |
//! | 10..18 | to | The receiver's incarnation as the sender knows it, or 0 in a probe. |
//! | 18..26 | number | The message's sequence number within the sender's incarnation. |
//! | 26 | part | The index of this part of the message, from 0. |
//! | 27 | parts | The number of parts, at least 1. |
//! | 28..n-32 | body | The part. In a probe and its reply, the probed address as text. |
//! | n-32..n | seal | The HMAC-SHA256 of all preceding bytes. |
//!
//! Numbers are big-endian.

use super::key::{KeyRing, SEAL_BYTES};

const VERSION: u8 = 1;
/// Versions will never reach this number, so a higher first byte is not a gossip packet.
const VERSIONS_MAX: u8 = 32;
const HEADER_BYTES: usize = 28;
/// The size limit of a datagram. Every IPv6 path carries this size without fragmentation, which matters
/// because many firewalls drop fragments.
pub const PACKET_BYTES_MAX: usize = 1200;
/// The size limit of a datagram's body.
pub const BODY_BYTES_MAX: usize = PACKET_BYTES_MAX - HEADER_BYTES - SEAL_BYTES;

/// Identifies one run of a node process. It is a random number that is drawn at startup, and is never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IncarnationId(pub u64);

/// What a packet is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PacketKind {
    /// Asks which incarnation is at an address. It is the only packet that is not addressed to one
    /// incarnation.
    Probe,
    /// The reply to a probe, which names the incarnation.
    ProbeReply,
    /// Part of a message.
    Part,
}

/// A decoded packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet<'a> {
    pub kind: PacketKind,
    pub from: IncarnationId,
    pub to: IncarnationId,
    pub number: u64,
    pub part: u8,
    pub parts: u8,
    pub body: &'a [u8],
}

/// Why a datagram is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PacketRejection {
    #[error("the packet is not a Weft gossip packet")]
    Malformed,
    #[error(
        "the packet has format version {0}, but this release of Weft uses version {VERSION}; upgrade the \
         older node"
    )]
    Version(u8),
    #[error("the packet was signed with another key; token_file and cluster must be the same on all nodes")]
    Forged,
    #[error("the packet is a repeat, or was addressed to a node that is no longer running")]
    Stale,
}

impl PacketRejection {
    /// Returns the label for metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            PacketRejection::Malformed => "malformed",
            PacketRejection::Version(_) => "version",
            PacketRejection::Forged => "forged",
            PacketRejection::Stale => "stale",
        }
    }
}

impl<'a> Packet<'a> {
    /// Encodes the packet as a datagram, and seals it with this node's key.
    pub fn seal(&self, keys: &KeyRing) -> Vec<u8> {
        let kind = match self.kind {
            PacketKind::Probe => 0,
            PacketKind::ProbeReply => 1,
            PacketKind::Part => 2,
        };
        let mut bytes = Vec::with_capacity(HEADER_BYTES + self.body.len() + SEAL_BYTES);
        bytes.extend([VERSION, kind]);
        bytes.extend(self.from.0.to_be_bytes());
        bytes.extend(self.to.0.to_be_bytes());
        bytes.extend(self.number.to_be_bytes());
        bytes.extend([self.part, self.parts]);
        bytes.extend(self.body);
        let seal = keys.own.seal(&bytes);
        bytes.extend(seal);
        bytes
    }

    /// Decodes a datagram that was sealed with one of `keys`.
    ///
    /// # Errors
    /// The seal is invalid, or this release does not know the packet's format.
    pub fn open(datagram: &'a [u8], keys: &KeyRing) -> Result<Packet<'a>, PacketRejection> {
        match datagram.first() {
            None => return Err(PacketRejection::Malformed),
            Some(&VERSION) => {}
            // Versions start at 1, so any other first byte is not a gossip packet.
            Some(&version) if (1..VERSIONS_MAX).contains(&version) => {
                return Err(PacketRejection::Version(version));
            }
            Some(_) => return Err(PacketRejection::Malformed),
        }
        let (sealed, seal) = datagram.split_last_chunk::<SEAL_BYTES>().ok_or(PacketRejection::Malformed)?;
        let (header, body) = sealed.split_first_chunk::<HEADER_BYTES>().ok_or(PacketRejection::Malformed)?;
        if !keys.verifies(sealed, seal) {
            return Err(PacketRejection::Forged);
        }
        let kind = match header[1] {
            0 => PacketKind::Probe,
            1 => PacketKind::ProbeReply,
            2 => PacketKind::Part,
            _ => return Err(PacketRejection::Malformed),
        };
        let number_at =
            |at: usize| header[at..at + 8].iter().fold(0, |number, &byte| (number << 8) | u64::from(byte));
        let (part, parts) = (header[26], header[27]);
        if part >= parts {
            return Err(PacketRejection::Malformed);
        }
        let (from, to, number) = (IncarnationId(number_at(2)), IncarnationId(number_at(10)), number_at(18));
        Ok(Packet { kind, from, to, number, part, parts, body })
    }
}
