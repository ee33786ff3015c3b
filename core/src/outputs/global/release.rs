//! Keeps the copies of a global binlog on the nodes of a site consistent, and decides what clients may read.
//!
//! The order of the log depends on timing, so a lost part cannot be written again. Clients therefore get only what a
//! majority of the nodes has on disk. The rules are those of Raft, with files in the place of entries:
//!
//! - A new merger takes a higher term, and has a majority promise to reject all lower ones.
//! - It adopts the best of their copies, by last term and then by length, and starts a new file.
//! - It releases nothing until a majority has the beginning of that file.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::common::gtid::GtidState;
use crate::outputs::archive::file::{ArchiveFile, ArchivePosition};
use crate::outputs::archive::listing::Listing;

/// Numbers the mergers of one global instance, from 1. No two have the same term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MergerTerm(pub u64);

/// Where a node's copy ends. The greater of two is the better copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CopyEnd {
    /// The term in which the copy's newest file was written.
    pub term: MergerTerm,
    pub at: ArchivePosition,
}

impl CopyEnd {
    pub fn of(file: &ArchiveFile, bytes: u64) -> CopyEnd {
        let at = ArchivePosition { number: file.number, position: bytes };
        CopyEnd { term: MergerTerm(file.term.unwrap_or(0)), at }
    }
}

/// The next step that makes a copy equal to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogCopyStep {
    /// Add bytes to the newest file.
    Append,
    Begin(Box<ArchiveFile>),
    /// Shorten the newest file to this many bytes.
    Cut(u64),
    /// Delete the newest file.
    Drop,
    /// The copies are equal.
    Rest,
}

impl LogCopyStep {
    /// The step for a copy that ends at `theirs`, and the file and the range of the bytes that it needs.
    pub fn towards(
        own: &Listing,
        theirs: Option<CopyEnd>,
    ) -> (LogCopyStep, Option<(u32, std::ops::Range<u64>)>) {
        let mut later = &own.files[..];
        if let Some(CopyEnd { term, at: ArchivePosition { number, position } }) = theirs {
            match own.get(number).filter(|listed| listed.file.term == Some(term.0)) {
                None => return (LogCopyStep::Drop, None),
                Some(listed) if listed.length < position => return (LogCopyStep::Cut(listed.length), None),
                Some(listed) if listed.length > position => {
                    return (LogCopyStep::Append, Some((number, position..listed.length)));
                }
                Some(_) => later = own.behind(number),
            }
        }
        match later.first() {
            Some(next) => {
                (LogCopyStep::Begin(Box::new(next.file.clone())), Some((next.file.number, 0..next.length)))
            }
            None => (LogCopyStep::Rest, None),
        }
    }

    /// Whether the copy has nothing after this step that the other lacks.
    pub fn leaves_prefix(&self) -> bool {
        !matches!(self, LogCopyStep::Drop)
    }
}

/// The index of the copy that a new merger adopts, or `None` if more nodes must promise first. `promises` has the ends of
/// the copies of those that did, out of `nodes` in all.
///
/// A node without files may have lost what it once acknowledged. Unless the log `is_new`, such a node therefore counts
/// only if all nodes have promised.
pub fn best_copy(promises: &[Option<CopyEnd>], nodes: usize, is_new: bool) -> Option<usize> {
    let counted = promises.iter().filter(|end| is_new || end.is_some()).count();
    // Of equal copies the first is taken, which is the merger's own.
    let best = (0..promises.len()).rev().max_by_key(|index| promises[*index]);
    best.filter(|_| counted > nodes / 2 || promises.len() == nodes)
}

/// The end of a transaction in the log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogMark {
    pub end: ArchivePosition,
    /// The GTIDs up to there.
    pub gtids: GtidState,
    /// The time of the transaction, in seconds since 1970.
    pub time_s: u32,
}

impl LogMark {
    /// The end of a listing, or `None` if it has no files.
    pub fn at_end_of(listing: &Listing) -> Option<LogMark> {
        listing.end().map(|end| LogMark { end, gtids: listing.gtids.clone(), time_s: listing.time_s })
    }

