//! Lists the files of a binlog archive, and tells a reader how to follow the history through them.
//!
//! Each file records where the history before it ends. That is not always the end of the previous file.
//! Transactions that a promoted replica never received stay on disk, but are not part of the history.

use serde::{Deserialize, Serialize};

use super::file::{ArchiveFile, ArchivePosition};
use crate::capture::binlog::primary::Candidate;
use crate::common::gtid::GtidState;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFile {
    pub file: ArchiveFile,
    /// The length in bytes. For the newest file, it counts only complete transactions.
    pub length: u64,
}

/// A snapshot of an archive's files and state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// The files in ascending order of their numbers.
    pub files: Vec<ListedFile>,
    /// The GTID state at the end of the archive.
    pub gtids: GtidState,
    /// The time of the last transaction, in seconds since 1970.
    pub time_s: u32,
    /// The current primary lacks everything after this position, so clients are not sent it.
    pub parted: Option<ArchivePosition>,
    /// A second node has everything up to this position. It is `None` if no other node keeps up, or if this
    /// node is the one that copies.
    pub shared: Option<ArchivePosition>,
}

/// How far a reader may go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReaderBound {
    /// To the archive's end.
    All,
    /// Stop before transactions that the primary lacks.
    Primary,
    /// Also stop before transactions that only this node has. If this node failed together with the primary,
    /// no other node would recognize a position among them.
    Shared,
}

/// What a reader does next.
#[derive(Debug, PartialEq, Eq)]
pub enum ReaderStep<'a> {
    /// Read the current file up to this offset.
    Read(u64),
    Enter(&'a ArchiveFile),
    Wait,
    /// The next part of the history was purged or never archived.
    Missing,
    /// The reader has read transactions that are no longer part of the history.
    Astray,
}

impl Listing {
    pub fn newest(&self) -> Option<&ArchiveFile> {
        self.files.last().map(|listed| &listed.file)
    }

    pub fn end(&self) -> Option<ArchivePosition> {
        self.files
            .last()
            .map(|listed| ArchivePosition { number: listed.file.number, position: listed.length })
    }

    pub fn get(&self, number: u32) -> Option<&ListedFile> {
        let index = self.files.binary_search_by_key(&number, |listed| listed.file.number).ok()?;
        Some(&self.files[index])
    }

    /// Returns the files after the one with this number.
    pub fn behind(&self, number: u32) -> &[ListedFile] {
        &self.files[self.files.partition_point(|listed| listed.file.number <= number)..]
    }

    /// Returns the files of the unbroken history, newest first, each with the offset at which the history
    /// leaves it.
    pub fn history(&self) -> impl Iterator<Item = (&ArchiveFile, u64)> {
        let newest = self.files.last().map(|listed| (&listed.file, listed.length));
        std::iter::successors(newest, |(file, _)| {
            let ends = file.follows.filter(|ends| ends.number < file.number)?;
            let before = self.get(ends.number).filter(|before| before.length >= ends.position)?;
            Some((&before.file, ends.position))
        })
    }

    /// Returns how many bytes of the history come after `place`.
    pub fn bytes_behind(&self, place: ArchivePosition) -> u64 {
        let left = |(file, end): (&ArchiveFile, u64)| {
            end.saturating_sub(if file.number == place.number { place.position } else { file.start })
        };
        self.history().take_while(|(file, _)| file.number >= place.number).map(left).sum()
    }

    /// Whether a client would get transactions of server `old` that `promoted` lacks.
    pub fn offers_more_than(&self, promoted: &Candidate, old: u32) -> bool {
        let all = self.gtids.position();
        self.parted.is_none()
            && self.newest().is_some_and(|file| file.server.server_id == old)
            && !all.is_empty()
            && !promoted.holds(all)
    }

