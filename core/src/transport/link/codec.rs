//! Encodes and decodes the bytes of the peer protocol between nodes: a preamble, followed by length-prefixed
//! messages.
//!
//! The connecting node first sends eight bytes. Their layout is the same in all protocol versions, so that a
//! node can report the version of a peer that it does not understand.
//!
//! | Bytes | Meaning |
//! |---|---|
//! | 0..4 | `WEFT` |
//! | 4..6 | The protocol version, little-endian. |
//! | 6 | 1 if token [authentication](super::proof) and then another preamble follow, and otherwise 0. |
//! | 7 | Zero. |
//!
//! Messages then follow in both directions:
//!
//! | Bytes | Meaning |
//! |---|---|
//! | 0..4 | The length `n` of the archive, little-endian. |
//! | 4..4+n | The message as an rkyv archive. |

use bytes::Buf;
use rkyv::rancor::Error as Rancor;
use rkyv::util::AlignedVec;

use super::message::{FromClient, FromServer, Hello, MESSAGE_BYTES_MAX};

/// Length of the preamble in bytes.
pub const PREAMBLE_BYTES: usize = 8;
/// The first bytes of a connection, and of each reply during authentication.
pub const MAGIC: [u8; 4] = *b"WEFT";
const LENGTH_BYTES: usize = 4;
/// A buffer that has grown beyond this size for one long message is freed afterwards.
const REUSED_BYTES_MAX: usize = 1 << 20;

/// A message cannot be encoded or decoded. The connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("a message of {bytes} bytes exceeds the limit of {max}")]
    TooLong { bytes: u64, max: u32 },
    #[error("received {bytes} bytes that are not a valid message of Weft's peer protocol")]
    NotAMessage { bytes: usize },
    #[error("the other end of the connection does not use Weft's peer protocol")]
    NotWeft,
    /// The peer wants to authenticate with a token, but this node has none.
    #[error(transparent)]
    Token(#[from] TokensDiffer),
    #[error("the data received from the other node cannot be decompressed")]
    NotPacked,
}

/// The first bytes of a connection.
pub fn preamble(protocol: u16) -> [u8; PREAMBLE_BYTES] {
    let mut bytes = [0; PREAMBLE_BYTES];
    bytes[..4].copy_from_slice(&MAGIC);
    bytes[4..6].copy_from_slice(&protocol.to_le_bytes());
    bytes
}

/// Returns the protocol version of the connecting node.
///
/// # Errors
/// Returns [`CodecError::NotWeft`] if the bytes are not a preamble, and [`CodecError::Token`] if
/// authentication follows, which must not be read as messages. The last byte is ignored.
pub fn read_preamble(bytes: [u8; PREAMBLE_BYTES]) -> Result<u16, CodecError> {
    if bytes[..4] != MAGIC {
        return Err(CodecError::NotWeft);
    }
    if bytes[6] != 0 {
        return Err(TokensDiffer.into());
    }
    Ok(u16::from_le_bytes([bytes[4], bytes[5]]))
}

/// A message of the peer protocol. There is no blanket implementation, because rkyv's loops over bytes would
/// then be compiled in the crate that owns the socket, which is hardly optimised.
pub trait LinkMessage: Sized {
    /// Serializes the message into an empty buffer.
    fn write(&self, archive: AlignedVec) -> AlignedVec;
    fn read(archive: &AlignedVec) -> Option<Self>;
}

macro_rules! link_messages {
    ($($message:ty),*) => {
        $(impl LinkMessage for $message {
            fn write(&self, archive: AlignedVec) -> AlignedVec {
                rkyv::api::high::to_bytes_in::<_, Rancor>(self, archive)
                    .expect("serializing into memory fails only without memory")
            }

            fn read(archive: &AlignedVec) -> Option<Self> {
                rkyv::from_bytes::<Self, Rancor>(archive).ok()
            }
        })*
    };
}

link_messages!(Hello, FromClient, FromServer);

/// Encodes messages, and reuses its buffer.
#[derive(Debug, Default)]
pub struct Encoder {
    /// This is separate from the output buffer, because an rkyv archive must start at an aligned address.
    archive: AlignedVec,
}

