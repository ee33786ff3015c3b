//! Which transactions a client of MariaDB gets that asks by GTIDs.

use std::collections::BTreeMap;

use super::primary::PrimaryGtids;
use super::terms::{DumpError, MariaDbState};
use crate::gtid::{Gtid, GtidState, MariaDbGtid};

/// Goes through the GTIDs of a dump. In each domain all is left out up to the client's own.
#[derive(Debug)]
pub(super) struct DomainFilter {
    state: MariaDbState,
    primary: PrimaryGtids,
    /// The client's GTIDs that are still to come, with whether the archive was known to have them.
    awaited: BTreeMap<u32, (MariaDbGtid, bool)>,
    /// Those that it wants to stop at.
    until: Option<BTreeMap<u32, MariaDbGtid>>,
    pub seen: GtidState,
}

/// What becomes of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DomainVerdict {
    Send,
    Skip,
    /// It is the last that the client has of its domain.
    Reached,
}

impl DomainFilter {
    /// For a dump that begins behind `before`, of an archive that ends at `end`.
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

    /// Whether the client has some of what is still to be read.
    pub fn awaits(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Whether it has got all that it asked for.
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
