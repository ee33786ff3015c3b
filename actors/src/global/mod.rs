//! Runs a [global binlog](weft_core::outputs::global): the merger at the node that serves the global instance, and a copy
//! of the log at every node of the site.
//!
//! | Module | Contents |
//! |---|---|
//! | [`message`] | The requests of a merger to the other nodes. |
//! | [`ports`] | The log's files, the members' servers, and the other nodes. |
//! | `copy` | This node's copy of the log, and the part of it that clients may read. |
//! | `term` | What the tasks of one merger share. |
//! | `election` | Starts a term, and recovers the state from the best copy. |
//! | `replication` | Syncs the log, sends it to the other nodes, and releases it. |
//! | `barriers` | Writes the rounds of barriers. |
//! | `member_frames` | Reads one member's frames. |
//! | `merger` | Orders the frames and writes the log. |

mod barriers;
mod copy;
mod election;
mod member_frames;
mod merger;
pub mod message;
pub mod ports;
mod replication;
mod term;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::global::release::LogMark;
use weft_core::outputs::global::status::{LogWait, MergerStatus};

use crate::job::{self, Job};
use crate::offload::in_place;
use crate::ports::archive::Archive;
use crate::timing::Backoff;
use copy::LogCopy;
use merger::Merger;
use message::{LogReply, LogRequest};
use ports::LogStore;
pub use term::{GlobalMember, MergerDuty};
use term::{MergerDesk, MergerRequest, RunningTerm};

const RESTART_FIRST: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(2);
/// A merger that ran this long is restarted after the shortest pause.
const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// One global instance at one node. It outlives changes of the configuration.
pub struct GlobalLog {
    /// The full name of the global instance.
    instance: String,
    copy: Arc<LogCopy>,
    duty: watch::Sender<Option<Arc<MergerDuty>>>,
    desk: MergerDesk,
}

impl GlobalLog {
    pub fn new(instance: &str, store: Arc<dyn LogStore>) -> GlobalLog {
        GlobalLog {
            instance: instance.to_owned(),
            copy: Arc::new(LogCopy::new(store)),
            duty: watch::Sender::new(None),
            desk: MergerDesk::default(),
        }
    }

    /// The part of the log that a majority of the nodes has on disk. It has no files until this node has heard from a
    /// merger.
    pub fn released(&self) -> Arc<dyn Archive> {
        self.copy.clone()
    }

    /// Starts a new merger at this node. `None` stops merging.
    pub fn assign(&self, duty: Option<MergerDuty>) {
        self.duty.send_replace(duty.map(Arc::new));
    }

    /// Copies the log, and merges while that is this node's duty. The store must be loaded. `serve` starts the work that
    /// reads the log, once a part of it is released. It never returns.
    pub async fn run<'a>(&'a self, serve: impl FnOnce() -> BoxFuture<'a, ()>) {
        let _open = self.copy.accept_requests();
        let start = |duty: Option<Arc<MergerDuty>>| match duty {
            Some(duty) => Job::new(async move { self.keep_merging(&duty).await }),
            None => Job::idle(),
        };
        let serving = async {
            self.copy.watch().wait_for(|listing| !listing.files.is_empty()).await;
            serve().await;
        };
        let is_same = |old: &Option<Arc<MergerDuty>>, new: &Option<Arc<MergerDuty>>| {
            old.as_ref().map(Arc::as_ptr) == new.as_ref().map(Arc::as_ptr)
        };
        tokio::join!(job::run(&self.duty, is_same, start), serving);
    }

    /// Answers the merger of another node. It blocks on the disk.
    pub fn answer(&self, request: &LogRequest) -> LogReply {
        in_place(|| self.copy.answer(request))
    }

    /// Returns `None` unless this node merges.
    pub fn status(&self) -> Option<MergerStatus> {
        let node = self.duty.borrow().as_ref()?.node.clone();
        let released = self.copy.listing();
        let position = released.files.last().map(|last| format!("{}:{}", last.file.name(), last.length));
        Some(MergerStatus {
            node,
            position,
            gtid: released.gtids.position().to_string(),
            ..self.desk.status.get()
        })
    }

    /// Waits until clients can read everything that the members committed before the call, and until all members have
    /// joined. It has no timeout.
    ///
    /// # Errors
    /// This node does not merge.
    pub async fn sync(&self) -> Result<LogMark, Reason> {
        loop {
            // A merger that restarts drops the request.
            if let Some(mark) = self.ask(MergerRequest::Sync).await? {
                return Ok(mark);
            }
        }
    }

    /// Abandons what the log waits for, and returns a description of that.
    ///
    /// # Errors
    /// This node does not merge, or the log waits for nothing that can be abandoned.
    pub async fn skip(&self) -> Result<String, Reason> {
        let restarted = || {
            StopCode::NodeNotReady.because(format!(
                "the merger of {} is starting. Run `weft instance show {0}` to see what it waits for",
                self.instance
            ))
        };
        if self.desk.status.get().term == 0 {
            return Err(restarted());
        }
        self.ask(MergerRequest::Skip).await?.ok_or_else(restarted)?
    }

    async fn ask<T>(&self, request: fn(oneshot::Sender<T>) -> MergerRequest) -> Result<Option<T>, Reason> {
        let ((reply, replied), mut duty) = (oneshot::channel(), self.duty.subscribe());
        self.desk.add(request(reply))?;
        let relieved = async move { duty.wait_for(Option::is_none).await.is_ok() };
        tokio::select! {
            answer = replied => Ok(answer.ok()),
            _ = relieved => Err(StopCode::TakenOver.because(format!("this node does not merge {}", self.instance))),
        }
    }

    async fn keep_merging(&self, duty: &MergerDuty) {
        let (mut backoff, mut failing_since) = (Backoff::new(RESTART_FIRST, RESTART_MAX), Instant::now());
        self.desk.show_start(None);
        loop {
            let began = Instant::now();
            let Err(reason) = self.merge(duty).await;
            if began.elapsed() > SETTLED_AFTER {
                backoff.reset();
                failing_since = Instant::now();
            }
            if self.desk.status.get().wait.is_none_or(|wait| wait.reason != reason.text) {
                let code = reason.code.as_str();
                tracing::warn!(instance = self.instance, code, "the merger will restart: {}", reason.text);
            }
            let since_s = failing_since.elapsed().as_secs();
            self.desk.show_start(Some(LogWait { since_s, ..LogWait::of(&reason, None) }));
            sleep(backoff.next_pause()).await;
        }
    }

    /// Runs one term.
    async fn merge(&self, duty: &MergerDuty) -> Result<Infallible, Reason> {
        let format = election::member_format(duty).await;
        let term = election::elect(&self.instance, &self.copy, duty).await?;
        let recovered = election::recover(&self.copy).await?;
        let running = RunningTerm::new(&self.instance, &self.copy, &self.desk, duty, term);
        let mut merger = Merger::start(&running, format, recovered)?;
        tracing::info!(instance = self.instance, term = term.0, "this node now merges the global binlog");
        let (joining, passed) = merger.rounds_so_far();
        tokio::select! {
            ended = merger.run() => ended,
            ended = replication::run(&running) => ended,
            ended = barriers::run(&running, joining, passed) => ended,
        }
    }
}
