//! Fills the archive from one dump of the server that is captured.

use std::convert::Infallible;
use std::time::Duration;

use tokio::task::block_in_place;
use tokio::time::sleep;
use weft_actors::archive::search::{parting, scan};
use weft_actors::board::Board;
use weft_actors::ports::archive::Archive;
use weft_actors::ports::{SourceError, StoreError, StreamFrom};
use weft_core::archive::file::{ArchiveFile, ArchivePlace};
use weft_core::archive::intake::{ArchiveIntake, FileHead, FirstSent, IntakeError};
use weft_core::archive::seam::{Joint, Onset, OutOfOrder};
use weft_core::binlog::begin::FIRST_EVENT;
use weft_core::binlog::primary::Promotion;
use weft_core::binlog::resume::CapturedServer;
use weft_core::gtid::GtidState;
use weft_core::stop::{Reason, StopCode};
use weft_mysql::archive::{ArchiveSource, ServerBinlog};

use super::kept::{ArchiveDuty, ArchiveTask, KeptArchive};

const AGAIN_AFTER: Duration = Duration::from_millis(250);
/// What waits for a person is looked at less often: it may take reading a whole file.
const STANDS_FOR: Duration = Duration::from_secs(2);

/// Why the archive does not grow.
#[derive(Debug, thiserror::Error)]
enum WriteError {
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
    /// It goes on when capture does.
    #[error("{0}")]
    Stands(Reason),
}

impl WriteError {
    fn reason(&self) -> Reason {
        match self {
            WriteError::Source(error) => error.reason(),
            WriteError::Stands(reason) => reason.clone(),
            WriteError::Store(_) => StopCode::NodeStorage.because(self.to_string()),
            WriteError::Intake(_) | WriteError::Order(_) => {
                StopCode::ArchiveUnusable.because(self.to_string())
            }
        }
    }
}

pub(super) struct ArchiveWriter<'a> {
    kept: &'a KeptArchive,
    source: ArchiveSource,
    /// The id of the server that was last found promoted.
    promoted: Board<Option<u32>>,
}

