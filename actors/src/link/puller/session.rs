//! Runs one connection of a pull. It decodes the server's messages, delivers them to the consumer, sends
//! credit, and detects a silent server.

use std::time::Duration;

use ::metrics::{Counter, Gauge};
use bytes::Bytes;
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::{Instant, sleep_until};
use weft_core::capture::buffer::frame;
use weft_core::capture::mark::receipts::Receipt;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::transport::link::message::{FromClient, FromServer};

use super::{ConsumerGone, Puller, PullerConfig};
use crate::link::SOURCE_SILENT_MAX;
use crate::link::silence::Silence;
use crate::link::stream::FRAMES_BYTES;
use crate::metrics;
use crate::ports::{PeerError, PeerStream};
use crate::pulled::Pulled;
use crate::timing::KEEPALIVE;

/// A connection that has nothing to deliver counts as working once it has lasted this long.
const PROVEN_AFTER: Duration = Duration::from_secs(5);

/// Replaces [`SOURCE_SILENT_MAX`] when gossip considers the current node dead and prefers another. Gossip
/// alone is no reason to switch, because this node may still reach a node that the others cannot.
const SILENT_ELSEWHERE_MAX: Duration = Duration::from_millis(1500);

/// Why a connection ended, or was never made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ConnectionEnd {
    pub(super) kind: EndKind,
    pub(super) reason: Reason,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EndKind {
    Unreachable,
    Refused,
    /// The pull was refused for a temporary reason.
    NotNow,
    /// Nothing was received for too long.
    Silent,
    /// An unexpected message was received.
    Protocol,
}

impl EndKind {
    /// The kinds that have their own label value in the metrics.
    pub(super) const COUNTED: [EndKind; 4] =
        [EndKind::Unreachable, EndKind::Refused, EndKind::Silent, EndKind::Protocol];

    pub(super) const fn as_str(self) -> &'static str {
        match self {
            EndKind::Unreachable => "unreachable",
            EndKind::Refused | EndKind::NotNow => "refused",
            EndKind::Silent => "silent",
            EndKind::Protocol => "protocol",
        }
    }
}

impl ConnectionEnd {
    pub(super) fn unreachable(reason: &str) -> ConnectionEnd {
        ConnectionEnd { kind: EndKind::Unreachable, reason: StopCode::NodeUnreachable.because(reason) }
    }

    fn refused(reason: &str) -> ConnectionEnd {
        ConnectionEnd { kind: EndKind::Refused, reason: StopCode::PeerRefused.because(reason) }
    }

    pub(super) fn from_peer(address: &str, cause: PeerError) -> ConnectionEnd {
        match cause {
            PeerError::Unreachable(cause) => ConnectionEnd::unreachable(&format!("{address}: {cause}")),
            PeerError::Refused(cause) => ConnectionEnd::refused(&format!("{address}: {cause}")),
        }
    }

    fn protocol(cause: impl std::fmt::Display) -> ConnectionEnd {
        ConnectionEnd { kind: EndKind::Protocol, reason: StopCode::InternalError.because(cause.to_string()) }
    }

    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.kind, EndKind::Refused | EndKind::NotNow)
    }

    pub(super) fn into_pulled(self) -> Pulled {
        match self.kind {
            EndKind::Refused => Pulled::Refused { reason: self.reason, retry: false },
            EndKind::NotNow => Pulled::Refused { reason: self.reason, retry: true },
            EndKind::Unreachable | EndKind::Silent | EndKind::Protocol => {
                Pulled::Disconnected { reason: self.reason }
            }
        }
    }
}

/// Either the connection ended or the consumer did.
enum Stop {
    ConnectionEnd(ConnectionEnd),
    ConsumerGone,
}

impl From<ConnectionEnd> for Stop {
    fn from(ended: ConnectionEnd) -> Stop {
        Stop::ConnectionEnd(ended)
    }
}

impl From<PeerError> for Stop {
    fn from(cause: PeerError) -> Stop {
        Stop::ConnectionEnd(match cause {
            PeerError::Unreachable(reason) => ConnectionEnd::unreachable(&reason),
            PeerError::Refused(reason) => ConnectionEnd::refused(&reason),
        })
    }
}

/// One connection.
pub(super) struct PullSession {
    /// The address of the source's node.
    address: String,
    stream: Box<dyn PeerStream>,
    welcome: bool,
    /// Credit was granted after the hello, and no frame has come yet.
    is_credit_late: bool,
    opened: Instant,
    keepalive_due: Instant,
    silence: Silence,
    frames: Counter,
    bytes: Counter,
}

