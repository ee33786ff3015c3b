//! Tests sinks that are reached through an HTTP proxy.

use std::io::{self, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use weft_sinks::SinkOptions;
use weft_sinks::testing::{HttpRequest, RedisServer};

use crate::{Certificate, PASSWORD, assert_fails, options, publish, rows, webhook};

/// Starts a proxy that tunnels to loopback ports for the user weft. Returns its address, and the targets of its tunnels.
fn start_proxy() -> (String, Receiver<String>) {
    let (listener, (tell, targets)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let request = HttpRequest::read(&mut BufReader::new(&client)).unwrap();
            if request.header("proxy-authorization") != Some("Basic d2VmdDpzZXNhbWU=") {
                client.write_all(b"HTTP/1.1 407 Log in\r\ncontent-length: 0\r\n\r\n").unwrap();
                continue;
            }
            let port = request.target().strip_prefix("127.0.0.1:").unwrap().parse().unwrap();
            let server = TcpStream::connect(("127.0.0.1", port)).unwrap();
            tell.send(request.target().to_owned()).unwrap();
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
            }
        }
    });
    (address, targets)
}

#[tokio::test]
async fn redis_is_reached_through_a_proxy() {
    let Some(server) = RedisServer::start() else { return };
    let (proxy, targets) = start_proxy();
    let through =
        |login: &str| SinkOptions { proxy: Some(format!("http://{login}{proxy}")), ..options(&server.url()) };
    assert_fails(publish(&through(""), &rows("a", 0..1)).await, "Stopped", "check the sink's proxy");
    publish(&through(&format!("weft:{PASSWORD}@")), &rows("a", 0..3)).await.unwrap();
    assert_eq!(targets.try_recv(), Ok(format!("127.0.0.1:{}", server.port())));
    assert_eq!(server.entries("a").len(), 3);
}

#[tokio::test]
async fn a_webhook_is_reached_through_a_proxy() {
    let (certificate, (proxy, targets)) = (Certificate::new(), start_proxy());
    let (address, requests) = webhook::listen("200 OK", "", Some(certificate.serving(None).into())).await;
    let (ca, proxy) =
        (Some(certificate.made.cert.pem().into()), Some(format!("http://weft:{PASSWORD}@{proxy}")));
    publish(&SinkOptions { ca, proxy, ..options(&format!("https://{address}")) }, &rows("", 0..1))
        .await
        .unwrap();
    assert_eq!((targets.try_recv(), requests.lock().unwrap().len()), (Ok(address), 1));
}
