//! Reaches a broker through an HTTP proxy, with the method CONNECT. Source: RFC 9110, 9.3.6.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::error::{Broker, SinkError};
use crate::options::SinkOptions;
use crate::url::{SinkKind, SinkUrl};

const HEAD_BYTES_MAX: usize = 16 << 10;

/// Checks the URL of a proxy without connecting.
///
/// # Errors
/// The message says what is wrong with the URL, and never quotes it.
pub fn check_proxy_url(url: &str) -> Result<(), String> {
    parse(url).map(drop)
}

fn parse(url: &str) -> Result<SinkUrl, String> {
    let is_proxy = |url: &SinkUrl| url.kind == SinkKind::Webhook && !url.tls && url.path.len() <= 1;
    SinkUrl::parse(url).ok().filter(is_proxy).ok_or_else(|| "the URL is not that of an HTTP proxy".to_owned())
}

/// The sink's proxy, if it has one.
pub(crate) fn of_sink(options: &SinkOptions) -> Result<Option<SinkUrl>, SinkError> {
    let Some(url) = &options.proxy else { return Ok(None) };
    let url = parse(url).map_err(|why| SinkError::Stopped(format!("the sink's proxy is invalid: {why}")))?;
    Broker::named("the proxy", &url).require_safe_password(&url, options)?;
    Ok(Some(url))
}

/// Returns a connection that leads to `target`, which is `host:port`. The caller must apply a timeout.
pub(crate) async fn tunnel(proxy: &SinkUrl, target: &str) -> Result<TcpStream, SinkError> {
    let mut broker = Broker::named("the proxy", proxy);
    let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
    if let Some((scheme, credentials)) = proxy.authorization() {
        broker.hide(&credentials);
        request += &format!("Proxy-Authorization: {scheme} {credentials}\r\n");
    }
    request += "\r\n";
    let asking = async {
        let (host, port) = &proxy.hosts[0];
        let mut stream = TcpStream::connect((host.trim_matches(['[', ']']), *port)).await?;
        stream.write_all(request.as_bytes()).await?;
        // Bytes are read one at a time, because what follows the head belongs to the broker.
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && head.len() < HEAD_BYTES_MAX {
            head.push(stream.read_u8().await?);
        }
        Ok::<_, io::Error>((stream, head))
    };
    let (stream, head) = asking.await.map_err(|error| broker.lost(error))?;
    let head = String::from_utf8_lossy(&head);
    let first = head.lines().next().unwrap_or_default();
    let said = broker.quote(first);
    match first.split(' ').nth(1).and_then(|status| status.parse::<u16>().ok()) {
        Some(200..=299) => Ok(stream),
        Some(407) => Err(broker.stopped(format!("rejected the login ({said}): check the sink's proxy"))),
        Some(500..) => Err(broker.unreachable(format!("cannot reach {target} ({said})"))),
        _ => {
            Err(broker
                .stopped(format!("refused a connection to {target} ({said}): allow CONNECT to that port")))
        }
    }
}
