//! The last transactions that a direction has received, kept so that its source can be asked whether it still has them.
//!
//! A site may lose the same commits from its database and from all of its nodes. Nothing at that site then shows the loss, and
//! its binlog soon has other transactions at the same positions. Only the reader knows. So it presents its receipts whenever it
//! connects, and the source's node compares them with its own history before it sends anything.

pub use super::series::is_change;
use super::series::{GtidSeries, PulledGtid};
use crate::capture::binlog::primary::Candidate;
use crate::common::gtid::{Gtid, Interval};
use crate::common::scn::Scn;
use crate::common::stop::{Reason, StopCode};
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;

/// The maximum number of receipts, which are stored in every mark. Only a source with more GTID domains or
/// writers would need more.
const RECEIPTS_MAX: usize = 8;

/// Identifies one transaction of one history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    pub scn: Scn,
    pub server_id: u32,
    pub series: GtidSeries,
    /// 0 if the transaction has no GTID.
    pub number: u64,
    pub commit_time: Micros,
    /// False for a heartbeat, whose loss does no harm.
    pub is_change: bool,
}

impl Receipt {
    pub fn of(header: &TransactionHeader) -> Receipt {
        let (series, number) =
            PulledGtid::of(header).map_or((GtidSeries(0), 0), |one| (one.series, one.number));
        let TransactionHeader { scn, server_id, commit_time, .. } = *header;
        Receipt {
            scn: scn.transaction(),
            server_id,
            series,
            number,
            commit_time,
            is_change: is_change(header),
        }
    }

    /// Whether `other` need not be checked once this one is. Nothing of a later epoch is received before the receipts of the
    /// earlier one were accepted.
    pub fn replaces(&self, other: &Receipt) -> bool {
        let follows_it = self.is_change && self.series == other.series;
        self.scn >= other.scn && (self.scn.epoch > other.scn.epoch || !other.is_change || follows_it)
    }

    fn is_of(&self, other: &Receipt) -> bool {
        Receipt { is_change: self.is_change, ..*other } == *self
    }

    /// Whether the server has committed this transaction. One without a GTID cannot be looked up, and capture does not continue
    /// on another server after it.
    fn is_held_by(&self, server: &Candidate) -> bool {
        let Some(number) = Interval::new(self.number, self.number) else { return true };
        let of_mysql = server.gtids.set().sources().any(|(source, numbers)| {
            GtidSeries::of_mysql(source, self.server_id) == self.series && numbers.contains(number)
        });
        let of_mariadb = server.written.iter().any(|gtid| {
            matches!(gtid, Gtid::MariaDb(gtid)
                if GtidSeries::of_mariadb(gtid) == self.series && gtid.sequence >= self.number)
        });
        of_mysql || of_mariadb
    }
}

/// The newest transaction, and the newest change of each GTID series in its epoch. The oldest comes first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Receipts(Vec<Receipt>);

/// The source's history does not contain what a reader has received from it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LostHistory {
    #[error(
        "the target received the transaction at SCN {0}, but the source's binlog now has other \
         transactions at that position. The database and its nodes lost their last commits, or were \
         restored from a backup"
    )]
    Rewritten(Scn),
    #[error(
        "the target received the change at SCN {scn} from server {server_id}, but the promoted server \
         {address} does not have it, so changes were lost in the failover. Promote a server that has them, \
         or resynchronize"
    )]
    NotReplicated { scn: Scn, server_id: u32, address: String },
}

impl LostHistory {
    pub fn reason(&self) -> Reason {
        StopCode::TransactionsLost.because(self.to_string())
    }
}

impl Receipts {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Receipt> {
        self.0.iter()
    }

    /// How far the reader has come. A node can check the receipts once its own history reaches this SCN.
    pub fn newest(&self) -> Option<Scn> {
        self.0.last().map(|receipt| receipt.scn)
    }

    /// Adds the receipt of a transaction. The order of calls does not matter.
    pub fn note(&mut self, new: Receipt) {
        if self.0.iter().any(|old| old.replaces(&new)) {
            return;
        }
        self.0.retain(|old| !new.replaces(old));
        self.0.insert(self.0.partition_point(|old| old.scn < new.scn), new);
        self.0.drain(..self.0.len().saturating_sub(RECEIPTS_MAX));
    }

    pub fn unite(&mut self, other: &Receipts) {
        other.iter().for_each(|receipt| self.note(*receipt));
    }

    /// Compares the receipts with a history. `first_from` gives its first transaction at or after an SCN, or None if it no
    /// longer reaches back there. Returns the changes that the history did not capture from their own server: the server that
    /// was promoted [must have them](Receipts::check_server).
    ///
    /// # Errors
    /// The history has passed the reader's last position, and has something else there.
    pub fn check_history(
        &self,
        first_from: impl Fn(Scn) -> Option<Receipt>,
    ) -> Result<Receipts, LostHistory> {
        let Some(last) = self.0.last() else { return Ok(Receipts::default()) };
        match first_from(last.scn) {
            Some(found) if found.scn.epoch > last.scn.epoch => {}
            Some(found) if !last.is_of(&found) => return Err(LostHistory::Rewritten(last.scn)),
            // A binlog that has the last transaction has all before it.
            _ => return Ok(Receipts::default()),
        }
        let is_missing =
            |change: &&Receipt| first_from(change.scn).is_some_and(|found| !change.is_of(&found));
        Ok(Receipts(self.iter().filter(|receipt| receipt.is_change).filter(is_missing).copied().collect()))
    }

