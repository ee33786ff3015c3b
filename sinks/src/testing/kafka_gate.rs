//! A proxy in front of librdkafka's mock cluster that adds what the mock lacks: TLS, SASL, the creation of topics and the
//! permissions on them. Source: "Kafka protocol guide".

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::{Buf, BufMut};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::kafka::MockKafka;
use super::sasl::SaslExchange;

const METADATA: i16 = 3;
const FIND_COORDINATOR: i16 = 10;
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;
const CREATE_TOPICS: i16 = 19;
const SASL_AUTHENTICATE: i16 = 36;
/// The newest versions that the proxy offers of the requests that it reads. Later ones have another encoding.
const OFFERED: [(i16, i16); 4] =
    [(METADATA, 8), (SASL_HANDSHAKE, 1), (CREATE_TOPICS, 4), (SASL_AUTHENTICATE, 0)];
const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
const INVALID_REPLICATION_FACTOR: i16 = 38;
const SASL_AUTHENTICATION_FAILED: i16 = 58;
const MAY_DESCRIBE: i32 = 1 << 8;
const MAY_WRITE: i32 = 1 << 4;

#[derive(Default)]
pub struct GateOptions {
    pub tls: Option<Arc<ServerConfig>>,
    /// The mechanism as Kafka spells it, the user and the password.
    pub login: Option<[&'static str; 3]>,
    /// The proxy says that the user may not write to any topic.
    pub is_read_only: bool,
}

/// A topic that a client has created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    pub name: String,
    pub partitions: i32,
    pub replicas: i16,
    /// Each as `key=value`.
    pub settings: Vec<String>,
}

/// It listens on one loopback port for each broker, until the process ends.
pub struct KafkaGate {
    kafka: MockKafka,
    options: GateOptions,
    /// The port of each broker, and the proxy's port for it.
    ports: Vec<(u16, u16)>,
    created: Mutex<Vec<CreatedTopic>>,
}

impl KafkaGate {
    pub fn start(kafka: &MockKafka, options: GateOptions) -> Arc<KafkaGate> {
        let (mut listeners, mut ports) = (Vec::new(), Vec::new());
        for broker in kafka.bootstrap_servers().split(',') {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a loopback port");
            let port = broker.rsplit(':').next().and_then(|port| port.parse().ok()).expect("it has a port");
            ports.push((port, listener.local_addr().expect("it is bound").port()));
            listeners.push((port, listener));
        }
        let gate = Arc::new(KafkaGate { kafka: kafka.clone(), options, ports, created: Mutex::default() });
        for (broker, listener) in listeners {
            let gate = gate.clone();
            thread::spawn(move || {
                for client in listener.incoming().flatten() {
                    let gate = gate.clone();
                    thread::spawn(move || gate.accept(client, broker));
                }
            });
        }
        gate
    }

    /// With the user, but without the password.
    pub fn url(&self) -> String {
        let scheme = if self.options.tls.is_some() { "kafkas" } else { "kafka" };
        let user = self.options.login.map(|[_, user, _]| format!("{user}@")).unwrap_or_default();
        format!("{scheme}://{user}127.0.0.1:{}", self.ports[0].1)
    }

    pub fn created(&self) -> Vec<CreatedTopic> {
        self.created.lock().expect("nothing panics with the lock").clone()
    }

    fn accept(&self, client: TcpStream, broker: u16) -> io::Result<()> {
        let broker = TcpStream::connect(("127.0.0.1", broker))?;
        client.set_nodelay(true)?;
        let Some(tls) = &self.options.tls else { return self.serve(client, broker) };
        let mut secure =
            StreamOwned::new(ServerConnection::new(tls.clone()).map_err(io::Error::other)?, client);
        let served = self.serve(&mut secure, broker);
        // A connection that is closed with unread data is reset, and the client might lose the alert.
        let _ = secure
            .sock
            .shutdown(std::net::Shutdown::Write)
            .and_then(|()| io::copy(&mut secure.sock, &mut io::sink()));
        served
    }

