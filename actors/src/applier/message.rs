//! The messages that a shard actor receives from its direction, its tasks and its timers.

use weft_core::transport::delivery::Unit;

use crate::applier::batch::BatchEnd;
use crate::panics::Panicked;
use crate::ports::{Session, TargetError};
use weft_core::apply::applier::batch::Apply;
use weft_core::apply::applier::step::Outcome;

/// Messages to a shard.
pub enum ShardMessage {
    /// From the direction: apply these units after all earlier ones. They use part of the direction's byte
    /// budget until [`super::shard::FromShard::Applied`] returns it.
    Work(Vec<Unit>),
    /// From the shard's task: the new session, or the error from opening it.
    Session(Result<Box<dyn Session>, TargetError>),
    /// From the shard's task: the running batch has ended, and returns the session.
    Ended { session: Box<dyn Session>, apply: Box<Apply>, end: BatchEnd },
    /// From the shard's timer: the backoff is over.
    Again,
    /// From the shard's timer: check whether the deferred batch has grown.
    Gathered,
    /// From the shard's timer: check the idle session.
    Look,
    /// From the shard's task: the result of that check, with the session.
    Looked(Box<dyn Session>, Outcome),
    /// From any task of the shard: the task has panicked. The actor ends, and its session with it.
    Broken(Panicked),
}
