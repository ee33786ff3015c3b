//! The simulated message broker between the sites. It has the standard faults, in addition to the delays and cuts of the
//! network. The nodes run the product's own link over it.

use std::collections::{BTreeMap, VecDeque};
use std::future::{poll_fn, ready};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::link::broker::{BrokerLink, BrokerLinkArgs, BrokerPeers};
use weft_actors::ports::broker::{Broker, BrokerError, BrokerSession, ReceivedMessages};
use weft_actors::ports::{PeerError, PeerStream, Peers};
use weft_actors::testing::broker::{BrokerFaults, SharedSecret};
use weft_core::transport::link::broker::address::BrokerAddress;
use weft_core::transport::link::handshake::LocalIdentity;
use weft_core::transport::link::message::Hello;

use super::{Net, State, site_of};
use crate::sim::coverage::{Situation, saw_if};

const BROKER: &str = "bus";
/// The shortest that can be configured, so that timeouts occur within a run.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The broker's messages. A queue keeps them while its node is down, so that a restarted node gets stale ones.
#[derive(Default)]
pub(super) struct ModelQueues {
    /// The sender, the recipient and the message, by its arrival and a running number.
    under_way: BTreeMap<(u64, u64), (String, String, Bytes)>,
    arrived: BTreeMap<String, VecDeque<Bytes>>,
    readers: BTreeMap<String, Waker>,
}

impl ModelQueues {
    /// Drops all messages for the host. Returns false if there were none.
    pub(super) fn purge(&mut self, host: &str) -> bool {
        let before = self.under_way.len();
        self.under_way.retain(|_, (_, to, _)| to != host);
        self.arrived.remove(host);
        self.under_way.len() < before
    }
}

impl State {
    /// Puts the messages that are due into their queues, and returns the readers to wake.
    pub(super) fn deliver_messages(&mut self) -> Vec<Waker> {
        let (now, mut awake) = (self.now_ms, Vec::new());
        while let Some(due) = self.queues.under_way.first_entry().filter(|first| first.key().0 <= now) {
            let (from, to, message) = due.remove();
            if !self.is_cut(&from, &to) {
                awake.extend(self.queues.readers.remove(&to));
                self.queues.arrived.entry(to).or_default().push_back(message);
            }
        }
        awake
    }
}

impl Net {
    /// Returns the host's link through the broker, and a port that uses it for all other sites.
    pub fn peers_behind_broker(&self, own: LocalIdentity) -> (Arc<BrokerLink>, Arc<dyn Peers>) {
        let host = own.node.clone();
        let link = Arc::new(BrokerLink::new(BrokerLinkArgs {
            name: BROKER.to_owned(),
            own,
            delay_max: DELAY_MAX,
            broker: Arc::new(ModelBroker { net: self.clone(), host: host.clone() }),
            security: SharedSecret::new(1),
            is_peer: Arc::new(|_| true),
        }));
        let peers = BrokerPeers { direct: self.peers_of(&host), links: vec![link.clone()] };
        (link, Arc::new(BrokeredHost { peers, host }))
    }
}

#[derive(Clone)]
struct ModelBroker {
    net: Net,
    host: String,
}

impl Broker for ModelBroker {
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn BrokerSession>, BrokerError>> {
        ready(Ok(Box::new(self.clone()) as Box<dyn BrokerSession>)).boxed()
    }
}

impl BrokerSession for ModelBroker {
    fn send<'a>(&'a self, to: &'a str, message: Bytes) -> BoxFuture<'a, Result<(), BrokerError>> {
        let state = &mut *self.net.state();
        let delays = BrokerFaults::STANDARD.draw_delays(&mut state.chance);
        saw_if(delays.is_empty(), Situation::BrokerLost);
        saw_if(delays.len() > 1, Situation::BrokerRepeated);
        for delay in delays {
            state.sent += 1;
            let at = (state.arrival(&self.host, to) + delay.as_millis() as u64, state.sent);
            state.queues.under_way.insert(at, (self.host.clone(), to.to_owned(), message.clone()));
        }
        ready(Ok(())).boxed()
    }

    fn receive(&self) -> BoxFuture<'_, Result<ReceivedMessages, BrokerError>> {
        poll_fn(move |context| {
            let queues = &mut self.net.state().queues;
            match queues.arrived.remove(&self.host) {
                Some(messages) => {
                    Poll::Ready(Ok(ReceivedMessages { messages: messages.into(), handles: Vec::new() }))
                }
                None => {
                    queues.readers.insert(self.host.clone(), context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .boxed()
    }
}

/// Translates the addresses of other sites, as a real node's directory of its neighbours does.
struct BrokeredHost {
    peers: BrokerPeers,
    host: String,
}

impl BrokeredHost {
    fn route(&self, address: &str) -> String {
        let node = address.split(':').next().unwrap_or_default();
        let is_near = site_of(node) == site_of(&self.host);
        if is_near { address.to_owned() } else { BrokerAddress { broker: BROKER, node }.to_string() }
    }
}

impl Peers for BrokeredHost {
    fn connect(
        &self,
        address: String,
        hello: Hello,
    ) -> BoxFuture<'_, Result<Box<dyn PeerStream>, PeerError>> {
        self.peers.connect(self.route(&address), hello)
    }

    fn delay_max(&self, address: &str) -> Duration {
        self.peers.delay_max(&self.route(address))
    }
}
