//! The simulated network. It carries streams and datagrams between hosts with delays, and its links can be
//! cut in one or both directions.
//!
//! As with TCP, a cut link holds back what is sent, and delivers it once the link is restored.

mod broker;
mod stream;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;
use weft_actors::link::client::Connection;
use weft_actors::ports::{PeerError, PeerStream, Peers};
use weft_core::cluster::gossip::liveness::NodeObservation;
use weft_core::transport::link::message::Hello;

use stream::Stream;

/// How long a connection is tried that nobody answers.
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// How often lines are looked for that have ended.
const FORGET_EVERY_MS: u64 = 100;

/// Takes the far end of a new connection.
pub type Accept = Arc<dyn Fn(Stream) + Send + Sync>;

/// The network. Clones are the same.
#[derive(Clone)]
pub struct Net(Arc<Mutex<State>>);

struct State {
    now_ms: u64,
    chance: StdRng,
    /// By peer address.
    listeners: BTreeMap<String, (String, Accept)>,
    lines: BTreeMap<u64, ModelPipe>,
    next_line: u64,
    /// What hosts told of others, by when it arrives, and in the order in which it was sent.
    gossip: BTreeMap<(u64, u64), (String, String, Vec<NodeObservation>)>,
    heard: BTreeMap<String, Vec<NodeObservation>>,
    queues: broker::ModelQueues,
    sent: u64,
    /// From and to, by name of the host.
    cuts: BTreeSet<(String, String)>,
    /// Hosts without power. They send nothing, not even the end of a connection.
    dark: BTreeSet<String>,
    /// The maximum delays in milliseconds, within a site and between sites.
    delays_ms: [u64; 2],
}

/// One direction of a connection.
struct ModelPipe {
    from: String,
    to: String,
    /// What is on the way, by when it arrives; None: the end.
    sent: VecDeque<(u64, Option<Vec<u8>>)>,
    sent_bytes: usize,
    arrived: VecDeque<u8>,
    ended: bool,
    reader_gone: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl ModelPipe {
    fn new(from: &str, to: &str) -> ModelPipe {
        ModelPipe {
            from: from.to_owned(),
            to: to.to_owned(),
            sent: VecDeque::new(),
            sent_bytes: 0,
            arrived: VecDeque::new(),
            ended: false,
            reader_gone: false,
            reader: None,
            writer: None,
        }
    }

    fn reset(&mut self) {
        (self.sent, self.sent_bytes) = (VecDeque::from([(0, None)]), 0);
    }
}

impl State {
    /// When something arrives that is sent now.
    fn arrival(&mut self, from: &str, to: &str) -> u64 {
        let most = self.delays_ms[usize::from(site_of(from) != site_of(to))];
        self.now_ms + self.chance.random_range(most.div_ceil(4)..=most)
    }

    /// As [`State::arrival`], behind all that was sent before on this line.
    fn arrival_on(&mut self, line: u64) -> Option<u64> {
        let (from, to) = self.lines.get(&line).map(|line| (line.from.clone(), line.to.clone()))?;
        let arrival = self.arrival(&from, &to);
        let last = self.lines[&line].sent.back().map_or(0, |(due, _)| *due);
        Some(arrival.max(last))
    }

