//! Searches the event buffer by commit time or SCN, for example to find the last transaction that was
//! committed by a given time.

use weft_core::capture::buffer::frame;
use weft_core::capture::ddl::lineage::NAME_LINGERS_US;
use weft_core::common::moment::Moment;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::common::transaction::Transaction;

use crate::ports::{BufferError, EventBuffer};

/// Returns the last transaction that was committed by this moment, or `None` if the buffer has nothing that
/// old. It is a binary search that assumes rising commit times. They do rise, except within a second and
/// after `SET timestamp`.
///
/// # Errors
/// The buffer cannot be read.
pub fn committed_by(buffer: &dyn EventBuffer, moment: Moment) -> Result<Option<Scn>, BufferError> {
    let last = last_before(buffer, |transaction| match moment {
        Moment::Scn(scn) => transaction.header.scn.transaction() > scn.transaction(),
        Moment::Time(time) => transaction.header.commit_time > time,
    })?;
    // The buffer has everything after its start, so that SCN is a valid result too.
    Ok(last.or_else(|| buffer.oldest().filter(|oldest| matches!(moment, Moment::Scn(scn) if scn >= *oldest))))
}

/// Returns the last transaction for which `later` is false, if the buffer has one. `later` must be true for
/// all after it.
pub(super) fn last_before(
    buffer: &dyn EventBuffer,
    later: impl Fn(&Transaction) -> bool,
) -> Result<Option<Scn>, BufferError> {
    let (Some(oldest), Some(newest)) = (buffer.oldest(), buffer.newest()) else { return Ok(None) };
    let is_later = |after: Scn| -> Result<bool, BufferError> {
        let Some(frame) = buffer.reader(after)?.next()? else { return Ok(true) };
        let transaction = frame::decode(&frame).map_err(|error| BufferError::Damaged {
            path: "the event buffer".to_owned(),
            cause: error.to_string(),
        })?;
        Ok(later(&transaction))
    };
    if is_later(oldest)? {
        return Ok(None);
    }
    // The transaction after `before` is not later, and the one after `behind` is.
    let (mut before, mut behind) = (number(oldest), number(newest));
    while behind - before > 1 {
        let middle = before + (behind - before) / 2;
        if is_later(scn(middle))? {
            behind = middle;
        } else {
            before = middle;
        }
    }
    Ok(Some(scn(behind)))
}

/// The first transaction at or after this SCN, or its first part. None if the buffer does not reach back there, has nothing so
/// new, or cannot be read.
pub(crate) fn first_from(buffer: &dyn EventBuffer, scn: Scn) -> Option<Transaction> {
    let scn = scn.transaction();
    let mut reader = buffer.reader(Scn { log_pos: scn.log_pos.checked_sub(1)?, ..scn }).ok()?;
    let mut frames = std::iter::from_fn(|| frame::decode(&reader.next().ok()??).ok());
    frames.find(|transaction| transaction.header.scn >= scn)
}

/// The statement at `scn` made a column give up its name. Returns the time until which rows from other sites
/// may still mean that column by the name. If the buffer has dropped the statement, its time is unknown, and
/// only rows that are older than the buffer count.
pub fn name_lingers_until(buffer: &dyn EventBuffer, scn: Scn) -> Micros {
    let time_behind =
        |after| Some(frame::decode(&buffer.reader(after).ok()?.next().ok()??).ok()?.header.commit_time);
    let before = Scn { log_pos: scn.log_pos.saturating_sub(1), ..scn };
    let until = match buffer.oldest() {
        Some(oldest) if oldest > before => time_behind(oldest),
        _ => time_behind(before).map(|time| time.plus(NAME_LINGERS_US)),
    };
    until.unwrap_or(Micros(u64::MAX))
}

/// Maps the SCN of a whole transaction to a number with the same order.
fn number(scn: Scn) -> u128 {
    u128::from(scn.epoch) << 96 | u128::from(scn.log_index) << 64 | u128::from(scn.log_pos)
}

fn scn(number: u128) -> Scn {
    let position = number as u64;
    // No file is that long. The next file follows the greatest position.
    let log_pos = position.min(Scn::LOG_POS_MAX);
    Scn::of_transaction((number >> 96) as u32, (number >> 64) as u32, log_pos)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use weft_core::common::catalog::CatalogId;
    use weft_core::common::transaction::{Body, Transaction, TransactionHeader};

    use super::*;
    use crate::testing::buffer::ModelBuffer;

    fn buffer(commits: &[(Scn, u64)]) -> ModelBuffer {
        let buffer = ModelBuffer::default();
        for (scn, time) in commits {
            let header = TransactionHeader {
                scn: *scn,
                server_id: 1,
                gtid: None,
                commit_time: Micros(*time),
                format: CatalogId(0),
                body: Body::Heartbeat { written: Micros(*time) },
            };
            buffer.append(&Transaction { header, raw: Bytes::new() }).expect("they rise");
        }
        buffer
    }

    fn at(time: u64) -> Moment {
        Moment::Time(Micros(time))
    }

    #[test]
    fn the_last_change_by_a_time_is_found_over_files_and_epochs() {
        let commits = [
            (Scn::of_transaction(1, 7, 500), 10),
            (Scn::of_transaction(1, 7, 900), 20),
            (Scn::of_transaction(1, 8, 400), 20),
            (Scn::of_transaction(2, 3, 777), 30),
            (Scn::of_transaction(2, 4, 100), 40),
        ];
        let held = buffer(&commits);
        for time in 10..50 {
            let last = commits.iter().rev().find(|(_, at)| *at <= time).map(|(scn, _)| *scn);
            assert_eq!(committed_by(&held, at(time)).expect("sound"), last, "{time}");
        }
        assert_eq!(committed_by(&held, at(9)).expect("sound"), None);
        assert_eq!(committed_by(&buffer(&[]), at(9)).expect("sound"), None);
        let by_scn = |scn: Scn| committed_by(&held, Moment::Scn(scn)).expect("sound");
        for (scn, _) in commits {
            assert_eq!(by_scn(scn), Some(scn));
            assert_eq!(by_scn(Scn { log_pos: scn.log_pos + 1, ..scn }), Some(scn), "no end of a transaction");
        }
        held.forget_up_to(commits[1].0);
        assert_eq!((by_scn(commits[0].0), by_scn(commits[1].0)), (None, Some(commits[1].0)));
        assert_eq!(committed_by(&held, at(15)).expect("sound"), None, "it reaches back no more");
        assert_eq!(committed_by(&held, at(25)).expect("sound"), Some(commits[2].0));
    }

    #[test]
    fn a_name_lingers_for_a_day_behind_its_statement_or_as_far_as_the_buffer_reaches_back() {
        let at = |position| Scn::of_transaction(1, 1, position);
        let buffer = buffer(&[(at(10), 4), (at(20), 5), (at(30), 6)]);
        buffer.forget_up_to(at(10));
        assert_eq!(name_lingers_until(&buffer, at(30)), Micros(6 + NAME_LINGERS_US));
        assert_eq!(name_lingers_until(&buffer, at(10)), Micros(5));
        assert_eq!(name_lingers_until(&buffer, at(40)), Micros(u64::MAX), "its frame is yet to come");
    }
}
