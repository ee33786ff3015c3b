//! Traces: each stage tells when a transaction that was drawn passed it.
//!
//! Everything here is off unless it was made with somewhere to send spans, and then costs a look at an option. Where
//! it is on, a transaction that was not drawn costs a hash at each stage.
//!
//! | span | from | to |
//! |---|---|---|
//! | `change` | the commit at the source | it is in the event buffer: the root |
//! | `read` | the commit | the source's node read it from the binlog |
//! | `store` | read | stamped, and in the event buffer |
//! | `buffer` | in the event buffer | sent to one target's node |
//! | `to bj.main` | sent | committed at that target |
//! | `link` | sent | received |
//! | `keys` | received | no change of the same keys is before it any more, and a shard has it |
//! | `queue` | a shard has it | its batch begins |
//! | `batch` | its batch begins | committed: one transaction at the target, of many changes |
//! | `lock`, `ledger`, `write`, `commit` | | what the batch spends its time with |
//!
//! [`source`] tells of the first four, [`direction`] of the others.

pub mod direction;
mod recent;
pub mod source;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use weft_core::time::Micros;
use weft_core::trace::id::{SpanId, TraceId};

/// Where spans go.
pub trait Spans: Send + Sync {
    /// Takes a span, or drops it: never waits.
    fn take(&self, span: Span);
}

/// A stage that a transaction passed.
#[derive(Debug, Clone, PartialEq)]
pub struct Span {
    pub trace: TraceId,
    pub id: SpanId,
    pub parent: Option<SpanId>,
    pub name: Cow<'static, str>,
    /// By the clock of the source's node.
    pub from: Micros,
    pub to: Micros,
    pub facts: Vec<(&'static str, Fact)>,
    /// What went wrong.
    pub trouble: Option<String>,
}

/// What is known of a span beside its times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    Text(String),
    Number(i64),
}

impl From<String> for Fact {
    fn from(text: String) -> Fact {
        Fact::Text(text)
    }
}

impl From<&str> for Fact {
    fn from(text: &str) -> Fact {
        Fact::Text(text.to_owned())
    }
}

impl From<i64> for Fact {
    fn from(number: i64) -> Fact {
        Fact::Number(number)
    }
}

impl From<u64> for Fact {
    fn from(number: u64) -> Fact {
        Fact::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

impl Span {
    /// A stage of this trace, below `parent`, under an id of its own.
    fn below(parent: SpanId, trace: TraceId, name: &'static str, from: Micros, to: Micros) -> Span {
        let id = SpanId(rand::random::<u64>().max(1));
        let name = Cow::Borrowed(name);
        Span {
            trace,
            id,
            parent: Some(parent),
            name,
            from,
            to: to.max(from),
            facts: Vec::new(),
            trouble: None,
        }
    }

    fn with(mut self, name: &'static str, fact: impl Into<Fact>) -> Span {
        self.facts.push((name, fact.into()));
        self
    }
}
