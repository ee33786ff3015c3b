//! An in-memory network for tests. It delays, loses, duplicates and reorders datagrams at random, from a
//! seed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{Mutex as AsyncMutex, mpsc};

use crate::gossip::socket::Wire;

type Datagram = (SocketAddr, Vec<u8>);

#[derive(Clone)]
pub(super) struct Net(Arc<Mutex<State>>);

struct State {
    chance: StdRng,
    inboxes: BTreeMap<SocketAddr, mpsc::UnboundedSender<Datagram>>,
    lost_percent: u32,
    /// The blocked links, as pairs of sender and receiver.
    cut: BTreeSet<(SocketAddr, SocketAddr)>,
    /// The datagrams from and to each paused host, which are delivered when it resumes.
    still: BTreeMap<SocketAddr, Vec<(SocketAddr, Datagram)>>,
    /// The sender, receiver and bytes of every datagram, while recording is on.
    recorded: Option<Vec<(SocketAddr, SocketAddr, Vec<u8>)>>,
}

impl Net {
    pub(super) fn new(seed: u64) -> Net {
        Net(Arc::new(Mutex::new(State {
            chance: StdRng::seed_from_u64(seed),
            inboxes: BTreeMap::new(),
            lost_percent: 0,
            cut: BTreeSet::new(),
            still: BTreeMap::new(),
            recorded: None,
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no test panics with the lock")
    }

    /// Binds an address. Its previous owner receives nothing more.
    pub(super) fn host(&self, address: SocketAddr) -> Arc<Host> {
        let (inbox, received) = mpsc::unbounded_channel();
        self.state().inboxes.insert(address, inbox);
        Arc::new(Host { net: self.clone(), address, received: AsyncMutex::new(received) })
    }

    /// From now on, this percentage of datagrams is lost, and the same percentage is duplicated.
    pub(super) fn lose(&self, percent: u32) {
        self.state().lost_percent = percent;
    }

    /// From now on all datagrams are recorded, until they are asked for.
    pub(super) fn record(&self) {
        self.state().recorded = Some(Vec::new());
    }

    pub(super) fn recorded(&self) -> Vec<(SocketAddr, SocketAddr, Vec<u8>)> {
        self.state().recorded.take().expect("someone records")
    }

    /// From now on nothing that `from` sends reaches `to`.
    pub(super) fn cut(&self, from: SocketAddr, to: SocketAddr) {
        self.state().cut.insert((from, to));
    }

    /// From now on everything reaches everyone again.
    pub(super) fn heal(&self) {
        self.state().cut.clear();
    }

    /// Pauses the host for a while, as if its process were not scheduled.
    pub(super) async fn set_stop_reason(&self, host: SocketAddr, time: Duration) {
        self.state().still.insert(host, Vec::new());
        tokio::time::sleep(time).await;
        let kept = self.state().still.remove(&host).unwrap_or_default();
        for (to, (from, bytes)) in kept {
            self.post(from, to, &bytes);
        }
    }

    pub(super) fn post(&self, from: SocketAddr, to: SocketAddr, bytes: &[u8]) {
        let state = &mut *self.state();
        if let Some(recorded) = &mut state.recorded {
            recorded.push((from, to, bytes.to_vec()));
        }
        if let Some(host) = [from, to].into_iter().find(|host| state.still.contains_key(host)) {
            state.still.entry(host).or_default().push((to, (from, bytes.to_vec())));
            return;
        }
        if state.cut.contains(&(from, to)) {
            return;
        }
        let Some(inbox) = state.inboxes.get(&to) else { return };
        let copies = match state.chance.random_range(0..100) {
            chance if chance < state.lost_percent => 0,
            chance if chance < 2 * state.lost_percent => 2,
            _ => 1,
        };
        for _ in 0..copies {
            let (inbox, bytes) = (inbox.clone(), bytes.to_vec());
            let delay = Duration::from_millis(state.chance.random_range(1..60));
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                let _ = inbox.send((from, bytes));
            });
        }
    }
}

pub(super) struct Host {
    net: Net,
    address: SocketAddr,
    received: AsyncMutex<mpsc::UnboundedReceiver<Datagram>>,
}

impl Wire for Host {
    fn receive<'a>(&'a self, buffer: &'a mut [u8]) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        async {
            let received = self.received.lock().await.recv().await;
            let Some((from, bytes)) = received else { return std::future::pending().await };
            let kept = bytes.len().min(buffer.len());
            buffer[..kept].copy_from_slice(&bytes[..kept]);
            Ok((kept, from))
        }
        .boxed()
    }

    fn send<'a>(&'a self, to: SocketAddr, datagram: &'a [u8]) -> BoxFuture<'a, io::Result<()>> {
        self.net.post(self.address, to, datagram);
        async { Ok(()) }.boxed()
    }
}
