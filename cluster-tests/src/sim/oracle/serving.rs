//! Checks that only one node at a time serves an instance.
//!
//! When an instance is reassigned, its old node may learn of that later than its new one, and until then both
//! believe that they serve it. This may last no longer than a lease, because a lease is renewed only after
//! all earlier decisions are known. The marks determine which of the two may write.

use weft_actors::site::Timing;

use crate::sim::coverage::{Situation, saw_if};
use crate::sim::time::now_ms;

/// A node looks at its lease more often.
const OVERSTAY_MAX_MS: u64 = 200;

/// The epoch of an assignment, and the node of the site that believes to have it.
type ServingClaim = (u64, usize);

/// Who serves one instance, as the nodes themselves believe.
#[derive(Debug, Default)]
pub struct ServingOracle {
    newest: Option<ServingClaim>,
    /// Who served last, be it before a time in which nobody did.
    last: Option<usize>,
    /// The last time, in milliseconds, at which at most one node claimed the instance.
    alone_ms: u64,
    /// Since when some node serves without a lease, likewise.
    overstayed_ms: Option<u64>,
}

impl ServingOracle {
    /// Takes note of who claims the instance now. True: that has changed.
    pub fn look(&mut self, claims: &[ServingClaim]) -> bool {
        if claims.len() < 2 {
            self.alone_ms = now_ms();
        }
        let newest = claims.iter().max().copied();
        if let Some((_, node)) = newest {
            saw_if(self.last.replace(node).is_some_and(|last| last != node), Situation::TakenOver);
        }
        std::mem::replace(&mut self.newest, newest) != newest
    }

    /// Whether two have one epoch, or have both served for longer than a lease.
    pub fn is_broken(&self, claims: &[ServingClaim]) -> bool {
        let shares_epoch =
            |(epoch, node): &ServingClaim| claims.iter().any(|other| other.0 == *epoch && other.1 != *node);
        let is_long = || u128::from(now_ms() - self.alone_ms) > Timing::default().lease.as_millis();
        claims.len() > 1 && (claims.iter().any(shares_epoch) || is_long())
    }

    /// Takes note of whether a node serves without a lease now. True: that has been so for too long.
    pub fn overstays_long(&mut self, overstays: bool) -> bool {
        self.overstayed_ms = overstays.then(|| self.overstayed_ms.unwrap_or_else(now_ms));
        self.overstayed_ms.is_some_and(|since| now_ms() - since > OVERSTAY_MAX_MS)
    }

    /// Who has the newest assignment.
    pub fn node(&self) -> Option<usize> {
        self.newest.map(|(_, node)| node)
    }
}
