//! Fills the archive from a binlog dump of the server that is captured, and continues it across failovers and gaps.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;
use weft_core::capture::binlog::primary::Promotion;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::capture::binlog::start_position::FIRST_EVENT;
use weft_core::common::gtid::GtidState;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::archive::continuation::{FileContinuation, OutOfOrder, ResumePlan};
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition};
use weft_core::outputs::archive::intake::{ArchiveIntake, FileHead, FirstTransactionFinder, IntakeError};

use super::{ArchiveDuty, ArchiveTask, Archiver};
use crate::archive::search::{divergence_point, scan};
use crate::job::{self, Job};
use crate::offload::in_place;
use crate::ports::archive::{ArchiveSource, ServerBinlog};
use crate::ports::{SourceError, StoreError, StreamFrom};
use crate::shared_cell::SharedCell;

const AGAIN_AFTER: Duration = Duration::from_millis(250);
/// A problem that needs an operator is checked less often, because the check may read a whole file.
const STALLED_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Why the archive does not grow.
#[derive(Debug, thiserror::Error)]
enum ArchivingError {
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the binlog that the server sent cannot be archived: {0}")]
    Intake(#[from] IntakeError),
    #[error(
        "the server's binlog cannot be archived: {0}. If capture is running, stop the site's nodes and move \
         the archive directory away"
    )]
    Order(#[from] OutOfOrder),
    /// The archive resumes when capture does.
    #[error("{0}")]
    Stalled(Reason),
}

impl ArchivingError {
    fn reason(&self) -> Reason {
        match self {
            ArchivingError::Source(error) => error.reason(),
            ArchivingError::Stalled(reason) => reason.clone(),
            ArchivingError::Store(_) => StopCode::NodeStorage.because(self.to_string()),
            ArchivingError::Intake(_) | ArchivingError::Order(_) => {
                StopCode::ArchiveUnusable.because(self.to_string())
            }
        }
    }
}

pub(super) struct ArchiveWriter<'a> {
    archiver: &'a Archiver,
    source: &'a dyn ArchiveSource,
    /// The id of the server that was last found promoted.
    promoted: SharedCell<Option<u32>>,
}

