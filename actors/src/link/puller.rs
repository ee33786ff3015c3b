//! The client side of a pull, through which a direction receives its source's changes. A task reconnects
//! whenever the connection ends, and delivers the changes in order and without repeats.

mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ::metrics::Counter;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::mark::receipts::Receipts;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Reason;
use weft_core::transport::link::credit::Window;
use weft_core::transport::link::incoming::IncomingPull;
use weft_core::transport::link::message::{Hello, PROTOCOL, Pull, Purpose};

use super::addresses::{AddressRotation, Addresses};
use crate::metrics;
use crate::panics::catch_panic;
use crate::ports::Peers;
use crate::pulled::Pulled;
use crate::task;
use crate::timing::Backoff;
use session::{ConnectionEnd, EndKind, PullSession};

/// The most items that may wait for the consumer. The window limits their bytes.
pub const PULLED_MAX: usize = 1024;

/// A connection attempt gets at least this long, before it is abandoned for a newly preferred node.
const DIAL_MIN: Duration = Duration::from_secs(1);

/// What to pull, and how.
#[derive(Debug, Clone)]
pub struct PullerConfig {
    /// The nodes that may serve the source.
    pub addresses: Addresses,
    pub cluster: String,
    /// The name of this node.
    pub node: String,
    /// Full name of the source instance.
    pub source: String,
    pub channel: String,
    pub filter: RowFilter,
    /// The pull starts after this SCN (exclusive). With `None`, it starts at the channel's stored start.
    pub after: Option<Scn>,
    /// See [`Pull::renews_to`].
    pub renews_to: Option<Scn>,
    /// What the consumer has received from the source before this pull. The pull adds what it receives, and presents them on
    /// every connection. None: the source is not asked whether it still has them.
    pub receipts: Option<Receipts>,
    /// Most bytes of frames that the consumer may hold; one frame may exceed it.
    pub window_bytes: u64,
    /// Whether the source's node should compress what it sends, because it is at another site.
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

/// The consumer's pending requests to change the window.
struct WindowRequest {
    returned_bytes: u64,
    widen: bool,
}

impl PullControl {
    /// The consumer is done with so many bytes of deliveries.
    pub fn credit(&self, bytes: u64) {
        self.inner.returned.fetch_add(bytes, Ordering::Relaxed);
        self.inner.more.notify_one();
    }

    /// Requests a larger window, because the consumer is short of work while the source's node waits for
    /// credit.
    pub fn widen(&self) {
        self.inner.widen.store(true, Ordering::Relaxed);
        self.inner.more.notify_one();
    }

    /// Whether a request for a larger window is pending.
    #[cfg(test)]
    pub(crate) fn is_to_widen(&self) -> bool {
        self.inner.widen.load(Ordering::Relaxed)
    }

