//! Distributed tracing of sampled transactions. Each stage emits a span when such a transaction passes it.
//!
//! Tracing is off unless a collector is configured, and then costs only the check of an `Option`. When it is
//! on, a transaction that is not sampled costs one hash at each stage.
//!
//! | Span | From | To |
//! |---|---|---|
//! | `change` (the root) | commit at the source | stored in the event buffer |
//! | `read` | commit at the source | read from the binlog |
//! | `store` | read from the binlog | stamped and stored in the event buffer |
//! | `buffer` | stored in the event buffer | sent to one target's node |
//! | `to bj.main` | sent | committed at that target |
//! | `link` | sent | received |
//! | `keys` | received | given to a shard, after all earlier changes of the same keys |
//! | `queue` | given to a shard | start of its batch |
//! | `batch` | start of its batch | commit of the batch, which is one transaction at the target |
//! | `lock`, `ledger`, `write`, `commit` | start of that step of the batch | end of that step |
//!
//! [`source`] emits the first four, and [`direction`] the others.

pub mod direction;
mod recent;
pub mod source;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use weft_core::common::time::Micros;
use weft_core::outputs::trace::id::{SpanId, TraceId};

/// Where spans go.
pub trait Spans: Send + Sync {
    /// Queues a span, or drops it. It never blocks.
    fn take(&self, span: Span);
}

/// A stage that a transaction passed.
#[derive(Debug, Clone, PartialEq)]
pub struct Span {
    pub trace: TraceId,
    pub id: SpanId,
    pub parent: Option<SpanId>,
    pub name: Cow<'static, str>,
    /// Both times are by the clock of the source's node.
    pub from: Micros,
    pub to: Micros,
    pub facts: Vec<(&'static str, SpanValue)>,
    /// What went wrong.
    pub trouble: Option<String>,
}

/// The value of a span's attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SpanValue {
    Text(String),
    Number(i64),
}

impl From<String> for SpanValue {
    fn from(text: String) -> SpanValue {
        SpanValue::Text(text)
    }
}

impl From<&str> for SpanValue {
    fn from(text: &str) -> SpanValue {
        SpanValue::Text(text.to_owned())
    }
}

impl From<i64> for SpanValue {
    fn from(number: i64) -> SpanValue {
        SpanValue::Number(number)
    }
}

impl From<u64> for SpanValue {
    fn from(number: u64) -> SpanValue {
        SpanValue::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

impl Span {
    /// Creates a child span of `parent` with a random id.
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

    fn with(mut self, name: &'static str, fact: impl Into<SpanValue>) -> Span {
        self.facts.push((name, fact.into()));
        self
    }
}
