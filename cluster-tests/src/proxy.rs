//! A TCP proxy in front of a server or node, with which tests cut, restore and redirect connections.

use std::net::Ipv4Addr;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;

/// Passes connections on to a port of 127.0.0.1 until it is cut; ends with the runtime.
pub struct Proxy {
    port: u16,
    leads_to: watch::Sender<ProxyRoute>,
}

#[derive(Debug, Clone)]
struct ProxyRoute {
    target: u16,
    whole: bool,
    source: Ipv4Addr,
    opening: Vec<u8>,
}

impl Proxy {
    /// Listens on a free port.
    pub async fn to(target: u16) -> Proxy {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let port = listener.local_addr().expect("it listens").port();
        let (leads_to, way) = watch::channel(ProxyRoute {
            target,
            whole: true,
            source: Ipv4Addr::LOCALHOST,
            opening: Vec::new(),
        });
        tokio::spawn(async move {
            while let Ok((from, _)) = listener.accept().await {
                tokio::spawn(pass(from, way.clone()));
            }
        });
        Proxy { port, leads_to }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Breaks the connections, and all that are made until it heals.
    pub fn cut(&self) {
        self.leads_to.send_modify(|way| way.whole = false);
    }

    pub fn heal(&self) {
        self.leads_to.send_modify(|way| way.whole = true);
    }

    /// Breaks the connections; new ones lead to another port.
    pub fn lead_to(&self, target: u16) {
        self.leads_to.send_modify(|way| way.target = target);
    }

    /// Breaks the connections; new ones come from another loopback address.
    pub fn come_from(&self, source: Ipv4Addr) {
        self.leads_to.send_modify(|way| way.source = source);
    }

    /// Breaks the connections; new ones have these bytes in the place of their caller's first.
    pub fn open_with(&self, opening: &[u8]) {
        self.leads_to.send_modify(|way| way.opening = opening.to_vec());
    }
}

async fn pass(mut from: TcpStream, mut way: watch::Receiver<ProxyRoute>) -> std::io::Result<()> {
    let ProxyRoute { target, whole, source, opening } = way.borrow_and_update().clone();
    if !whole {
        return Ok(());
    }
    let socket = TcpSocket::new_v4()?;
    socket.bind((source, 0).into())?;
    let mut to = socket.connect((Ipv4Addr::LOCALHOST, target).into()).await?;
    from.read_exact(&mut vec![0; opening.len()]).await?;
    to.write_all(&opening).await?;
    tokio::select! {
        // However it ended, both sides are closed.
        _ = copy_bidirectional(&mut from, &mut to) => {}
        _ = way.changed() => {}
    }
    Ok(())
}
