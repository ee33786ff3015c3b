//! One QUIC stream through a broker, as a byte stream for the peer protocol.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quinn::{Connection, RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};
use weft_core::transport::link::broker::message::DATAGRAM_BYTES_MAX;

/// Writes that do not fill a datagram are spaced out, and a writer that waits collects more to write. Each small packet
/// costs a message, and the window counts only bytes, so a slow broker would build up a long queue of them. QUIC also
/// gives up on a stream that reordering leaves with 1,024 gaps.
const SMALL_WRITES_PER_ROUND_TRIP: u32 = 8;
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// After a quiet time, so many more small writes need not wait, such as a request after its hello.
const BURST: u32 = 2;

/// A reliable, encrypted stream to another node. Dropping it closes it, after what was written has been delivered.
pub struct BrokerStream {
    connection: Connection,
    send: SendStream,
    receive: RecvStream,
    /// When the pauses of all small writes so far will have passed.
    paid_until: Instant,
    small_write_due: Instant,
    pause: Pin<Box<Sleep>>,
}

impl BrokerStream {
    pub(super) fn new(connection: &Connection, (send, receive): (SendStream, RecvStream)) -> BrokerStream {
        let (now, connection) = (Instant::now(), connection.clone());
        BrokerStream {
            connection,
            send,
            receive,
            paid_until: now,
            small_write_due: now,
            pause: Box::pin(sleep_until(now)),
        }
    }

    fn count_small_write(&mut self) {
        let pause = (self.connection.rtt() / SMALL_WRITES_PER_ROUND_TRIP).clamp(PAUSE_MIN, PAUSE_MAX);
        let now = Instant::now();
        self.paid_until = self.paid_until.max(now) + pause;
        self.small_write_due = now + (self.paid_until - now).saturating_sub(BURST * pause);
    }
}

impl AsyncRead for BrokerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        AsyncRead::poll_read(Pin::new(&mut self.receive), cx, buffer)
    }
}

impl AsyncWrite for BrokerStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let stream = self.get_mut();
        let is_small = bytes.len() < usize::from(DATAGRAM_BYTES_MAX);
        if is_small && Instant::now() < stream.small_write_due {
            stream.pause.as_mut().reset(stream.small_write_due);
            ready!(stream.pause.as_mut().poll(cx));
        }
        let written = ready!(AsyncWrite::poll_write(Pin::new(&mut stream.send), cx, bytes));
        if is_small {
            stream.count_small_write();
        }
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        AsyncWrite::poll_flush(Pin::new(&mut self.send), cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        AsyncWrite::poll_shutdown(Pin::new(&mut self.send), cx)
    }
}
