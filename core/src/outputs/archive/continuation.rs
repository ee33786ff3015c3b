//! Decides how the binlog archive continues: with the server's next file, at another server after a failover,
//! or after a gap in the history.

use super::file::{ArchiveFile, ArchivePosition, ServerFacts, shift_of_epoch};
use super::intake::FileHead;
use super::listing::Listing;
use crate::capture::binlog::resume::split_log_name;
use crate::capture::binlog::start_position::FIRST_EVENT;
use crate::common::gtid::{GtidPosition, GtidState};

/// How a new file connects to the history before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileContinuation {
    /// It is the same server's next file, and follows `length` bytes of the newest archived file.
    Next { length: u64 },
    /// The history ends at `ends` with the GTIDs `had`, and continues at offset `start` of the new file.
    ServerChange { epoch: u32, ends: ArchivePosition, had: GtidState, start: u64 },
    /// It does not connect. `purged` has the GTIDs that are in none of MySQL's files any more.
    Gap { epoch: u32, purged: GtidPosition },
}

/// How archiving resumes after connecting to a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResumePlan {
    /// Continue the newest archived file at this position.
    Resume(ArchiveFile, u64),
    /// The server has only this many bytes of the newest archived file, and has lost the rest.
    Shorter(ArchiveFile, u64),
    /// Continue by GTID, because this is another server or it has purged the file.
    ByGtids,
    /// Start a new history, because nothing connects the archive to this server's binlog.
    Restart,
}

/// A file cannot be added to the archive, because its name has no number or the number is not above the
/// newest file's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the server's binlog file {0} does not follow the archived files, so its binlog was reset or it was \
     restored to an older state"
)]
pub struct OutOfOrder(pub String);

impl Listing {
    /// Decides how archiving resumes. `files` has the names and sizes of the server's binlog files, oldest
    /// first.
    pub fn resume_plan(&self, server: &ServerFacts, files: &[(String, u64)]) -> ResumePlan {
        let Some((newest, end)) = self.history().next() else { return ResumePlan::Restart };
        let index = |name: &str| split_log_name(name).map(|(_, index)| index);
        let is_same = newest.server.server_id == server.server_id;
        let is_purged = files.first().is_some_and(|(oldest, _)| index(oldest) > index(&newest.log_name));
        let have_gtids =
            newest.server.flavour == server.flavour && newest.server.has_gtids() && server.has_gtids();
        match files.iter().find(|(name, _)| is_same && *name == newest.log_name) {
            Some((_, size)) if *size >= end => ResumePlan::Resume(newest.clone(), end),
            Some((_, size)) if have_gtids => ResumePlan::Shorter(newest.clone(), *size),
            None if have_gtids && (is_purged || !is_same) => ResumePlan::ByGtids,
            _ => ResumePlan::Restart,
        }
    }

    /// Returns the metadata of the next file to archive.
    ///
    /// # Errors
    /// See [`OutOfOrder`].
    pub fn join(
        &self,
        head: &FileHead,
        server: ServerFacts,
        continuation: FileContinuation,
    ) -> Result<ArchiveFile, OutOfOrder> {
        let refused = || OutOfOrder(head.log_name.clone());
        let (base, index) = split_log_name(&head.log_name).ok_or_else(refused)?;
        let newest = self.newest();
        let (shift, follows, start, before, had) = match continuation {
            FileContinuation::Next { length } => {
                let (newest, mut before) = (newest.ok_or_else(refused)?, self.gtids.clone());
                before.meet(&head.listed);
                let follows = ArchivePosition { number: newest.number, position: length };
                (newest.shift(), Some(follows), FIRST_EVENT, before, newest.had.clone())
            }
            FileContinuation::ServerChange { epoch, ends, had, start } => {
                // Readers never enter a file that has no new transaction, so the history must bypass it.
                let unentered = self.get(ends.number).filter(|listed| listed.length <= listed.file.start);
                let ends = unentered.and_then(|listed| listed.file.follows).unwrap_or(ends);
                (shift_of_epoch(epoch), Some(ends), start, had.clone(), Some(had))
            }
            FileContinuation::Gap { epoch, purged } => {
                let mut before = head.listed.clone();
                if !purged.is_empty() {
                    before.meet(&purged.into());
                }
                (shift_of_epoch(epoch), None, FIRST_EVENT, before, None)
            }
        };
        let number =
            index.checked_add(shift).filter(|number| newest.is_none_or(|newest| newest.number < *number));
        Ok(ArchiveFile {
            number: number.ok_or_else(refused)?,
            base: newest.map_or(base, |newest| &newest.base).to_owned(),
            log_name: head.log_name.clone(),
            made_s: head.made_s,
            term: None,
            inherited_server_id: newest
                .map(ArchiveFile::instance_server_id)
                .filter(|id| *id != server.server_id),
            server,
            follows,
            start,
            before,
            had,
        })
    }