impl PullSession {
    pub(super) fn new(stream: Box<dyn PeerStream>, address: String, config: &PullerConfig) -> PullSession {
        let labels = [("channel", config.channel.as_str()), ("source", config.source.as_str())];
        PullSession {
            address,
            stream,
            welcome: false,
            is_credit_late: false,
            opened: Instant::now(),
            keepalive_due: Instant::now() + KEEPALIVE,
            silence: Silence::new(),
            frames: metrics::LINK_FRAMES_RECEIVED.counter(&labels),
            bytes: metrics::LINK_BYTES_RECEIVED.counter(&labels),
        }
    }

    /// Sends encoded receipts, and then the first credit. If that fails, the next read reports why, which may be a refusal.
    pub(super) async fn present(&mut self, receipts: Vec<u8>, credit_bytes: u64) {
        self.is_credit_late = credit_bytes > 0;
        if self.stream.send(FromClient::Call(receipts)).await.is_ok() {
            let _ = self.send_credit(credit_bytes).await;
        }
    }

    /// Delivers items until the connection ends. `is_proven` is set once the pull works.
    pub(super) async fn run(
        mut self,
        puller: &mut Puller,
        is_proven: &mut bool,
        connected: &Gauge,
    ) -> Result<ConnectionEnd, ConsumerGone> {
        loop {
            match self.step(puller).await {
                Ok(false) => {}
                Ok(true) => {
                    *is_proven = true;
                    connected.set(1.0);
                    puller.trouble = None;
                }
                Err(Stop::ConnectionEnd(ended)) => return Ok(ended),
                Err(Stop::ConsumerGone) => return Err(ConsumerGone),
            }
        }
    }

    /// Processes one message. Returns true if it proves that the pull works.
    async fn step(&mut self, puller: &mut Puller) -> Result<bool, Stop> {
        let message = loop {
            tokio::select! {
                message = self.stream.receive() => break message?,
                asked = puller.control.asked() => {
                    puller.fit_window(&asked);
                    self.grant(puller).await?;
                }
                () = sleep_until(self.keepalive_due) => self.keep_alive(puller).await?,
                () = puller.output.closed() => return Err(Stop::ConsumerGone),
                () = sleep_until(self.silence.look_due()) => self.listen(puller)?,
            }
        };
        self.silence.end();
        self.take(puller, message).await
    }

    /// Ends the connection if the node has been silent for too long.
    fn listen(&mut self, puller: &Puller) -> Result<(), Stop> {
        let silent_for = self.silence.look(self.stream.bytes_received());
        if silent_for < SILENT_ELSEWHERE_MAX {
            return Ok(());
        }
        let elsewhere = puller.config.addresses.best().is_some_and(|best| best != self.address);
        if !elsewhere && silent_for < SOURCE_SILENT_MAX + puller.peers.delay_max(&self.address) {
            return Ok(());
        }
        let reason = StopCode::NodeUnreachable
            .because(format!("the source's node at {} sent nothing for {silent_for:?}", self.address));
        Err(ConnectionEnd { kind: EndKind::Silent, reason }.into())
    }