    /// Waits for requests, and takes all that are pending. Cancel-safe.
    async fn asked(&self) -> WindowRequest {
        loop {
            let returned_bytes = self.inner.returned.swap(0, Ordering::Relaxed);
            let widen = self.inner.widen.swap(false, Ordering::Relaxed);
            if returned_bytes > 0 || widen {
                return WindowRequest { returned_bytes, widen };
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
    /// What a deadline must add for each round trip to the source's site. It is zero on a direct link.
    pub delay_max: Duration,
    task: JoinHandle<()>,
}

#[cfg(test)]
impl PullHandle {
    /// A pull that delivers these items, and then nothing more.
    pub(crate) fn of(all: Vec<Pulled>) -> PullHandle {
        let (output, pulled) = mpsc::channel(PULLED_MAX);
        let task = task::spawn(async move {
            for one in all {
                let _ = output.send(one).await;
            }
            std::future::pending().await
        });
        PullHandle { pulled, control: PullControl::default(), delay_max: Duration::ZERO, task }
    }
}

impl Drop for PullHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts a pull that runs until the handle is dropped. It must be called within a tokio runtime.
pub fn spawn(peers: Arc<dyn Peers>, config: PullerConfig) -> PullHandle {
    let (output, pulled) = mpsc::channel(PULLED_MAX);
    let control = PullControl::default();
    let delay_max = config.addresses.best().map(|best| peers.delay_max(&best)).unwrap_or_default();
    let puller = Puller {
        peers,
        incoming: IncomingPull::new(config.after),
        window: Window::new(config.window_bytes),
        begun: None,
        config,
        output,
        control: control.clone(),
        trouble: None,
    };
    PullHandle { pulled, control, delay_max, task: task::spawn(puller.run()) }
}

/// The consumer is gone: the pull is over.
#[derive(Debug)]
struct ConsumerGone;

/// The state that outlives connections.
struct Puller {
    peers: Arc<dyn Peers>,
    config: PullerConfig,
    incoming: IncomingPull,
    window: Window,
    output: mpsc::Sender<Pulled>,
    control: PullControl,
    /// The last failure that was reported to the consumer, until frames arrive again.
    trouble: Option<ConnectionEnd>,
    /// The server id in the last `Begins` that was handed over.
    begun: Option<u32>,
}

impl Puller {
    /// Applies the consumer's requests to the window.
    fn fit_window(&mut self, asked: &WindowRequest) {
        self.window.give_back(asked.returned_bytes);
        if asked.widen {
            self.window.widen();
        }
    }

    async fn run(mut self) {
        // Except for a panic, the loop ends only when the consumer is gone.
        if let Err(panicked) = catch_panic(self.pull_for_ever()).await {
            let reason = Reason::internal("fetching changes from the source", panicked);
            let _ = self.tell(Pulled::Refused { reason, retry: false }).await;
        }
    }

    async fn pull_for_ever(&mut self) -> ConsumerGone {
        let mut backoff = Backoff::default();
        let (mut turns, mut best_refuses) = (AddressRotation::default(), false);
        let connected = metrics::LINK_CONNECTED
            .gauge(&[("channel", &self.config.channel), ("source", &self.config.source)]);
        // The counters are exported at zero, or Prometheus would miss their first increment.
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
            // Only the serving node knows the real cause, so the errors of other nodes must not hide its
            // refusal.
            best_refuses = if turns.tried_best() { ended.is_refusal() } else { best_refuses && !is_proven };
            let is_news = turns.tried_best() || !best_refuses;
            // A node that fell silent may be dead, so another one is tried next.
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

    async fn connect(&mut self, turns: &mut AddressRotation) -> Result<PullSession, ConnectionEnd> {
        let addresses = self.config.addresses.clone();
        let Some(address) = turns.next(&addresses) else {
            return Err(ConnectionEnd::unreachable(&format!(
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
        // A dead host never replies to the connection attempt. One second is enough for a live one.
        let outdated = async {
            tokio::time::sleep(DIAL_MIN).await;
            addresses.best_is_not(turns.best()).await;
        };
        let stream = tokio::select! {
            stream = self.peers.connect(address.clone(), hello) => stream,
            () = outdated => {
                let reason = format!("the node at {address} has not answered, and another node now serves \
                                      the source");
                return Err(ConnectionEnd::unreachable(&reason));
            }
            () = self.output.closed() => return Err(ConnectionEnd::unreachable("the direction has ended")),
        };
        let stream = stream.map_err(|cause| ConnectionEnd::from_peer(&address, cause))?;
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

    /// Counts the end of a connection and notifies the consumer. The reason is reported only if it `is_news`.
    async fn settle(&mut self, ended: ConnectionEnd, is_news: bool) -> Result<(), ConsumerGone> {
        self.reconnects(ended.kind).increment(1);
        if is_news && self.trouble.as_ref() != Some(&ended) {
            let PullerConfig { channel, source, .. } = &self.config;
            let (reason, code) = (&ended.reason, ended.reason.code.as_str());
            match ended.kind {
                // This is normal at a first start, until the source's node is ready.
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
        // This comes last, because a direction ends its incarnation at this item and reads no further.
        if let Some(after) = self.incoming.disconnected() {
            self.tell(Pulled::Restarted { after }).await?;
        }
        Ok(())
    }

    async fn tell(&mut self, pulled: Pulled) -> Result<(), ConsumerGone> {
        self.output.send(pulled).await.map_err(|_| ConsumerGone)
    }
}
