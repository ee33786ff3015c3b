//! Reads and writes the packets of the MySQL protocol, for both clients and servers.
//!
//! A packet is sent in chunks. Each chunk has a four-byte header: its length in three little-endian bytes,
//! and a sequence number that counts the chunks of both sides since the last command. A chunk of the maximum
//! length is followed by another one, which may be empty.
//!
//! Source: <https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_basic_packets.html>.

use std::io;
use std::mem;

use bytes::{Buf, BytesMut};
use mysql_async::{DriverError, Error};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::WireStream;

const HEADER_BYTES: usize = 4;
const CHUNK_BYTES_MAX: usize = 0xff_ffff;
/// The protocol's own bound on a packet; binlog events come in packets larger than `max_allowed_packet`.
pub(crate) const PACKET_BYTES_MAX: usize = 1 << 30;
/// The number of bytes requested from the connection in one read.
const READ_BYTES: usize = 64 << 10;

/// The capacity that the output buffer keeps between writes.
const KEPT_BYTES: usize = 512 << 10;

/// One end of a connection.
pub(crate) struct Packets<L> {
    link: L,
    /// Number of the next chunk, whoever sends it.
    number: u8,
    /// Bytes that were received but not parsed yet.
    input: BytesMut,
    /// The received part of the current packet, if it did not arrive in one piece.
    packet: Vec<u8>,
    chunk: Option<Chunk>,
    given: ReturnedPacket,
    /// The maximum size of an incoming packet.
    bytes_max: usize,
    /// Queued and not sent yet.
    output: Vec<u8>,
}

/// Where the packet that was last returned is stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum ReturnedPacket {
    #[default]
    Nowhere,
    /// In this many bytes at the front of the input.
    Input(usize),
    Packet,
}

/// The chunk that is being read.
#[derive(Debug, Clone, Copy)]
struct Chunk {
    left: usize,
    is_last: bool,
}

impl<L: WireStream> Packets<L> {
    pub(crate) fn new(link: L) -> Packets<L> {
        Packets {
            link,
            number: 0,
            input: BytesMut::new(),
            packet: Vec::new(),
            chunk: None,
            given: ReturnedPacket::Nowhere,
            bytes_max: PACKET_BYTES_MAX,
            output: Vec::new(),
        }
    }

    /// Sets the maximum size of an incoming packet.
    pub(crate) fn up_to(self, bytes_max: usize) -> Packets<L> {
        Packets { bytes_max, ..self }
    }

    /// Continues the conversation over a wrapped connection, such as TLS.
    ///
    /// # Errors
    /// Unread input is left from before the wrapping, or `wrap` fails.
    pub(crate) async fn over<M, F>(mut self, wrap: impl FnOnce(L) -> F) -> Result<Packets<M>, Error>
    where
        M: WireStream,
        F: Future<Output = Result<M, Error>>,
    {
        self.release();
        if !self.input.is_empty() {
            return Err(DriverError::PacketOutOfOrder.into());
        }
        Ok(Packets { number: self.number, ..Packets::new(wrap(self.link).await?) })
    }

    /// Returns the next packet. This is cancel-safe, because a partly received packet stays buffered.
    ///
    /// # Errors
    /// The connection is lost, or the packet is out of order or too large.
    pub(crate) async fn read(&mut self) -> Result<&mut [u8], Error> {
        self.release();
        loop {
            match self.chunk {
                None if self.input.len() >= HEADER_BYTES => self.chunk = Some(self.begin_chunk()?),
                // Nearly all packets arrive whole, and need no copying.
                Some(Chunk { left, is_last: true }) if self.packet.is_empty() && self.input.len() >= left => {
                    (self.chunk, self.given) = (None, ReturnedPacket::Input(left));
                    return Ok(&mut self.input[..left]);
                }
                Some(Chunk { left: 0, is_last }) => {
                    self.chunk = None;
                    if is_last {
                        self.given = ReturnedPacket::Packet;
                        return Ok(&mut self.packet);
                    }
                }
                Some(Chunk { left, is_last }) if !self.input.is_empty() => {
                    let taken = left.min(self.input.len());
                    self.packet.extend_from_slice(&self.input[..taken]);
                    self.input.advance(taken);
                    self.chunk = Some(Chunk { left: left - taken, is_last });
                }
                None | Some(_) => self.fill().await?,
            }
        }
    }

    /// Reads a packet that starts a command. This is not cancel-safe.
    pub(crate) async fn read_command(&mut self) -> Result<&mut [u8], Error> {
        self.number = 0;
        self.read().await
    }

