//! The files of an archive, and the one history that leads through them.
//!
//! Each file says where the history before it ends. That need not be the end of the file before it: what a promoted replica
//! never had stays on the disk, and is no part of the history.

use serde::{Deserialize, Serialize};

use super::file::{ArchiveFile, ArchivePlace};
use crate::binlog::primary::Candidate;
use crate::gtid::GtidState;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFile {
    pub file: ArchiveFile,
    /// In bytes; of the newest one, up to its last whole transaction.
    pub length: u64,
}

/// An archive at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    /// By rising numbers.
    pub files: Vec<ListedFile>,
    /// At its end.
    pub gtids: GtidState,
    /// Of its last transaction, in seconds since 1970.
    pub time_s: u32,
    /// The primary lacks what comes behind this: no client gets it.
    pub parted: Option<ArchivePlace>,
    /// A second node has everything up to here; None: none keeps up, or this is the second.
    pub shared: Option<ArchivePlace>,
}

/// How far a reader may go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReaderBound {
    /// To the archive's end.
    All,
    /// Not into what the primary lacks.
    Primary,
    /// Nor into what this node alone has. Should it die with the primary, a position there would say nothing to any other.
    Shared,
}

/// What a reader does next.
#[derive(Debug, PartialEq, Eq)]
pub enum Onward<'a> {
    /// Reads its file up to here.
    Read(u64),
    Enter(&'a ArchiveFile),
    Wait,
    /// What followed was given up, or never archived.
    Missing,
    /// It has read what the history does not have.
    Astray,
}

impl Listing {
    pub fn newest(&self) -> Option<&ArchiveFile> {
        self.files.last().map(|listed| &listed.file)
    }

    pub fn end(&self) -> Option<ArchivePlace> {
        self.files.last().map(|listed| ArchivePlace { number: listed.file.number, position: listed.length })
    }

    pub fn get(&self, number: u32) -> Option<&ListedFile> {
        let index = self.files.binary_search_by_key(&number, |listed| listed.file.number).ok()?;
        Some(&self.files[index])
    }

    /// Those behind the file of this number.
    pub fn behind(&self, number: u32) -> &[ListedFile] {
        &self.files[self.files.partition_point(|listed| listed.file.number <= number)..]
    }

    /// The files of the unbroken history, the newest first, each with where the history ends in it.
    pub fn history(&self) -> impl Iterator<Item = (&ArchiveFile, u64)> {
        let newest = self.files.last().map(|listed| (&listed.file, listed.length));
        std::iter::successors(newest, |(file, _)| {
            let ends = file.follows.filter(|ends| ends.number < file.number)?;
            let before = self.get(ends.number).filter(|before| before.length >= ends.position)?;
            Some((&before.file, ends.position))
        })
    }

    /// Bytes of the history behind a place.
    pub fn bytes_behind(&self, place: ArchivePlace) -> u64 {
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

    pub fn onward(&self, at: ArchivePlace, bound: ReaderBound) -> Onward<'_> {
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
                return Onward::Astray;
            }
            (Some((next, ends)), own) if own.is_none_or(|length| length >= ends.position) => {
                (ends.position, Some(next))
            }
            (_, Some(length)) if later.is_empty() || length > at.position => (length, None),
            _ => return Onward::Missing,
        };
        // A file that is entered has its first new transaction.
        let is_open = |next: &&ListedFile| {
            next.length > next.file.start && bound.is_none_or(|bound| bound > next.file.beginning())
        };
        let until = match bound {
            Some(bound) if bound.number < at.number => at.position,
            Some(bound) if bound.number == at.number => end.min(bound.position),
            _ => end,
        };
        match next.filter(is_open) {
            _ if until > at.position => Onward::Read(until),
            Some(next) => Onward::Enter(&next.file),
            None => Onward::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::testing::{at, listing};

    fn next(listing: &Listing, place: ArchivePlace, bound: ReaderBound) -> String {
        match listing.onward(place, bound) {
            Onward::Enter(file) => file.name(),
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
