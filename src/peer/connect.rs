//! Opens authenticated TCP connections to other nodes. This is the real implementation of the port [`Peers`].

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::timeout;
use weft_actors::link::client::Connection;
use weft_actors::ports::{PeerError, PeerStream, Peers};
use weft_core::transport::link::message::{Hello, Purpose};

use super::round_trip;
use super::security::PeerSecurity;

/// The timeout for resolving the address and connecting.
const CONNECT_MAX: Duration = Duration::from_secs(5);

/// Connects to other nodes over TCP. A node needs only one of these.
#[derive(Debug, Clone, Default)]
pub struct TcpPeers {
    security: PeerSecurity,
}

impl TcpPeers {
    /// The other nodes must authenticate as `security` requires.
    pub fn new(security: PeerSecurity) -> TcpPeers {
        TcpPeers { security }
    }
}

impl Peers for TcpPeers {
    fn connect(
        &self,
        address: String,
        mut hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        async move {
            let failed = |cause: String| PeerError::Unreachable(format!("cannot connect: {cause}"));
            let stream = timeout(CONNECT_MAX, dial(&address))
                .await
                .map_err(|_| failed(format!("no response within {} s", CONNECT_MAX.as_secs())))?
                .map_err(|cause| failed(cause.to_string()))?;
            if let Purpose::Pull(pull) = &mut hello.purpose {
                pull.packed &= !round_trip::is_short(&stream);
            }
            let stream = self.security.call(stream, &address, &hello).await?;
            Ok(Box::new(Connection::open(stream, &hello).await?) as Box<dyn PeerStream>)
        }
        .boxed()
    }
}

/// Tries the host's addresses in turn, and returns the last error if all fail.
async fn dial(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no IP address");
    for to in lookup_host(address).await? {
        match dial_one(to).await {
            Ok(stream) => return Ok(stream),
            Err(cause) => last = cause,
        }
    }
    Err(last)
}

async fn dial_one(to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // The link has its own, faster keep-alive. The kernel's keeps firewalls from dropping the connection
    // while this process is suspended.
    socket.set_keepalive(true)?;
    socket.set_nodelay(true)?;
    socket.connect(to).await
}
