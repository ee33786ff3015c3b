//! The notice that a reader receives when its feed continues at another site.

use serde::Deserialize;

use crate::transaction::{Change, Op};

/// The feed continues at another site. Changes may repeat, so apply them as upserts.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Failover {
    /// The instance that was read until now, such as `sh.main`.
    pub from: String,
    pub to: String,
    /// What was read from `from`, and may not have reached `to`.
    pub unreceived: Vec<Unreceived>,
}

/// The changes with this `source.origin`, and a `source.scn` from `first` to `last` (both inclusive). SCNs compare as text.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Unreceived {
    pub origin: String,
    pub first: String,
    pub last: String,
}

impl Failover {
    /// Whether the new site may lack this change, which was read before the failover.
    pub fn lacks(&self, change: &Change) -> bool {
        let field = |name: &str| change.envelope["source"][name].as_str().unwrap_or_default();
        let covers = |each: &Unreceived| {
            // A copied row does not say where it was written.
            (change.op() == Op::Read || field("origin") == each.origin)
                && (each.first.as_str()..=each.last.as_str()).contains(&field("scn"))
        };
        field("instance") == self.from && self.unreceived.iter().any(covers)
    }
}
