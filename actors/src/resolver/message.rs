//! The messages that the conflict resolver's actor receives from its timer and its tasks.

use weft_core::common::key_hash::KeyHash;
use weft_core::transport::filter::resolver::WebhookReplies;

use crate::ports::TargetError;
use crate::resolver::attempt::AttemptEnd;
use crate::resolver::ports::{ConflictBacklog, OpenCase};

/// A message to the resolver.
pub enum ResolverMessage {
    /// From the timer: poll for open conflicts.
    Tick,
    /// From the polling task: the open cases and the total backlog.
    Listed(Result<(Vec<OpenCase>, ConflictBacklog), TargetError>),
    /// From the task of one attempt: its result, with the webhook's replies so far.
    AttemptEnd(KeyHash, WebhookReplies, Result<AttemptEnd, TargetError>),
}
