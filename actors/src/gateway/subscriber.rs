//! Waits for the changes of any number of shapes, without a task or a queue for each. A socket has one subscriber for all of its
//! listeners, and a long poll has one for its shape.

use std::sync::Arc;

use tokio::sync::Notify;
use weft_core::common::scn::Scn;
use weft_core::outputs::feed::position::FeedPosition;
use weft_core::outputs::gateway::error::{GatewayError, ResetReason};
use weft_core::outputs::gateway::listeners::SubscriberId;
use weft_core::outputs::gateway::merge::ShapeChanges;
use weft_core::outputs::gateway::shape::Shape;

use super::reads::AppReads;

/// A listener's tag, and what has happened to its shape.
pub type ListenerNews = (u64, Result<ShapeChanges, ResetReason>);

/// Dropping it removes all of its listeners.
pub struct Subscriber {
    reads: Arc<AppReads>,
    id: SubscriberId,
    notify: Arc<Notify>,
}

impl Subscriber {
    pub fn new(reads: Arc<AppReads>) -> Subscriber {
        let notify = Arc::new(Notify::new());
        let id = reads.window().subscribe(notify.clone());
        Subscriber { reads, id, notify }
    }

    /// Follows a shape that the client has up to `after`. The caller chooses the tag.
    ///
    /// # Errors
    /// The table has too many unindexed shapes.
    pub fn listen(&self, tag: u64, shape: Arc<Shape>, after: Scn) -> Result<(), GatewayError> {
        self.reads.window().listen(self.id, tag, shape, after)?;
        self.notify.notify_one();
        Ok(())
    }

    pub fn unlisten(&self, tag: u64) {
        self.reads.window().unlisten(self.id, tag);
    }

    /// Waits until [`Subscriber::take`] may have something. Nothing is lost if the future is dropped.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Advances all listeners to the same position, and returns those with news. A listener that must be reset is removed.
    pub fn take(&self) -> Vec<ListenerNews> {
        let (news, _) = self.advance();
        for (_, result) in &news {
            match result {
                Ok(changes) => self.reads.count_delivered(changes.rows.len()),
                Err(reason) => self.reads.resets(*reason).increment(1),
            }
        }
        news
    }

    /// Like [`Subscriber::take`], but counts nothing, and also returns the position.
    pub(super) fn advance(&self) -> (Vec<ListenerNews>, FeedPosition) {
        let (behind, position) = {
            let mut window = self.reads.window();
            (window.take(self.id), window.position().clone())
        };
        let mut news = Vec::with_capacity(behind.len());
        for (tag, candidates) in behind {
            let merged = candidates.and_then(|candidates| candidates.merge());
            if merged.is_err() {
                self.unlisten(tag);
            }
            if !merged.as_ref().is_ok_and(ShapeChanges::is_empty) {
                news.push((tag, merged));
            }
        }
        (news, position)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.reads.window().unsubscribe(self.id);
    }
}
