//! Messages over any byte stream.

use std::io::ErrorKind;
use std::time::Duration;

use ::metrics::Counter;
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use weft_core::link::codec::{CodecError, Decoder, Encoder, LinkMessage, PREAMBLE_BYTES, read_preamble};
use weft_core::link::handshake::HandshakeRefusal;
use weft_core::link::message::{FromClient, FromServer};
use weft_core::link::pack::{Packer, Unpacker};
use weft_core::stop::Reason;

use crate::pace::DEAD_AFTER;

const READ_BYTES: usize = 64 << 10;
/// Messages are gathered up to this before they are written.
const WRITE_BYTES: usize = 256 << 10;
/// Frames that follow each other go in one message up to this: each message is received, timed and answered for
/// on its own, which costs more than a small frame does.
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
    /// A channel that cannot begin until a person sees to it, in one line.
    #[error("{0}")]
    CannotBegin(Reason),
    /// A pull that cannot be served now, in one line.
    #[error("{0}")]
    CannotServe(Reason),
}

/// Reads messages. [`MessageReader::next`] may be dropped at any point without losing bytes.
pub struct MessageReader<R> {
    read: R,
    buffer: BytesMut,
    decoder: Decoder,
    /// Set once what comes is compressed.
    unpacker: Option<Box<Unpacker>>,
    bytes_read: u64,
}

impl<R: AsyncRead + Unpin> MessageReader<R> {
    /// A reader that refuses messages longer than `max_bytes`.
    pub fn new(read: R, max_bytes: u32) -> MessageReader<R> {
        let decoder = Decoder::new(max_bytes);
        MessageReader { read, buffer: BytesMut::new(), decoder, unpacker: None, bytes_read: 0 }
    }

    /// Everything behind the last message is compressed; see [`MessageWriter::set_line`].
    pub fn unpack(&mut self) {
        self.unpacker = Some(Box::default());
    }

    /// Bytes read so far, those of a message under way included.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    /// Changes the longest message.
    pub fn set_max(&mut self, max_bytes: u32) {
        self.decoder.set_max(max_bytes);
    }

    /// The protocol that the connecting side's first bytes name.
    ///
    /// # Errors
    /// The stream ended or failed, or is not one of Weft's.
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
            // TLS tells an end that was not announced from one that was. Here both may come at any point.
            Err(cause) if cause.kind() == ErrorKind::UnexpectedEof => Err(LinkError::Closed),
            Err(cause) => Err(cause.into()),
        }
    }
}

/// Writes messages, gathered until [`MessageWriter::flush`].
pub struct MessageWriter<W> {
    write: W,
    out: Vec<u8>,
    encoder: Encoder,
    /// Behind what is in `out`.
    frames: Vec<u8>,
    line: Option<WireEncoder>,
}

/// How what is written goes over the line, and how much it is.
struct WireEncoder {
    /// None: as it is.
    packer: Option<Packer>,
    packed: Vec<u8>,
    before: Counter,
    after: Counter,
}

impl<W: AsyncWrite + Unpin> MessageWriter<W> {
    pub fn new(write: W) -> MessageWriter<W> {
        MessageWriter { write, out: Vec::new(), encoder: Encoder::default(), frames: Vec::new(), line: None }
    }

    /// Counts everything that is written from now on, and compresses it if it is to go `packed`; nothing is to be
    /// gathered yet. The counters get its bytes before and after that.
    pub fn set_line(&mut self, packed: bool, before: Counter, after: Counter) {
        debug_assert!(self.out.is_empty(), "what was gathered is read as it is");
        self.line = Some(WireEncoder { packer: packed.then(Packer::new), packed: Vec::new(), before, after });
    }

    /// Gathers bytes that are no message: the preamble.
    pub fn put(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Gathers a message; writes when enough is gathered. Not to be dropped midway.
    ///
    /// # Errors
    /// The message is too long or the stream failed.
    pub async fn queue<T: LinkMessage>(&mut self, message: &T) -> Result<(), LinkError> {
        self.end_frames()?;
        self.encoder.encode_into(message, &mut self.out)?;
        if self.out.len() >= WRITE_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Gathers a frame, in one message with those right before it; writes when enough is gathered. Not to be
    /// dropped midway.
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

    /// Makes a message of the frames gathered.
    fn end_frames(&mut self) -> Result<(), LinkError> {
        if self.frames.is_empty() {
            return Ok(());
        }
        let message = FromServer::Frames(std::mem::take(&mut self.frames));
        self.encoder.encode_into(&message, &mut self.out)?;
        // Its memory is used again.
        if let FromServer::Frames(mut frames) = message {
            frames.clear();
            frames.shrink_to(FRAMES_BYTES);
            self.frames = frames;
        }
        Ok(())
    }

    /// Writes all that was gathered. Not to be dropped midway.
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

    /// Gathers a message and writes all.
    ///
    /// # Errors
    /// As [`MessageWriter::queue`].
    pub async fn send<T: LinkMessage>(&mut self, message: &T) -> Result<(), LinkError> {
        self.queue(message).await?;
        self.flush().await
    }

    /// The same for an answer, which the other side waits for.
    ///
    /// # Errors
    /// It does not take it within [`DEAD_AFTER`], or as [`MessageWriter::queue`].
    pub async fn answer<T: LinkMessage>(&mut self, message: &T) -> Result<(), LinkError> {
        timeout(DEAD_AFTER, self.send(message)).await.unwrap_or(Err(LinkError::Silent(DEAD_AFTER)))
    }

    /// Writes all and tells the other side that nothing more comes.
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
        // A long message goes out piece by piece, so that neither memory nor the thread's other tasks feel it.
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

/// The client's next message; an error once it has been silent for [`DEAD_AFTER`].
pub(super) async fn hear<R: AsyncRead + Unpin>(
    reader: &mut MessageReader<R>,
) -> Result<FromClient, LinkError> {
    timeout(DEAD_AFTER, reader.next()).await.unwrap_or(Err(LinkError::Silent(DEAD_AFTER)))
}
