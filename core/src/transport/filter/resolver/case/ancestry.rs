//! Works out which change of a row is a successor of which, as far as the conflict records and the ledger
//! show it. A change does not conflict with its own ancestors.
//!
//! Changes of one origin follow each other by version, and within a transaction in the order of their
//! records. A change also follows its base, and everything that its base followed. A resolver write
//! represents the change whose row it restored. The ledger learns that [from the
//! binlog](crate::capture::stamp::note_verdicts), so a crash after the resolver's commit loses nothing.

use super::{ConflictCase, Entry, Ruling};
use crate::common::version::Version;
use crate::transport::filter::resolver::Row;
use crate::transport::filter::resolver::rule::Claim;

impl ConflictCase {
    /// The claim of a row that is or was in the table.
    pub(super) fn claim(&self, version: Version, row: Option<&Row>) -> Claim {
        let stands_for = self.stands_for(version);
        let wrote_it = |entry: &&Entry| {
            entry.ruling == Ruling::Overturned
                && entry.came_in_and_lost()
                && entry.incoming.version == stands_for
        };
        let is_compensated =
            self.entries.iter().any(|entry| entry.is_of_compensation() && entry.incoming.version == version);
        let lost_in = self.entries.iter().rfind(wrote_it).map(|entry| entry.id);
        let lost_in = if is_compensated { Some(u64::MAX) } else { lost_in };
        Claim { version, stands_for, lost_in, row: row.cloned() }
    }

    /// The claim of the row that lost in this record.
    pub(super) fn challenger(&self, entry: &Entry) -> Claim {
        let claim = self.claim(entry.loser().version, entry.loser().row.as_ref());
        if entry.came_in_and_lost() { Claim { lost_in: Some(entry.id), ..claim } } else { claim }
    }

    /// The change that a version represents. A later conflict may have been overturned in favour of the very
    /// row that the last resolver write left. That logged nothing, so only the records show it.
    pub(super) fn stands_for(&self, version: Version) -> Version {
        let noted = self.verdicts.get(&version).copied();
        let is_for_it = |entry: &&Entry| {
            entry.ruling == Ruling::Overturned && (noted.is_none() || entry.local.version == version)
        };
        let last = self.entries.iter().rfind(is_for_it).filter(|_| Some(version) == self.last_verdict);
        last.and_then(|entry| entry.stands_for).or(noted).unwrap_or(version)
    }

    fn is_verdict(&self, version: Version) -> bool {
        Some(version) == self.last_verdict || self.verdicts.contains_key(&version)
    }

    /// Whether the writer of `later` had seen `earlier`.
    pub(super) fn follows(&self, later: &Claim, earlier: &Claim) -> bool {
        if later.stands_for == earlier.stands_for {
            return later.lost_in >= earlier.lost_in;
        }
        reach(&self.ancestors(later), earlier)
    }

    /// Whether the record's change met a resolver write that restored a row of the deciding site, and a third
    /// site may have made `base` on top of that row before the resolver write.
    ///
    /// A site whose row beat that one by time did not build on it, and its next changes arrive without a
    /// record.
    pub(super) fn may_follow_verdict(&self, base: Version, entry: &Entry) -> bool {
        let (verdict, change) = (entry.local.version, self.stands_for(entry.local.version));
        let is_between = |version: Version| change < version && version < verdict;
        let mut winners = self.entries.iter().map(|other| other.winner().version);
        is_between(base)
            && change.origin == verdict.origin
            && ![verdict.origin, entry.incoming.version.origin].contains(&base.origin)
            && !winners.any(|winner| winner.origin == base.origin && is_between(winner))
    }

    /// Whether a writer who had seen this change has changed the row since, whatever became of that write.
    pub(super) fn is_overwritten(&self, claim: &Claim) -> bool {
        // The ledger learns this only from incoming changes. A local change may have been made and replaced
        // since.
        let is_later = |local: Version| {
            local.origin == claim.version.origin && local > claim.version && !self.is_verdict(local)
        };
        reach(&self.overwritten, claim) || self.entries.iter().any(|entry| is_later(entry.local.version))
    }

    /// The change itself and its bases. A resolver write only chooses a row, so it does not follow the
    /// earlier writes of its instance.
    fn ancestors(&self, claim: &Claim) -> Vec<Version> {
        let mut found = vec![claim.stands_for];
        let mut next = 0;
        while let Some(version) = found.get(next).copied() {
            next += 1;
            let of = |entry: &&Entry| entry.incoming.version == version;
            let bases = self.entries.iter().filter(of).filter_map(|entry| entry.base);
            let new: Vec<Version> = bases.filter(|base| !found.contains(base)).collect();
            found.extend(new);
        }
        found
    }
}

/// Whether one of the versions is the claim's, or a later one of its origin.
fn reach(versions: &[Version], claim: &Claim) -> bool {
    let reaches =
        |own: &Version| versions.iter().any(|version| version.origin == own.origin && version >= own);
    [claim.version, claim.stands_for].iter().any(reaches)
}
