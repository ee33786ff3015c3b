//! The format of a broker message. Numbers are little-endian.
//!
//! | Offset | Contents |
//! |---|---|
//! | 0 | The version, which is 1. |
//! | 1..9 | The XXH3 checksum of all later bytes. |
//! | 9 | The names of the cluster, the sender and the recipient. Each is a length byte and 1 to 64 bytes of text. |
//! | Then | One to three QUIC datagrams. Each is a length of two bytes and 1 to 16,000 bytes. |
//!
//! The checksum only detects damage. QUIC encrypts and authenticates the datagrams, and nothing else is trusted.

use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

const VERSION: u8 = 1;
const BODY_OFFSET: usize = 9;
const NAME_BYTES_MAX: usize = 64;
/// The size limit of a datagram.
pub const DATAGRAM_BYTES_MAX: u16 = 16_000;
/// The most datagrams in one message.
pub const DATAGRAMS_MAX: usize = 3;
/// No message is larger. In base64, it fits the 64 KiB for which Amazon SQS charges one request.
pub const BROKER_MESSAGE_BYTES_MAX: usize = 48 << 10;

/// Why a received message is discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBrokerMessage {
    #[error("it is damaged, or was not written by Weft")]
    Corrupt,
    #[error("it belongs to another cluster or node, or its sender is unknown")]
    Foreign,
    #[error("it was received before")]
    Repeated,
}

impl InvalidBrokerMessage {
    pub const ALL: [InvalidBrokerMessage; 3] =
        [InvalidBrokerMessage::Corrupt, InvalidBrokerMessage::Foreign, InvalidBrokerMessage::Repeated];

    /// The value of the metric's label `reason`.
    pub const fn label(self) -> &'static str {
        match self {
            InvalidBrokerMessage::Corrupt => "corrupt",
            InvalidBrokerMessage::Foreign => "foreign",
            InvalidBrokerMessage::Repeated => "repeated",
        }
    }
}

/// One message from a node to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerMessage<'a> {
    pub cluster: &'a str,
    pub sender: &'a str,
    pub recipient: &'a str,
    pub datagrams: SmallVec<[&'a [u8]; DATAGRAMS_MAX]>,
}

impl<'a> BrokerMessage<'a> {
    /// # Panics
    /// A name or a datagram is too long for its length field. The configuration and the settings of QUIC prevent that.
    pub fn encode(&self) -> Vec<u8> {
        let names = [self.cluster, self.sender, self.recipient];
        let bytes = names.iter().map(|name| 1 + name.len()).sum::<usize>()
            + self.datagrams.iter().map(|datagram| 2 + datagram.len()).sum::<usize>();
        let mut out = Vec::with_capacity(BODY_OFFSET + bytes);
        out.resize(BODY_OFFSET, 0);
        for name in names {
            out.push(u8::try_from(name.len()).expect("names have at most 64 bytes"));
            out.extend_from_slice(name.as_bytes());
        }
        for datagram in &self.datagrams {
            let length = u16::try_from(datagram.len()).expect("datagrams have at most 16,000 bytes");
            out.extend_from_slice(&length.to_le_bytes());
            out.extend_from_slice(datagram);
        }
        seal(&mut out);
        out
    }

    /// Returns the message and its checksum.
    ///
    /// # Errors
    /// [`InvalidBrokerMessage::Corrupt`], also for an unknown version.
    pub fn decode(bytes: &'a [u8]) -> Result<(BrokerMessage<'a>, u64), InvalidBrokerMessage> {
        BrokerMessage::read(bytes).ok_or(InvalidBrokerMessage::Corrupt)
    }

    fn read(bytes: &'a [u8]) -> Option<(BrokerMessage<'a>, u64)> {
        let (version, rest) = bytes.split_first()?;
        let (checksum, mut rest) = rest.split_first_chunk::<8>()?;
        let checksum = u64::from_le_bytes(*checksum);
        if *version != VERSION || bytes.len() > BROKER_MESSAGE_BYTES_MAX || checksum != xxh3_64(rest) {
            return None;
        }
        let (cluster, sender, recipient) = (name(&mut rest)?, name(&mut rest)?, name(&mut rest)?);
        let mut datagrams = SmallVec::new();
        while datagrams.len() < DATAGRAMS_MAX {
            datagrams.push(datagram(&mut rest)?);
            if rest.is_empty() {
                return Some((BrokerMessage { cluster, sender, recipient, datagrams }, checksum));
            }
        }
        None
    }
}

/// Writes the version and the checksum into the first nine bytes of a message.
pub fn seal(message: &mut [u8]) {
    let checksum = xxh3_64(&message[BODY_OFFSET..]);
    message[0] = VERSION;
    message[1..BODY_OFFSET].copy_from_slice(&checksum.to_le_bytes());
}

fn name<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let (length, after) = rest.split_first()?;
    let (name, after) = after.split_at_checked(usize::from(*length))?;
    *rest = after;
    str::from_utf8(name).ok().filter(|name| (1..=NAME_BYTES_MAX).contains(&name.len()))
}

fn datagram<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk::<2>()?;
    let length = u16::from_le_bytes(*length);
    let (datagram, after) = after.split_at_checked(usize::from(length))?;
    *rest = after;
    (1..=DATAGRAM_BYTES_MAX).contains(&length).then_some(datagram)
}
