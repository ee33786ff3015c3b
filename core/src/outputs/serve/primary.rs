//! The GTIDs that the primary has applied but that are not in its binlog. They exist if it was restored from
//! a backup, or was a replica that did not log its changes.
//!
//! No binlog event records them, and they can be set at any time. The binlog server therefore queries them
//! when a dump starts.

use crate::common::flavour::Flavour;
use crate::common::gtid::{GtidPosition, GtidSet, MariaDbGtid, NotAGtid};
use crate::outputs::archive::listing::Listing;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PrimaryGtids {
    /// MariaDB's `gtid_slave_pos`, or MySQL's `gtid_purged`.
    unlogged: GtidPosition,
    /// The GTIDs in MySQL's binlog files.
    logged: GtidSet,
}

impl PrimaryGtids {
    /// Returns the query whose result [`parse`](Self::parse) reads. It works with any session character set
    /// and row limit.
    pub fn query(flavour: Flavour) -> &'static str {
        match flavour {
            Flavour::MariaDb => "SELECT CAST(@@GLOBAL.gtid_slave_pos AS BINARY) LIMIT 1",
            Flavour::MySql => {
                "SELECT CONCAT(CAST(@@GLOBAL.gtid_purged AS BINARY), 0x2f, CAST(@@GLOBAL.gtid_executed AS BINARY)) LIMIT 1"
            }
        }
    }

    /// # Errors
    /// The text is not a result of [`query`](Self::query).
    pub fn parse(answer: &str) -> Result<PrimaryGtids, NotAGtid> {
        let (unlogged, executed) = answer.split_once('/').unwrap_or((answer, ""));
        let (unlogged, executed) = (unlogged.parse::<GtidPosition>()?, executed.parse::<GtidPosition>()?);
        Ok(PrimaryGtids { logged: executed.beyond(&unlogged).set().clone(), unlogged })
    }

    /// Returns whether this is the last GTID that MariaDB applied in its domain. MariaDB lets a client resume
    /// there, whether it was logged or not.
    pub(super) fn applied_last(&self, gtid: &MariaDbGtid) -> bool {
        self.unlogged.domains().get(&gtid.domain) == Some(gtid)
    }

    /// Returns the GTIDs that MySQL has applied, but that are neither in its files nor in the archive.
    pub(super) fn lacked_by(&self, archive: &Listing) -> GtidSet {
        self.unlogged.beyond(archive.gtids.position()).set().clone()
    }

    /// Returns whether the archive has reached MySQL's oldest file. What it lacks then will never arrive.
    /// Until then, missing GTIDs may come from a node that archived them before they were purged.
    pub(super) fn is_reached_by(&self, archive: &Listing) -> bool {
        let mut to_come = self.logged.clone();
        to_come.subtract(archive.gtids.position().set());
        to_come != self.logged
    }
}

impl Listing {
    /// Returns the archive's `gtid_purged`, which has the GTIDs that no dump can send. Returns `None` if the
    /// archive is empty.
    pub fn purged(&self, primary: Option<&PrimaryGtids>) -> Option<GtidSet> {
        let mut purged = self.history().last()?.0.before.position().set().clone();
        purged.unite(&primary.map(|primary| primary.lacked_by(self)).unwrap_or_default());
        Some(purged)
    }
}
