//! Restores GTIDs that capture has passed but no longer remembers, from the server's own GTID state.
//!
//! A transaction with nothing to capture leaves no frame. A node that was killed, or was a follower,
//! therefore does not know the GTIDs of the latest such transactions. After a failover it would request them
//! from the new server, which may have purged them.

use crate::capture::binlog::resume::{ConnectedServer, split_log_name};
use crate::common::gtid::GtidPosition;
use crate::common::scn::LogPosition;

/// The GTIDs that a server reported, and a binlog position after all of them.
#[derive(Debug, Clone, PartialEq)]
pub struct ListedGtids {
    gtids: GtidPosition,
    end: LogPosition,
}

impl ListedGtids {
    /// Returns `None` if the server started a new file between the two queries. It may have crashed, and
    /// could reuse these GTIDs for other transactions.
    pub fn of(connected: &ConnectedServer) -> Option<ListedGtids> {
        let (_, log_index) = split_log_name(&connected.file)?;
        let end = *connected.ends.last().filter(|end| end.log_index == log_index)?;
        Some(ListedGtids { gtids: connected.server.gtids.clone(), end })
    }

    /// Whether a capture at this position has passed all the GTIDs. A position in a later file is no proof,
    /// because a crash may have truncated this file.
    pub(super) fn are_passed_at(&self, position: LogPosition) -> bool {
        position.log_index == self.end.log_index && position >= self.end
    }

    /// Adds the GTIDs that `captured` lacks.
    pub(super) fn complete(&self, captured: &mut GtidPosition) {
        captured.follow(&self.gtids.beyond(captured));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::primary::Candidate;
    use crate::common::flavour::Flavour;

    fn at(log_index: u32, log_pos: u64) -> LogPosition {
        LogPosition { log_index, log_pos }
    }

    /// The server was at 500 of its second file, then listed the GTIDs, and then these files.
    fn listed(gtids: &str, ends: &[LogPosition]) -> Option<ListedGtids> {
        let server = Candidate {
            address: "db:3306".into(),
            server_id: 1,
            flavour: Flavour::MySql,
            writable: true,
            replicates_from: Vec::new(),
            gtids: gtids.parse().expect("GTIDs"),
            written: Vec::new(),
        };
        ListedGtids::of(&ConnectedServer {
            server,
            file: "binlog.000002".into(),
            position: 500,
            ends: ends.to_vec(),
        })
    }

    #[test]
    fn gtids_count_once_their_own_file_is_read_to_where_it_ended_behind_them() {
        let one = listed("0-1-9", &[at(1, 2000), at(2, 900)]).expect("the same file");
        let passed =
            [at(1, 2000), at(2, 500), at(2, 900), at(2, 950), at(3, 4)].map(|at| one.are_passed_at(at));
        assert_eq!(passed, [false, false, true, true, false]);
        assert_eq!((listed("0-1-9", &[at(2, 400), at(3, 4)]), listed("0-1-9", &[])), (None, None));
    }

    #[test]
    fn what_was_forgotten_is_added_and_nothing_is_set_back() {
        let mysql = |numbers| format!("3e11fa47-71ca-11e1-9e33-c80aa9429562:{numbers}");
        for [known, said, whole] in [
            ["1-3:5:8-12", "1-10", "1-12"].map(mysql),
            ["0-1-12,5-1-2", "0-1-10,5-1-3,6-1-1", "0-1-12,5-1-3,6-1-1"].map(String::from),
        ] {
            let mut captured = known.parse().expect("GTIDs");
            listed(&said, &[at(2, 900)]).expect("the same file").complete(&mut captured);
            assert_eq!(captured.to_string(), whole);
        }
    }
}
