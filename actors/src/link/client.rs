//! The client side of a connection to another node. It sends the hello, and then exchanges messages over any
//! byte stream.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf};
use weft_core::transport::link::codec::preamble;
use weft_core::transport::link::message::{FromClient, FromServer, Hello, MESSAGE_BYTES_MAX, Purpose};

use super::stream::{LinkError, MessageReader, MessageWriter};
use crate::ports::{PeerError, PeerStream};
use crate::timing::DEAD_AFTER;

/// A [`PeerStream`] over any byte stream.
pub struct Connection<S> {
    reader: MessageReader<ReadHalf<S>>,
    writer: MessageWriter<WriteHalf<S>>,
    /// Everything after the welcome is compressed.
    packed: bool,
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Connection<S> {
    /// Sends the hello. The server's reply is the first message received.
    ///
    /// # Errors
    /// The stream failed, or the hello could not be written within [`DEAD_AFTER`].
    pub async fn open(stream: S, hello: &Hello) -> Result<Connection<S>, PeerError> {
        Connection::open_delayed(stream, hello, Duration::ZERO).await
    }

    /// Like [`Connection::open`], on a path whose round trips may take `delay_max`.
    ///
    /// # Errors
    /// See [`Connection::open`].
    pub async fn open_delayed(
        stream: S,
        hello: &Hello,
        delay_max: Duration,
    ) -> Result<Connection<S>, PeerError> {
        let (read, write) = tokio::io::split(stream);
        let mut writer = MessageWriter::new(write);
        writer.dead_after = DEAD_AFTER + delay_max;
        writer.put(&preamble(hello.protocol));
        writer.answer(hello).await.map_err(unreachable)?;
        let packed = matches!(&hello.purpose, Purpose::Pull(pull) if pull.packed);
        Ok(Connection { reader: MessageReader::new(read, MESSAGE_BYTES_MAX), writer, packed })
    }
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for Connection<S> {
    fn receive(&mut self) -> BoxFuture<'_, Result<FromServer, PeerError>> {
        async move {
            let message = self.reader.next().await.map_err(unreachable)?;
            if self.packed && matches!(message, FromServer::Welcome { .. }) {
                self.reader.unpack();
                self.packed = false;
            }
            Ok(message)
        }
        .boxed()
    }

    fn send(&mut self, message: FromClient) -> BoxFuture<'_, Result<(), PeerError>> {
        async move { self.writer.answer(&message).await.map_err(unreachable) }.boxed()
    }

    fn bytes_received(&self) -> u64 {
        self.reader.bytes_read()
    }
}

fn unreachable(cause: LinkError) -> PeerError {
    PeerError::Unreachable(cause.to_string())
}