    /// Reads a single-chunk packet without reading ahead, because a client starts TLS immediately after
    /// requesting it. This is not cancel-safe.
    pub(crate) async fn read_alone(&mut self) -> Result<&[u8], Error> {
        self.release();
        self.input.resize(HEADER_BYTES, 0);
        self.link.read_exact(&mut self.input).await.map_err(broken)?;
        self.packet = vec![0; self.begin_chunk()?.left];
        self.link.read_exact(&mut self.packet).await.map_err(broken)?;
        self.given = ReturnedPacket::Packet;
        Ok(&self.packet)
    }

    /// Waits until the other end has gone; what it sends meanwhile is dropped. Cancel-safe.
    pub(crate) async fn closed(&mut self) {
        while self.link.read(&mut [0; 64]).await.is_ok_and(|bytes| bytes > 0) {}
    }

    /// Forgets the packet that was handed out last.
    fn release(&mut self) {
        match mem::take(&mut self.given) {
            ReturnedPacket::Nowhere => {}
            ReturnedPacket::Input(bytes) => self.input.advance(bytes),
            ReturnedPacket::Packet => self.packet = Vec::new(),
        }
    }

    fn begin_chunk(&mut self) -> Result<Chunk, Error> {
        let header = self.input.get_u32_le();
        let (length, number) = (header as usize & CHUNK_BYTES_MAX, (header >> 24) as u8);
        if number != self.number {
            return Err(DriverError::PacketOutOfOrder.into());
        }
        self.number = number.wrapping_add(1);
        if self.packet.len() + length > self.bytes_max {
            return Err(DriverError::PacketTooLarge.into());
        }
        Ok(Chunk { left: length, is_last: length < CHUNK_BYTES_MAX })
    }

    async fn fill(&mut self) -> Result<(), Error> {
        self.input.reserve(READ_BYTES);
        if self.link.read_buf(&mut self.input).await.map_err(broken)? == 0 {
            return Err(DriverError::ConnectionClosed.into());
        }
        Ok(())
    }

    /// Sends a packet that begins a command.
    ///
    /// # Errors
    /// The connection is lost.
    pub(crate) async fn command(&mut self, packet: &[u8]) -> Result<(), Error> {
        self.number = 0;
        self.write(packet).await
    }

    /// Sends a packet that answers the last one.
    ///
    /// # Errors
    /// The connection is lost.
    pub(crate) async fn write(&mut self, packet: &[u8]) -> Result<(), Error> {
        self.queue(packet);
        self.flush().await
    }

    /// Queues a packet for the next [`flush`](Self::flush).
    pub(crate) fn queue(&mut self, packet: &[u8]) {
        self.queue_with_head(&[], packet);
    }

    /// Queues a packet that consists of a short `head` followed by `rest`.
    pub(crate) fn queue_with_head(&mut self, mut head: &[u8], mut rest: &[u8]) {
        loop {
            let (chunk, behind) = rest.split_at(rest.len().min(CHUNK_BYTES_MAX - head.len()));
            let length = head.len() + chunk.len();
            self.output.extend_from_slice(&(length as u32 | u32::from(self.number) << 24).to_le_bytes());
            self.output.extend_from_slice(head);
            self.output.extend_from_slice(chunk);
            self.number = self.number.wrapping_add(1);
            (head, rest) = (&[], behind);
            if length < CHUNK_BYTES_MAX {
                break;
            }
        }
    }

    /// The number of queued bytes.
    pub(crate) fn queued(&self) -> usize {
        self.output.len()
    }

    /// # Errors
    /// The connection is lost.
    pub(crate) async fn flush(&mut self) -> Result<(), Error> {
        let written = self.link.write_all(&self.output).await;
        self.output.clear();
        self.output.shrink_to(KEPT_BYTES);
        written.and(self.link.flush().await).map_err(broken)
    }
}

