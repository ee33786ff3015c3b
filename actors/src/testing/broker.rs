//! A message broker in memory that delays, reorders, loses and duplicates messages, as drawn from a seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use quinn::rustls::{ClientConfig, ServerConfig};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use weft_core::transport::link::broker::reset_token;

use crate::link::broker::security::{AnonymousTls, LinkSecurity};
use crate::link::broker::stream::BrokerStream;
use crate::ports::PeerError;
use crate::ports::broker::{Broker, BrokerError, BrokerSession, ReceivedMessages};

/// A message that nobody receives within this time is dropped.
const LIFETIME: Duration = Duration::from_secs(60);

/// What a [`MemoryBroker`] does to each message. The default is a perfect broker.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct BrokerFaults {
    /// Each message takes a random time between these two.
    pub delay_min: Duration,
    pub delay_max: Duration,
    /// The shares of the messages that are lost, delivered twice, and held back for [`BrokerFaults::HELD_FOR`].
    pub lost: f64,
    pub duplicated: f64,
    pub held: f64,
    /// The speed of the line to the recipients. All queues whose names differ only in trailing digits share a line.
    pub bytes_per_second: Option<u64>,
}

impl BrokerFaults {
    pub const HELD_FOR: Duration = Duration::from_secs(30);
    /// The faults with which all guarantees and speeds are tested.
    pub const STANDARD: BrokerFaults = BrokerFaults {
        delay_min: Duration::from_millis(20),
        delay_max: Duration::from_millis(100),
        lost: 0.05,
        duplicated: 0.05,
        held: 0.01,
        bytes_per_second: None,
    };

    /// Decides the fate of one message, and returns the delay of each copy that arrives.
    pub fn draw_delays(&self, random: &mut StdRng) -> Vec<Duration> {
        let copies =
            if random.random_bool(self.lost) { 0 } else { 1 + u8::from(random.random_bool(self.duplicated)) };
        let delay = |_| match random.random_bool(self.held) {
            true => BrokerFaults::HELD_FOR,
            false => random.random_range(self.delay_min..=self.delay_max),
        };
        (0..copies).map(delay).collect()
    }

    /// A broker whose only fault is that each message takes this long.
    pub fn delay(one_way: Duration) -> BrokerFaults {
        BrokerFaults { delay_min: one_way, delay_max: one_way, ..BrokerFaults::default() }
    }
}

/// Clones refer to the same broker.
#[derive(Clone)]
pub struct MemoryBroker(Arc<(Mutex<BrokerContents>, Notify)>);

struct BrokerContents {
    faults: BrokerFaults,
    random: StdRng,
    /// The messages of each queue, by the time from which they can be received and a running number.
    queues: BTreeMap<String, BTreeMap<(Instant, u64), Bytes>>,
    /// When each line has transmitted what it was given.
    lines: BTreeMap<String, Instant>,
    stored: u64,
    /// The number of messages that were sent, and their bytes.
    sent: (u64, u64),
    recorded: Option<Vec<(String, Bytes)>>,
    is_down: bool,
    cut_off: BTreeSet<String>,
}

impl BrokerContents {
    fn store(&mut self, queue: &str, due: Instant, message: Bytes) {
        self.stored += 1;
        let messages = self.queues.entry(queue.to_owned()).or_default();
        while messages.first_key_value().is_some_and(|((oldest, _), _)| oldest.elapsed() > LIFETIME) {
            messages.pop_first();
        }
        messages.insert((due, self.stored), message);
    }
}

impl MemoryBroker {
    pub fn new(seed: u64, faults: BrokerFaults) -> MemoryBroker {
        let contents = BrokerContents {
            faults,
            random: StdRng::seed_from_u64(seed),
            queues: BTreeMap::new(),
            lines: BTreeMap::new(),
            stored: 0,
            sent: (0, 0),
            recorded: None,
            is_down: false,
            cut_off: BTreeSet::new(),
        };
        MemoryBroker(Arc::new((Mutex::new(contents), Notify::new())))
    }