    fn is_cut(&self, from: &str, to: &str) -> bool {
        !self.cuts.is_empty() && self.cuts.contains(&(from.to_owned(), to.to_owned()))
            || self.dark.contains(from)
            || self.dark.contains(to)
    }
}

/// Hosts are called `site-number`, and databases `site.instance`.
pub fn site_of(name: &str) -> &str {
    name.split(['-', '.']).next().unwrap_or(name)
}

impl Net {
    pub fn new(seed: u64, delays_ms: [u64; 2]) -> Net {
        Net(Arc::new(Mutex::new(State {
            now_ms: 0,
            chance: StdRng::seed_from_u64(seed),
            listeners: BTreeMap::new(),
            lines: BTreeMap::new(),
            next_line: 0,
            gossip: BTreeMap::new(),
            heard: BTreeMap::new(),
            queues: broker::ModelQueues::default(),
            sent: 0,
            cuts: BTreeSet::new(),
            dark: BTreeSet::new(),
            delays_ms,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder of the lock panics")
    }

    /// The host answers at the address from now on.
    pub fn listen(&self, host: &str, address: &str, accept: Accept) {
        self.state().listeners.insert(address.to_owned(), (host.to_owned(), accept));
    }

    /// The process of the host is gone.
    pub fn hang_up(&self, host: &str) {
        let mut state = self.state();
        state.listeners.retain(|_, (name, _)| name != host);
        state.heard.remove(host);
    }

    /// The host has no power any more, or has it again.
    pub fn set_powered_off(&self, host: &str, is_dark: bool) {
        let mut state = self.state();
        if is_dark {
            state.dark.insert(host.to_owned());
            return;
        }
        state.dark.remove(host);
        // Nobody is there who knows its old connections: they are reset.
        let ends = |line: &ModelPipe| line.from == host || line.to == host;
        for line in state.lines.values_mut().filter(|line| ends(line)) {
            line.reset();
        }
    }

    /// The host's connections to other sites break, and what is on its way is lost. False: it has none.
    pub fn reset(&self, host: &str) -> bool {
        let ends = |line: &&mut ModelPipe| {
            (line.from == host || line.to == host) && site_of(&line.from) != site_of(&line.to)
        };
        let mut has_any = self.state().queues.purge(host);
        for line in self.state().lines.values_mut().filter(ends) {
            line.reset();
            has_any = true;
        }
        has_any
    }

    pub fn cut(&self, from: &str, to: &str) {
        self.state().cuts.insert((from.to_owned(), to.to_owned()));
    }

    pub fn heal(&self, from: &str, to: &str) {
        self.state().cuts.remove(&(from.to_owned(), to.to_owned()));
    }

    /// Whether something that is sent does not arrive.
    pub fn is_cut(&self, from: &str, to: &str) -> bool {
        self.state().is_cut(from, to)
    }

    /// Most milliseconds that something is on the way within a site, and between two.
    pub fn set_delays_ms(&self, delays_ms: [u64; 2]) {
        self.state().delays_ms = delays_ms;
    }

    /// Tells a host what is known of others. Nobody hears whether it arrives.
    pub fn gossip(&self, from: &str, to: &str, known: Vec<NodeObservation>) {
        let mut state = self.state();
        if !state.is_cut(from, to) {
            state.sent += 1;
            let at = (state.arrival(from, to), state.sent);
            state.gossip.insert(at, (from.to_owned(), to.to_owned(), known));
        }
    }

    /// What the host was told since it asked last.
    pub fn heard(&self, host: &str) -> Vec<NodeObservation> {
        self.state().heard.remove(host).unwrap_or_default()
    }

    /// Time passes, and what is due arrives.
    pub fn pass(&self, ms: u64) {
        let mut awake = Vec::new();
        {
            let state = &mut *self.state();
            state.now_ms += ms;
            let now = state.now_ms;
            while let Some(due) = state.gossip.first_entry().filter(|first| first.key().0 <= now) {
                let (from, to, known) = due.remove();
                if !state.is_cut(&from, &to) {
                    state.heard.entry(to).or_default().extend(known);
                }
            }
            awake.extend(state.deliver_messages());
            let (cuts, dark) = (&state.cuts, &state.dark);
            let is_open = |line: &ModelPipe| {
                let dark = dark.contains(&line.from) || dark.contains(&line.to);
                !dark && (cuts.is_empty() || !cuts.contains(&(line.from.clone(), line.to.clone())))
            };
            for line in state.lines.values_mut() {
                if line.sent.front().is_none_or(|(due, _)| *due > now) || !is_open(line) {
                    continue;
                }
                while let Some((_, part)) = line.sent.pop_front_if(|(due, _)| *due <= now) {
                    match part {
                        Some(bytes) => {
                            line.sent_bytes -= bytes.len();
                            // Nothing comes behind a reset: it would follow a hole.
                            if !line.ended {
                                line.arrived.extend(&bytes);
                            }
                        }
                        None => line.ended = true,
                    }
                }
                awake.extend(line.reader.take());
                awake.extend(line.writer.take());
            }
            if now.is_multiple_of(FORGET_EVERY_MS) {
                state.lines.retain(|_, line| !(line.ended && line.reader_gone));
            }
        }
        awake.into_iter().for_each(Waker::wake);
    }

    /// How the host reaches the others.
    pub fn peers_of(&self, host: &str) -> Arc<dyn Peers> {
        Arc::new(FromHost { net: self.clone(), host: host.to_owned() })
    }

    /// The near end of a connection to whoever listens there; None: nobody does.
    fn connect(&self, host: &str, address: &str) -> Option<Stream> {
        let mut state = self.state();
        let (to, accept) = state.listeners.get(address).cloned()?;
        let there = state.next_line;
        let back = there + 1;
        state.next_line += 2;
        state.lines.insert(there, ModelPipe::new(host, &to));
        state.lines.insert(back, ModelPipe::new(&to, host));
        drop(state);
        accept(Stream::new(self.clone(), there, back));
        Some(Stream::new(self.clone(), back, there))
    }

    /// Milliseconds of one way; None: it does not arrive.
    fn one_way(&self, from: &str, to: &str) -> Option<Duration> {
        let mut state = self.state();
        if state.is_cut(from, to) {
            return None;
        }
        Some(Duration::from_millis(state.arrival(from, to) - state.now_ms))
    }

    /// Waits as long as something is on the way. False, after a while: it does not arrive.
    pub async fn travel(&self, from: &str, to: &str) -> bool {
        match self.one_way(from, to) {
            Some(time) => {
                sleep(time).await;
                true
            }
            None => {
                sleep(CONNECT_MAX).await;
                false
            }
        }
    }
}

struct FromHost {
    net: Net,
    host: String,
}

impl Peers for FromHost {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        async move {
            let to = address.split(':').next().unwrap_or_default();
            if !(self.net.travel(&self.host, to).await && self.net.travel(to, &self.host).await) {
                return Err(PeerError::Unreachable(format!("{address} does not answer")));
            }
            let refused = || PeerError::Unreachable(format!("{address} refuses the connection"));
            let stream = self.net.connect(&self.host, &address).ok_or_else(refused)?;
            Ok(Box::new(Connection::open(stream, &hello).await?) as Box<dyn PeerStream>)
        }
        .boxed()
    }
}
