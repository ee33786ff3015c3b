//! One end of a simulated TCP connection, which implements `AsyncRead` and `AsyncWrite`.

use std::io::{Error, ErrorKind, Result};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Net;

/// Bytes that a connection holds each way, as the kernel's buffers do.
const HELD_MAX: usize = 64 << 10;

/// One end of a connection. Dropping it ends both directions.
pub struct Stream {
    net: Net,
    /// Numbers of the lines.
    reads: u64,
    writes: u64,
}

impl Stream {
    pub(super) fn new(net: Net, reads: u64, writes: u64) -> Stream {
        Stream { net, reads, writes }
    }

    /// The other side learns that nothing more comes.
    fn end(&self) {
        let state = &mut *self.net.state();
        let Some(due) = state.arrival_on(self.writes) else { return };
        if let Some(line) = state.lines.get_mut(&self.writes)
            && line.sent.back().is_none_or(|(_, last)| last.is_some())
        {
            line.sent.push_back((due, None));
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.end();
        let state = &mut *self.net.state();
        if let Some(line) = state.lines.get_mut(&self.reads) {
            line.reader_gone = true;
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        let state = &mut *self.net.state();
        let Some(line) = state.lines.get_mut(&self.reads) else { return Poll::Ready(Ok(())) };
        if line.arrived.is_empty() {
            if line.ended {
                return Poll::Ready(Ok(()));
            }
            line.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = buf.remaining().min(line.arrived.len());
        buf.put_slice(&line.arrived.make_contiguous()[..count]);
        line.arrived.drain(..count);
        let writer = line.writer.take();
        writer.into_iter().for_each(|writer| writer.wake());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        let state = &mut *self.net.state();
        let due = state.arrival_on(self.writes);
        let line = state.lines.get_mut(&self.writes).filter(|line| !line.reader_gone);
        let (Some(due), Some(line)) = (due, line) else {
            return Poll::Ready(Err(Error::from(ErrorKind::BrokenPipe)));
        };
        let room = HELD_MAX.saturating_sub(line.sent_bytes + line.arrived.len());
        if room == 0 {
            line.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = room.min(bytes.len());
        line.sent.push_back((due, Some(bytes[..count].to_vec())));
        line.sent_bytes += count;
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        self.end();
        Poll::Ready(Ok(()))
    }
}
