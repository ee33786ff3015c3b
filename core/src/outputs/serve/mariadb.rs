//! Decides which transactions the binlog server sends to a MariaDB client that requests a dump by GTID.

use std::collections::BTreeMap;

use super::options::{DumpError, MariaDbState};
use super::primary::PrimaryGtids;
use crate::common::gtid::{Gtid, GtidState, MariaDbGtid};

/// Filters the transactions of a dump. In each domain, it skips everything up to and including the client's
/// GTID.
#[derive(Debug)]
pub(super) struct DomainFilter {
    state: MariaDbState,
    primary: PrimaryGtids,
    /// The client's GTIDs that the dump has not reached yet, each with whether the archive was known to have
    /// it.
    awaited: BTreeMap<u32, (MariaDbGtid, bool)>,
    /// The GTIDs at which the client wants to stop.
    until: Option<BTreeMap<u32, MariaDbGtid>>,
    pub seen: GtidState,
}

/// Whether a transaction is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DomainVerdict {
    Send,
    Skip,
    /// Skip it. It is the client's last transaction in its domain.
    Reached,
}

impl DomainFilter {
    /// Creates a filter for a dump that starts after `before`, from an archive that ends at `end`.
    pub fn new(
        state: MariaDbState,
        primary: PrimaryGtids,
        before: &GtidState,
        end: &GtidState,
    ) -> DomainFilter {
        let client = state.position.domains();
        let is_over = |gtid: &MariaDbGtid| state.is_past_its_end(gtid, end) && !primary.applied_last(gtid);
        let awaited = client
            .values()
            .filter(|gtid| before.position().domains().get(&gtid.domain) != Some(gtid) && !is_over(gtid));
        let awaited = awaited.map(|gtid| (gtid.domain, (*gtid, end.has(&Gtid::MariaDb(*gtid))))).collect();
        let mut until = state.until.as_ref().map(|until| until.beyond(&state.position).domains().clone());
        if let Some(until) = &mut until {
            until.retain(|domain, _| !client.get(domain).is_some_and(is_over));
        }
        DomainFilter { awaited, until, seen: GtidState::default(), state, primary }
    }

    /// Returns whether the client already has some of the transactions that remain to be read.
    pub fn awaits(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Returns whether the client has received everything that it asked for.
    pub fn is_done(&self) -> bool {
        self.until.as_ref().is_some_and(BTreeMap::is_empty)
    }

    pub fn judge(&mut self, gtid: MariaDbGtid) -> Result<DomainVerdict, DumpError> {
        self.seen.advance(&Gtid::MariaDb(gtid));
        let verdict = self.by_start(gtid)?;
        Ok(if self.is_before_end(gtid) || verdict != DomainVerdict::Send {
            verdict
        } else {
            DomainVerdict::Skip
        })
    }

    fn by_start(&mut self, gtid: MariaDbGtid) -> Result<DomainVerdict, DumpError> {
        let Some(&(awaited, is_known)) = self.awaited.get(&gtid.domain) else {
            return Ok(DomainVerdict::Send);
        };
        let may_be_unlogged = self.primary.applied_last(&awaited);
        let is_of_its_server = self.state.ignores_duplicates
            || gtid.server_id == awaited.server_id
            || may_be_unlogged && !is_known;
        if gtid.sequence < awaited.sequence || !is_of_its_server && is_known {
            return Ok(DomainVerdict::Skip);
        }
        self.awaited.remove(&gtid.domain);
        match () {
            () if !is_of_its_server => Err(DumpError::Diverged(awaited.to_string())),
            () if gtid.sequence == awaited.sequence => Ok(DomainVerdict::Reached),
            () if self.state.is_strict && !may_be_unlogged => Err(DumpError::Hole(awaited.to_string())),
            () => Ok(DomainVerdict::Send),
        }
    }

    fn is_before_end(&mut self, gtid: MariaDbGtid) -> bool {
        let Some(until) = &mut self.until else { return true };
        let Some(&last) = until.get(&gtid.domain) else { return false };
        if gtid.server_id != last.server_id || gtid.sequence < last.sequence {
            return true;
        }
        until.remove(&gtid.domain);
        gtid == last && !self.state.stops_before
    }
}
