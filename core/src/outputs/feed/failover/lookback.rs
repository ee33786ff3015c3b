//! Divides an instance's history into ranges, newest first, in which a feed failover searches for a progress
//! report. Ranges are needed because history can only be read forwards.

use crate::common::scn::Scn;

const FIRST_BYTES: u64 = 4 << 10;
const STRETCH_BYTES_MAX: u64 = 16 << 20;
/// The largest `max_binlog_size`. The last range of a file includes whatever follows.
const FILE_BYTES: u64 = 1 << 30;
/// Where the first event of a binlog file starts.
const FILE_START: u64 = 4;

#[derive(Debug)]
pub struct Lookback {
    /// The next range ends at this SCN.
    end: Scn,
    bytes: u64,
    /// The event buffer has everything after this SCN.
    buffered: Scn,
    /// Nothing up to this SCN is searched.
    first: Scn,
    has_found_file: bool,
}

impl Lookback {
    pub fn new(tip: Scn, buffered: Scn, first: Scn) -> Lookback {
        Lookback { end: tip, bytes: FIRST_BYTES, buffered, first, has_found_file: true }
    }

    /// Records that the last range had a transaction.
    pub fn found_transaction(&mut self) {
        self.has_found_file = true;
    }

    /// Returns the next range, with an exclusive start and an inclusive end, or `None` if all history has
    /// been searched.
    pub fn earlier(&mut self) -> Option<(Scn, Scn)> {
        let end = Some(self.end).filter(|end| *end > self.first)?;
        let file_before = end.log_index.checked_sub(1).filter(|index| *index > 0);
        let start = if end <= self.buffered {
            // The database can be read only from the start of an event.
            let log_index = if end.log_pos > FILE_START { end.log_index } else { file_before? };
            Scn { log_index, log_pos: FILE_START, ..end }.max(self.first)
        } else if end.log_pos > FILE_START {
            let log_pos = end.log_pos.saturating_sub(self.bytes).max(FILE_START);
            self.bytes = (self.bytes * 2).min(STRETCH_BYTES_MAX);
            Scn { log_pos, ..end }.max(self.buffered)
        } else {
            // A file without transactions is from before its epoch, and the numbers of earlier files are not known.
            let has_found_file = std::mem::take(&mut self.has_found_file);
            self.bytes = STRETCH_BYTES_MAX;
            let start = file_before.map(|log_index| Scn { log_index, log_pos: FILE_BYTES, ..end });
            start.filter(|_| has_found_file).unwrap_or(self.buffered).max(self.buffered)
        };
        self.end = start;
        Some((start, end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stretches_leave_no_gap_and_start_where_the_database_can_be_read() {
        let scn = Scn::of_transaction;
        let (buffered, first) = (scn(1, 7, 5_000), scn(1, 5, 700));
        for tip in [scn(1, 7, 90_000), scn(1, 9, 300), scn(2, 80_000, 1 << 29)] {
            let (mut lookback, mut reached, mut from_database) =
                (Lookback::new(tip, buffered, first), tip, Vec::new());
            let mut count = 0;
            while let Some((start, end)) = lookback.earlier() {
                assert!(start < end && end == reached && count < 500, "{start} to {end}");
                from_database.extend((start < buffered).then_some(start));
                (reached, count) = (start, count + 1);
            }
            assert_eq!(from_database, [scn(1, 7, 4), scn(1, 6, 4), first]);
        }
    }
}
