//! Decides how a node brings another node's copy of the binlog archive up to date.
//!
//! Two copies of the same binlog file differ only in their length, so the other node reports just its newest
//! file and that file's length.

use std::collections::BTreeMap;
use std::ops::Range;

use super::file::{ArchiveFile, ArchivePosition};
use super::listing::Listing;
use crate::common::time::Micros;

/// Readers no longer wait for a node that has not asked for more data for this long.
const COPY_TIMEOUT_US: u64 = 2_500_000;

/// What the copying node must do next.
#[derive(Debug, PartialEq, Eq)]
pub enum ArchiveStep<'a> {
    /// Add these bytes to its newest file.
    Append(Range<u64>),
    /// Start this file, which currently has the given length in bytes.
    Begin(&'a ArchiveFile, u64),
    /// Delete its newest file, because that file is not part of this node's history.
    Drop,
    /// Do nothing, because it has everything that this node has.
    Rest,
}

impl Listing {
    /// Returns the copying node's next step. `newest` is that node's newest file and its length in bytes.
    pub fn step_for(&self, newest: Option<(&ArchiveFile, u64)>) -> ArchiveStep<'_> {
        let later = newest.map_or(&self.files[..], |(file, _)| self.behind(file.number));
        if let Some((file, length)) = newest {
            match self.get(file.number) {
                Some(own) if !own.file.is_same_file(file) => return ArchiveStep::Drop,
                Some(own) if own.length > length => return ArchiveStep::Append(length..own.length),
                None if !later.is_empty() && later.len() < self.files.len() => return ArchiveStep::Drop,
                _ => {}
            }
        }
        later.first().map_or(ArchiveStep::Rest, |next| ArchiveStep::Begin(&next.file, next.length))
    }
}

/// The progress of the nodes that copy this node's archive. A node counts only once it has caught up, so that
/// a new node does not delay readers.
#[derive(Debug, Clone, Default)]
pub struct ArchiveCopies(BTreeMap<String, (ArchivePosition, Micros)>);

impl ArchiveCopies {
    /// Records a request from a node that has everything up to `has`. `gets_all` means that the reply brings
    /// the node to the end of the archive.
    pub fn asked(&mut self, node: &str, has: ArchivePosition, gets_all: bool, now: Micros) {
        if gets_all || self.0.contains_key(node) {
            self.0.insert(node.to_owned(), (has, now));
        }
    }

    /// See [`Listing::shared`].
    pub fn shared(&mut self, now: Micros) -> Option<ArchivePosition> {
        self.0.retain(|_, (_, asked)| now.since(*asked).max(asked.since(now)) < COPY_TIMEOUT_US);
        self.0.values().map(|(has, _)| *has).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::archive::testing::{at, file, listing};

    #[test]
    fn a_copy_is_lengthened_then_given_the_next_file_and_loses_only_what_went_another_way() {
        let all = listing(&[(5, None, 900), (6, Some(at(5, 900)), 800), (1_000_002, Some(at(6, 800)), 700)]);
        let [first, second, third] = [0, 1, 2].map(|index| &all.files[index].file);
        assert_eq!(all.step_for(None), ArchiveStep::Begin(first, 900));
        assert_eq!(all.step_for(Some((&file(2, ""), 50))), ArchiveStep::Begin(first, 900), "older ones stay");
        assert_eq!(all.step_for(Some((first, 300))), ArchiveStep::Append(300..900));
        assert_eq!(all.step_for(Some((second, 850))), ArchiveStep::Begin(third, 700));
        assert_eq!(all.step_for(Some((&file(7, ""), 50))), ArchiveStep::Drop);
        assert_eq!(all.step_for(Some((&ArchiveFile { start: 99, ..third.clone() }, 50))), ArchiveStep::Drop);
        assert_eq!(all.step_for(Some((third, 750))), ArchiveStep::Rest);
        let with_id = ArchiveFile { inherited_server_id: Some(9), ..third.clone() };
        assert_eq!(all.step_for(Some((&with_id, 700))), ArchiveStep::Rest);
        assert_eq!(all.step_for(Some((&file(1_000_003, ""), 50))), ArchiveStep::Rest);
        assert_eq!(Listing::default().step_for(Some((first, 50))), ArchiveStep::Rest);
    }

    #[test]
    fn only_a_node_that_keeps_up_is_waited_for() {
        let (mut copies, second) = (ArchiveCopies::default(), Micros::from_secs);
        copies.asked("new", at(1, 4), false, second(10));
        assert_eq!(copies.shared(second(10)), None);
        copies.asked("sh-2", at(9, 100), true, second(10));
        copies.asked("sh-2", at(9, 200), false, second(11));
        assert_eq!(copies.shared(second(12)), Some(at(9, 200)));
        assert_eq!(copies.shared(second(14)), None);
    }
}
