//! A server that speaks the JSON protocol of Amazon SQS, and injects the faults of a [`MemoryBroker`]. A message leaves its
//! queue when it is received. The server records requests, but does not verify their signatures.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::timeout;
use weft_actors::testing::broker::{BrokerFaults, MemoryBroker};

/// A request as it arrived.
#[derive(Debug, Clone)]
pub struct SignedRequest {
    /// The names are in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

/// The running server. It has its own thread, so it keeps serving while the test waits for a program.
pub struct FaultySqs {
    /// Its queues and faults. A node is cut off by the name of its queue.
    pub broker: MemoryBroker,
    pub address: SocketAddr,
    shared: Arc<SqsState>,
    _stop: oneshot::Sender<()>,
}

struct SqsState {
    broker: MemoryBroker,
    /// The last request of each action.
    requests: Mutex<BTreeMap<String, SignedRequest>>,
}

impl FaultySqs {
    pub fn start(host: Ipv4Addr, faults: BrokerFaults) -> FaultySqs {
        let listener = std::net::TcpListener::bind((host, 0)).expect("a free port");
        listener.set_nonblocking(true).expect("a socket");
        let (address, broker) =
            (listener.local_addr().expect("it is bound"), MemoryBroker::new(rand::random(), faults));
        let shared = Arc::new(SqsState { broker: broker.clone(), requests: Mutex::default() });
        let ((stop, stopped), state) = (oneshot::channel::<()>(), shared.clone());
        std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.spawn(async move {
                let listener = TcpListener::from_std(listener).expect("a socket");
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(state.clone().serve(stream));
                }
            });
            let _ = runtime.block_on(stopped);
        });
        FaultySqs { broker, address, shared, _stop: stop }
    }

    /// The keys of its section.
    pub fn keys(&self) -> String {
        super::sqs_keys(self.address)
    }

    /// The last request of each action, such as `SendMessage`.
    pub fn last_requests(&self) -> BTreeMap<String, SignedRequest> {
        self.shared.requests.lock().expect("no panic").clone()
    }

    /// The recorded messages, decoded from base64, each with its queue.
    pub fn recorded(&self) -> Vec<(String, Vec<u8>)> {
        let decoded = |(queue, body): (String, Bytes)| (queue, STANDARD.decode(body).expect("base64"));
        self.broker.recorded().into_iter().map(decoded).collect()
    }

    /// Adds a message to a queue.
    pub fn inject(&self, queue: &str, message: &[u8]) {
        self.broker.inject(queue, STANDARD.encode(message).into());
    }
}

impl SqsState {
    /// Serves one connection. A client that is cut off gets no reply.
    async fn serve(self: Arc<Self>, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::with_capacity(128 << 10, stream);
        loop {
            let request = read_request(&mut stream).await?;
            let reply = tokio::select! {
                biased;
                reply = self.answer(request) => reply,
                // A client that has gone must not take messages with it.
                _ = stream.fill_buf() => None,
            };
            let Some(reply) = reply else { return Ok(()) };
            let head = "HTTP/1.1 200 OK\r\ncontent-type: application/x-amz-json-1.0\r\ncontent-length:";
            stream.write_all(format!("{head} {}\r\n\r\n{reply}", reply.len()).as_bytes()).await?;
        }
    }

    async fn answer(&self, request: SignedRequest) -> Option<String> {
        let key = request.headers.get("authorization")?.split_once("Credential=")?.1.split('/').next()?;
        if !self.broker.is_reachable_by(key) {
            return None;
        }
        let action = request.headers.get("x-amz-target")?.strip_prefix("AmazonSQS.")?.to_owned();
        let arguments: Value = serde_json::from_str(&request.body).ok()?;
        self.requests.lock().expect("no panic").insert(action.clone(), request);
        let queue = arguments["QueueUrl"].as_str()?.rsplit('/').next()?;
        match action.as_str() {
            "SendMessage" => self.broker.send(queue, arguments["MessageBody"].as_str()?.to_owned().into()),
            "ReceiveMessage" => {
                let wait = Duration::from_secs(arguments["WaitTimeSeconds"].as_u64()?);
                let taking = self.broker.take(queue, arguments["MaxNumberOfMessages"].as_u64()? as usize);
                let taken = timeout(wait, taking).await.unwrap_or(Some(Vec::new()))?;
                let message =
                    |body: &Bytes| json!({ "Body": String::from_utf8_lossy(body), "ReceiptHandle": "taken" });
                return Some(json!({ "Messages": Vec::from_iter(taken.iter().map(message)) }).to_string());
            }
            _ => {}
        }
        Some("{}".to_owned())
    }
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> io::Result<SignedRequest> {
    let (mut headers, mut line) = (BTreeMap::new(), String::new());
    while line != "\r\n" {
        line.clear();
        if stream.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some((name, value)) = line.split_once(": ") {
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    let length = headers.get("content-length").and_then(|length| length.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    Ok(SignedRequest { headers, body: String::from_utf8(body).map_err(io::Error::other)? })
}
