//! A small client of the tree's WebSocket protocol, for load and for what Firebase's SDK never does.

use std::net::Ipv4Addr;

use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Message, Utf8Bytes};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::nodes::PATIENCE;

/// One connection to the application `shop`.
pub struct TreeSocket {
    stream: WebSocketStream<TcpStream>,
    request_count: u64,
}

impl TreeSocket {
    /// Connects to a gateway's port of 127.0.0.1, and sends the token if there is one.
    pub async fn connect(port: u16, token: Option<&str>) -> TreeSocket {
        // Beyond 14,000 connections from one address, Linux takes milliseconds to find a free port for each.
        let source = Ipv4Addr::new(127, 0, 0, rand::random_range(1..=16));
        let unconnected = TcpSocket::new_v4().expect("the limit of open files is not reached");
        unconnected.bind((source, 0).into()).expect("a loopback address has a free port");
        let tcp = unconnected.connect((Ipv4Addr::LOCALHOST, port).into()).await.expect("the gateway listens");
        tcp.set_nodelay(true).expect("the socket is open");
        let url = format!("ws://127.0.0.1:{port}/.ws?v=5&ns=shop");
        let config = WebSocketConfig::default().read_buffer_size(4096).max_frame_size(None);
        let (stream, _) =
            client_async_with_config(url, tcp, Some(config)).await.expect("the gateway upgrades");
        let mut socket = TreeSocket { stream, request_count: 0 };
        assert_eq!(socket.message().await["t"], "h", "the gateway speaks first");
        if let Some(token) = token {
            let (_, reply) = socket.request("auth", json!({ "cred": token })).await;
            assert_eq!(reply["s"], "ok", "{reply}");
        }
        socket
    }

    /// Sends one text frame.
    pub async fn send(&mut self, text: &str) {
        self.stream.send(Message::text(text)).await.expect("the connection is open");
    }

    /// Returns the next text frame, or `None` when the connection has ended.
    pub async fn text(&mut self) -> Option<Utf8Bytes> {
        loop {
            match self.stream.next().await?.ok()? {
                Message::Text(text) => return Some(text),
                Message::Close(_) => return None,
                _ => {}
            }
        }
    }

    /// Returns the contents of the next message.
    pub async fn message(&mut self) -> Value {
        let text = tokio::time::timeout(PATIENCE, self.text()).await.expect("the gateway sends a message");
        let mut message: Value =
            serde_json::from_str(&text.expect("the connection is open")).expect("messages are JSON");
        message["d"].take()
    }

    /// Sends a request. Returns the pushes that arrive before the reply, and the body of the reply.
    pub async fn request(&mut self, action: &str, body: Value) -> (Vec<Value>, Value) {
        self.request_count += 1;
        let number = self.request_count;
        self.send(&json!({ "t": "d", "d": { "r": number, "a": action, "b": body } }).to_string()).await;
        let mut pushes = Vec::new();
        loop {
            let mut message = self.message().await;
            if message["r"] == number {
                return (pushes, message["b"].take());
            }
            pushes.push(message);
        }
    }

    /// Listens to the rows of a table that have this `list_id`. The listener's tag is the list plus one.
    pub async fn listen_to_list(&mut self, table: &str, list: u64) {
        let query = json!({ "i": "list_id", "sp": list, "ep": list });
        let (_, reply) = self.request("q", json!({ "p": table, "q": query, "t": list + 1 })).await;
        assert_eq!(reply["s"], "ok", "{reply}");
    }
}
