//! Compresses the changes that are sent between sites.
//!
//! Everything after the welcome message is one zstd stream, which is flushed at each write. The compression
//! window carries over between writes, because a table's rows resemble those sent before.

use std::io;

use bytes::Buf;
use zstd::stream::raw::{
    CParameter, DParameter, Decoder as Unzip, Encoder as Zip, InBuffer, Operation, OutBuffer,
};

use super::codec::{CodecError, Decoder, LinkMessage};

/// The first of zstd's fast levels. It makes frames as small as level 1 does, in two thirds of the time. The
/// network should limit the throughput, not the CPU.
const LEVEL: i32 = -1;
/// The base-2 logarithm of the compression window in bytes. The receiver rejects a larger window.
const WINDOW_LOG: u32 = 19;
/// At most this many bytes are decompressed at a time, whatever the compression ratio.
const UNPACKED_BYTES: usize = 128 << 10;

/// The sending side's state.
pub struct LinkCompressor {
    zip: Zip<'static>,
}

impl LinkCompressor {
    pub fn new() -> LinkCompressor {
        let configured = Zip::new(LEVEL).and_then(|mut zip| {
            zip.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
            Ok(LinkCompressor { zip })
        });
        configured.expect("level and window are ones that zstd has")
    }

    /// Compresses and flushes `plain`, so that the receiver can read all of it from what is appended to
    /// `out`.
    pub fn pack(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        const GROWTH: usize = 32 << 10;
        let mut input = InBuffer::around(plain);
        let mut left = 1;
        while left > 0 {
            out.reserve(GROWTH);
            let at = out.len();
            let mut output = OutBuffer::around_pos(out, at);
            left = if input.pos() < plain.len() {
                self.zip.run(&mut input, &mut output).expect("zstd packs any bytes");
                1
            } else {
                self.zip.flush(&mut output).expect("zstd packs any bytes")
            };
        }
    }
}

impl Default for LinkCompressor {
    fn default() -> LinkCompressor {
        LinkCompressor::new()
    }
}

/// The receiving side's state. It holds the window and at most [`UNPACKED_BYTES`] of unread output. However
/// much the input expands, only the current message is kept in memory.
pub struct LinkDecompressor {
    unzip: Unzip<'static>,
    plain: Vec<u8>,
    taken: usize,
    /// The last call filled `plain`, so there may be more output without further input.
    more: bool,
}

impl LinkDecompressor {
    pub fn new() -> LinkDecompressor {
        let configured = Unzip::new().and_then(|mut unzip| {
            unzip.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
            Ok(unzip)
        });
        let unzip = configured.expect("the window is one that zstd has");
        LinkDecompressor { unzip, plain: Vec::with_capacity(UNPACKED_BYTES), taken: 0, more: false }
    }

    /// Returns the next message in `packed`, or `None` if `packed` ends first.
    ///
    /// # Errors
    /// The bytes cannot be decompressed, or are not a message. Neither this value nor `decoder` can be used
    /// afterwards.
    pub fn feed<T: LinkMessage>(
        &mut self,
        decoder: &mut Decoder,
        packed: &mut impl Buf,
    ) -> Result<Option<T>, CodecError> {
        loop {
            let mut plain = &self.plain[self.taken..];
            let message = decoder.feed(&mut plain)?;
            self.taken = self.plain.len() - plain.len();
            if message.is_some() {
                return Ok(message);
            }
            if !self.more && !packed.has_remaining() {
                return Ok(None);
            }
            self.unpack(packed).map_err(|_| CodecError::NotPacked)?;
        }
    }

    /// Replaces the consumed output with the next decompressed bytes.
    fn unpack(&mut self, packed: &mut impl Buf) -> io::Result<()> {
        self.plain.clear();
        self.taken = 0;
        let mut input = InBuffer::around(packed.chunk());
        self.unzip.run(&mut input, &mut OutBuffer::around(&mut self.plain))?;
        let read = input.pos();
        packed.advance(read);
        self.more = self.plain.len() == self.plain.capacity();
        Ok(())
    }
}

