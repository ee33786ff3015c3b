//! The direction's side of a pull: a task that keeps it going for ever, whatever happens to the
//! connection, and hands over what arrives, in order and without repeats.

mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ::metrics::Counter;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use weft_core::buffer::row_filter::RowFilter;
use weft_core::link::credit::Window;
use weft_core::link::incoming::Incoming;
use weft_core::link::message::{Hello, PROTOCOL, Pull, Purpose};
use weft_core::mark::receipts::Receipts;
use weft_core::scn::Scn;
use weft_core::stop::Reason;

use super::addresses::{Addresses, Turns};
use crate::caught::caught;
use crate::metrics;
use crate::pace::Backoff;
use crate::ports::Peers;
use crate::pulled::Pulled;
use crate::task;
use session::{EndKind, Ended, PullSession};

/// Messages that may wait for the consumer; their bytes are bounded by the window.
pub const PULLED_MAX: usize = 1024;

/// A call is given so long before it is dropped for a node that serves the source better.
const DIAL_MIN: Duration = Duration::from_secs(1);

/// What to pull, and how.
#[derive(Debug, Clone)]
pub struct PullerConfig {
    /// The nodes that may serve the source.
    pub addresses: Addresses,
    pub cluster: String,
    /// This node.
    pub node: String,
    /// Full name of the source instance.
    pub source: String,
    pub channel: String,
    pub filter: RowFilter,
    /// Everything after this (exclusive); None: from where the source's node says.
    pub after: Option<Scn>,
    /// See [`Pull::renews_to`].
    pub renews_to: Option<Scn>,
    /// What the consumer has received from the source before this pull. The pull adds what it receives, and presents them on
    /// every connection. None: the source is not asked whether it still has them.
    pub receipts: Option<Receipts>,
    /// Most bytes of frames that the consumer may hold; one frame may exceed it.
    pub window_bytes: u64,
    /// Whether the source's node is to compress what it sends: it is at another site.
    pub packed: bool,
}

/// Gives credit back, and asks for more. Cheap to clone and never waits.
#[derive(Debug, Clone, Default)]
pub struct PullControl {
    inner: Arc<ControlInner>,
}

#[derive(Debug, Default)]
struct ControlInner {
    returned: AtomicU64,
    widen: AtomicBool,
    more: Notify,
}

/// What the consumer asked of the window.
struct Asked {
    returned_bytes: u64,
    widen: bool,
}

impl PullControl {
    /// The consumer is done with so many bytes of deliveries.
    pub fn credit(&self, bytes: u64) {
        self.inner.returned.fetch_add(bytes, Ordering::Relaxed);
        self.inner.more.notify_one();
    }

    /// The consumer has less than it could use, because the source's node may not send more.
    pub fn widen(&self) {
        self.inner.widen.store(true, Ordering::Relaxed);
        self.inner.more.notify_one();
    }

    /// Whether more was asked for and not given yet.
    #[cfg(test)]
    pub(crate) fn is_to_widen(&self) -> bool {
        self.inner.widen.load(Ordering::Relaxed)
    }

    /// Waits until something is asked and takes all of it; may be dropped at any point without losing any.
    async fn asked(&self) -> Asked {
        loop {
            let returned_bytes = self.inner.returned.swap(0, Ordering::Relaxed);
            let widen = self.inner.widen.swap(false, Ordering::Relaxed);
            if returned_bytes > 0 || widen {
                return Asked { returned_bytes, widen };
            }
            self.inner.more.notified().await;
        }
    }
}

/// A running pull; dropping it ends the task and the connection.
#[derive(Debug)]
pub struct PullHandle {
    pub pulled: mpsc::Receiver<Pulled>,
    pub control: PullControl,
    task: JoinHandle<()>,
}

#[cfg(test)]
impl PullHandle {
    /// Hands these over, and then nothing more.
    pub(crate) fn of(all: Vec<Pulled>) -> PullHandle {
        let (output, pulled) = mpsc::channel(PULLED_MAX);
        let task = task::spawn(async move {
            for one in all {
                let _ = output.send(one).await;
            }
            std::future::pending().await
        });
        PullHandle { pulled, control: PullControl::default(), task }
    }
}

impl Drop for PullHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts a pull that goes on until the handle is dropped. Within a tokio runtime.
pub fn spawn(peers: Arc<dyn Peers>, config: PullerConfig) -> PullHandle {
    let (output, pulled) = mpsc::channel(PULLED_MAX);
    let control = PullControl::default();
    let puller = Puller {
        peers,
        incoming: Incoming::new(config.after),
        window: Window::new(config.window_bytes),
        begun: None,
        config,
        output,
        control: control.clone(),
        trouble: None,
    };
    PullHandle { pulled, control, task: task::spawn(puller.run()) }
}

/// The consumer is gone: the pull is over.
#[derive(Debug)]
struct ConsumerGone;

/// The state that outlives connections.
struct Puller {
    peers: Arc<dyn Peers>,
    config: PullerConfig,
    incoming: Incoming,
    window: Window,
    output: mpsc::Sender<Pulled>,
    control: PullControl,
    /// What the consumer was told last, while frames do not come.
    trouble: Option<Ended>,
    /// The server id in the last `Begins` that was handed over.
    begun: Option<u32>,
}