fn broken(error: io::Error) -> Error {
    Error::Io(error.into())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use proptest::prelude::*;
    use tokio::io::duplex;

    use super::*;

    /// Sends packets, as a server does after a command.
    async fn sent(packets: &[Vec<u8>]) -> Vec<u8> {
        let (near, mut far) = duplex(1 << 30);
        let mut sender = Packets::new(near);
        for packet in packets {
            sender.write(packet).await.expect("the other end is open");
        }
        drop(sender);
        let mut bytes = Vec::new();
        far.read_to_end(&mut bytes).await.expect("the other end closed");
        bytes
    }

    #[tokio::test]
    async fn packets_around_the_greatest_chunk_come_whole() {
        let sizes = [0, 1, CHUNK_BYTES_MAX - 1, CHUNK_BYTES_MAX, CHUNK_BYTES_MAX + 1, 2 * CHUNK_BYTES_MAX];
        let packets: Vec<Vec<u8>> = sizes.iter().map(|&size| vec![7; size]).collect();
        let mut reader = Packets::new(io::Cursor::new(sent(&packets).await));
        for packet in &packets {
            assert!(reader.read().await.expect("it is whole") == *packet, "{} bytes", packet.len());
        }
        let end = reader.read().await.expect_err("nothing follows");
        assert!(matches!(end, Error::Driver(DriverError::ConnectionClosed)), "{end:?}");
    }

    #[tokio::test]
    async fn an_event_that_fills_a_chunk_with_its_head_is_followed_by_an_empty_one() {
        let (near, far) = duplex(1 << 30);
        let (mut sender, mut reader) = (Packets::new(near), Packets::new(far));
        sender.queue_with_head(&[0], &vec![7; CHUNK_BYTES_MAX - 1]);
        assert_eq!(sender.queued(), CHUNK_BYTES_MAX + 2 * HEADER_BYTES);
        sender.write(b"next").await.expect("the other end is open");
        assert_eq!(
            reader.read().await.map(|packet| (packet.len(), packet[0], packet[1])).ok(),
            Some((CHUNK_BYTES_MAX, 0, 7))
        );
        assert_eq!(reader.read().await.expect("it is whole"), b"next");
    }

    #[tokio::test]
    async fn a_packet_out_of_order_or_too_large_is_refused() {
        let mut reader = Packets::new(io::Cursor::new(b"\x01\0\0\x05x".to_vec()));
        let error = reader.read().await.expect_err("the first has number 0");
        assert!(matches!(error, Error::Driver(DriverError::PacketOutOfOrder)), "{error:?}");
        // The sender could continue such a packet for ever.
        let chunks = (0..65u8).map(|number| {
            let header = [0xff, 0xff, 0xff, number];
            tokio::io::AsyncReadExt::chain(
                io::Cursor::new(header),
                tokio::io::repeat(0).take(CHUNK_BYTES_MAX as u64),
            )
        });
        let endless = chunks.fold(
            Box::new(tokio::io::empty()) as Box<dyn tokio::io::AsyncRead + Send + Unpin>,
            |all, chunk| Box::new(tokio::io::AsyncReadExt::chain(all, chunk)),
        );
        let mut reader = Packets::new(tokio::io::join(endless, tokio::io::sink()));
        let error = reader.read().await.expect_err("it has 65 chunks of 16 MiB");
        assert!(matches!(error, Error::Driver(DriverError::PacketTooLarge)), "{error:?}");
    }

    #[tokio::test]
    async fn what_was_sent_before_tls_is_not_taken_for_what_came_over_it() {
        let mut reader = Packets::new(io::Cursor::new(sent(&[vec![1], vec![2]]).await));
        reader.read().await.expect("the greeting");
        let outcome = reader.over(async |link| Ok(link)).await;
        assert!(matches!(outcome.err(), Some(Error::Driver(DriverError::PacketOutOfOrder))));
    }

    proptest! {
        #[test]
        fn packets_come_whole_however_they_are_cut_and_whoever_gave_up_waiting(
            sizes in proptest::collection::vec(0usize..300, 0..20), cuts in proptest::collection::vec(1usize..90, 1..200),
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let packets: Vec<Vec<u8>> = sizes.iter().enumerate().map(|(i, &size)| vec![i as u8; size]).collect();
                let bytes = sent(&packets).await;
                let (near, mut far) = duplex(1 << 20);
                let mut reader = Packets::new(near);
                let (mut rest, mut read) = (&bytes[..], Vec::new());
                for cut in cuts.iter().cycle() {
                    while let Some(packet) = tokio::task::unconstrained(reader.read()).now_or_never() {
                        read.push(packet.expect("it is whole").to_vec());
                    }
                    if rest.is_empty() {
                        break;
                    }
                    let (now, later) = rest.split_at(rest.len().min(*cut));
                    far.write_all(now).await.expect("the reader is there");
                    rest = later;
                }
                assert_eq!(read, packets);
                let wait = tokio::time::timeout(Duration::ZERO, reader.read()).await;
                assert!(wait.is_err(), "nothing is left");
            });
        }
    }
}
