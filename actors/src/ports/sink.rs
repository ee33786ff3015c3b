//! The port to a sink, such as Kafka or a webhook.

use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::outputs::feed::outbox::QueueMessage;

/// Why a sink did not accept a batch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SinkError {
    /// A temporary failure. The caller waits at least `retry_after`, reconnects, and resumes from the stored progress.
    #[error("{why}")]
    Unreachable { why: String, retry_after: Option<Duration> },
    /// An operator must fix something that no message has caused, such as a missing topic or a wrong password.
    #[error("{0}")]
    Stopped(String),
    /// A message was rejected because of its content. `index` is its place in the batch, if the sink reports that.
    #[error("{why}")]
    Refused { index: Option<usize>, why: String },
    /// Another node has taken over the feed, or the sink's stored progress is not the expected one.
    #[error("{0}")]
    Fenced(String),
}

/// A connection to one sink, for one feed. After an error the caller drops it, unless it has
/// [unsent messages](Publisher::take_unsent). Dropping it does not block.
pub trait Publisher: Send {
    /// Call this once, before anything else. An exactly-once sink fences off all earlier connections, and returns the
    /// last progress that it has committed, if any. Other sinks always return None.
    fn recover(&mut self) -> BoxFuture<'_, Result<Option<String>, SinkError>>;

    /// Returns when the broker has all `messages`, in order for each key. An exactly-once sink commits them atomically
    /// with `progress`, which is one line of opaque text. If there are no messages, only the progress is stored.
    ///
    /// The future may be dropped at any point. The outcome of the batch is then unknown, as it is after an error.
    fn publish<'a>(
        &'a mut self,
        messages: &'a [QueueMessage],
        progress: &'a str,
    ) -> BoxFuture<'a, Result<(), SinkError>>;

    /// After an error of [`publish`](Publisher::publish), returns the remaining messages if the broker is known to have
    /// all the others. The caller publishes them again on this connection. Returns None if the outcome is unknown.
    fn take_unsent(&mut self) -> Option<Vec<QueueMessage>> {
        None
    }
}
