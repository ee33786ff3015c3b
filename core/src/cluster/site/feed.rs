//! The part of a site's shared state that describes a feed with a sink: its progress, whether it is paused,
//! and which messages are skipped.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedState {
    pub is_paused: bool,
    /// How many times an operator has moved the feed's position.
    pub moves: u64,
    /// The feed's progress as JSON, or `None` if it has not started.
    pub progress: Option<String>,
    /// The sink has committed the progress together with its messages, so it must have some progress from now
    /// on.
    pub is_committed: bool,
    /// Ids of the messages that an operator has skipped since it was moved.
    pub skipped: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedChange {
    Pause(bool),
    Skip(String),
    /// Stores new progress. It is ignored if the instance's assignment has another epoch, or if the feed was
    /// moved in the meantime.
    Reach {
        instance: String,
        epoch: u64,
        moves: u64,
        progress: String,
        is_committed: bool,
    },
    /// Moves the position. It is ignored unless the feed was moved exactly `over` times before.
    Move {
        over: u64,
        progress: String,
    },
}

impl FeedState {
    /// Applies a change. `epoch_of` returns the epoch of an instance's assignment.
    #[must_use]
    pub(super) fn changed(mut self, change: FeedChange, epoch_of: impl Fn(&str) -> u64) -> FeedState {
        match change {
            FeedChange::Pause(is_paused) => self.is_paused = is_paused,
            FeedChange::Skip(id) => drop(self.skipped.insert(id)),
            FeedChange::Reach { instance, epoch, moves, progress, is_committed } => {
                if (epoch, moves) == (epoch_of(&instance), self.moves) {
                    (self.progress, self.is_committed) = (Some(progress), is_committed);
                }
            }
            FeedChange::Move { over, progress } if over == self.moves => {
                let is_paused = self.is_paused;
                self = FeedState {
                    is_paused,
                    moves: over + 1,
                    progress: Some(progress),
                    ..FeedState::default()
                };
            }
            FeedChange::Move { .. } => {}
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_node_that_was_replaced_nor_a_late_word_undoes_what_came_after() {
        let reach = |epoch, moves, progress: &str| {
            let (instance, progress) = ("sh.main".to_owned(), progress.to_owned());
            FeedChange::Reach { instance, epoch, moves, progress, is_committed: true }
        };
        let rewind = FeedChange::Move { over: 0, progress: "back".into() };
        let mut state = FeedState::default();
        for (change, progress) in [
            (reach(2, 0, "a"), "a"),
            (reach(1, 0, "old owner"), "a"),
            (rewind.clone(), "back"),
            (reach(2, 0, "late"), "back"),
            (reach(2, 1, "b"), "b"),
            (rewind, "b"),
        ] {
            state = state.changed(change, |_| 2);
            assert_eq!((state.progress.as_deref(), state.is_committed), (Some(progress), progress != "back"));
        }
    }
}
