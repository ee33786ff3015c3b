//! What may be said to a direction, and by whom.

use std::time::Duration;

use ractor::RpcReplyPort;
use tokio::sync::oneshot;
use weft_core::channel::repeat_doubt::RepeatDecision;
use weft_core::copy::chunk::ChunkSize;
use weft_core::delivery::{ChunkId, Delivery};
use weft_core::hold::line::LineId;
use weft_core::hold::waiting::WayOut;
use weft_core::scn::Scn;
use weft_core::stop::Stop;
use weft_core::tables::TableName;

use super::reloads::ReloadPort;
use crate::direction::chunks::ChunkOutcome;
use crate::direction::holding::Finding;
use crate::direction::recovery::{Ready, RecoveryError};
use crate::ports::TargetError;
use crate::pulled::Pulled;
use crate::sink::shard::FromShard;

/// Which life of the direction a message belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Incarnation(pub u64);

/// Messages to a direction.
pub enum DirectionMessage {
    /// From the operator, or at the actor's start: recover and run.
    Begin,
    /// From the direction's own timer: recover and run, if nothing began since the stop that set it.
    Again(Incarnation),
    /// From the recovery task: the marks are read and the probe came back, or why not.
    Recovered(Incarnation, Result<Ready, RecoveryError>),
    /// From the pull: bounded by the credit that the direction gave.
    Pulled(Incarnation, Vec<Pulled>),
    /// From the pull of this incarnation: it ended, which only a panic makes it do.
    PullEnded(Incarnation),
    /// From a shard.
    Shard(Incarnation, FromShard),
    /// From the direction's own task: why the statement that it stands at stops it; None: it is skipped.
    Judged(Incarnation, Option<Stop>),
    /// From the direction's own task: what its intake asked, and how long it took to find out.
    Found(Incarnation, Finding, Duration),
    /// From its own timer: the statement with this SCN may still run; what it is to say then.
    TakesLong(Incarnation, Scn, Finding),
    /// From its own task: a side line was parted or joined, or why not.
    Regrouped(Incarnation, Result<(), TargetError>),
    /// From its own timer, while it waits for a side line to come up to it.
    Joining(Incarnation),
    /// To a side line: try again what it waits at. From its own timer; or from the main line, which has given it an order.
    Retry(Option<Incarnation>),
    /// From the direction's own timer, twice a second: lag and stored watermark.
    Tick,
    /// From its pacer: the throttle may be open again.
    Wake,
    /// From a copy, before it asks for a chunk of this table. Not answered unless the direction runs.
    OpenChunk(TableName, RpcReplyPort<(Incarnation, ChunkId, oneshot::Receiver<ChunkOutcome>)>),
    /// From a copy: the chunk that it has read since.
    Chunk(Incarnation, ChunkId, Box<Delivery>),
    /// From a copy, before it asks for the snapshot of a table without a key. Not answered unless the direction runs.
    OpenReload(TableName, ChunkSize, RpcReplyPort<ReloadPort>),
    /// From the operator: these statements are to run without being held when the side line gets to them.
    PassStatements(LineId, Vec<Scn>, RpcReplyPort<Result<(), String>>),
    /// From the operator, through the admin API.
    Command(Command, RpcReplyPort<Result<(), String>>),
    /// From the direction's own task: the target can go back behind this SCN, as an operator wants.
    Rewind(Scn, RpcReplyPort<Result<(), String>>),
    /// From the node: finish what is in flight, commit it, and stop.
    Drain(RpcReplyPort<()>),
}

/// What an operator may ask of one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    Pause,
    /// Go on. With the SCN of a statement that stopped the direction: it was dealt with at the target, and is skipped.
    Resume(Option<Scn>),
    /// Skip this change, which the direction stopped at.
    Skip(Scn),
    /// Apply or skip the change that may be a repeat, and all that are in doubt with it.
    Decide(Scn, RepeatDecision),
    /// Skip the statement that the direction stopped at, and over all that follow up to this SCN.
    SkipStatements(Scn),
    /// Say whether it could begin again behind this SCN.
    MayRewind(Scn),
    /// Begin again behind this SCN.
    Rewind(Scn),
    /// Go on behind this SCN: what came before it cannot be had, and a copy makes up for it.
    SkipTo(Scn),
    /// Of a paused direction: go on, without any delay, to just before this SCN.
    RunUntil(Scn),
    /// Of the tables that are held under this number.
    WayOut(u32, WayOut),
}
