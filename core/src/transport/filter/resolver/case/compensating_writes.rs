//! Handles the conflict records of [compensating writes](crate::apply::applier::compensation_versions). Such a record names the
//! original change, but cannot show that change's base.
//!
//! | The compensating write | Its conflict |
//! |---|---|
//! | represents a later change than the target's | It waits for that change, as for any base that was overtaken. |
//! | *jumps*: its version, slightly above its original change's, beats a later change | The later change is restored. The original change then competes with it in a record of its own. |
//!
//! Both kinds of record are recognized by a combination of versions that no other record has.

use super::{ConflictCase, Entry};
use crate::common::version::Version;

impl Entry {
    /// Whether the incoming change is a compensating write. No other change that is its own base wins a
    /// conflict.
    pub(super) fn is_of_compensation(&self) -> bool {
        !self.came_in_and_lost() && self.base == Some(self.incoming.version)
    }

    pub(super) fn has_jumped(&self) -> bool {
        self.is_of_compensation() && self.incoming.version < self.local.version
    }

    /// Whether the incoming change has arrived after its compensating write. The record does not show what it
    /// conflicted with.
    pub(super) fn is_repeat(&self) -> bool {
        self.incoming.version == self.local.version
    }
}

impl ConflictCase {
    /// Whether the change itself has arrived, or was at the target before any record of a compensating write
    /// for it.
    pub(super) fn has_come(&self, change: Version) -> bool {
        let mut came_in = self.entries.iter().filter(|entry| entry.incoming.version == change);
        let mut before = self.entries.iter().take_while(|entry| entry.incoming.version != change);
        came_in.any(|entry| !entry.is_of_compensation()) || before.any(|entry| entry.local.version == change)
    }

    /// Whether the losing change of this record competes for the row only through another record, if at all.
    ///
    /// That is true of a change that was in the table only because of a jump. It is also true of a repeat,
    /// because whatever replaced its compensating write was based on that write or has a record. The
    /// exceptions are the undoing of a jump, and a resolver write for an earlier change that could not wait.
    pub(super) fn has_no_claim(&self, entry: &Entry, due: &[&Entry]) -> bool {
        let is_its_compensation = |other: &&&Entry| {
            other.is_of_compensation()
                && other.id < entry.id
                && other.incoming.version == entry.loser().version
        };
        let mut compensations = due.iter().filter(is_its_compensation);
        if entry.is_repeat() {
            let verdict = self.last_verdict.filter(|verdict| self.newest == Some(*verdict));
            let is_overruled =
                verdict.is_some_and(|verdict| self.stands_for(verdict) < entry.incoming.version);
            return !compensations.any(|compensation| compensation.has_jumped() || is_overruled);
        }
        !entry.came_in_and_lost() && compensations.any(|compensation| compensation.has_jumped())
    }
}