    fn contents(&self) -> MutexGuard<'_, BrokerContents> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut BrokerContents)) {
        change(&mut self.contents());
        self.0.1.notify_waiters();
    }

    /// The broker as a node sees it. The node's queue has its name.
    pub fn port(&self, node: &str) -> Arc<dyn Broker> {
        Arc::new(MemoryBrokerPort { broker: self.clone(), node: node.to_owned() })
    }

    pub fn set_faults(&self, faults: BrokerFaults) {
        self.contents().faults = faults;
    }

    /// Stops or starts the broker.
    pub fn set_down(&self, is_down: bool) {
        self.change(|contents| contents.is_down = is_down);
    }

    /// Breaks or restores the network between one node and the broker.
    pub fn set_cut_off(&self, node: &str, is_cut_off: bool) {
        self.change(|contents| {
            contents.cut_off.remove(node);
            contents.cut_off.extend(is_cut_off.then(|| node.to_owned()));
        });
    }

    /// Whether the reader of this queue can reach the broker.
    pub fn is_reachable_by(&self, node: &str) -> bool {
        let contents = self.contents();
        !contents.is_down && !contents.cut_off.contains(node)
    }

    /// Drops all messages.
    pub fn purge(&self) {
        self.contents().queues.clear();
    }

    /// Starts to keep a copy of each message that is sent.
    pub fn record(&self) {
        self.contents().recorded.get_or_insert_default();
    }

    /// The recorded messages, each with its queue.
    pub fn recorded(&self) -> Vec<(String, Bytes)> {
        self.contents().recorded.clone().unwrap_or_default()
    }

    /// The number of messages that were sent so far, and their bytes.
    pub fn sent(&self) -> (u64, u64) {
        self.contents().sent
    }

    /// Adds a message to a queue at once, without faults and without recording it.
    pub fn inject(&self, queue: &str, message: Bytes) {
        self.change(|contents| contents.store(queue, Instant::now(), message));
    }

    /// Sends a message, with the faults.
    pub fn send(&self, queue: &str, message: Bytes) {
        self.change(|contents| {
            let (faults, mut leaves) = (contents.faults, Instant::now());
            contents.sent = (contents.sent.0 + 1, contents.sent.1 + message.len() as u64);
            if let Some(recorded) = &mut contents.recorded {
                recorded.push((queue.to_owned(), message.clone()));
            }
            if let Some(speed) = faults.bytes_per_second {
                let line = queue.trim_end_matches(|c: char| c.is_ascii_digit()).to_owned();
                let free = contents.lines.entry(line).or_insert(leaves);
                leaves = leaves.max(*free) + Duration::from_secs_f64(message.len() as f64 / speed as f64);
                *free = leaves;
            }
            for delay in faults.draw_delays(&mut contents.random) {
                contents.store(queue, leaves + delay, message.clone());
            }
        });
    }

    /// Waits for messages, and removes up to `most` of them. Returns `None` if the queue's reader cannot reach the broker.
    /// Cancel-safe.
    pub async fn take(&self, queue: &str, most: usize) -> Option<Vec<Bytes>> {
        loop {
            let changed = self.0.1.notified();
            if !self.is_reachable_by(queue) {
                return None;
            }
            let (taken, next) = self.take_due(queue, most);
            if !taken.is_empty() {
                return Some(taken);
            }
            match next {
                Some(due) => _ = timeout_at(due, changed).await,
                None => changed.await,
            }
        }
    }

    /// Returns the messages that can be received now, and when the next one can.
    fn take_due(&self, queue: &str, most: usize) -> (Vec<Bytes>, Option<Instant>) {
        let (mut contents, now, mut taken) = (self.contents(), Instant::now(), Vec::new());
        let Some(messages) = contents.queues.get_mut(queue) else { return (taken, None) };
        while taken.len() < most
            && let Some(first) = messages.first_entry().filter(|first| first.key().0 <= now)
        {
            let ((due, _), message) = first.remove_entry();
            taken.extend((now - due <= LIFETIME).then_some(message));
        }
        (taken, messages.first_key_value().map(|((due, _), _)| *due))
    }
}

#[derive(Clone)]
struct MemoryBrokerPort {
    broker: MemoryBroker,
    node: String,
}

fn down() -> BrokerError {
    BrokerError::Unreachable("the broker is down".to_owned())
}

impl Broker for MemoryBrokerPort {
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn BrokerSession>, BrokerError>> {
        let session = Box::new(self.clone()) as Box<dyn BrokerSession>;
        std::future::ready(self.broker.is_reachable_by(&self.node).then_some(session).ok_or_else(down))
            .boxed()
    }
}

impl BrokerSession for MemoryBrokerPort {
    fn send<'a>(&'a self, to: &'a str, message: Bytes) -> BoxFuture<'a, Result<(), BrokerError>> {
        let sent = self.broker.is_reachable_by(&self.node).then(|| self.broker.send(to, message));
        std::future::ready(sent.ok_or_else(down)).boxed()
    }

    fn receive(&self) -> BoxFuture<'_, Result<ReceivedMessages, BrokerError>> {
        async move {
            let messages = self.broker.take(&self.node, 10).await.ok_or_else(down)?;
            Ok(ReceivedMessages { messages, handles: Vec::new() })
        }
        .boxed()
    }
}

/// Stands in for the cluster's token. The caller proves in one round trip that it has the same secret.
pub struct SharedSecret {
    secret: [u8; 32],
    tls: AnonymousTls,
}

impl SharedSecret {
    pub fn new(secret: u8) -> Arc<SharedSecret> {
        Arc::new(SharedSecret { secret: [secret; 32], tls: AnonymousTls::generate() })
    }
}

impl LinkSecurity for SharedSecret {
    fn key(&self, purpose: &str) -> [u8; 32] {
        reset_token(&self.secret, purpose.as_bytes())
    }

    fn client(&self, _: &str) -> Result<(Arc<ClientConfig>, String), PeerError> {
        Ok((self.tls.client.clone(), AnonymousTls::HOST.to_owned()))
    }

    fn server(&self) -> Arc<ServerConfig> {
        self.tls.server.clone()
    }

    fn prove<'a>(
        &'a self,
        mut stream: BrokerStream,
        binding: [u8; 32],
        _: &'a str,
    ) -> BoxFuture<'a, Result<(), PeerError>> {
        async move {
            let broken = |cause: std::io::Error| PeerError::Unreachable(cause.to_string());
            stream.write_all(&reset_token(&self.secret, &binding)).await.map_err(broken)?;
            stream.read_u8().await.map(drop).map_err(broken)
        }
        .boxed()
    }

    fn verify(&self, mut stream: BrokerStream, binding: [u8; 32]) -> BoxFuture<'_, bool> {
        async move {
            let mut proof = [0; 32];
            stream.read_exact(&mut proof).await.is_ok()
                && proof == reset_token(&self.secret, &binding)
                && stream.write_u8(1).await.is_ok()
        }
        .boxed()
    }
}
