//! Reads and writes the messages of the peer protocol on any byte stream, with buffering and optional
//! compression.

use std::io::ErrorKind;
use std::time::Duration;

use ::metrics::Counter;
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use weft_core::common::stop::Reason;
use weft_core::transport::link::codec::{
    CodecError, Decoder, Encoder, LinkMessage, PREAMBLE_BYTES, read_preamble,
};
use weft_core::transport::link::compression::{LinkCompressor, LinkDecompressor};
use weft_core::transport::link::handshake::HandshakeRefusal;
use weft_core::transport::link::message::{FromClient, FromServer};

use crate::timing::DEAD_AFTER;

const READ_BYTES: usize = 64 << 10;
/// Messages are buffered up to this size before they are written.
const WRITE_BYTES: usize = 256 << 10;
/// Consecutive frames share one message up to this size, because handling a message costs more than a small
/// frame does.
pub(super) const FRAMES_BYTES: usize = 64 << 10;

/// Why a connection of the peer link ended.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("the other node closed the connection")]
    Closed,
    #[error("the connection failed: {0}")]
    Io(#[from] std::io::Error),
    #[error("the other node sent nothing for {} s", .0.as_secs())]
    Silent(Duration),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Refused(#[from] HandshakeRefusal),
    /// The channel cannot start until an operator intervenes.
    #[error("{0}")]
    CannotBegin(Reason),
    /// The request cannot be served at the moment.
    #[error("{0}")]
    CannotServe(Reason),
}

/// Reads messages. [`MessageReader::next`] may be dropped at any point without losing bytes.
pub struct MessageReader<R> {
    read: R,
    buffer: BytesMut,
    decoder: Decoder,
    /// It is set once the input is compressed.
    unpacker: Option<Box<LinkDecompressor>>,
    bytes_read: u64,
    /// The other side counts as dead after this much silence.
    pub(super) dead_after: Duration,
}

impl<R: AsyncRead + Unpin> MessageReader<R> {
    /// A reader that refuses messages longer than `max_bytes`.
    pub fn new(read: R, max_bytes: u32) -> MessageReader<R> {
        let decoder = Decoder::new(max_bytes);
        MessageReader {
            read,
            buffer: BytesMut::new(),
            decoder,
            unpacker: None,
            bytes_read: 0,
            dead_after: DEAD_AFTER,
        }
    }

    /// Decompresses everything after the last message. See [`MessageWriter::set_line`].
    pub fn unpack(&mut self) {
        self.unpacker = Some(Box::default());
    }

    /// The bytes read so far, including those of an incomplete message.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    /// Changes the size limit for messages.
    pub fn set_max(&mut self, max_bytes: u32) {
        self.decoder.set_max(max_bytes);
    }

    /// Reads the client's first bytes, and returns the protocol version that they name.
    ///
    /// # Errors
    /// The stream ended or failed, or the client is not a Weft node.
    pub async fn preamble(&mut self) -> Result<u16, LinkError> {
        while self.buffer.len() < PREAMBLE_BYTES {
            self.fill().await?;
        }
        let mut bytes = [0; PREAMBLE_BYTES];
        bytes.copy_from_slice(&self.buffer.split_to(PREAMBLE_BYTES));
        Ok(read_preamble(bytes)?)
    }

    /// The next message.
    ///
    /// # Errors
    /// The stream ended or failed, or holds no message.
    pub async fn next<T: LinkMessage>(&mut self) -> Result<T, LinkError> {
        loop {
            let message = match &mut self.unpacker {
                None => self.decoder.feed(&mut self.buffer)?,
                Some(unpacker) => unpacker.feed(&mut self.decoder, &mut self.buffer)?,
            };
            if let Some(message) = message {
                return Ok(message);
            }
            self.fill().await?;
        }
    }

    /// Reads and throws away until the other side closes.
    pub async fn drain(&mut self) {
        while self.fill().await.is_ok() {
            self.buffer.clear();
        }
    }

    async fn fill(&mut self) -> Result<(), LinkError> {
        self.buffer.reserve(READ_BYTES);
        match self.read.read_buf(&mut self.buffer).await {
            Ok(0) => Err(LinkError::Closed),
            Ok(bytes) => {
                self.bytes_read += bytes as u64;
                Ok(())
            }
            // TLS reports a close without notice as an error. In this protocol, either kind of close may come
            // at any point.
            Err(cause) if cause.kind() == ErrorKind::UnexpectedEof => Err(LinkError::Closed),
            Err(cause) => Err(cause.into()),
        }
    }
}

/// Writes messages. They are buffered until [`MessageWriter::flush`].
pub struct MessageWriter<W> {
    write: W,
    out: Vec<u8>,
    encoder: Encoder,
    /// The frames that will form the next message after those in `out`.
    frames: Vec<u8>,
    line: Option<WireEncoder>,
    /// The timeout of [`MessageWriter::answer`].
    pub(super) dead_after: Duration,
}

/// Compresses the output if required, and counts its bytes.
struct WireEncoder {
    /// With `None`, the output is not compressed.
    packer: Option<LinkCompressor>,
    packed: Vec<u8>,
    before: Counter,
    after: Counter,
}

impl<W: AsyncWrite + Unpin> MessageWriter<W> {
    pub fn new(write: W) -> MessageWriter<W> {
        MessageWriter {
            write,
            out: Vec::new(),
            encoder: Encoder::default(),
            frames: Vec::new(),
            line: None,
            dead_after: DEAD_AFTER,
        }
    }

    /// Counts all later output, and compresses it if `packed` is true. The counters get the bytes before and
    /// after compression. The buffer must be empty.
    pub fn set_line(&mut self, packed: bool, before: Counter, after: Counter) {
        debug_assert!(self.out.is_empty(), "what was gathered is read as it is");
        self.line =
            Some(WireEncoder { packer: packed.then(LinkCompressor::new), packed: Vec::new(), before, after });
    }

    /// Buffers raw bytes. It is used for the preamble.
    pub fn put(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Buffers a message, and writes the buffer if it is full. Not cancel-safe.
    ///
    /// # Errors
    /// The message is too long or the stream failed.
    pub async fn queue<T: LinkMessage>(&mut self, message: &T) -> Result<(), LinkError> {
        self.end_frames()?;
        self.encoder.encode_into(message, &mut self.out)?;
        if self.out.len() >= WRITE_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Buffers a frame, in the same message as the frames just before it, and writes the buffer if it is
    /// full. Not cancel-safe.
    ///
    /// # Errors
    /// As [`MessageWriter::queue`].
    pub async fn queue_frame(&mut self, frame: &[u8]) -> Result<(), LinkError> {
        if self.frames.len() + frame.len() > FRAMES_BYTES {
            self.end_frames()?;
        }
        self.frames.extend_from_slice(frame);
        if self.out.len() + self.frames.len() >= WRITE_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Encodes the buffered frames as one message.
    fn end_frames(&mut self) -> Result<(), LinkError> {
        if self.frames.is_empty() {
            return Ok(());
        }
        let message = FromServer::Frames(std::mem::take(&mut self.frames));
        self.encoder.encode_into(&message, &mut self.out)?;
        // The allocation is reused.
        if let FromServer::Frames(mut frames) = message {
            frames.clear();
            frames.shrink_to(FRAMES_BYTES);
            self.frames = frames;
        }
        Ok(())
    }

    /// Writes the buffer. Not cancel-safe.
    ///
    /// # Errors
    /// The stream failed.
    pub async fn flush(&mut self) -> Result<(), LinkError> {
        self.end_frames()?;
        if !self.out.is_empty() {
            match &mut self.line {
                None => self.write.write_all(&self.out).await?,
                Some(line) => line.write(&self.out, &mut self.write).await?,
            }
            self.out.clear();
            self.out.shrink_to(2 * WRITE_BYTES);
            self.write.flush().await?;
        }
        Ok(())
    }

    /// Buffers a message and flushes.
    ///
    /// # Errors
    /// As [`MessageWriter::queue`].
    pub async fn send<T: LinkMessage>(&mut self, message: &T) -> Result<(), LinkError> {
        self.queue(message).await?;
        self.flush().await
    }

    /// Sends a message for which the other side is waiting, with a timeout.
    ///
    /// # Errors
    /// The message cannot be written in time, or as [`MessageWriter::queue`].
    pub async fn answer<T: LinkMessage>(&mut self, message: &T) -> Result<(), LinkError> {
        let patience = self.dead_after;
        timeout(patience, self.send(message)).await.unwrap_or(Err(LinkError::Silent(patience)))
    }

    /// Flushes, and shuts down the writing half of the stream.
    ///
    /// # Errors
    /// The stream failed.
    pub async fn finish(&mut self) -> Result<(), LinkError> {
        self.flush().await?;
        Ok(self.write.shutdown().await?)
    }
}

impl WireEncoder {
    async fn write<W: AsyncWrite + Unpin>(&mut self, plain: &[u8], write: &mut W) -> std::io::Result<()> {
        let Some(packer) = &mut self.packer else {
            self.before.increment(plain.len() as u64);
            self.after.increment(plain.len() as u64);
            return write.write_all(plain).await;
        };
        // A long message is compressed in pieces, to limit memory and to let the thread's other tasks run.
        for piece in plain.chunks(WRITE_BYTES) {
            self.packed.clear();
            packer.pack(piece, &mut self.packed);
            self.before.increment(piece.len() as u64);
            self.after.increment(self.packed.len() as u64);
            write.write_all(&self.packed).await?;
        }
        Ok(())
    }
}

/// The client's next message; an error once it has been silent for too long.
pub(super) async fn hear<R: AsyncRead + Unpin>(
    reader: &mut MessageReader<R>,
) -> Result<FromClient, LinkError> {
    let patience = reader.dead_after;
    timeout(patience, reader.next()).await.unwrap_or(Err(LinkError::Silent(patience)))
}