    async fn take(&mut self, puller: &mut Puller, message: FromServer) -> Result<bool, Stop> {
        if let FromServer::Refused { reason, retry } = message {
            let kind = if retry { EndKind::NotNow } else { EndKind::Refused };
            // A refusal in the handshake has no code, and neither has anything that an earlier release says.
            let untagged = if self.welcome { StopCode::Other } else { StopCode::PeerRefused };
            return Err(ConnectionEnd { kind, reason: Reason::from_tagged(&reason, untagged) }.into());
        }
        if !self.welcome {
            let FromServer::Welcome { .. } = message else {
                return Err(
                    ConnectionEnd::protocol("the source's node did not complete the handshake").into()
                );
            };
            self.welcome = true;
            return Ok(false);
        }
        match message {
            FromServer::Begins { after, server_id } => {
                puller.incoming.begins(after).map_err(ConnectionEnd::protocol)?;
                if puller.begun.replace(server_id) != Some(server_id) {
                    self.hand_over(puller, Pulled::Begins { after, server_id }).await?;
                }
                Ok(false)
            }
            FromServer::Catalog(entries) => {
                puller.incoming.catalog(entries).map_err(ConnectionEnd::protocol)?;
                Ok(false)
            }
            FromServer::Frames(frames) => self.take_frames(puller, frames.into()).await.map(|()| true),
            FromServer::Progress { scn, source_time, sent_at, behind_bytes } => {
                let before = puller.incoming.position();
                puller.incoming.progress(scn).map_err(ConnectionEnd::protocol)?;
                // A server whose first read will fail also sends progress, for as long as that read takes.
                let owes_nothing = behind_bytes == 0 || puller.window.is_shut();
                let is_idle = owes_nothing && self.opened.elapsed() >= PROVEN_AFTER;
                let is_proven = puller.incoming.position() > before || is_idle;
                // The consumer takes progress for the end of a failure, so a failure that continues must be
                // reported again.
                if is_proven || !puller.trouble.as_ref().is_some_and(ConnectionEnd::is_refusal) {
                    puller.trouble = None;
                    self.hand_over(puller, Pulled::Progress { scn, source_time, sent_at, behind_bytes })
                        .await?;
                }
                Ok(is_proven)
            }
            FromServer::Floor { scn, floor } => {
                self.hand_over(puller, Pulled::Floor { scn, floor }).await?;
                Ok(false)
            }
            FromServer::OutOfCredit if self.is_credit_late => Ok(false),
            FromServer::OutOfCredit => {
                self.hand_over(puller, Pulled::OutOfCredit).await?;
                Ok(false)
            }
            FromServer::Welcome { .. }
            | FromServer::Status(_)
            | FromServer::Answer(_)
            | FromServer::Refused { .. }
            | FromServer::ToFollower(_) => {
                Err(ConnectionEnd::protocol("the source's node sent an unexpected message").into())
            }
        }
    }

    async fn take_frames(&mut self, puller: &mut Puller, mut frames: Bytes) -> Result<(), Stop> {
        self.is_credit_late = false;
        self.bytes.increment(frames.len() as u64);
        // Without a backlog, a message has only a few changes and no other message waits after it.
        let is_backlog = frames.len() >= FRAMES_BYTES / 2;
        while let Some(frame) = frame::split_first(&mut frames).map_err(ConnectionEnd::protocol)? {
            let length = frame.len() as u64;
            let delivery = puller.incoming.frame(frame).map_err(ConnectionEnd::protocol)?;
            if let Some(receipts) = &mut puller.config.receipts {
                receipts.note(Receipt::of(&delivery.transaction.header));
            }
            puller.window.receive(length);
            self.frames.increment(1);
            self.hand_over(puller, Pulled::Delivery(delivery.into(), length)).await?;
        }
        if is_backlog {
            // The consumer may have been woken on this thread, and cannot run while this task keeps reading.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Delivers an item, and keeps the connection alive while the consumer is busy. The item is never
    /// dropped. If the connection fails meanwhile, that is reported afterwards.
    async fn hand_over(&mut self, puller: &mut Puller, pulled: Pulled) -> Result<(), Stop> {
        let pulled = match puller.output.try_send(pulled) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Closed(_)) => return Err(Stop::ConsumerGone),
            Err(TrySendError::Full(pulled)) => pulled,
        };
        let output = puller.output.clone();
        let mut failed = None;
        loop {
            tokio::select! {
                permit = output.reserve() => {
                    permit.map_err(|_| Stop::ConsumerGone)?.send(pulled);
                    return failed.map_or(Ok(()), Err);
                }
                asked = puller.control.asked() => {
                    puller.fit_window(&asked);
                    if failed.is_none() {
                        failed = self.grant(puller).await.err();
                    }
                }
                () = sleep_until(self.keepalive_due), if failed.is_none() => {
                    failed = self.keep_alive(puller).await.err();
                }
            }
        }
    }

    /// Tells the server of new credit once it is worth a message.
    async fn grant(&mut self, puller: &mut Puller) -> Result<(), Stop> {
        match puller.window.grant() {
            Some(bytes) => self.send_credit(bytes).await,
            None => Ok(()),
        }
    }

    async fn keep_alive(&mut self, puller: &mut Puller) -> Result<(), Stop> {
        let bytes = puller.window.grant().unwrap_or(0);
        self.send_credit(bytes).await
    }

    async fn send_credit(&mut self, bytes: u64) -> Result<(), Stop> {
        self.stream.send(FromClient::Credit { bytes }).await?;
        self.keepalive_due = Instant::now() + KEEPALIVE;
        Ok(())
    }
}