impl ArchiveWriter<'_> {
    pub fn new(kept: &KeptArchive) -> ArchiveWriter<'_> {
        ArchiveWriter {
            kept,
            source: ArchiveSource::new(kept.servers.clone(), &kept.plan.instance, &kept.plan.node),
            promoted: Board::default(),
        }
    }

    /// For ever; it begins again whenever capture does something else.
    pub async fn write(&self) {
        let mut duties = self.kept.duty.subscribe();
        loop {
            let duty = duties.borrow_and_update().clone();
            let is_other = |now: &ArchiveDuty| {
                now.captured != duty.captured
                    || now.capture_runs != duty.capture_runs
                    || now.standstill != duty.standstill
            };
            let trying = async {
                let Err(error) = self.go_on(&duty).await;
                let pause = if matches!(error, WriteError::Source(SourceError::Unreachable(_))) {
                    AGAIN_AFTER
                } else {
                    STANDS_FOR
                };
                self.kept.complain(ArchiveTask::Filling, Some(error.reason()));
                sleep(pause).await;
            };
            tokio::select! {
                () = trying => {}
                () = async { drop(duties.wait_for(is_other).await) } => {}
            }
            self.kept.archive().rewind();
        }
    }

    async fn go_on(&self, duty: &ArchiveDuty) -> Result<Infallible, WriteError> {
        let Some(captured) = &duty.captured else { return std::future::pending().await };
        let archive = self.kept.archive();
        self.hold_back_what_is_lost(duty).await?;
        let binlog = self.source.look(captured.server_id).await?;
        let onset = archive.listing().onset(&binlog.facts, &binlog.files);
        let ends = match onset {
            Onset::Resume(file, end) => match self.resume(&binlog, &file, end).await {
                Err(WriteError::Source(SourceError::Purged(_))) => {
                    parting(&**archive, &binlog.server).await?
                }
                Err(WriteError::Intake(IntakeError::Replaced(_))) => None,
                ended => return ended,
            },
            Onset::Shorter(file, size) => self.where_it_is_cut(&binlog, &file, size).await?,
            Onset::ByGtids => parting(&**archive, &binlog.server).await?,
            Onset::Anew => None,
        };
        let (end, had_all) = (archive.listing().end(), archive.listing().gtids.clone());
        if ends.as_ref().is_none_or(|(_, had)| *had != had_all) && end.is_some() {
            archive.part(ends.as_ref().map(|(ends, _)| *ends));
            if !duty.capture_runs {
                return Err(stands(duty, &binlog.server.address));
            }
            tracing::warn!(
                instance = self.kept.plan.instance,
                "the server lacks transactions that are already archived. Capture has accepted the server, \
                 so the archive now follows it too"
            );
        }
        match ends {
            Some((ends, had)) => match self.over_seam(&binlog, captured, ends, had).await {
                Err(WriteError::Source(SourceError::Purged(_))) => self.anew(&binlog, captured).await,
                ended => ended,
            },
            None => self.anew(&binlog, captured).await,
        }
    }

    /// Capture stands where a promoted replica lacks what it has read. No more clients are to get that.
    async fn hold_back_what_is_lost(&self, duty: &ArchiveDuty) -> Result<(), WriteError> {
        let archive = self.kept.archive();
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
        let ends = parting(&**archive, &promoted).await?;
        if ends.as_ref().is_some_and(|(_, had)| *had == archive.listing().gtids) {
            archive.part(None);
            return Ok(());
        }
        archive.part(Some(ends.map(|(ends, _)| ends).unwrap_or_default()));
        Err(stands(duty, &promoted.address))
    }

    async fn resume(
        &self,
        binlog: &ServerBinlog,
        file: &ArchiveFile,
        end: u64,
    ) -> Result<Infallible, WriteError> {
        // The command has 32 bits for it, and a file passes those within its last transactions.
        let position = if u32::try_from(end).is_ok() { end } else { FIRST_EVENT };
        self.kept.archive().part(None);
        self.take(binlog, (file.log_name.clone(), position), ArchiveIntake::behind(file, end), None).await
    }

    /// Where the history ends that the server still has of the newest file; None: its file of that name is another one.
    async fn where_it_is_cut(
        &self,
        binlog: &ServerBinlog,
        file: &ArchiveFile,
        size: u64,
    ) -> Result<Option<(ArchivePlace, GtidState)>, WriteError> {
        let from = StreamFrom::Position { file: file.log_name.clone(), position: FIRST_EVENT };
        let (mut dump, mut intake) =
            (self.source.dump(binlog, from).await?, ArchiveIntake::behind(file, u64::MAX));
        while !intake.knows_format() {
            for event in dump.next().await?.iter() {
                match (!intake.knows_format()).then(|| intake.take(event, &mut Vec::new())).transpose() {
                    Err(IntakeError::Replaced(_)) => return Ok(None),
                    taken => drop(taken?),
                }
            }
        }
        let whole = scan(&**self.kept.archive(), file, size, |_| true).await?;
        let all = self.kept.archive().listing();
        // MySQL lists as purged what its tables have and its binlog lost: then the archive alone is right.
        if !binlog.purged.is_empty()
            && binlog.purged.contains(&all.gtids.position().beyond(whole.gtids.position()))
        {
            return Ok(all.end().map(|end| (end, all.gtids.clone())));
        }
        Ok((whole.position >= file.start)
            .then_some((ArchivePlace { number: file.number, position: whole.position }, whole.gtids)))
    }

    /// The server says where its first new transaction is, and its file is taken whole.
    async fn over_seam(
        &self,
        binlog: &ServerBinlog,
        captured: &CapturedServer,
        ends: ArchivePlace,
        had: GtidState,
    ) -> Result<Infallible, WriteError> {
        let mut dump = self.source.dump(binlog, StreamFrom::Gtid(had.position().clone())).await?;
        let (mut first, mut found) = (FirstSent::default(), None);
        self.kept.complain(ArchiveTask::Filling, None);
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
        let seam = Joint::Seam { epoch: captured.epoch, ends, had, start };
        self.take(binlog, (file, FIRST_EVENT), ArchiveIntake::default(), Some(seam)).await
    }

    /// With the server's oldest file that there is room for.
    async fn anew(&self, binlog: &ServerBinlog, captured: &CapturedServer) -> Result<Infallible, WriteError> {
        let (epoch, listing) = (captured.epoch, self.kept.archive().listing());
        let first = listing.first_to_take(&binlog.files, epoch, self.kept.plan.keep_bytes).map(str::to_owned);
        let first = first.ok_or_else(|| {
            OutOfOrder(binlog.files.last().map(|(name, _)| name.clone()).unwrap_or_default())
        })?;
        if listing.newest().is_some() {
            tracing::warn!(
                instance = self.kept.plan.instance,
                file = first,
                "the binlog archive has a gap, and restarts with this file"
            );
        }
        let gap = Joint::Gap { epoch, purged: binlog.purged.clone() };
        self.take(binlog, (first, FIRST_EVENT), ArchiveIntake::default(), Some(gap)).await
    }

    /// `first`: what the first file that begins is to the archive, if not the next.
    async fn take(
        &self,
        binlog: &ServerBinlog,
        (file, position): (String, u64),
        mut intake: ArchiveIntake,
        mut first: Option<Joint>,
    ) -> Result<Infallible, WriteError> {
        let mut dump = self.source.dump(binlog, StreamFrom::Position { file, position }).await?;
        let (archive, mut more) = (self.kept.archive(), Vec::new());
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
            self.kept.complain(ArchiveTask::Filling, None);
            // Who was just told waits in this thread's queue.
            tokio::task::yield_now().await;
        }
    }

    async fn begin(
        &self,
        binlog: &ServerBinlog,
        head: FileHead,
        joint: Option<Joint>,
    ) -> Result<(), WriteError> {
        let archive = self.kept.archive();
        // A server begins a file when it is given other settings for its binlog.
        let now = match binlog.files.iter().any(|(name, _)| *name == head.log_name) {
            true => None,
            false => self.source.look(binlog.facts.server_id).await.ok(),
        };
        let facts = now.map_or_else(|| binlog.facts.clone(), |now| now.facts);
        let joint =
            joint.unwrap_or(Joint::Next { length: archive.written().map_or(0, |(_, length)| length) });
        let file = archive.listing().join(&head, facts, joint)?;
        block_in_place(|| archive.begin(file, &head.bytes))?;
        // From here on the files themselves say what is no part of the history.
        archive.part(None);
        Ok(())
    }
}

fn stands(duty: &ArchiveDuty, server: &str) -> WriteError {
    let lacks = || {
        StopCode::ArchiveUnusable.because(format!(
            "server {server} lacks transactions that are already archived. The archive resumes when \
             capture does"
        ))
    };
    WriteError::Stands(duty.standstill.clone().unwrap_or_else(lacks))
}