impl Encoder {
    /// Appends the message's length and the message to `out`, which is unchanged after an error.
    ///
    /// # Errors
    /// [`CodecError::TooLong`] if the archive is longer than [`MESSAGE_BYTES_MAX`].
    pub fn encode_into<T: LinkMessage>(&mut self, message: &T, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let mut archive = std::mem::take(&mut self.archive);
        archive.clear();
        let archive = message.write(archive);
        let length = u32::try_from(archive.len())
            .ok()
            .filter(|length| *length <= MESSAGE_BYTES_MAX)
            .ok_or(CodecError::TooLong { bytes: archive.len() as u64, max: MESSAGE_BYTES_MAX })?;
        out.reserve(LENGTH_BYTES + archive.len());
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&archive);
        if archive.capacity() <= REUSED_BYTES_MAX {
            self.archive = archive;
        }
        Ok(())
    }
}

/// Returns the message with its length prefix.
///
/// # Errors
/// See [`Encoder::encode_into`].
pub fn encode<T: LinkMessage>(message: &T) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::new();
    Encoder::default().encode_into(message, &mut out)?;
    Ok(out)
}

/// Reassembles messages from the pieces that a stream delivers.
///
/// It buffers at most one message, and only the bytes of it that have arrived. A length prefix never causes
/// memory to be reserved.
#[derive(Debug)]
pub struct Decoder {
    length: [u8; LENGTH_BYTES],
    length_have: usize,
    archive: AlignedVec,
    max: u32,
}

impl Decoder {
    /// Creates a decoder that rejects messages longer than `max_bytes`, which is capped at
    /// [`MESSAGE_BYTES_MAX`].
    pub fn new(max_bytes: u32) -> Decoder {
        Decoder {
            length: [0; LENGTH_BYTES],
            length_have: 0,
            archive: AlignedVec::new(),
            max: max_bytes.min(MESSAGE_BYTES_MAX),
        }
    }

    /// Changes the size limit, starting with the next message.
    pub fn set_max(&mut self, max_bytes: u32) {
        self.max = max_bytes.min(MESSAGE_BYTES_MAX);
    }

    /// Whether a message has begun and is not whole yet.
    pub fn is_midway(&self) -> bool {
        self.length_have > 0
    }

    /// Consumes `input` up to the end of the current message, and returns that message. Returns `None` if
    /// `input` ends first.
    ///
    /// # Errors
    /// The length or the archive is invalid. The decoder cannot be used afterwards.
    pub fn feed<T: LinkMessage>(&mut self, input: &mut impl Buf) -> Result<Option<T>, CodecError> {
        while self.length_have < LENGTH_BYTES {
            if !input.has_remaining() {
                return Ok(None);
            }
            self.length[self.length_have] = input.get_u8();
            self.length_have += 1;
        }
        let length = u32::from_le_bytes(self.length);
        if length > self.max {
            return Err(CodecError::TooLong { bytes: u64::from(length), max: self.max });
        }
        let length = length as usize;
        while self.archive.len() < length && input.has_remaining() {
            let chunk = input.chunk();
            let take = chunk.len().min(length - self.archive.len());
            self.archive.extend_from_slice(&chunk[..take]);
            input.advance(take);
        }
        if self.archive.len() < length {
            return Ok(None);
        }
        let message = T::read(&self.archive).ok_or(CodecError::NotAMessage { bytes: length });
        self.length_have = 0;
        self.archive.clear();
        if self.archive.capacity() > REUSED_BYTES_MAX {
            self.archive = AlignedVec::new();
        }
        message.map(Some)
    }
}

