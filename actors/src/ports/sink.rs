//! The port to a sink, such as Kafka or a webhook.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use weft_core::outputs::feed::outbox::QueueMessage;

use crate::shared_cell::SharedCell;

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

    /// Returns the cell in which the publisher says why a batch is waiting without having failed. The caller empties it.
    fn hindrance(&self) -> SharedCell<Option<SinkError>> {
        SharedCell::default()
    }

    /// Tests the permission to write to these topics, as far as the sink can tell. It is called instead of
    /// [`recover`](Publisher::recover). It delivers no message, and does not disturb a publisher that is running.
    fn check_access<'a>(&'a mut self, _topics: &'a [Arc<str>]) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(async { Ok(()) })
    }
}
