//! A small HTTP server for tests, which replies to each request with a function.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

#[derive(Debug, Clone)]
pub struct HttpRequest {
    /// The request line and the headers.
    pub head: String,
    pub body: String,
}

impl HttpRequest {
    pub fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns `None` if the client has closed the connection.
    pub fn read(stream: &mut impl BufRead) -> Option<HttpRequest> {
        let mut request = HttpRequest { head: String::new(), body: String::new() };
        while !request.head.ends_with("\r\n\r\n") {
            stream.read_line(&mut request.head).ok().filter(|read| *read > 0)?;
        }
        let length = request.header("content-length").map_or(Some(0), |length| length.parse().ok())?;
        stream.take(length).read_to_string(&mut request.body).ok()?;
        Some(request)
    }
}

/// Listens on loopback until the process ends, and returns the address. `reply` returns a status and a body.
pub fn serve_http(reply: impl Fn(HttpRequest) -> (u16, String) + Send + Sync + 'static) -> String {
    let (listener, reply) = (TcpListener::bind("127.0.0.1:0").expect("a loopback port"), Arc::new(reply));
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let reply = reply.clone();
            thread::spawn(move || serve(&client, &*reply));
        }
    });
    address
}

fn serve(mut client: &TcpStream, reply: &dyn Fn(HttpRequest) -> (u16, String)) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    while let Some(request) = HttpRequest::read(&mut reader) {
        let (status, body) = reply(request);
        let head = format!(
            "HTTP/1.1 {status} So\r\ncontent-type: application/json\r\ncontent-length: {}",
            body.len()
        );
        client.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    }
    Ok(())
}