    /// Checks that the server has committed all of these transactions.
    ///
    /// # Errors
    /// It lacks one.
    pub fn check_server(&self, server: &Candidate) -> Result<(), LostHistory> {
        let Some(lost) = self.iter().find(|receipt| !receipt.is_held_by(server)) else { return Ok(()) };
        Err(LostHistory::NotReplicated {
            scn: lost.scn,
            server_id: lost.server_id,
            address: server.address.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::flavour::Flavour;
    use crate::common::gtid::{GtidPosition, MariaDbGtid};

    /// A change with this number in this domain, by server 1 in epoch 1.
    fn change(domain: u32, number: u64) -> Receipt {
        let series = GtidSeries::of_mariadb(&MariaDbGtid { domain, server_id: 1, sequence: number });
        let scn = Scn::of_transaction(1, 1, 100 * number);
        Receipt { scn, server_id: 1, series, number, commit_time: Micros(number), is_change: true }
    }

    fn heartbeat(number: u64) -> Receipt {
        Receipt { is_change: false, ..change(0, number) }
    }

    fn in_epoch_2(receipt: Receipt) -> Receipt {
        Receipt { scn: Scn { epoch: 2, ..receipt.scn }, ..receipt }
    }

    fn of(all: &[Receipt]) -> Receipts {
        let mut receipts = Receipts::default();
        all.iter().for_each(|receipt| receipts.note(*receipt));
        receipts
    }

    fn check(received: &[Receipt], history: &[Receipt]) -> Result<Receipts, LostHistory> {
        of(received).check_history(|scn| history.iter().find(|one| one.scn >= scn).copied())
    }

    fn server(position: &str, written: &[Gtid]) -> Candidate {
        Candidate {
            address: "db2:3306".into(),
            server_id: 2,
            flavour: if written.is_empty() { Flavour::MySql } else { Flavour::MariaDb },
            writable: true,
            replicates_from: Vec::new(),
            gtids: position.parse().expect("a position"),
            written: written.to_vec(),
        }
    }

    #[test]
    fn the_last_transaction_and_the_last_change_of_each_series_are_kept_in_any_order() {
        let mut all = [change(0, 1), change(7, 2), heartbeat(3), change(0, 4), heartbeat(5), heartbeat(6)];
        for _ in 0..all.len() {
            assert_eq!(of(&all).0, [change(7, 2), change(0, 4), heartbeat(6)]);
            all.rotate_left(1);
        }
        assert_eq!(of(&[change(0, 4), in_epoch_2(heartbeat(1))]).0, [in_epoch_2(heartbeat(1))]);
    }

    #[test]
    fn a_binlog_that_has_grown_past_the_reader_with_other_transactions_is_refused() {
        let received = [change(0, 1), heartbeat(2)];
        assert_eq!(check(&received, &[change(0, 1), heartbeat(2), change(0, 3)]), Ok(of(&[])));
        let same_place_and_gtid = Receipt { commit_time: Micros(99), ..heartbeat(2) };
        for other in [same_place_and_gtid, change(0, 3)] {
            assert_eq!(
                check(&received, &[change(0, 1), other]),
                Err(LostHistory::Rewritten(heartbeat(2).scn))
            );
        }
    }

    #[test]
    fn after_a_promotion_only_changes_that_the_history_lacks_are_asked_of_the_server() {
        let history = [change(7, 1), in_epoch_2(heartbeat(9))];
        assert_eq!(
            check(&[change(7, 1), heartbeat(2)], &history),
            Ok(of(&[])),
            "a lost heartbeat is no loss"
        );
        assert_eq!(check(&[change(7, 1), change(0, 2), heartbeat(3)], &history), Ok(of(&[change(0, 2)])));
    }

    #[test]
    fn a_promoted_mariadb_server_must_have_the_number_from_the_same_server() {
        let promoted = server("0-2-900", &[Gtid::mariadb(0, 1, 5), Gtid::mariadb(0, 2, 900)]);
        assert_eq!(of(&[change(0, 5)]).check_server(&promoted), Ok(()));
        let lost = of(&[change(0, 6)]).check_server(&promoted).expect_err("server 2 has used that number");
        assert!(lost.reason().is_gap() && lost.to_string().contains("db2:3306"));
    }

    #[test]
    fn a_promoted_mysql_server_must_have_the_gtid_in_its_set() {
        let text = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:7";
        let position: GtidPosition = text.parse().expect("a set");
        let series = GtidSeries::of_mysql(position.set().sources().next().expect("one source").0, 1);
        let is_held =
            |number| of(&[Receipt { series, ..change(0, number) }]).check_server(&server(text, &[])).is_ok();
        assert_eq!([5, 6, 7, 8].map(is_held), [true, false, true, false]);
    }
}
