//! A fake OpenTelemetry collector that accepts OTLP over HTTP and keeps the spans for tests to inspect.

use std::sync::{Arc, Mutex};

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A span with the node that sent it.
#[derive(Debug, Clone)]
pub struct Received {
    pub node: String,
    pub span: Span,
}

impl Received {
    /// An attribute as text.
    pub fn fact(&self, name: &str) -> Option<String> {
        text(&self.span.attributes, name)
    }
}

fn text(attributes: &[KeyValue], name: &str) -> Option<String> {
    let value = attributes.iter().find(|one| one.key == name)?.value.clone()?.value?;
    match value {
        Value::StringValue(text) => Some(text),
        Value::IntValue(number) => Some(number.to_string()),
        other => panic!("{name} is {other:?}"),
    }
}

#[derive(Default)]
struct Seen {
    spans: Vec<Received>,
    /// Heads of the requests, in lower case.
    heads: Vec<String>,
}

impl Seen {
    fn add(&mut self, head: String, spans: Vec<Received>) {
        self.heads.push(head);
        self.spans.extend(spans);
    }
}

/// Listens on a loopback port until it is dropped.
pub struct Collector {
    pub port: u16,
    seen: Arc<Mutex<Seen>>,
    task: JoinHandle<()>,
}

impl Collector {
    /// On a free port.
    pub async fn start() -> Collector {
        Collector::at(0, "200 OK", Vec::new()).await
    }

    /// Listens on this port, and replies to every request with this status and body. Spans are kept only if
    /// the status is a success.
    pub async fn at(port: u16, status: &'static str, answer: Vec<u8>) -> Collector {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.expect("a loopback port");
        let port = listener.local_addr().expect("it is bound").port();
        let seen: Arc<Mutex<Seen>> = Arc::default();
        let shared = seen.clone();
        let task = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (seen, answer) = (shared.clone(), answer.clone());
                tokio::spawn(async move {
                    let Some((head, body)) = read(&mut stream).await else { return };
                    let spans = if status.starts_with("200") { spans(&body) } else { Vec::new() };
                    seen.lock().expect("no test panics with it").add(head, spans);
                    let head = format!(
                        "HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
                        answer.len()
                    );
                    let _ = stream.write_all(&[head.as_bytes(), &answer].concat()).await;
                });
            }
        });
        Collector { port, seen, task }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// All spans so far.
    pub fn spans(&self) -> Vec<Received> {
        self.seen.lock().expect("no test panics with it").spans.clone()
    }

    /// The heads of all requests so far, in lower case.
    pub fn heads(&self) -> Vec<String> {
        self.seen.lock().expect("no test panics with it").heads.clone()
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn read(stream: &mut TcpStream) -> Option<(String, Vec<u8>)> {
    let mut bytes = Vec::new();
    loop {
        if let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            let head = String::from_utf8_lossy(&bytes[..end]).to_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let length: usize = length.and_then(|length| length.parse().ok()).expect("the length is known");
            if bytes.len() >= end + 4 + length {
                return Some((head, bytes.split_off(end + 4)));
            }
        }
        let mut chunk = vec![0; 64 << 10];
        let read = stream.read(&mut chunk).await.ok().filter(|read| *read > 0)?;
        bytes.extend_from_slice(&chunk[..read]);
    }
}

fn spans(body: &[u8]) -> Vec<Received> {
    let request = ExportTraceServiceRequest::decode(body).expect("OTLP");
    let mut spans = Vec::new();
    for part in request.resource_spans {
        let resource = part.resource.expect("who sends");
        let node = text(&resource.attributes, "service.instance.id").expect("a node");
        let of_node = part.scope_spans.into_iter().flat_map(|scope| scope.spans);
        spans.extend(of_node.map(|span| Received { node: node.clone(), span }));
    }
    spans
}