impl Default for LinkDecompressor {
    fn default() -> LinkDecompressor {
        LinkDecompressor::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::link::codec::encode;
    use crate::transport::link::message::{FromServer, MESSAGE_BYTES_MAX};
    use proptest::prelude::*;

    struct PackReader(LinkDecompressor, Decoder);

    impl PackReader {
        fn new(max: u32) -> PackReader {
            PackReader(LinkDecompressor::new(), Decoder::new(max))
        }

        fn read_all(&mut self, packed: &[u8], piece: usize) -> Result<Vec<FromServer>, CodecError> {
            let mut messages = Vec::new();
            for mut part in packed.chunks(piece) {
                while let Some(message) = self.0.feed(&mut self.1, &mut part)? {
                    messages.push(message);
                }
            }
            Ok(messages)
        }
    }

    fn read_all(packed: &[u8], piece: usize, max: u32) -> Result<Vec<FromServer>, CodecError> {
        PackReader::new(max).read_all(packed, piece)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn messages_come_back_however_they_are_written_and_cut(
            sizes in proptest::collection::vec(prop_oneof![0usize..3000, 100_000usize..200_000], 1..6),
            together in 1usize..4,
            cut in 100usize..50_000,
        ) {
            let messages: Vec<FromServer> = sizes
                .iter()
                .map(|size| FromServer::Frames((0..*size).map(|at| (at * at / 7) as u8).collect()))
                .collect();
            let (mut packer, mut reader) = (LinkCompressor::new(), PackReader::new(MESSAGE_BYTES_MAX));
            for batch in messages.chunks(together) {
                let plain: Vec<u8> = batch.iter().flat_map(|message| encode(message).expect("short")).collect();
                let mut packed = Vec::new();
                packer.pack(&plain, &mut packed);
                // What was written can be read without what comes later.
                let read = reader.read_all(&packed, cut).expect("sound");
                prop_assert!(read == batch, "{} of {} messages", read.len(), batch.len());
            }
        }

        #[test]
        fn no_bytes_make_the_unpacker_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..300), flip in 0usize..200,
        ) {
            let _ = read_all(&bytes, 7, 1 << 16);
            let mut packed = Vec::new();
            LinkCompressor::new().pack(&encode(&FromServer::Status("x".repeat(500))).expect("short"), &mut packed);
            let at = flip % packed.len();
            packed[at] ^= 0x55;
            let _ = read_all(&packed, 7, 1 << 16);
        }
    }

    #[test]
    fn a_few_bytes_that_unpack_to_very_many_are_refused_by_the_length_of_the_message() {
        let (mut packer, mut bomb) = (LinkCompressor::new(), Vec::new());
        packer.pack(&(64u32 << 20).to_le_bytes(), &mut bomb);
        for _ in 0..64 {
            packer.pack(&[0; 1 << 20], &mut bomb);
        }
        assert!(bomb.len() < 64 << 10, "{}", bomb.len());
        let refused = read_all(&bomb, bomb.len(), 1 << 20);
        assert_eq!(refused, Err(CodecError::TooLong { bytes: 64 << 20, max: 1 << 20 }));
    }

    #[test]
    fn a_stream_that_wants_a_larger_window_is_refused() {
        let mut greedy = Zip::new(LEVEL).expect("a level");
        greedy.set_parameter(CParameter::WindowLog(27)).expect("a window");
        let plain = encode(&FromServer::Frames(vec![7; 100])).expect("short");
        let mut packed = Vec::with_capacity(1 << 16);
        let mut output = OutBuffer::around(&mut packed);
        greedy.run(&mut InBuffer::around(&plain), &mut output).expect("packed");
        greedy.flush(&mut output).expect("packed");
        assert_eq!(read_all(&packed, packed.len(), 1 << 20), Err(CodecError::NotPacked));
    }
}
