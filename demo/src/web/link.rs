//! The network between the two sites. Each node advertises a relay instead of its own port, so all their traffic passes here.

use std::io;
use std::net::Ipv4Addr;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use weft_actors::task;

/// A link that can be cut. Its relays end with the process.
#[derive(Debug, Clone)]
pub(super) struct SiteLink(watch::Sender<bool>);

impl SiteLink {
    /// Takes the relay port and the node's own port of each site.
    pub async fn open(ports: [(u16, u16); 2]) -> io::Result<SiteLink> {
        let is_cut = watch::Sender::new(false);
        for ((relay, node), (_, other)) in [(ports[0], ports[1]), (ports[1], ports[0])] {
            let address = (Ipv4Addr::LOCALHOST, relay);
            task::spawn(relay_streams(TcpListener::bind(address).await?, node, is_cut.subscribe()));
            task::spawn(relay_gossip(UdpSocket::bind(address).await?, [node, other], is_cut.subscribe()));
        }
        Ok(SiteLink(is_cut))
    }

    pub fn is_cut(&self) -> bool {
        *self.0.borrow()
    }

    pub fn set_cut(&self, is_cut: bool) {
        self.0.send_replace(is_cut);
    }
}

async fn relay_streams(listener: TcpListener, node: u16, is_cut: watch::Receiver<bool>) {
    while let Ok((caller, _)) = listener.accept().await {
        let mut is_cut = is_cut.clone();
        task::spawn(async move {
            tokio::select! {
                biased;
                _ = is_cut.wait_for(|is_cut| *is_cut) => {}
                _ = relay_stream(caller, node) => {}
            }
        });
    }
}

async fn relay_stream(mut caller: TcpStream, node: u16) -> io::Result<()> {
    let mut called = TcpStream::connect((Ipv4Addr::LOCALHOST, node)).await?;
    caller.set_nodelay(true)?;
    called.set_nodelay(true)?;
    copy_bidirectional(&mut caller, &mut called).await.map(drop)
}

/// There are only two nodes, so a datagram from one is always meant for the other.
async fn relay_gossip(socket: UdpSocket, [node, other]: [u16; 2], is_cut: watch::Receiver<bool>) {
    let mut datagram = vec![0; usize::from(u16::MAX)];
    while let Ok((length, from)) = socket.recv_from(&mut datagram).await {
        let is_passing = !*is_cut.borrow();
        if is_passing {
            let to = if from.port() == node { other } else { node };
            // Gossip tolerates lost datagrams.
            let _ = socket.send_to(&datagram[..length], (Ipv4Addr::LOCALHOST, to)).await;
        }
    }
}