    fn serve(&self, mut client: impl Read + Write, mut broker: TcpStream) -> io::Result<()> {
        let [mechanism, user, password] = self.options.login.unwrap_or_default();
        let mut login = SaslExchange { mechanism, user, password, first: None, is_done: user.is_empty() };
        loop {
            let request = read_frame(&mut client)?;
            let mut body = &request[..];
            let (key, version, correlation, _client_id) =
                (body.get_i16(), body.get_i16(), body.get_i32(), text(&mut body));
            let mut reply = correlation.to_be_bytes().to_vec();
            match key {
                SASL_HANDSHAKE => {
                    reply.put_i16(if text(&mut body) == mechanism { 0 } else { UNSUPPORTED_SASL_MECHANISM });
                    reply.put_i32(1);
                    put_text(&mut reply, mechanism);
                }
                SASL_AUTHENTICATE => {
                    let answer = login.reply_to(&String::from_utf8_lossy(&body[4..]));
                    reply.put_i16(if answer.is_some() { 0 } else { SASL_AUTHENTICATION_FAILED });
                    put_text(&mut reply, if answer.is_some() { "" } else { "invalid credentials" });
                    let answer = answer.unwrap_or_default();
                    reply.put_i32(answer.len() as i32);
                    reply.put_slice(answer.as_bytes());
                }
                _ if key != API_VERSIONS && !login.is_done => return Ok(()),
                CREATE_TOPICS => self.create_topic(body, &mut reply),
                _ => {
                    write_frame(&mut broker, &request)?;
                    reply = self.rewritten(key, version, read_frame(&mut broker)?);
                }
            }
            write_frame(&mut client, &reply)?;
        }
    }

    fn rewritten(&self, key: i16, version: i16, mut reply: Vec<u8>) -> Vec<u8> {
        if key == API_VERSIONS && version < 3 {
            let mut rest = &reply[6..];
            let count = rest.get_i32();
            let mut known =
                Vec::from_iter((0..count).map(|_| [rest.get_i16(), rest.get_i16(), rest.get_i16()]));
            known.retain(|[key, ..]| OFFERED.iter().all(|(offered, _)| offered != key));
            known.extend(OFFERED.map(|(key, newest)| [key, 0, newest]));
            let list = Vec::from_iter(known.iter().flatten().flat_map(|number| number.to_be_bytes()));
            return [&reply[..6], &(known.len() as i32).to_be_bytes(), &list, rest].concat();
        }
        for (broker, own) in self.ports.iter().filter(|_| key == METADATA || key == FIND_COORDINATOR) {
            let [old, new] = [broker, own].map(|port| [&b"127.0.0.1\0\0"[..], &port.to_be_bytes()].concat());
            if let Some(at) = reply.windows(old.len()).position(|bytes| bytes == old) {
                reply[at..at + new.len()].copy_from_slice(&new);
            }
        }
        if key == METADATA && version == 8 {
            let mut rest = &reply[8..];
            for _ in 0..rest.get_i32() {
                let _broker = (rest.get_i32(), text(&mut rest), rest.get_i32(), text(&mut rest));
            }
            let _cluster_id = text(&mut rest);
            let (controller, end, has_topics) = (reply.len() - rest.len(), reply.len(), rest[4..8] != [0; 4]);
            reply[controller..controller + 4].copy_from_slice(&1_i32.to_be_bytes());
            if has_topics {
                // The operations on the last topic come before those on the cluster.
                let operations = MAY_DESCRIBE | if self.options.is_read_only { 0 } else { MAY_WRITE };
                reply[end - 8..end - 4].copy_from_slice(&operations.to_be_bytes());
            }
        }
        reply
    }

    /// Handles a request for one topic.
    fn create_topic(&self, mut body: &[u8], reply: &mut Vec<u8>) {
        let (_count, name, partitions, replicas) =
            (body.get_i32(), text(&mut body), body.get_i32(), body.get_i16());
        let (_assignments, settings) = (body.get_i32(), body.get_i32());
        let settings = (0..settings).map(|_| format!("{}={}", text(&mut body), text(&mut body))).collect();
        let (_timeout, only_validates) = (body.get_i32(), body.get_u8() == 1);
        let is_valid = replicas <= self.ports.len() as i16;
        reply.put_slice(&[0, 0, 0, 0, 0, 0, 0, 1]);
        put_text(reply, &name);
        reply.put_i16(if is_valid { 0 } else { INVALID_REPLICATION_FACTOR });
        put_text(reply, "");
        if is_valid && !only_validates {
            self.kafka.create_topic(&name, partitions.max(1));
            let topic = CreatedTopic { name, partitions, replicas, settings };
            self.created.lock().expect("nothing panics with the lock").push(topic);
        }
    }
}

/// Reads a string. Null is empty.
fn text(rest: &mut &[u8]) -> String {
    let length = rest.get_i16().max(0) as usize;
    String::from_utf8_lossy(&rest.copy_to_bytes(length)).into_owned()
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

fn read_frame(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let (mut length, mut frame) = ([0; 4], Vec::new());
    stream.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length);
    stream.take(length.into()).read_to_end(&mut frame)?;
    if frame.len() == length as usize { Ok(frame) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

fn write_frame(stream: &mut impl Write, frame: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(frame.len() as u32).to_be_bytes()[..], frame].concat())?;
    stream.flush()
}
