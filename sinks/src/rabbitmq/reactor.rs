//! Lets lapin, the AMQP client, use a connection that `socket` has opened.
//!
//! lapin accepts only the stream type that its reactor names, and its own TLS support would add a dozen
//! crates for client certificates in PKCS #12.

use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use async_rs::traits::Reactor;
use async_rs::util::RuntimeParts;
use async_rs::{Runtime, Tokio};
use futures::{AsyncRead, AsyncWrite, Stream};
use lapin::uri::AMQPUri;
use lapin::{AsyncTcpStream, Connection, ConnectionProperties};
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

use crate::socket::Socket;

/// Logs in over `socket`.
pub(crate) async fn log_in(
    socket: Box<dyn Socket>,
    login: AMQPUri,
    properties: ConnectionProperties,
) -> lapin::Result<Connection> {
    let runtime = Runtime::new(RuntimeParts::new(Tokio::current(), TimersOnly(Tokio::current())));
    let socket = Mutex::new(Some(socket));
    let hand_over = async move |_, _| {
        let socket = socket.lock().expect("nothing panics with the lock").take();
        Ok(AsyncTcpStream::Plain(socket.ok_or(io::Error::from(io::ErrorKind::ConnectionAborted))?.compat()))
    };
    Connection::connector(login, runtime, hand_over, properties).await
}

#[derive(Debug, Clone)]
struct TimersOnly(Tokio);

impl Reactor for TimersOnly {
    type TcpStream = Compat<Box<dyn Socket>>;
    type Sleep = tokio::time::Sleep;

    fn sleep(&self, time: Duration) -> Self::Sleep {
        self.0.sleep(time)
    }

    fn interval(&self, period: Duration) -> impl Stream<Item = Instant> + Send + 'static {
        self.0.interval(period)
    }

    fn register<H>(&self, _: H) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Self::TcpStream, _>(io::ErrorKind::Unsupported.into())
    }

    fn tcp_connect_addr(
        &self,
        _: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::TcpStream>> + Send + 'static {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }
}
