//! One datagram of gossip.
//!
//! | bytes | field | meaning |
//! |---|---|---|
//! | 0 | version | 1 |
//! | 1 | kind | 0 knock, 1 welcome, 2 part of a message |
//! | 2..10 | from | life of the sender |
//! | 10..18 | to | life of the receiver as the sender knows it; 0 in a knock |
//! | 18..26 | number | of the message; rises within the sender's life |
//! | 26 | part | which part of the message, from 0 |
//! | 27 | parts | how many there are, at least 1 |
//! | 28..n-32 | body | the part; of a knock and its welcome the address that was knocked at, as text |
//! | n-32..n | seal | HMAC-SHA256 of all before |
//!
//! Numbers are big-endian.

use super::key::{KeyRing, SEAL_BYTES};

const VERSION: u8 = 1;
/// There will never be so many versions.
const VERSIONS_MAX: u8 = 32;
const HEADER_BYTES: usize = 28;
/// Longest datagram: one that every path of IPv6 carries whole, as fragments are lost at many firewalls.
pub const PACKET_BYTES_MAX: usize = 1200;
/// Longest body.
pub const BODY_BYTES_MAX: usize = PACKET_BYTES_MAX - HEADER_BYTES - SEAL_BYTES;

/// One run of a node, by a number that it drew when it began; never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Life(pub u64);

/// What a packet is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PacketKind {
    /// "Who is there?" The only packet that is meant for whoever reads it.
    Knock,
    /// The answer: the life that is there.
    Welcome,
    /// Part of a message.
    Part,
}

/// An opened packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet<'a> {
    pub kind: PacketKind,
    pub from: Life,
    pub to: Life,
    pub number: u64,
    pub part: u8,
    pub parts: u8,
    pub body: &'a [u8],
}

/// Why a datagram is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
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

impl Refused {
    /// The label of metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Refused::Malformed => "malformed",
            Refused::Version(_) => "version",
            Refused::Forged => "forged",
            Refused::Stale => "stale",
        }
    }
}

impl<'a> Packet<'a> {
    /// The datagram.
    pub fn seal(&self, keys: &KeyRing) -> Vec<u8> {
        let kind = match self.kind {
            PacketKind::Knock => 0,
            PacketKind::Welcome => 1,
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

    /// Reads a datagram that was sealed with one of `keys`.
    ///
    /// # Errors
    /// It was not, or it is none of this release's packets.
    pub fn open(datagram: &'a [u8], keys: &KeyRing) -> Result<Packet<'a>, Refused> {
        match datagram.first() {
            None => return Err(Refused::Malformed),
            Some(&VERSION) => {}
            // Formats are counted from 1: what begins otherwise is something else.
            Some(&version) if (1..VERSIONS_MAX).contains(&version) => return Err(Refused::Version(version)),
            Some(_) => return Err(Refused::Malformed),
        }
        let (sealed, seal) = datagram.split_last_chunk::<SEAL_BYTES>().ok_or(Refused::Malformed)?;
        let (header, body) = sealed.split_first_chunk::<HEADER_BYTES>().ok_or(Refused::Malformed)?;
        if !keys.verifies(sealed, seal) {
            return Err(Refused::Forged);
        }
        let kind = match header[1] {
            0 => PacketKind::Knock,
            1 => PacketKind::Welcome,
            2 => PacketKind::Part,
            _ => return Err(Refused::Malformed),
        };
        let number_at =
            |at: usize| header[at..at + 8].iter().fold(0, |number, &byte| (number << 8) | u64::from(byte));
        let (part, parts) = (header[26], header[27]);
        if part >= parts {
            return Err(Refused::Malformed);
        }
        let (from, to, number) = (Life(number_at(2)), Life(number_at(10)), number_at(18));
        Ok(Packet { kind, from, to, number, part, parts, body })
    }
}