impl<'a> ArchiveWriter<'a> {
    pub fn new(archiver: &'a Archiver) -> ArchiveWriter<'a> {
        ArchiveWriter { archiver, source: &*archiver.args.source, promoted: SharedCell::default() }
    }

    /// Restarts whenever the state of capture changes. It never returns.
    pub async fn run(&self) {
        let start = move |duty: ArchiveDuty| {
            Job::new(self.attempt(duty)).with_cleanup(async move { self.archiver.archive().rewind() })
        };
        job::run(&self.archiver.duty, has_same_capture, start).await;
    }

    /// Writes until an error occurs, then reports it and pauses.
    async fn attempt(&self, duty: ArchiveDuty) {
        let Err(error) = self.write(&duty).await;
        let is_unreachable = matches!(error, ArchivingError::Source(SourceError::Unreachable(_)));
        self.archiver.report(ArchiveTask::Filling, Some(error.reason()));
        sleep(if is_unreachable { AGAIN_AFTER } else { STALLED_AGAIN_AFTER }).await;
    }

    async fn write(&self, duty: &ArchiveDuty) -> Result<Infallible, ArchivingError> {
        let Some(captured) = &duty.captured else { return std::future::pending().await };
        let archive = self.archiver.archive();
        self.hold_back_what_is_lost(duty).await?;
        let binlog = self.source.look(captured.server_id).await?;
        let resume_plan = archive.listing().resume_plan(&binlog.facts, &binlog.files);
        let ends = match resume_plan {
            ResumePlan::Resume(file, end) => match self.resume(&binlog, &file, end).await {
                Err(ArchivingError::Source(SourceError::Purged(_))) => {
                    divergence_point(archive, &binlog.server).await?
                }
                Err(ArchivingError::Intake(IntakeError::Replaced(_))) => None,
                ended => return ended,
            },
            ResumePlan::Shorter(file, size) => self.where_it_is_cut(&binlog, &file, size).await?,
            ResumePlan::ByGtids => divergence_point(archive, &binlog.server).await?,
            ResumePlan::Restart => None,
        };
        let (end, had_all) = (archive.listing().end(), archive.listing().gtids.clone());
        if ends.as_ref().is_none_or(|(_, had)| *had != had_all) && end.is_some() {
            archive.part(ends.as_ref().map(|(ends, _)| *ends));
            if !duty.capture_runs {
                return Err(stalled(duty, &binlog.server.address));
            }
            tracing::warn!(
                instance = self.archiver.args.instance,
                "the server lacks transactions that are already archived. Capture has accepted the server, \
                 so the archive now follows it too"
            );
        }
        match ends {
            Some((ends, had)) => match self.continue_at_new_server(&binlog, captured, ends, had).await {
                Err(ArchivingError::Source(SourceError::Purged(_))) => {
                    self.after_gap(&binlog, captured).await
                }
                ended => ended,
            },
            None => self.after_gap(&binlog, captured).await,
        }
    }

    /// Capture stops if a promoted replica lacks transactions that were already read. No more replicas may get those.
    async fn hold_back_what_is_lost(&self, duty: &ArchiveDuty) -> Result<(), ArchivingError> {
        let archive = self.archiver.archive();
        let newest = archive.listing().newest().map(|file| file.server.server_id);
        let Some(archived) = newest.filter(|_| !duty.capture_runs) else { return Ok(()) };
        let promoted = match self.source.promotion_over(archived, self.promoted.get()).await {
            Promotion::Of(promoted) => promoted,
            // A replica whose promotion was taken back may read the rest, unless the server has lost it itself.
            Promotion::None if self.source.look(archived).await.is_err() => {
                archive.part(None);
                return Ok(());
            }
            Promotion::None | Promotion::Unknown => return Ok(()),
        };
        self.promoted.set(Some(promoted.server_id));
        let ends = divergence_point(archive, &promoted).await?;
        if ends.as_ref().is_some_and(|(_, had)| *had == archive.listing().gtids) {
            archive.part(None);
            return Ok(());
        }
        archive.part(Some(ends.map(|(ends, _)| ends).unwrap_or_default()));
        Err(stalled(duty, &promoted.address))
    }

    async fn resume(
        &self,
        binlog: &ServerBinlog,
        file: &ArchiveFile,
        end: u64,
    ) -> Result<Infallible, ArchivingError> {
        // COM_BINLOG_DUMP has only 32 bits for the position, and the last transactions of a file can lie beyond that.
        let position = if u32::try_from(end).is_ok() { end } else { FIRST_EVENT };
        self.archiver.archive().part(None);
        self.take(binlog, (file.log_name.clone(), position), ArchiveIntake::behind(file, end), None).await
    }

    /// Finds where the server's shorter version of the newest file ends. None if its file of that name is another file.
    async fn where_it_is_cut(
        &self,
        binlog: &ServerBinlog,
        file: &ArchiveFile,
        size: u64,
    ) -> Result<Option<(ArchivePosition, GtidState)>, ArchivingError> {
        let from = StreamFrom::Position { file: file.log_name.clone(), position: FIRST_EVENT };
        let (mut dump, mut intake) = (binlog.dumps.open(from).await?, ArchiveIntake::behind(file, u64::MAX));
        while !intake.knows_format() {
            for event in dump.next().await?.iter() {
                match (!intake.knows_format()).then(|| intake.take(event, &mut Vec::new())).transpose() {
                    Err(IntakeError::Replaced(_)) => return Ok(None),
                    taken => drop(taken?),
                }
            }
        }
        let whole = scan(self.archiver.archive(), file, size, |_| true).await?;
        let all = self.archiver.archive().listing();
        // MySQL lists transactions as purged if its tables have them and its binlog lost them. The archive is then correct.
        if !binlog.purged.is_empty()
            && binlog.purged.contains(&all.gtids.position().beyond(whole.gtids.position()))
        {
            return Ok(all.end().map(|end| (end, all.gtids.clone())));
        }
        Ok((whole.position >= file.start)
            .then_some((ArchivePosition { number: file.number, position: whole.position }, whole.gtids)))
    }

    /// Continues at another server. A dump by GTID finds its first new transaction, and that file is archived in full.
    async fn continue_at_new_server(
        &self,
        binlog: &ServerBinlog,
        captured: &CapturedServer,
        ends: ArchivePosition,
        had: GtidState,
    ) -> Result<Infallible, ArchivingError> {
        let mut dump = binlog.dumps.open(StreamFrom::Gtid(had.position().clone())).await?;
        let (mut first, mut found) = (FirstTransactionFinder::default(), None);
        self.archiver.report(ArchiveTask::Filling, None);
        let (file, start) = loop {
            for event in dump.next().await?.iter() {
                found = found
                    .map_or_else(|| first.take(event), |found| Ok(Some(found)))
                    .map_err(IntakeError::from)?;
            }
            if let Some(found) = found {
                break found;
            }
        };
        drop(dump);
        let switch_joint = FileContinuation::ServerChange { epoch: captured.epoch, ends, had, start };
        self.take(binlog, (file, FIRST_EVENT), ArchiveIntake::default(), Some(switch_joint)).await
    }

    /// Restarts with the oldest of the server's files that fits into the archive.
    async fn after_gap(
        &self,
        binlog: &ServerBinlog,
        captured: &CapturedServer,
    ) -> Result<Infallible, ArchivingError> {
        let (epoch, listing) = (captured.epoch, self.archiver.archive().listing());
        let first =
            listing.first_to_take(&binlog.files, epoch, self.archiver.args.keep_bytes).map(str::to_owned);
        let first = first.ok_or_else(|| {
            OutOfOrder(binlog.files.last().map(|(name, _)| name.clone()).unwrap_or_default())
        })?;
        if listing.newest().is_some() {
            tracing::warn!(
                instance = self.archiver.args.instance,
                file = first,
                "the binlog archive has a gap, and restarts with this file"
            );
        }
        let gap = FileContinuation::Gap { epoch, purged: binlog.purged.clone() };
        self.take(binlog, (first, FIRST_EVENT), ArchiveIntake::default(), Some(gap)).await
    }

    /// Archives a dump. `first` says how its first new file joins the archive, unless it is simply the next file.
    async fn take(
        &self,
        binlog: &ServerBinlog,
        (file, position): (String, u64),
        mut intake: ArchiveIntake,
        mut first: Option<FileContinuation>,
    ) -> Result<Infallible, ArchivingError> {
        let mut dump = binlog.dumps.open(StreamFrom::Position { file, position }).await?;
        let (archive, mut more) = (self.archiver.archive(), Vec::new());
        loop {
            for event in dump.next().await?.iter() {
                if let Some(head) = intake.take(event, &mut more)? {
                    archive.append(&std::mem::take(&mut more))?;
                    self.begin(binlog, head, first.take()).await?;
                }
            }
            archive.append(&more)?;
            more.clear();
            more.shrink_to(2 << 20);
            self.archiver.report(ArchiveTask::Filling, None);
            // The readers that were just notified are waiting in this thread's queue.
            tokio::task::yield_now().await;
        }
    }

    async fn begin(
        &self,
        binlog: &ServerBinlog,
        head: FileHead,
        continuation: Option<FileContinuation>,
    ) -> Result<(), ArchivingError> {
        let archive = self.archiver.archive();
        // A server starts a new file when its binlog settings change, so the settings are read again.
        let now = match binlog.files.iter().any(|(name, _)| *name == head.log_name) {
            true => None,
            false => self.source.look(binlog.facts.server_id).await.ok(),
        };
        let facts = now.map_or_else(|| binlog.facts.clone(), |now| now.facts);
        let continuation = continuation
            .unwrap_or(FileContinuation::Next { length: archive.written().map_or(0, |(_, length)| length) });
        let file = archive.listing().join(&head, facts, continuation)?;
        in_place(|| archive.begin(file, &head.bytes))?;
        // From now on, the files themselves record what is not part of the history.
        archive.part(None);
        Ok(())
    }
}

fn has_same_capture(old: &ArchiveDuty, new: &ArchiveDuty) -> bool {
    old.captured == new.captured && old.capture_runs == new.capture_runs && old.stop_reason == new.stop_reason
}

fn stalled(duty: &ArchiveDuty, server: &str) -> ArchivingError {
    let lacks = || {
        StopCode::ArchiveUnusable.because(format!(
            "server {server} lacks transactions that are already archived. The archive resumes when \
             capture does"
        ))
    };
    ArchivingError::Stalled(duty.stop_reason.clone().unwrap_or_else(lacks))
}
