//! A load balancer in front of several gateways.

use std::net::Ipv4Addr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

const HEAD_BYTES_MAX: usize = 64 << 10;

/// Sends each HTTP request to the next port of 127.0.0.1 that accepts connections. It ends with the runtime.
pub struct RoundRobin {
    port: u16,
}

impl RoundRobin {
    /// Listens on a free port.
    pub async fn over(targets: Vec<u16>) -> RoundRobin {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let port = listener.local_addr().expect("it listens").port();
        let targets: Arc<[u16]> = targets.into();
        tokio::spawn(async move {
            for turn in 0.. {
                let Ok((client, _)) = listener.accept().await else { return };
                tokio::spawn(forward(client, targets.clone(), turn));
            }
        });
        RoundRobin { port }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

/// Forwards one request. The gateway is asked to close the connection afterwards, so that the client's next
/// request goes to another node.
async fn forward(mut client: TcpStream, targets: Arc<[u16]>, turn: usize) -> std::io::Result<()> {
    let mut received = Vec::new();
    let head_end = loop {
        if let Some(end) = received.windows(4).position(|bytes| bytes == b"\r\n\r\n") {
            break end + 2;
        }
        if client.read_buf(&mut received).await? == 0 || received.len() > HEAD_BYTES_MAX {
            return Ok(());
        }
    };
    let mut request = closing(&String::from_utf8_lossy(&received[..head_end])).into_bytes();
    request.extend_from_slice(&received[head_end..]);
    for port in targets.iter().cycle().skip(turn % targets.len()).take(targets.len()) {
        let Ok(mut gateway) = TcpStream::connect((Ipv4Addr::LOCALHOST, *port)).await else { continue };
        client.set_nodelay(true)?;
        gateway.set_nodelay(true)?;
        gateway.write_all(&request).await?;
        copy_bidirectional(&mut client, &mut gateway).await?;
        break;
    }
    Ok(())
}

/// Returns the head of a request with `connection: close`, unless it opens a WebSocket.
fn closing(head: &str) -> String {
    let is_header = |line: &str, name: &str| line.to_ascii_lowercase().starts_with(name);
    if head.lines().any(|line| is_header(line, "upgrade:")) {
        return head.to_owned();
    }
    let kept = head.split_inclusive('\n').filter(|line| !is_header(line, "connection:"));
    kept.chain(["connection: close\r\n"]).collect()
}
