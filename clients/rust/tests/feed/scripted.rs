//! Fake nodes on loopback that respond from a script, and helpers that build their feed lines.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};
use weft_client::{Error, Feed, Transaction};

pub const HEAD: &str =
    "HTTP/1.1 200 OK\r\nContent-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n\r\n";
pub const DEADLINE: Duration = Duration::from_secs(60);
/// A silence limit that detects a silent node, but tolerates a healthy one on a busy machine.
pub const SILENCE_MS: u64 = 5_000;
pub const SILENCE: Duration = Duration::from_millis(SILENCE_MS);

#[derive(Clone, Debug)]
pub enum Step {
    Send(Vec<u8>),
    PauseMs(u64),
    Silence,
}

/// One response. The connection is closed after its last step.
#[derive(Clone, Debug, Default)]
pub struct Script(Vec<Step>);

impl Script {
    pub fn then(mut self, step: Step) -> Self {
        self.0.push(step);
        self
    }

    pub fn raw(self, bytes: impl Into<Vec<u8>>) -> Self {
        self.then(Step::Send(bytes.into()))
    }

    pub fn chunk(self, bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        self.raw([format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat())
    }

    async fn play(self, mut socket: TcpStream) {
        for step in self.0 {
            match step {
                // A client may leave when it likes.
                Step::Send(bytes) => drop(socket.write_all(&bytes).await),
                Step::PauseMs(ms) => sleep(Duration::from_millis(ms)).await,
                Step::Silence => std::future::pending().await,
            }
        }
    }
}

pub fn stream(lines: &[String]) -> Script {
    Script::default().raw(HEAD).chunk(lines.concat())
}

pub fn problem(status: u16, headers: &str) -> Script {
    let body = line(json!({"status": status, "detail": format!("because of {status}"), "position": "p7"}));
    Script::default()
        .raw(format!("HTTP/1.1 {status} No\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len()))
}

pub fn line(fields: Value) -> String {
    format!("{fields}\n")
}

pub fn position(at: &str) -> String {
    line(json!({"status": "POSITION", "position": at}))
}

pub fn end(at: &str) -> String {
    line(json!({"status": "END", "position": at}))
}

pub fn error(code: u16) -> String {
    line(json!({"status": "ERROR", "code": code, "detail": format!("because of {code}"), "position": "p7"}))
}

pub fn insert(id: u64) -> String {
    let source = json!({"db": "shop", "table": "t"});
    line(
        json!({"op": "c", "key": {"id": id}, "before": null, "after": {"id": id, "v": "线"}, "source": source}),
    )
}

pub struct Node {
    pub url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Node {
    pub async fn start(answers: impl Into<Vec<Script>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node =
            Self { url: format!("http://{}", listener.local_addr().unwrap()), requests: Arc::default() };
        let (requests, mut answers) = (node.requests.clone(), answers.into().into_iter());
        tokio::spawn(async move {
            loop {
                let (mut socket, mut request) =
                    (BufReader::new(listener.accept().await.unwrap().0), String::new());
                while socket.read_line(&mut request).await.unwrap() > 2 {}
                requests.lock().unwrap().push(request);
                // A client that asks too often is stopped, so that its test fails and does not hang.
                tokio::spawn(answers.next().unwrap_or_else(|| problem(400, "")).play(socket.into_inner()));
            }
        });
        node
    }

    pub fn feed(&self) -> Feed {
        Feed::new([&self.url], "orders")
    }

    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    pub fn afters(&self) -> Vec<String> {
        let after = |request: &String| Some(request.split_once("after=")?.1.split_once(' ')?.0.to_owned());
        self.requests().iter().filter_map(after).collect()
    }
}

/// Returns the URL of a port that refuses connections, and the socket that reserves the port.
pub fn dead_node() -> (String, TcpSocket) {
    let held = TcpSocket::new_v4().unwrap();
    held.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (format!("http://{}", held.local_addr().unwrap()), held)
}

pub async fn next(feed: &mut Feed) -> Result<Transaction, Error> {
    timeout(DEADLINE, feed.next()).await.expect("neither a transaction nor an error came")
}

/// Such as `p1[1, 2]`: the position, and the ids of the rows.
pub fn summary(transaction: &Transaction) -> String {
    let ids: Vec<u64> =
        transaction.changes.iter().map(|c| c.key().unwrap()["id"].as_u64().unwrap()).collect();
    format!("{}{ids:?}", transaction.position)
}

pub async fn told(feed: &mut Feed, count: usize) -> Vec<String> {
    let mut seen = Vec::new();
    for _ in 0..count {
        seen.push(summary(&next(feed).await.unwrap()));
    }
    seen
}

/// The error that ends a feed which has no rows.
pub async fn failure(feed: &mut Feed) -> Error {
    loop {
        match next(feed).await {
            Ok(transaction) => assert_eq!(transaction.changes, []),
            Err(error) => return error,
        }
    }
}