    /// Chooses the server's file at which the archive starts or restarts. It is the oldest file from which
    /// the rest fit into `room_bytes`. Returns `None` if no file would come after those already archived.
    pub fn first_to_take<'a>(
        &self,
        files: &'a [(String, u64)],
        epoch: u32,
        room_bytes: u64,
    ) -> Option<&'a str> {
        let is_later = |name: &str| {
            let number = split_log_name(name).map(|(_, index)| index.saturating_add(shift_of_epoch(epoch)));
            number > self.newest().map(|newest| newest.number)
        };
        let (mut first, mut bytes) = (None, 0u64);
        for (name, size) in files.iter().rev().take_while(|(name, _)| is_later(name)) {
            bytes = bytes.saturating_add(*size);
            if first.is_some() && bytes > room_bytes {
                break;
            }
            first = Some(name.as_str());
        }
        first
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::listing::{ListedFile, ReaderBound, ReaderStep};
    use crate::outputs::archive::testing::{at, file, listing};

    #[test]
    fn the_server_id_of_the_instance_is_inherited_over_every_promotion() {
        let mut all = listing(&[(1, None, 900)]);
        for (epoch, server_id) in [(2, 13), (3, 14), (4, 1), (5, 13)] {
            let server = ServerFacts { server_id, ..file(1, "").server };
            let gap = FileContinuation::Gap { epoch, purged: GtidPosition::default() };
            let file = all.join(&head("other.000001"), server, gap).expect("it comes after the newest");
            assert_eq!((file.instance_server_id(), file.server.server_id), (1, server_id));
            all.files.push(ListedFile { file, length: 900 });
        }
    }

    fn head(log_name: &str) -> FileHead {
        FileHead {
            log_name: log_name.into(),
            made_s: 1,
            listed: "0-1-9".parse().expect("a state"),
            bytes: Vec::new(),
        }
    }

    #[test]
    fn a_later_servers_files_go_on_under_the_first_ones_name_with_greater_numbers() {
        let (mut all, server) = (listing(&[(7, None, 900)]), file(1, "").server);
        let had: GtidState = "0-1-9".parse().expect("a state");
        let seam =
            |epoch| FileContinuation::ServerChange { epoch, ends: at(7, 900), had: had.clone(), start: 300 };
        assert!(all.join(&head("db2-bin.000003"), server.clone(), seam(1)).is_err());
        let first = all.join(&head("db2-bin.000003"), server.clone(), seam(2)).expect("it comes behind");
        assert_eq!(
            (first.name(), first.rename("db2-bin.000004")),
            ("binlog.1000003".into(), Some("binlog.1000004".into()))
        );
        all.files.push(ListedFile { file: first, length: 500 });
        let next = all
            .join(&head("db2-bin.000004"), server, FileContinuation::Next { length: 540 })
            .expect("it is the next");
        assert_eq!((next.number, next.follows, next.had), (1_000_004, Some(at(1_000_003, 540)), Some(had)));
    }

    /// The first promoted server was replaced before its file was archived up to its first new transaction.
    #[test]
    fn a_reader_reaches_the_newest_server_after_two_quick_promotions() {
        let mut all = listing(&[(7, None, 900)]);
        for (epoch, length) in [(2, 200), (3, 500)] {
            let ends = all.end().expect("it has a file");
            let change =
                FileContinuation::ServerChange { epoch, ends, had: GtidState::default(), start: 300 };
            let file = all.join(&head("other.000001"), file(1, "").server, change).expect("it is later");
            all.files.push(ListedFile { file, length });
        }
        let step = all.next_step(at(7, 900), ReaderBound::All);
        assert!(matches!(step, ReaderStep::Enter(file) if Some(file) == all.newest()), "{step:?}");
    }

    #[test]
    fn it_goes_on_in_its_file_only_where_that_very_server_has_all_of_it() {
        let (all, newest) = (listing(&[(7, None, 900)]), file(7, ""));
        let resume_plan = |server_id, name: &str, size| {
            all.resume_plan(&ServerFacts { server_id, ..newest.server.clone() }, &[(name.to_owned(), size)])
        };
        assert_eq!(resume_plan(1, "binlog.000007", 900), ResumePlan::Resume(newest.clone(), 900));
        assert_eq!(resume_plan(1, "binlog.000007", 899), ResumePlan::Shorter(newest.clone(), 899));
        assert_eq!(
            [resume_plan(2, "binlog.000007", 900), resume_plan(1, "binlog.000008", 4)],
            [ResumePlan::ByGtids, ResumePlan::ByGtids]
        );
        assert_eq!(resume_plan(1, "binlog.000001", 900), ResumePlan::Restart, "its binlog was reset");
    }

    #[test]
    fn an_archive_begins_with_as_many_files_as_it_keeps_and_with_none_that_it_has() {
        let files: Vec<(String, u64)> = (1..=4).map(|index| (format!("binlog.00000{index}"), 100)).collect();
        let first = |all: &Listing, epoch, room| all.first_to_take(&files, epoch, room).map(str::to_owned);
        assert_eq!(first(&Listing::default(), 1, 1_000).as_deref(), Some("binlog.000001"));
        assert_eq!(first(&Listing::default(), 1, 250).as_deref(), Some("binlog.000003"));
        assert_eq!(first(&Listing::default(), 1, 1).as_deref(), Some("binlog.000004"));
        assert_eq!(first(&listing(&[(2, None, 50)]), 1, 1_000).as_deref(), Some("binlog.000003"));
        assert_eq!(first(&listing(&[(9, None, 50)]), 1, 1_000), None);
        assert_eq!(first(&listing(&[(9, None, 50)]), 2, 1_000).as_deref(), Some("binlog.000001"));
    }
}
