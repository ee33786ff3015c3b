//! What a publisher needs from its node.

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_core::outputs::feed::error::FeedError;
use weft_core::outputs::feed::position::FeedPosition;

use crate::feed::reader::{FeedPart, FeedReader};
use crate::ports::sink::{Publisher, SinkError};

/// Opens both ends of one feed. The publisher calls it again for each attempt.
pub trait SinkPorts: Send + Sync {
    /// Connects to the sink. `epoch` is that of this node's assignment to the instance.
    fn connect(&self, epoch: u64) -> BoxFuture<'_, Result<Box<dyn Publisher>, SinkError>>;

    /// Opens a reader after this position. It must be [describing](FeedReader::describing) its lines.
    fn read(&self, after: FeedPosition) -> BoxFuture<'_, Result<Box<dyn FeedParts>, FeedError>>;
}

/// A [`FeedReader`], which the node may slow down in favour of its channels.
pub trait FeedParts: Send {
    /// Waits for the next lines.
    fn next_part(&mut self) -> BoxFuture<'_, Result<FeedPart, FeedError>>;
}

impl FeedParts for FeedReader {
    fn next_part(&mut self) -> BoxFuture<'_, Result<FeedPart, FeedError>> {
        self.next(u64::MAX).boxed()
    }
}
