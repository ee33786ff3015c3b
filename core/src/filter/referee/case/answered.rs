//! Records of [answers](crate::sink::answers). They name the change that an answer stands for, but cannot tell what that was made upon.
//!
//! | the answer | its conflict |
//! |---|---|
//! | brings a later change than the one that is here | waits for that change, as for any base that is overtaken |
//! | *jumps*: its version, a little above its change's, beats a later change | that one is put back; the answered change contests it by a record of its own |
//!
//! Both kinds of record are known by versions that no other has.

use super::{Case, Entry};
use crate::version::Version;

impl Entry {
    /// What came in is an answer: no other row that is its own base wins a conflict.
    pub(super) fn is_of_answer(&self) -> bool {
        !self.came_in_and_lost() && self.base == Some(self.incoming.version)
    }

    pub(super) fn has_jumped(&self) -> bool {
        self.is_of_answer() && self.incoming.version < self.local.version
    }

    /// What came in is a change behind its answer. The record does not say what it met.
    pub(super) fn is_repeat(&self) -> bool {
        self.incoming.version == self.local.version
    }
}

impl Case {
    /// Whether the change itself has come in, or was here before any record of an answer to it.
    pub(super) fn has_come(&self, change: Version) -> bool {
        let mut came_in = self.entries.iter().filter(|entry| entry.incoming.version == change);
        let mut before = self.entries.iter().take_while(|entry| entry.incoming.version != change);
        came_in.any(|entry| !entry.is_of_answer()) || before.any(|entry| entry.local.version == change)
    }

    /// Whether the change that lost here contests the row by another record, if at all.
    ///
    /// So does one that stood only by a jump. And a repeat has had its turn: what has replaced its answer was made upon that or is on
    /// record, but for the undoing of a jump, and a verdict for an earlier change that could not wait.
    pub(super) fn has_no_claim(&self, entry: &Entry, due: &[&Entry]) -> bool {
        let is_its_answer = |other: &&&Entry| {
            other.is_of_answer() && other.id < entry.id && other.incoming.version == entry.loser().version
        };
        let mut answers = due.iter().filter(is_its_answer);
        if entry.is_repeat() {
            let verdict = self.last_verdict.filter(|verdict| self.newest == Some(*verdict));
            let is_overruled =
                verdict.is_some_and(|verdict| self.stands_for(verdict) < entry.incoming.version);
            return !answers.any(|answer| answer.has_jumped() || is_overruled);
        }
        !entry.came_in_and_lost() && answers.any(|answer| answer.has_jumped())
    }
}