    /// Makes `released` show the part of `whole` up to this mark. `whole` must agree with the merger's copy, but may be
    /// shorter. Returns whether anything changed.
    pub fn limit(&self, whole: &Listing, released: &mut Listing) -> bool {
        let Some(end) = whole.end().map(|end| end.min(self.end)) else { return false };
        let files = &whole.files[..whole.files.partition_point(|listed| listed.file.number <= end.number)];
        let Some(first) = files.first().filter(|_| Some(end) >= released.end()) else { return false };
        let has_same_files =
            released.files.len() == files.len() && released.files[0].file.number == first.file.number;
        if has_same_files && Some(end) == released.end() {
            return false;
        } else if !has_same_files {
            released.files = files.to_vec();
        }
        released.files[files.len() - 1].length = end.position;
        released.gtids.clone_from(if end == self.end { &self.gtids } else { &whole.gtids });
        released.time_s = if end == self.end { self.time_s } else { whole.time_s };
        true
    }
}

/// Tracks how far each node has synced the log during one term.
#[derive(Debug, Clone)]
pub struct ReleaseTracker {
    synced: Vec<ArchivePosition>,
    /// The ends of this term's writes that are not released yet. Only those are ever released, so nothing of an earlier
    /// term is released before a majority has a part of this one.
    marks: VecDeque<LogMark>,
}

impl ReleaseTracker {
    pub fn new(nodes: usize) -> ReleaseTracker {
        ReleaseTracker { synced: vec![ArchivePosition::default(); nodes], marks: VecDeque::new() }
    }

    /// Records a write of this term.
    pub fn wrote(&mut self, mark: LogMark) {
        if self.marks.back().is_none_or(|last| last.end < mark.end) {
            self.marks.push_back(mark);
        }
    }

    /// The number of writes that wait for a majority.
    pub fn unreleased(&self) -> usize {
        self.marks.len()
    }

    /// Records that a node, which has promised no later term, has the merger's copy up to `at` on disk. Returns the new
    /// end of the released part, if it moved.
    pub fn synced(&mut self, node: usize, at: ArchivePosition) -> Option<LogMark> {
        self.synced[node] = self.synced[node].max(at);
        let has_majority = |mark: &&LogMark| {
            self.synced.iter().filter(|synced| **synced >= mark.end).count() > self.synced.len() / 2
        };
        let count = self.marks.iter().take_while(has_majority).count();
        self.marks.drain(..count).next_back()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::testing::{at, listing};

    fn end(term: u64, number: u32, position: u64) -> Option<CopyEnd> {
        Some(CopyEnd { term: MergerTerm(term), at: at(number, position) })
    }

    #[test]
    fn a_node_that_lost_its_files_does_not_complete_a_majority() {
        assert_eq!(best_copy(&[None, end(1, 1, 900)], 3, false), None);
        assert_eq!(best_copy(&[None, end(1, 1, 900), None], 3, false), Some(1));
        assert_eq!(best_copy(&[None, None], 3, true), Some(0));
        assert_eq!(best_copy(&[end(1, 3, 900), end(2, 2, 400)], 3, false), Some(1));
    }

    #[test]
    fn readers_see_neither_bytes_nor_gtids_beyond_the_released_end() {
        let whole = listing(&[(1, None, 900), (2, Some(at(1, 900)), 800)]);
        let mark = |end, gtids: &str| LogMark { end, gtids: gtids.parse().expect("it is valid"), time_s: 0 };
        let mut released = Listing::default();
        assert!(mark(at(1, 500), "7-7-3").limit(&whole, &mut released));
        assert_eq!((released.end(), released.gtids.to_string()), (Some(at(1, 500)), "7-7-3".to_owned()));
        assert!(!mark(at(1, 400), "7-7-2").limit(&whole, &mut released), "it never goes back");
        assert!(mark(at(3, 400), "7-7-9").limit(&whole, &mut released));
        assert_eq!((&released.files, &released.gtids), (&whole.files, &whole.gtids));
    }
}
