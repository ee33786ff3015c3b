//! Finds a feed reader's position by GTID, when the history does not contain its SCN.
//!
//! This happens after a database failover. The reader's node had read further in the old server's binlog than
//! the node that continued at the new server, where the same transactions got new SCNs.
//!
//! Everything before the reader's transaction counts as read, because replicas commit in their source's
//! order. MariaDB guarantees that order only within one GTID domain, so a position near transactions of
//! another domain is refused.

use crate::common::gtid::Gtid;
use crate::common::scn::Scn;
use crate::common::transaction::{Body, TransactionHeader};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SeekOutcome {
    /// This is the transaction.
    Found,
    /// The wanted transaction may still follow.
    Further,
    /// The wanted transaction would have come before this one.
    Lost,
}

/// Compares the next transaction with the wanted GTID. `server_id` identifies the server that it was captured
/// from.
pub fn seek(wanted: &Gtid, next: &TransactionHeader, server_id: Option<u32>) -> SeekOutcome {
    let Some(gtid) = &next.gtid else { return SeekOutcome::Further };
    let order = match (gtid, wanted) {
        (Gtid::MariaDb(a), Gtid::MariaDb(b)) if (a.domain, a.server_id) == (b.domain, b.server_id) => {
            Some(a.sequence.cmp(&b.sequence))
        }
        (Gtid::MySql(a), Gtid::MySql(b)) if a.source == b.source => Some(a.number.cmp(&b.number)),
        _ => None,
    };
    let was_promoted = shows_promotion(next, server_id);
    let is_its_own = matches!(wanted, Gtid::MariaDb(wanted) if wanted.server_id == next.server_id)
        || matches!((gtid, wanted), (Gtid::MySql(a), Gtid::MySql(b)) if a.source.uuid == b.source.uuid);
    match order {
        Some(std::cmp::Ordering::Equal) => SeekOutcome::Found,
        Some(std::cmp::Ordering::Greater) => SeekOutcome::Lost,
        None if was_promoted && !is_its_own => SeekOutcome::Lost,
        _ => SeekOutcome::Further,
    }
}

/// Returns whether the transaction proves that its server was promoted. Weft writes heartbeats only to a
/// primary, and a primary applies nothing more from its predecessor.
fn shows_promotion(next: &TransactionHeader, server_id: Option<u32>) -> bool {
    matches!(next.body, Body::Heartbeat { .. }) && Some(next.server_id) == server_id
}

/// What a search has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SearchResult {
    /// The reader has exactly the transactions up to this SCN.
    Found(Scn),
    Lost,
    /// The transaction is there, but the reader may or may not have those of this other GTID domain.
    Unordered {
        domain: u32,
    },
}

/// The search for one GTID, which is given the transactions in the order of the history.
#[derive(Debug)]
pub struct GtidSearch<'a> {
    wanted: &'a Gtid,
    found: Option<Scn>,
    other_domain: Option<u32>,
}

impl<'a> GtidSearch<'a> {
    pub fn new(wanted: &'a Gtid) -> GtidSearch<'a> {
        GtidSearch { wanted, found: None, other_domain: None }
    }

    /// Takes a transaction from shortly before the switch of servers. If another domain was in use then, the reader may have a
    /// transaction of that domain which the promoted server lacks.
    pub fn take_earlier(&mut self, earlier: &TransactionHeader) {
        if let (Gtid::MariaDb(wanted), Some(Gtid::MariaDb(gtid))) = (self.wanted, &earlier.gtid)
            && gtid.domain != wanted.domain
        {
            self.other_domain = Some(gtid.domain);
        }
    }

    /// Takes the next transaction. `server_id` identifies the server that it was captured from. Returns
    /// `None` while the search continues.
    pub fn take(&mut self, next: &TransactionHeader, server_id: Option<u32>) -> Option<SearchResult> {
        let Gtid::MariaDb(wanted) = self.wanted else {
            return match seek(self.wanted, next, server_id) {
                SeekOutcome::Found => Some(SearchResult::Found(next.scn.transaction())),
                SeekOutcome::Lost => Some(SearchResult::Lost),
                SeekOutcome::Further => None,
            };
        };
        if self.found.is_none() {
            match seek(self.wanted, next, server_id) {
                SeekOutcome::Found => self.found = Some(next.scn.transaction()),
                SeekOutcome::Lost => return Some(SearchResult::Lost),
                SeekOutcome::Further => self.take_earlier(next),
            }
        } else if shows_promotion(next, server_id) {
            return self.result();
        } else if Some(next.server_id) != server_id || next.server_id == wanted.server_id {
            // The old primary may have committed it before the reader's transaction.
            self.take_earlier(next);
        }
        self.result().filter(|_| self.other_domain.is_some())
    }

    /// Returns the result if no more transactions come, or `None` if the transaction was not found.
    pub fn result(&self) -> Option<SearchResult> {
        let scn = self.found?;
        Some(self.other_domain.map_or(SearchResult::Found(scn), |domain| SearchResult::Unordered { domain }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::catalog::CatalogId;
    use crate::common::time::Micros;
    use crate::common::transaction::Rows;

    /// In the binlog of server 12.
    fn sought(wanted: &str, next: &str, is_heartbeat: bool) -> SeekOutcome {
        let [wanted, next] = [wanted, next].map(|gtid| gtid.parse().expect("a GTID"));
        let body =
            if is_heartbeat { Body::Heartbeat { written: Micros(1) } } else { Body::Rows(Rows::default()) };
        let crate::common::gtid::MariaDbGtid { server_id, .. } = next;
        let (scn, gtid) = (Scn::ZERO, Some(Gtid::MariaDb(next)));
        let header =
            TransactionHeader { scn, server_id, gtid, commit_time: Micros(1), format: CatalogId(0), body };
        seek(&Gtid::MariaDb(wanted), &header, Some(12))
    }

    #[test]
    fn a_transaction_is_lost_once_the_promoted_server_is_written_to() {
        assert_eq!(sought("0-11-9", "0-11-8", true), SeekOutcome::Further);
        assert_eq!(sought("0-11-9", "0-11-9", false), SeekOutcome::Found);
        assert_eq!(sought("0-11-9", "0-11-10", false), SeekOutcome::Lost);
        assert_eq!(
            sought("0-11-9", "0-12-9", false),
            SeekOutcome::Further,
            "somebody may write to a replica"
        );
        assert_eq!(sought("0-11-9", "0-12-8", true), SeekOutcome::Lost);
        assert_eq!(sought("0-12-9", "0-12-8", true), SeekOutcome::Further, "the server's own are read again");
        assert_eq!(sought("7-12-9", "0-12-80", true), SeekOutcome::Further);
    }
}