impl Puller {
    /// Does to the window what the consumer asked.
    fn fit_window(&mut self, asked: &Asked) {
        self.window.give_back(asked.returned_bytes);
        if asked.widen {
            self.window.widen();
        }
    }

    async fn run(mut self) {
        // The only other way out is that nobody listens.
        if let Err(panicked) = caught(self.pull_for_ever()).await {
            let reason = Reason::internal("fetching changes from the source", panicked);
            let _ = self.tell(Pulled::Refused { reason, retry: false }).await;
        }
    }

    async fn pull_for_ever(&mut self) -> ConsumerGone {
        let mut backoff = Backoff::default();
        let (mut turns, mut best_refuses) = (Turns::default(), false);
        let connected = metrics::LINK_CONNECTED
            .gauge(&[("channel", &self.config.channel), ("source", &self.config.source)]);
        // A counter that is there only once it counted hides its first step.
        EndKind::COUNTED.into_iter().for_each(|kind| self.reconnects(kind).increment(0));
        loop {
            connected.set(0.0);
            let mut is_proven = false;
            let ended = match self.connect(&mut turns).await {
                Ok(session) => session.run(self, &mut is_proven, &connected).await,
                Err(ended) => Ok(ended),
            };
            connected.set(0.0);
            let Ok(ended) = ended else { return ConsumerGone };
            if is_proven {
                backoff.reset();
            }
            // The node that captures the source knows why nothing comes. Others only send the pull on, or are down.
            best_refuses = if turns.tried_best() { ended.is_refusal() } else { best_refuses && !is_proven };
            let is_news = turns.tried_best() || !best_refuses;
            // One that fell silent may be gone: another may serve at once.
            turns.note(is_proven && ended.kind != EndKind::Silent);
            if self.settle(ended, is_news).await.is_err() {
                return ConsumerGone;
            }
            let wait = backoff.next(rand::random());
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.config.addresses.best_is_not(turns.best()) => backoff.reset(),
                () = self.output.closed() => return ConsumerGone,
            }
        }
    }

    async fn connect(&mut self, turns: &mut Turns) -> Result<PullSession, Ended> {
        let addresses = self.config.addresses.clone();
        let Some(address) = turns.next(&addresses) else {
            return Err(Ended::unreachable(&format!(
                "no node is known to serve {} at the moment",
                self.config.source
            )));
        };
        // Receipts follow the hello, and credit follows them, so that no frame is sent before they are checked. A node of an
        // earlier release ignores them.
        let credit_bytes = self.window.connect();
        let receipts =
            self.config.receipts.as_ref().filter(|receipts| !receipts.is_empty()).map(Receipts::encode);
        let hello = Hello {
            protocol: PROTOCOL,
            cluster: self.config.cluster.clone(),
            node: self.config.node.clone(),
            purpose: Purpose::Pull(Pull {
                source: self.config.source.clone(),
                channel: self.config.channel.clone(),
                filter: self.config.filter.clone(),
                after: self.incoming.position(),
                renews_to: self.config.renews_to,
                credit_bytes: if receipts.is_some() { 0 } else { credit_bytes },
                packed: self.config.packed,
            }),
        };
        // A host that is gone leaves the call without an answer. One second is enough for one that is there.
        let outdated = async {
            tokio::time::sleep(DIAL_MIN).await;
            addresses.best_is_not(turns.best()).await;
        };
        let stream = tokio::select! {
            stream = self.peers.connect(address.clone(), hello) => stream,
            () = outdated => {
                let reason = format!("the node at {address} has not answered, and another node now serves \
                                      the source");
                return Err(Ended::unreachable(&reason));
            }
            () = self.output.closed() => return Err(Ended::unreachable("the direction has ended")),
        };
        let stream = stream.map_err(|cause| Ended::from_peer(&address, cause))?;
        let mut session = PullSession::new(stream, address, &self.config);
        if let Some(receipts) = receipts {
            session.present(receipts, credit_bytes).await;
        }
        Ok(session)
    }

    fn reconnects(&self, kind: EndKind) -> Counter {
        metrics::LINK_RECONNECTS.counter(&[
            ("channel", &self.config.channel),
            ("source", &self.config.source),
            ("reason", kind.as_str()),
        ])
    }

    /// Takes note of a connection's end and tells the consumer; of its reason only if that `is_news`.
    async fn settle(&mut self, ended: Ended, is_news: bool) -> Result<(), ConsumerGone> {
        self.reconnects(ended.kind).increment(1);
        if is_news && self.trouble.as_ref() != Some(&ended) {
            let PullerConfig { channel, source, .. } = &self.config;
            let (reason, code) = (&ended.reason, ended.reason.code.as_str());
            match ended.kind {
                // As at every first start, until the source's node is ready.
                EndKind::NotNow => {
                    tracing::info!(%channel, %source, code, %reason, "waiting for the source's node");
                }
                _ => {
                    tracing::warn!(%channel, %source, code, %reason, "lost the source's node; reconnecting");
                }
            }
            self.trouble = Some(ended.clone());
            self.tell(ended.into_pulled()).await?;
        }
        // Last: a direction ends at this, and hears no more.
        if let Some(after) = self.incoming.disconnected() {
            self.tell(Pulled::Restarted { after }).await?;
        }
        Ok(())
    }

    async fn tell(&mut self, pulled: Pulled) -> Result<(), ConsumerGone> {
        self.output.send(pulled).await.map_err(|_| ConsumerGone)
    }
}
