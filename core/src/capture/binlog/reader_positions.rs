//! Detects lost history from the positions at which other sites resume reading an instance.
//!
//! If a site loses the same transactions from its database and from its nodes' disks, nothing at that site
//! shows the loss. Only its readers reveal it, because they are at positions that the binlog does not have.
//! Without this check, they would be sent nothing until the binlog had grown that far.

use std::collections::BTreeMap;

use super::primary::Candidate;
use crate::common::scn::{LogPosition, Scn};

/// The reader positions that have not been checked yet. Only the furthest one in each binlog file is kept.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReaderPositions(BTreeMap<(u32, u32), Scn>);

impl ReaderPositions {
    /// Records that a reader has everything up to `place`. The last possible epoch is ignored, because no
    /// epoch could follow it.
    pub fn note(&mut self, place: Scn) {
        if place.epoch < Scn::EPOCH_MAX {
            let furthest = self.0.entry((place.epoch, place.log_index)).or_default();
            *furthest = place.max(*furthest);
        }
    }

    /// Removes the positions that were checked. Those that were added since then stay.
    pub fn forget(&mut self, found: &ReaderPositions) {
        self.0.retain(|file, place| found.0.get(file) != Some(place));
    }

    /// Returns 0 if there are no positions.
    pub fn newest_epoch(&self) -> u32 {
        self.0.last_key_value().map_or(0, |((epoch, _), _)| *epoch)
    }

    /// Returns a position that the history lacks. `epoch` is the history's newest epoch, and `ends` are the
    /// ends of the server's files, oldest first. Earlier epochs and purged files prove nothing. Nor does a
    /// file that cannot be opened, which is listed with size 0.
    pub fn beyond(&self, epoch: u32, ends: &[LogPosition]) -> Option<Scn> {
        let is_lacking = |place: &Scn| match ends.iter().find(|end| end.log_index == place.log_index) {
            Some(end) => (1..place.log_pos).contains(&end.log_pos),
            None => ends.last().is_some_and(|last| last.log_index < place.log_index),
        };
        self.0
            .values()
            .copied()
            .rfind(|place| place.epoch > epoch || place.epoch == epoch && is_lacking(place))
    }
}

/// Whether a capture of this server in this epoch is still the instance's current one. Readers may
/// legitimately be ahead of an outdated capture, because they have continued with another node.
pub fn is_present_capture(server_id: u32, epoch: u32, primary: &Candidate, stored_epoch: u32) -> bool {
    primary.writable && primary.server_id == server_id && stored_epoch <= epoch
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDS: [LogPosition; 3] = [
        LogPosition { log_index: 4, log_pos: 0 },
        LogPosition { log_index: 5, log_pos: 900 },
        LogPosition { log_index: 6, log_pos: 300 },
    ];

    #[test]
    fn a_reader_is_beyond_the_history_only_where_the_server_shows_that() {
        for (what, (epoch, file, position), is_beyond) in [
            ("at the end", (2, 6, 300), false),
            ("at the end of an older file", (2, 5, 900), false),
            ("in a file that cannot be opened", (2, 4, 900), false),
            ("in a purged file", (2, 3, 9_000), false),
            ("where an epoch begins by GTID", (2, 0, 0), false),
            ("at an earlier server", (1, 70, 4), false),
            ("in the last epoch that there can be", (Scn::EPOCH_MAX, 1, 4), false),
            ("behind the end", (2, 6, 301), true),
            ("in a file that is still to come", (2, 7, 4), true),
            ("in what a crash cut off", (2, 5, 901), true),
            ("in an epoch that was forgotten", (3, 1, 4), true),
        ] {
            let (mut places, place) =
                (ReaderPositions::default(), Scn::of_transaction(epoch, file, position));
            places.note(place);
            places.note(Scn::of_transaction(2, 6, 4));
            assert_eq!(places.beyond(2, &ENDS), is_beyond.then_some(place), "{what}");
        }
    }

    #[test]
    fn a_place_that_came_while_the_server_was_asked_is_looked_up_next() {
        let mut places = ReaderPositions::default();
        places.note(Scn::of_transaction(2, 6, 300));
        let found = places.clone();
        places.note(Scn::of_transaction(2, 6, 301));
        places.forget(&found);
        assert!(places.beyond(2, &ENDS).is_some());
        places.forget(&places.clone());
        assert_eq!(places.newest_epoch(), 0);
    }
}
