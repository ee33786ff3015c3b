//! Keeps this node's archive of one instance's binlog up to date.
//!
//! The node that serves the instance fills its archive from the database server. The other nodes of the site mirror that
//! archive. Readers are in [`archive`](crate::archive).
//!
//! | file | what |
//! |---|---|
//! | `writer` | fills the archive from the server that is captured |
//! | `mirror` | copies the archive from another node, and answers the nodes that copy this one |

pub mod mirror;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join3};
use tokio::sync::watch;
use tokio::time::sleep;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::cluster::site::Member;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::archive::copy::ArchiveCopies;

use crate::job::{self, Job};
use crate::offload::{in_place, offload};
use crate::panics::Panicked;
use crate::ports::Clock;
use crate::ports::archive::{ArchiveSource, WritableArchive};
use crate::shared_cell::SharedCell;
use mirror::{ArchivePart, ArchivePeers, ArchiveRequest};
use writer::ArchiveWriter;

const TIDY_EVERY: Duration = Duration::from_secs(1);
const SHARE_EVERY: Duration = Duration::from_millis(250);
const LOAD_AGAIN_AFTER: Duration = Duration::from_secs(1);
const RESTART_AFTER_PANIC: Duration = Duration::from_secs(10);

pub struct ArchiverArgs {
    /// The full name of the instance.
    pub instance: String,
    /// The name of this node.
    pub node: String,
    /// The oldest files are deleted when the archive is larger than this.
    pub keep_bytes: u64,
    pub archive: Arc<dyn WritableArchive>,
    pub source: Arc<dyn ArchiveSource>,
    pub peers: Arc<dyn ArchivePeers>,
    pub clock: Arc<dyn Clock>,
}

/// What this node currently does for the instance.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ArchiveDuty {
    pub serves: bool,
    /// The server that is captured. The archive follows capture, so that only capture decides which server has the
    /// instance's history.
    pub captured: Option<CapturedServer>,
    pub capture_runs: bool,
    /// Why capture is waiting for an operator.
    pub stop_reason: Option<Reason>,
    /// If a channel reads the instance, a gap is ended by resynchronizing that channel.
    pub is_read_by_channel: bool,
    /// The other live nodes of the site. The one that serves the instance comes first.
    pub others: Vec<Member>,
}

/// The parts of an archive that can each have a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ArchiveTask {
    Filling,
    Tidying,
    Listening,
}

pub struct Archiver {
    args: ArchiverArgs,
    /// The node keeps it up to date.
    pub duty: watch::Sender<ArchiveDuty>,
    pub stored_bytes: SharedCell<u64>,
    /// How far the other nodes have mirrored this archive.
    copies: SharedCell<ArchiveCopies>,
    problems: SharedCell<BTreeMap<ArchiveTask, Reason>>,
}

impl Archiver {
    pub fn new(args: ArchiverArgs) -> Archiver {
        Archiver {
            args,
            duty: watch::Sender::default(),
            stored_bytes: SharedCell::default(),
            copies: SharedCell::default(),
            problems: SharedCell::default(),
        }
    }

    /// Runs until it is dropped. `serve` starts the work that needs a loaded archive, such as the binlog server. It is
    /// restarted together with the rest after a panic.
    pub async fn run<'a>(&'a self, serve: impl Fn() -> BoxFuture<'a, ()>) {
        self.run_with(move || join3(self.keep_filling(), self.keep_sharing(), serve()).map(drop).boxed())
            .await;
    }

    /// Like [`Archiver::run`], but it only loads and tidies the archive. `work` must fill it.
    pub async fn run_with<'a>(&'a self, work: impl Fn() -> BoxFuture<'a, ()>) {
        let report = |panicked: Panicked| {
            self.report(ArchiveTask::Filling, Some(Reason::internal("archiving the binlog", panicked)));
        };
        job::restart_after_panics(RESTART_AFTER_PANIC, || self.load_and_run(work()).boxed(), report).await;
    }

    /// Answers another node that mirrors this archive.
    pub async fn answer(&self, request: ArchiveRequest) -> ArchivePart {
        mirror::answer(self, request).await
    }

    pub fn problems(&self) -> Vec<Reason> {
        self.problems.get().into_values().collect()
    }

    /// Records the task's problem, and logs it if it is new. None means that the task works again.
    pub fn report(&self, task: ArchiveTask, reason: Option<Reason>) {
        self.problems.update(|problems| match reason {
            Some(reason) if problems.get(&task) != Some(&reason) => {
                let (code, text) = (reason.code.as_str(), self.display(&reason));
                tracing::warn!(
                    instance = self.args.instance,
                    code,
                    "the binlog archive has a problem: {text}"
                );
                problems.insert(task, reason);
            }
            Some(_) => {}
            None => drop(problems.remove(&task)),
        });
    }

    /// The text of a problem, with the advice that fits this instance.
    pub fn display(&self, reason: &Reason) -> String {
        match self.duty.borrow().is_read_by_channel {
            true => reason.to_string(),
            false => reason.display_with(&format!(
                "To continue without the lost changes, run weft instance skip {}",
                self.args.instance
            )),
        }
    }

    fn archive(&self) -> &dyn WritableArchive {
        &*self.args.archive
    }

    async fn load_and_run(&self, work: BoxFuture<'_, ()>) {
        while let Err(error) = in_place(|| self.archive().load()) {
            self.report(ArchiveTask::Filling, Some(StopCode::NodeStorage.because(error.to_string())));
            sleep(LOAD_AGAIN_AFTER).await;
        }
        self.report(ArchiveTask::Filling, None);
        tokio::join!(self.keep_tidying(), work);
    }

    async fn keep_filling(&self) {
        let start = move |duty: ArchiveDuty| {
            let filling = async move {
                if duty.serves {
                    mirror::catch_up(self).await;
                    ArchiveWriter::new(self).run().await;
                } else {
                    mirror::follow(self).await;
                }
            };
            Job::new(filling).with_cleanup(async move { self.archive().rewind() })
        };
        job::run(&self.duty, |old, new| old.serves == new.serves, start).await;
    }

    async fn keep_tidying(&self) {
        loop {
            let (archive, keep_bytes) = (self.args.archive.clone(), self.args.keep_bytes);
            let Ok(tidied) = offload(move || archive.tidy(keep_bytes)).await else { return };
            let failure = tidied.as_ref().err().map(|error| StopCode::NodeStorage.because(error.to_string()));
            self.report(ArchiveTask::Tidying, failure);
            tidied.iter().for_each(|(bytes, _)| self.stored_bytes.set(*bytes));
            if !matches!(tidied, Ok((_, true))) {
                sleep(TIDY_EVERY).await;
            }
        }
    }

    async fn keep_sharing(&self) {
        loop {
            mirror::share(self);
            sleep(SHARE_EVERY).await;
        }
    }
}
