//! One connection from a follower to the serving node. The follower presents its history, receives a complete
//! new copy if that history does not match, and then receives frames as they are captured.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep_until};
use weft_core::capture::buffer::frame::{self, FrameError};
use weft_core::capture::ledger::checkpoint::CheckpointError;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::transport::link::credit::Window;
use weft_core::transport::link::follow::{Follow, FollowerHistory, ToFollower};
use weft_core::transport::link::message::{FromClient, FromServer, Hello, PROTOCOL, Purpose};

use super::args::FollowerArgs;
use super::history::FollowerStore;
use crate::binlog::error::CaptureError;
use crate::binlog::replace_history::HistoryCopy;
use crate::ports::{BufferError, PeerError, PeerStream};
use crate::timing::DEAD_AFTER;
use crate::timing::KEEPALIVE;

/// Why a connection ended or could not be opened. The follower reconnects after every error.
#[derive(Debug, thiserror::Error)]
pub(super) enum FollowError {
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("{0}")]
    Refused(Reason),
    #[error("the serving node sent nothing for {} s", .0.as_secs())]
    Silent(Duration),
    #[error("the serving node sent an unexpected message: {0}")]
    Protocol(&'static str),
    #[error("the serving node sent an invalid transaction: {0}")]
    Frame(#[from] FrameError),
    #[error("the serving node sent an invalid ledger: {0}")]
    Ledger(#[from] CheckpointError),
    #[error(transparent)]
    Kept(#[from] CaptureError),
}

impl FollowError {
    pub fn reason(&self) -> Reason {
        match self {
            FollowError::Refused(reason) => reason.clone(),
            FollowError::Kept(error) => error.reason(),
            FollowError::Peer(PeerError::Refused(text)) => StopCode::PeerRefused.because(text),
            FollowError::Peer(PeerError::Unreachable(_)) | FollowError::Silent(_) => {
                StopCode::NodeUnreachable.because(self.to_string())
            }
            FollowError::Protocol(_) | FollowError::Frame(_) | FollowError::Ledger(_) => {
                StopCode::InternalError.because(self.to_string())
            }
        }
    }

    /// Whether this node cannot read or write its own data.
    pub fn is_of_this_node(&self) -> bool {
        matches!(self, FollowError::Kept(error) if error.is_of_this_node())
    }

    /// Whether the stored history cannot be continued, so that the follower needs a complete new copy.
    pub fn needs_new_copy(&self) -> bool {
        match self {
            FollowError::Kept(CaptureError::Buffer(error)) => !matches!(error, BufferError::Write { .. }),
            FollowError::Kept(CaptureError::Stopped(_)) => true,
            _ => false,
        }
    }
}

/// The state that a follower keeps from one connection to the next.
#[derive(Debug, Default)]
pub(super) struct CopyProgress {
    /// The connection reached the stage in which frames are sent.
    pub proven: bool,
    /// The stored history does not match the serving node's, so the follower needs a complete new copy.
    pub is_unusable: bool,
}

/// Follows the serving node at `address` until the connection ends.
pub(super) async fn follow(
    args: &FollowerArgs,
    address: &str,
    progress: &mut CopyProgress,
) -> Result<Infallible, FollowError> {
    let (history, held) = match progress.is_unusable {
        true => (FollowerStore::is_unusable(&args.capture), None),
        false => FollowerStore::open(&args.capture).await?,
    };
    let mut window = Window::new(args.window_bytes);
    let stream = args.peers.connect(address.to_owned(), hello(args, held, window.connect())).await?;
    let line = FollowConnection { stream, window, keepalive_due: Instant::now() + KEEPALIVE };
    let mut session = FollowSession { args, line, history, stage: FollowStage::Asked };
    loop {
        let message = session.line.receive().await?;
        session.take(message).await?;
        let follows = matches!(session.stage, FollowStage::Following);
        (progress.proven, progress.is_unusable) =
            (progress.proven | follows, progress.is_unusable & !follows);
    }
}

fn hello(args: &FollowerArgs, held: Option<FollowerHistory>, credit_bytes: u64) -> Hello {
    let source = args.capture.instance.clone();
    Hello {
        protocol: PROTOCOL,
        cluster: args.cluster.clone(),
        node: args.node.clone(),
        purpose: Purpose::Follow(Follow { source, held, credit_bytes }),
    }
}

/// The stage that a connection has reached.
enum FollowStage {
    /// The serving node has not said yet whether both nodes have the same history.
    Asked,
    /// The histories differ, and a complete copy is arriving.
    Copying(HistoryCopy),
    /// Frames are arriving.
    Following,
}

struct FollowSession<'a> {
    args: &'a FollowerArgs,
    line: FollowConnection,
    history: FollowerStore,
    stage: FollowStage,
}

impl FollowSession<'_> {
    async fn take(&mut self, message: FromServer) -> Result<(), FollowError> {
        match (message, &mut self.stage) {
            (FromServer::Welcome { .. }, FollowStage::Asked) => Ok(()),
            (FromServer::Refused { reason, .. }, _) => {
                Err(FollowError::Refused(Reason::from_tagged(&reason, StopCode::Other)))
            }
            (message, FollowStage::Copying(copy)) => {
                copy.keep(&message)?;
                match message {
                    FromServer::ToFollower(message) => self.copy(*message).await,
                    FromServer::Catalog(_) => Ok(()),
                    _ => Err(FollowError::Protocol("it belongs to another stage of the copy")),
                }
            }
            (FromServer::ToFollower(message), _) => self.hear(*message).await,
            (FromServer::Catalog(entries), FollowStage::Following) => Ok(self.history.catalog(entries)?),
            (FromServer::Frames(frames), FollowStage::Following) => {
                let mut frames = Bytes::from(frames);
                while let Some(frame) = frame::split_first(&mut frames)? {
                    self.line.meanwhile(self.history.frame(&frame)).await??;
                    self.line.done_with(frame.len()).await?;
                }
                Ok(())
            }
            _ => Err(FollowError::Protocol("it belongs to another stage of the copy")),
        }
    }

    async fn hear(&mut self, message: ToFollower) -> Result<(), FollowError> {
        match (message, &mut self.stage) {
            (ToFollower::NotYet, FollowStage::Asked) => {
                let reason = StopCode::NodeNotReady
                    .because("the serving node has not yet captured as far as this node");
                self.args.capture.status_cell.update(|status| status.reason = Some(reason));
            }
            (ToFollower::Continues, FollowStage::Asked) => self.stage = FollowStage::Following,
            (begins @ ToFollower::Begins { .. }, FollowStage::Asked) => {
                tracing::info!(
                    instance = self.args.capture.instance,
                    "copying the ledger from the serving node"
                );
                self.history.is_superseded();
                self.stage = FollowStage::Copying(HistoryCopy::begin(&self.args.capture, begins)?);
            }
            (ToFollower::Stamps(stamps), FollowStage::Following) => self.history.stamps(&stamps)?,
            (ToFollower::Files(files), FollowStage::Following) => {
                self.line.meanwhile(self.history.files(files)).await??;
            }
            (ToFollower::Watermarks(records), FollowStage::Following) => {
                self.line.meanwhile(self.history.save_watermarks(records, &self.args.watermarks)).await??;
            }
            (ToFollower::Position(standing), FollowStage::Following) => {
                self.line.meanwhile(self.history.handle_position(standing, &self.args.watermarks)).await??;
            }
            _ => return Err(FollowError::Protocol("it has data for another stage of the copy")),
        }
        Ok(())
    }

    /// Handles a part of the copy that was just stored. After the last part, the copy replaces the history.
    async fn copy(&mut self, message: ToFollower) -> Result<(), FollowError> {
        let (ToFollower::Ledger(chunk), FollowStage::Copying(copy)) = (message, &mut self.stage) else {
            return Ok(());
        };
        if copy.check(&chunk)?
            && let FollowStage::Copying(copy) = std::mem::replace(&mut self.stage, FollowStage::Following)
        {
            self.line.meanwhile(self.history.replace_by(copy)).await??;
        }
        self.line.done_with(chunk.len()).await
    }
}

/// The connection to the serving node, with its flow control and keepalive timer.
struct FollowConnection {
    stream: Box<dyn PeerStream>,
    window: Window,
    keepalive_due: Instant,
}

impl FollowConnection {
    async fn receive(&mut self) -> Result<FromServer, FollowError> {
        let mut dead_at = Instant::now() + DEAD_AFTER;
        let mut heard = self.stream.bytes_received();
        loop {
            tokio::select! {
                message = self.stream.receive() => return Ok(message?),
                () = sleep_until(self.keepalive_due) => self.credit(0).await?,
                () = sleep_until(dead_at) => {
                    // A long message can take longer on a slow link. Arriving bytes show that the peer is
                    // alive.
                    if self.stream.bytes_received() == heard {
                        return Err(FollowError::Silent(DEAD_AFTER));
                    }
                    heard = self.stream.bytes_received();
                    dead_at = Instant::now() + DEAD_AFTER;
                }
            }
        }
    }

    /// Does slow work and keeps the connection alive.
    async fn meanwhile<T>(&mut self, work: impl Future<Output = T>) -> Result<T, FollowError> {
        let mut work = pin!(work);
        let mut failed = None;
        loop {
            tokio::select! {
                done = &mut work => return failed.map_or(Ok(done), Err),
                () = sleep_until(self.keepalive_due), if failed.is_none() => {
                    // The work is finished even if the connection fails.
                    failed = self.credit(0).await.err();
                }
            }
        }
    }

    /// Returns credit for this many bytes, which the follower has processed.
    async fn done_with(&mut self, bytes: usize) -> Result<(), FollowError> {
        self.window.receive(bytes as u64);
        self.window.give_back(bytes as u64);
        match self.window.grant() {
            Some(bytes) => self.credit(bytes).await,
            None => Ok(()),
        }
    }

    async fn credit(&mut self, bytes: u64) -> Result<(), FollowError> {
        self.stream.send(FromClient::Credit { bytes }).await?;
        self.keepalive_due = Instant::now() + KEEPALIVE;
        Ok(())
    }
}
