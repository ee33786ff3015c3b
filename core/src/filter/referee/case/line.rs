//! Which change is a successor of which, as far as the records and the ledger show it.
//!
//! Changes of one origin follow each other: by version, and within a transaction by their records. A change follows its base, and
//! what that followed. Where a verdict wrote a row again, the deciding instance's version of it stands for the change that the
//! row came with. Which version that is the ledger has [from the binlog](crate::stamp::note_verdicts), so
//! a crash behind the verdict's commit loses nothing.

use super::{Case, Entry, Ruling};
use crate::filter::referee::Row;
use crate::filter::referee::rule::Claim;
use crate::version::Version;

impl Case {
    /// A row that is in the table, or was, as a claim.
    pub(super) fn claim(&self, version: Version, row: Option<&Row>) -> Claim {
        let stands_for = self.stands_for(version);
        let wrote_it = |entry: &&Entry| {
            entry.ruling == Ruling::Overturned
                && entry.came_in_and_lost()
                && entry.incoming.version == stands_for
        };
        let is_answered =
            self.entries.iter().any(|entry| entry.is_of_answer() && entry.incoming.version == version);
        let lost_in = self.entries.iter().rfind(wrote_it).map(|entry| entry.id);
        let lost_in = if is_answered { Some(u64::MAX) } else { lost_in };
        Claim { version, stands_for, lost_in, row: row.cloned() }
    }

    /// The row that lost in an entry as a claim.
    pub(super) fn challenger(&self, entry: &Entry) -> Claim {
        let claim = self.claim(entry.loser().version, entry.loser().row.as_ref());
        if entry.came_in_and_lost() { Claim { lost_in: Some(entry.id), ..claim } } else { claim }
    }

    /// A conflict that met the last verdict and was overturned has found its row in the table: the binlog knows nothing of that.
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

    /// Whether `later` was made by someone who had `earlier` before him.
    pub(super) fn follows(&self, later: &Claim, earlier: &Claim) -> bool {
        if later.stands_for == earlier.stands_for {
            return later.lost_in >= earlier.lost_in;
        }
        reach(&self.ancestors(later), earlier)
    }

    /// Whether the entry's change met a verdict for a row of the deciding site, upon which a third site may have made `base` before that.
    ///
    /// A site whose row has beaten that one by time did not go on from it, and its next changes come without a record.
    pub(super) fn may_follow_verdict(&self, base: Version, entry: &Entry) -> bool {
        let (verdict, change) = (entry.local.version, self.stands_for(entry.local.version));
        let is_between = |version: Version| change < version && version < verdict;
        let mut winners = self.entries.iter().map(|other| other.winner().version);
        is_between(base)
            && change.origin == verdict.origin
            && ![verdict.origin, entry.incoming.version.origin].contains(&base.origin)
            && !winners.any(|winner| winner.origin == base.origin && is_between(winner))
    }

    /// Whether someone who had the change before him has changed the row, whatever became of that.
    pub(super) fn is_overwritten(&self, claim: &Claim) -> bool {
        // The ledger learns only from changes that come in. One made here may have come and gone.
        let is_later = |local: Version| {
            local.origin == claim.version.origin && local > claim.version && !self.is_verdict(local)
        };
        reach(&self.overwritten, claim) || self.entries.iter().any(|entry| is_later(entry.local.version))
    }

    /// The change itself, and what it was made upon. A verdict has not seen what its instance wrote before: it only chooses.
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