    pub fn next_step(&self, at: ArchivePosition, bound: ReaderBound) -> ReaderStep<'_> {
        let bounds = match bound {
            ReaderBound::All => [None, None],
            ReaderBound::Primary => [self.parted, None],
            ReaderBound::Shared => [self.parted, self.shared],
        };
        let bound = bounds.into_iter().flatten().min();
        let later = self.behind(at.number);
        let mut following = later.iter().rev().filter_map(|listed| Some((listed, listed.file.follows?)));
        let own = self.get(at.number).map(|listed| listed.length);
        let (end, next) = match (following.find(|(_, ends)| ends.number <= at.number), own) {
            (Some((_, ends)), _) if ends.number < at.number || ends.position < at.position => {
                return ReaderStep::Astray;
            }
            (Some((next, ends)), own) if own.is_none_or(|length| length >= ends.position) => {
                (ends.position, Some(next))
            }
            (_, Some(length)) if later.is_empty() || length > at.position => (length, None),
            _ => return ReaderStep::Missing,
        };
        // A reader enters a file only once the file has its first new transaction.
        let is_open = |next: &&ListedFile| {
            next.length > next.file.start && bound.is_none_or(|bound| bound > next.file.beginning())
        };
        let until = match bound {
            Some(bound) if bound.number < at.number => at.position,
            Some(bound) if bound.number == at.number => end.min(bound.position),
            _ => end,
        };
        match next.filter(is_open) {
            _ if until > at.position => ReaderStep::Read(until),
            Some(next) => ReaderStep::Enter(&next.file),
            None => ReaderStep::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::testing::{at, listing};

    fn next(listing: &Listing, place: ArchivePosition, bound: ReaderBound) -> String {
        match listing.next_step(place, bound) {
            ReaderStep::Enter(file) => file.name(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_reader_goes_from_file_to_file_and_over_a_seam_and_never_into_what_the_new_primary_lacks() {
        let all = listing(&[
            (1, None, 900),
            (2, Some(at(1, 900)), 800),
            (3, Some(at(2, 800)), 700),
            (1_000_005, Some(at(2, 500)), 600),
        ]);
        let steps = [
            (at(1, 4), "Read(900)"),
            (at(1, 900), "binlog.000002"),
            (at(2, 4), "Read(500)"),
            (at(2, 500), "binlog.1000005"),
            (at(2, 600), "Astray"),
            (at(3, 4), "Astray"),
            (at(1_000_005, 600), "Wait"),
        ];
        for (place, step) in steps {
            assert_eq!(next(&all, place, ReaderBound::Shared), step, "{place:?}");
        }
        let history: Vec<_> = all.history().map(|(file, end)| at(file.number, end)).collect();
        assert_eq!(history, [at(1_000_005, 600), at(2, 500), at(1, 900)]);
        assert_eq!(all.bytes_behind(at(1, 800)), 100 + 496 + 596);
    }

    #[test]
    fn nobody_is_led_over_what_is_missing() {
        let gap = listing(&[(1, None, 900), (5, None, 800)]);
        let short = listing(&[(1, None, 900), (2, Some(at(1, 950)), 800)]);
        for broken in [&gap, &short] {
            assert_eq!(next(broken, at(1, 4), ReaderBound::All), "Read(900)");
            assert_eq!(next(broken, at(1, 900), ReaderBound::All), "Missing");
            assert_eq!(broken.history().count(), 1);
        }
        let given_up = listing(&[(3, Some(at(2, 800)), 700)]);
        assert_eq!(next(&given_up, at(2, 800), ReaderBound::All), "binlog.000003");
        assert_eq!(next(&given_up, at(1, 900), ReaderBound::All), "Missing");
    }

    #[test]
    fn bounds_hold_readers_back_also_from_the_next_file() {
        let all = listing(&[(1, None, 900), (2, Some(at(1, 900)), 800)]);
        let held = Listing { parted: Some(at(2, 300)), shared: Some(at(1, 850)), ..all };
        assert_eq!(next(&held, at(1, 4), ReaderBound::Shared), "Read(850)");
        assert_eq!(next(&held, at(1, 900), ReaderBound::Shared), "Wait");
        assert_eq!(next(&held, at(2, 4), ReaderBound::Shared), "Wait");
        assert_eq!(next(&held, at(2, 4), ReaderBound::Primary), "Read(300)");
        assert_eq!(next(&held, at(2, 400), ReaderBound::Primary), "Wait");
        assert_eq!(next(&held, at(2, 400), ReaderBound::All), "Read(800)");
    }
}
