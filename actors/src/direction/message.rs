//! The messages of the direction actor, each with its sender, and the commands that an operator can give it.

use std::time::Duration;

use ractor::RpcReplyPort;
use tokio::sync::oneshot;
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::apply::hold::queue::QueueId;
use weft_core::apply::hold::release::WayOut;
use weft_core::common::scn::Scn;
use weft_core::common::stop::Stop;
use weft_core::common::tables::TableName;
use weft_core::transport::channel::repeat_doubt::RepeatDecision;
use weft_core::transport::delivery::{ChunkId, Delivery};

use super::reloads::ReloadPort;
use crate::applier::shard::FromShard;
use crate::direction::chunks::ChunkOutcome;
use crate::direction::holding::GateOutcome;
use crate::direction::recovery::{RecoveredStart, RecoveryError};
use crate::ports::TargetError;
use crate::pulled::Pulled;

/// Numbers the recoveries of a direction. A message from an earlier incarnation is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Incarnation(pub u64);

/// Messages to a direction.
pub enum DirectionMessage {
    /// From the operator, or at the actor's start: recover and run.
    Begin,
    /// From its own timer: recover and run, unless another incarnation has started since the stop.
    Again(Incarnation),
    /// From the recovery task: its result.
    Recovered(Incarnation, Result<RecoveredStart, RecoveryError>),
    /// From the pull. The direction's credit limits how much is queued.
    Pulled(Incarnation, Vec<Pulled>),
    /// From the pull: it has ended, which only a panic causes.
    PullEnded(Incarnation),
    /// From a shard.
    Shard(Incarnation, FromShard),
    /// From its own task: why the current statement stops the direction, or `None` if it is skipped.
    Judged(Incarnation, Option<Stop>),
    /// From its own task: the result of examining the change at the gate, and how long that took.
    Found(Incarnation, GateOutcome, Duration),
    /// From its own timer: the statement with this SCN may still be running. If so, this hold applies.
    TakesLong(Incarnation, Scn, GateOutcome),
    /// From its own task: the result of splitting off or joining a held-table queue.
    Regrouped(Incarnation, Result<(), TargetError>),
    /// From its own timer, while it waits for a held-table queue to catch up.
    Joining(Incarnation),
    /// Restart the queue and retry its change. It comes from the queue's own timer, or from the main queue
    /// after that has stored an order.
    Retry(Option<Incarnation>),
    /// From its own timer, twice a second: update the lag and store the watermark.
    Tick,
    /// From its pacer: the throttle may be open again.
    Wake,
    /// From a copy, before it reads a chunk of this table. There is no reply unless the direction is running.
    OpenChunk(TableName, RpcReplyPort<(Incarnation, ChunkId, oneshot::Receiver<ChunkOutcome>)>),
    /// From a copy: the chunk that it has read since.
    Chunk(Incarnation, ChunkId, Box<Delivery>),
    /// From a copy, before it reads the snapshot of a table without a key. There is no reply unless the
    /// direction is running.
    OpenReload(TableName, ChunkSize, RpcReplyPort<ReloadPort>),
    /// From the operator: run these statements without holding them when the held-table queue reaches them.
    PassStatements(QueueId, Vec<Scn>, RpcReplyPort<Result<(), String>>),
    /// From the operator, through the admin API.
    Command(Command, RpcReplyPort<Result<(), String>>),
    /// From its own task: the target has confirmed that the operator's rewind to this SCN is possible.
    Rewind(Scn, RpcReplyPort<Result<(), String>>),
    /// From the node: finish what is in flight, commit it, and stop.
    Drain(RpcReplyPort<()>),
}

/// What an operator may ask of one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    Pause,
    /// Resume. With the SCN of a statement that stopped the direction, it also skips that statement, which
    /// was dealt with by hand.
    Resume(Option<Scn>),
    /// Skip this change, which the direction stopped at.
    Skip(Scn),
    /// Apply or skip the change that may be a repeat, and all that are in doubt with it.
    Decide(Scn, RepeatDecision),
    /// Skip the statement at which the direction has stopped, and all later statements up to this SCN.
    SkipStatements(Scn),
    /// Check whether a rewind to this SCN is possible.
    MayRewind(Scn),
    /// Apply the changes after this SCN again.
    Rewind(Scn),
    /// Continue after this SCN. The changes before it are lost, and a copy makes up for them.
    SkipTo(Scn),
    /// Let a paused direction run to just before this SCN, ignoring its delay.
    RunUntil(Scn),
    /// Pass or skip the hold with this number.
    WayOut(u32, WayOut),
}
