//! What the primary has that its binlog does not show: it was restored from a backup, or was a replica that did not log.
//!
//! No event says so, and it may be told at any time. So it is asked when a dump begins.

use crate::archive::listing::Listing;
use crate::flavour::Flavour;
use crate::gtid::{GtidPosition, GtidSet, MariaDbGtid, NotAGtid};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PrimaryGtids {
    /// MariaDB's `gtid_slave_pos`, or MySQL's `gtid_purged`.
    unlogged: GtidPosition,
    /// What MySQL's files have.
    logged: GtidSet,
}

impl PrimaryGtids {
    /// Its answer is for [`parse`](Self::parse), whatever the session's character set and limit of rows.
    pub fn query(flavour: Flavour) -> &'static str {
        match flavour {
            Flavour::MariaDb => "SELECT CAST(@@GLOBAL.gtid_slave_pos AS BINARY) LIMIT 1",
            Flavour::MySql => {
                "SELECT CONCAT(CAST(@@GLOBAL.gtid_purged AS BINARY), 0x2f, CAST(@@GLOBAL.gtid_executed AS BINARY)) LIMIT 1"
            }
        }
    }

    /// # Errors
    /// It is no answer to that query.
    pub fn parse(answer: &str) -> Result<PrimaryGtids, NotAGtid> {
        let (unlogged, executed) = answer.split_once('/').unwrap_or((answer, ""));
        let (unlogged, executed) = (unlogged.parse::<GtidPosition>()?, executed.parse::<GtidPosition>()?);
        Ok(PrimaryGtids { logged: executed.beyond(&unlogged).set().clone(), unlogged })
    }

    /// Whether MariaDB applied this one last in its domain. It lets a client go on from there, logged or not.
    pub(super) fn applied_last(&self, gtid: &MariaDbGtid) -> bool {
        self.unlogged.domains().get(&gtid.domain) == Some(gtid)
    }

    /// What MySQL has, and neither its files nor the archive.
    pub(super) fn lacked_by(&self, archive: &Listing) -> GtidSet {
        self.unlogged.beyond(archive.gtids.position()).set().clone()
    }

    /// Whether the archive has got to MySQL's oldest file: what it lacks then will never come. Until then it may, from a node that
    /// archived it before it was purged.
    pub(super) fn is_reached_by(&self, archive: &Listing) -> bool {
        let mut to_come = self.logged.clone();
        to_come.subtract(archive.gtids.position().set());
        to_come != self.logged
    }
}

impl Listing {
    /// `gtid_purged` of the archive: what no dump of it has. None: it is empty.
    pub fn purged(&self, primary: Option<&PrimaryGtids>) -> Option<GtidSet> {
        let mut purged = self.history().last()?.0.before.position().set().clone();
        purged.unite(&primary.map(|primary| primary.lacked_by(self)).unwrap_or_default());
        Some(purged)
    }
}
