//! Decides how long the client waits after all nodes have failed, and when it gives up.

use std::hash::{BuildHasher, RandomState};
use std::mem;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::{Error, NodeFailure};

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);

/// The failures since a node last served the feed.
pub(crate) struct Retries {
    since: Instant,
    /// The failures of the current round, each with its node's address.
    round: Vec<(String, NodeFailure)>,
    backoff: Duration,
}

impl Retries {
    pub fn new(since: Instant) -> Self {
        Self { since, round: Vec::new(), backoff: BACKOFF_MIN }
    }

    /// Records a failure, and returns how many nodes have failed in this round.
    pub fn note(&mut self, node: String, failure: NodeFailure) -> usize {
        self.round.push((node, failure));
        self.round.len()
    }

    /// Discards the current round, because the next one tries another site's nodes.
    pub fn forget_round(&mut self) {
        self.round.clear();
    }

    /// Returns the pause before the next round, or the error with which the reader gives up.
    pub fn end_round(
        &mut self,
        now: Instant,
        give_up_after: Duration,
        position: Option<&str>,
    ) -> Result<Duration, Error> {
        let round = mem::take(&mut self.round);
        let answers = || round.iter().map(|(_, failure)| failure).filter(|failure| failure.status.is_some());
        if let Some(first) = answers().next()
            && answers().all(|failure| failure.status == Some(404))
        {
            return Err(Error::Refused { status: 404, detail: first.detail.clone() });
        }
        let left = give_up_after.saturating_sub(now - self.since);
        if left.is_zero() {
            let each: Vec<_> =
                round.iter().map(|(node, failure)| format!("{node}: {}", failure.detail)).collect();
            return Err(Error::Unreachable {
                detail: each.join("; "),
                position: position.map(str::to_owned),
            });
        }
        // All readers of a node that died fail at once. The jitter keeps them from retrying at once.
        let percent = 50 + (RandomState::new().hash_one(()) % 51) as u32;
        let backoff = self.backoff * percent / 100;
        self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
        let asked = answers().map(|failure| failure.retry_after).min().unwrap_or_default();
        Ok(backoff.max(asked).min(RETRY_AFTER_MAX).min(left))
    }
}