/// Authentication failed. The error has no details, because the peer is not authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the tokens differ: check token_file on both nodes")]
pub struct TokensDiffer;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::capture::buffer::row_filter::RowFilter;
    use crate::common::instance::InstanceId;
    use crate::common::scn::Scn;
    use crate::common::tables::TableFilter;
    use crate::common::time::Micros;
    use crate::transport::link::message::{PROTOCOL, Pull, Purpose};
    use proptest::prelude::*;

    fn any_message() -> impl Strategy<Value = FromServer> {
        prop_oneof![
            (any::<u16>(), ".{0,20}").prop_map(|(protocol, node)| FromServer::Welcome { protocol, node }),
            (".{0,40}", any::<bool>()).prop_map(|(reason, retry)| FromServer::Refused { reason, retry }),
            proptest::collection::vec(any::<u8>(), 0..3000).prop_map(FromServer::Frames),
            (any::<u32>(), any::<u64>()).prop_map(|(pos, time)| FromServer::Progress {
                scn: Scn { epoch: 1, log_index: 2, log_pos: u64::from(pos), row: 0 },
                source_time: Micros(time),
                sent_at: Micros(time / 2),
                behind_bytes: time / 3,
            }),
            ".{0,100}".prop_map(FromServer::Status),
            proptest::collection::vec(any::<u8>(), 0..100).prop_map(FromServer::Answer),
            any::<u64>().prop_map(|time| FromServer::Floor {
                scn: Scn { epoch: 1, log_index: 2, log_pos: time / 3, row: 0 },
                floor: Micros(time),
            }),
        ]
    }

    fn feed_all(decoder: &mut Decoder, pieces: &[&[u8]]) -> Result<Vec<FromServer>, CodecError> {
        let mut messages = Vec::new();
        for piece in pieces {
            let mut input = *piece;
            while let Some(message) = decoder.feed(&mut input)? {
                messages.push(message);
            }
            assert!(input.is_empty());
        }
        Ok(messages)
    }

    proptest! {
        #[test]
        fn messages_come_back_however_the_stream_is_cut(
            messages in proptest::collection::vec(any_message(), 0..6),
            cut in 1usize..700,
        ) {
            let (mut encoder, mut bytes) = (Encoder::default(), Vec::new());
            for message in &messages {
                encoder.encode_into(message, &mut bytes).unwrap();
            }
            let pieces: Vec<&[u8]> = bytes.chunks(cut).collect();
            let mut decoder = Decoder::new(MESSAGE_BYTES_MAX);
            prop_assert_eq!(feed_all(&mut decoder, &pieces).unwrap(), messages);
            prop_assert!(!decoder.is_midway());
        }

        #[test]
        fn no_bytes_make_the_decoder_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..300),
            honest_length in any::<bool>(),
        ) {
            let mut stream = Vec::new();
            if honest_length {
                stream.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
            }
            stream.extend_from_slice(&bytes);
            let mut server = &stream[..];
            let _ = Decoder::new(1 << 16).feed::<FromServer>(&mut server);
            let mut client = &stream[..];
            let _ = Decoder::new(1 << 16).feed::<FromClient>(&mut client);
            let mut hello = &stream[..];
            let _ = Decoder::new(1 << 16).feed::<Hello>(&mut hello);
        }

        #[test]
        fn a_flipped_byte_gives_a_message_or_an_error_but_no_panic(
            message in any_message(), at in any::<prop::sample::Index>(), flip in 1u8..,
        ) {
            let mut bytes = encode(&message).unwrap();
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            let mut input = &bytes[..];
            let _ = Decoder::new(1 << 16).feed::<FromServer>(&mut input);
        }
    }

    #[test]
    fn an_announced_length_reserves_nothing() {
        let mut decoder = Decoder::new(MESSAGE_BYTES_MAX);
        let mut bytes = MESSAGE_BYTES_MAX.to_le_bytes().to_vec();
        bytes.extend_from_slice(&[0; 100]);
        assert_eq!(decoder.feed::<FromServer>(&mut &bytes[..]), Ok(None));
        assert!(decoder.archive.capacity() < 4096, "{}", decoder.archive.capacity());
        assert!(decoder.is_midway());
    }

    #[test]
    fn a_length_over_the_limit_is_refused_before_its_bytes_come() {
        let mut decoder = Decoder::new(100);
        let refused = decoder.feed::<Hello>(&mut &101u32.to_le_bytes()[..]);
        assert_eq!(refused, Err(CodecError::TooLong { bytes: 101, max: 100 }));
    }

    #[test]
    fn a_hello_comes_back_and_the_preamble_names_the_protocol() {
        let pull = Pull {
            source: "sh.main".into(),
            channel: "orders".into(),
            filter: RowFilter {
                tables: TableFilter::new(["shop.*", "!shop.audit_*"]),
                target: InstanceId(7),
                direct: vec![(InstanceId(9), TableFilter::new(["*"]))],
            },
            after: Some(Scn::of_transaction(1, 2, 3)),
            renews_to: Some(Scn::of_transaction(1, 2, 9)),
            credit_bytes: 1 << 20,
            packed: true,
        };
        let hello = Hello {
            protocol: PROTOCOL,
            cluster: "shop".into(),
            node: "bj-1".into(),
            purpose: Purpose::Pull(pull),
        };
        let bytes = encode(&hello).unwrap();
        assert_eq!(Decoder::new(4096).feed(&mut &bytes[..]), Ok(Some(hello)));
        assert_eq!(read_preamble(preamble(PROTOCOL)), Ok(PROTOCOL));
        assert_eq!(read_preamble(*b"GET / HT"), Err(CodecError::NotWeft));
    }
}
