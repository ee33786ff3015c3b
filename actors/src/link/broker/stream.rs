//! One QUIC stream through a broker, as a byte stream for the peer protocol.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quinn::{RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};
use weft_core::transport::link::broker::message::DATAGRAM_BYTES_MAX;

/// The shortest time between two writes that do not fill a datagram. A writer that waits collects more to write. Many
/// small packets would each cost a message, and QUIC gives up on a stream that reordering leaves with 1,024 gaps.
const SMALL_WRITE_EVERY: Duration = Duration::from_millis(5);

/// A reliable, encrypted stream to another node. Dropping it closes it, after what was written has been delivered.
pub struct BrokerStream {
    send: SendStream,
    receive: RecvStream,
    small_write_due: Instant,
    pause: Pin<Box<Sleep>>,
}

impl BrokerStream {
    pub(super) fn new((send, receive): (SendStream, RecvStream)) -> BrokerStream {
        let now = Instant::now();
        BrokerStream { send, receive, small_write_due: now, pause: Box::pin(sleep_until(now)) }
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
            stream.small_write_due = Instant::now() + SMALL_WRITE_EVERY;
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
