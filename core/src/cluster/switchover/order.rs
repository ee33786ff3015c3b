//! Decides how one instance carries out an order of a switchover, such as fencing or opening its server.
//!
//! The caller holds a lock on the server, so orders never interleave. It reads the state, takes the one
//! action that [`decide`] returns, and repeats that until there is none. It may die after any action, and an
//! order may arrive twice or arbitrarily late.

use serde::{Deserialize, Serialize};

use super::record::{
    FenceState, InstanceWrites, Switchover, SwitchoverId, SwitchoverPhase, SwitchoverRecord, WriteAccess,
    WriteFence,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SwitchoverOrder {
    /// To the new instance: store a new switchover.
    Begin(Box<Switchover>),
    /// To the new instance: replace the stored switchover, if that is still in the phase `from`.
    Advance { from: SwitchoverPhase, next: Box<Switchover> },
    /// To the new instance: give up, unless it is too late.
    Abort(SwitchoverId),
    /// To the new instance: accept the applications' writes.
    Open(SwitchoverId),
    /// To the old instance: refuse the applications' writes.
    Close { id: SwitchoverId, to: String, force: bool },
    /// To the old instance: undo `Close`, also one that has yet to arrive.
    Reopen { id: SwitchoverId, to: String },
    /// To a fenced instance: leave `read_only` to the DBA, and stop writing.
    Release,
    /// To any instance, regularly: notice what happened to the server, and fence a restarted or promoted one.
    Maintain,
}

/// One change to a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerAction {
    Store(Box<SwitchoverRecord>),
    SetReadOnly(bool),
}

/// Why an instance does not carry out an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SwitchoverRefusal {
    /// The server is read-only, and not because of a fence.
    ReadOnly,
    /// A switchover from that instance to this one is not finished.
    Busy {
        from: String,
    },
    /// Another switchover has moved the writes to that instance.
    AlreadyFenced {
        to: String,
    },
    /// Somebody made the fenced server writable.
    Lifted,
    Superseded,
    /// The switchover can no longer be aborted.
    TooLate,
}

impl SwitchoverRefusal {
    /// The message for a refusal by this instance.
    pub fn at(&self, instance: &str) -> String {
        match self {
            SwitchoverRefusal::ReadOnly => format!(
                "{instance} is read-only, and not because of a switchover, so Weft does not write to it. If \
                 the server is the instance's primary, run SET GLOBAL read_only = OFF on it"
            ),
            SwitchoverRefusal::Busy { from } => format!(
                "a switchover from {from} to {instance} is still running. Wait until it has finished, or \
                 abort it with --abort"
            ),
            SwitchoverRefusal::AlreadyFenced { to } => format!(
                "an earlier switchover has already moved the writes of {instance} to {to}. Switch over from \
                 the instance that accepts writes, which weft status shows"
            ),
            SwitchoverRefusal::Lifted => format!(
                "somebody turned read_only off at {instance} during the switchover. Find out who did, and \
                 then run the switchover again"
            ),
            SwitchoverRefusal::Superseded => {
                format!("a later switchover or an abort has reached {instance} first. Check weft status")
            }
            SwitchoverRefusal::TooLate => format!(
                "the switchover to {instance} can no longer be aborted, because it is forced or has already \
                 begun to open {instance}. When it has finished, switch back"
            ),
        }
    }
}

/// The next action, or `None` once the order has been carried out.
pub type OrderDecision = Result<Option<ServerAction>, SwitchoverRefusal>;

/// Never returns an action for a server that is read-only for another reason than its fence.
pub fn decide(state: &InstanceWrites, order: &SwitchoverOrder) -> OrderDecision {
    let action = match order {
        SwitchoverOrder::Begin(new) => begin(state, new)?,
        SwitchoverOrder::Advance { from, next } => advance(state, *from, next)?,
        SwitchoverOrder::Abort(id) => abort(state, *id)?,
        SwitchoverOrder::Open(id) => open(state, *id)?,
        SwitchoverOrder::Close { id, to, force } => close(state, *id, to, *force)?,
        SwitchoverOrder::Reopen { id, to } => reopen(state, *id, to),
        SwitchoverOrder::Release => release(state),
        SwitchoverOrder::Maintain => maintain(state),
    };
    match action {
        Some(_) if state.access() == WriteAccess::ReadOnly => Err(SwitchoverRefusal::ReadOnly),
        action => Ok(action),
    }
}

fn store(state: &InstanceWrites, change: impl FnOnce(&mut SwitchoverRecord)) -> Option<ServerAction> {
    let mut record = state.record.clone();
    change(&mut record);
    (record != state.record).then(|| ServerAction::Store(Box::new(record)))
}

fn incoming(state: &InstanceWrites, id: SwitchoverId) -> Result<&Switchover, SwitchoverRefusal> {
    state.record.incoming.as_ref().filter(|incoming| incoming.id == id).ok_or(SwitchoverRefusal::Superseded)
}

fn begin(state: &InstanceWrites, new: &Switchover) -> OrderDecision {
    if incoming(state, new.id).is_ok_and(|stored| stored.from == new.from) {
        return Ok(None);
    }
    if new.id <= state.record.newest() {
        return Err(SwitchoverRefusal::Superseded);
    }
    match state.record.running() {
        Some(running) if !new.force => Err(SwitchoverRefusal::Busy { from: running.from.clone() }),
        _ => Ok(store(state, |record| record.incoming = Some(new.clone()))),
    }
}

fn advance(state: &InstanceWrites, from: SwitchoverPhase, next: &Switchover) -> OrderDecision {
    let stored = incoming(state, next.id)?;
    if stored != next && stored.phase != from {
        return Err(SwitchoverRefusal::Superseded);
    }
    Ok(store(state, |record| record.incoming = Some(next.clone())))
}

fn abort(state: &InstanceWrites, id: SwitchoverId) -> OrderDecision {
    let stored = incoming(state, id)?;
    let phase = match stored.phase {
        SwitchoverPhase::Aborting | SwitchoverPhase::Aborted => return Ok(None),
        SwitchoverPhase::Preparing => SwitchoverPhase::Aborted,
        SwitchoverPhase::Closing if !stored.force => SwitchoverPhase::Aborting,
        SwitchoverPhase::Closing | SwitchoverPhase::Opening | SwitchoverPhase::Done => {
            return Err(SwitchoverRefusal::TooLate);
        }
    };
    let aborted = Switchover { phase, problem: Some("an operator aborted it".to_owned()), ..stored.clone() };
    Ok(store(state, |record| record.incoming = Some(aborted)))
}

fn open(state: &InstanceWrites, id: SwitchoverId) -> OrderDecision {
    if incoming(state, id)?.phase != SwitchoverPhase::Opening {
        return Err(SwitchoverRefusal::Superseded);
    }
    Ok(remove_fence(state, id))
}

fn reopen(state: &InstanceWrites, id: SwitchoverId, to: &str) -> Option<ServerAction> {
    if state.record.fence.as_ref().is_some_and(|fence| fence.switchover == id && fence.to == to) {
        return remove_fence(state, id);
    }
    // A server that is read-only for another reason refuses the late order by itself.
    store(state, |record| record.floor = record.floor.max(id))
        .filter(|_| state.access() != WriteAccess::ReadOnly)
}

/// Deletes the fence's record last, so that the server is never read-only without it.
fn remove_fence(state: &InstanceWrites, id: SwitchoverId) -> Option<ServerAction> {
    if state.access() != WriteAccess::Open {
        return Some(ServerAction::SetReadOnly(false));
    }
    store(state, |record| (record.fence, record.floor) = (None, record.floor.max(id)))
}

fn close(state: &InstanceWrites, id: SwitchoverId, to: &str, force: bool) -> OrderDecision {
    let (record, access) = (&state.record, state.access());
    if let Some(fence) = record.fence.as_ref().filter(|fence| fence.switchover == id && fence.to == to) {
        return match access {
            WriteAccess::ReadOnly => Err(SwitchoverRefusal::ReadOnly),
            WriteAccess::Open if is_lifted(state, fence) => Err(SwitchoverRefusal::Lifted),
            WriteAccess::Open | WriteAccess::Fenced => Ok(maintain(state)),
        };
    }
    let is_overtaken = record.fence.as_ref().is_some_and(|fence| fence.switchover >= id);
    if id <= record.floor || is_overtaken || record.running().is_some_and(|running| force && running.id >= id)
    {
        return Err(SwitchoverRefusal::Superseded);
    }
    match (record.running(), record.wanted_fence()) {
        (Some(running), _) if !force => Err(SwitchoverRefusal::Busy { from: running.from.clone() }),
        (_, Some(other)) if !force => Err(SwitchoverRefusal::AlreadyFenced { to: other.to.clone() }),
        (Some(running), _) => {
            let problem = Some(format!("a forced switchover to {to} replaced it"));
            let replaced = Switchover { phase: SwitchoverPhase::Aborted, problem, ..running.clone() };
            Ok(store(state, |record| record.incoming = Some(replaced)))
        }
        (None, _) => Ok(announce_fence(state, id, to)),
    }
}

/// Returns whether somebody turned `read_only` off after Weft had set it. The server must be writable.
fn is_lifted(state: &InstanceWrites, fence: &WriteFence) -> bool {
    fence.state == FenceState::Lifted || fence.state == FenceState::Standing && fence.server == state.server
}

/// Stores the fence's record first, for the same reason as in [`remove_fence`].
fn announce_fence(state: &InstanceWrites, switchover: SwitchoverId, to: &str) -> Option<ServerAction> {
    store(state, |record| {
        record.fences += 1;
        record.fence = Some(WriteFence {
            switchover,
            to: to.to_owned(),
            server: state.server,
            state: FenceState::Pending,
            serial: record.fences,
            binlog_end: state.binlog_end,
        });
    })
}

fn mark_fence(state: &InstanceWrites, fence: &WriteFence, new: FenceState) -> Option<ServerAction> {
    let marked = WriteFence { state: new, binlog_end: state.binlog_end, ..fence.clone() };
    store(state, |record| record.fence = Some(marked))
}

fn release(state: &InstanceWrites) -> Option<ServerAction> {
    let fence = state.record.fence.as_ref()?;
    let is_pending = state.access() == WriteAccess::Open && fence.state == FenceState::Pending;
    mark_fence(state, fence, FenceState::Released)
        .filter(|_| is_pending || state.access() == WriteAccess::Fenced)
}

fn maintain(state: &InstanceWrites) -> Option<ServerAction> {
    let fence = state.record.wanted_fence()?;
    let is_pending = fence.state == FenceState::Pending && fence.server == state.server;
    match state.access() {
        WriteAccess::Fenced if is_pending => mark_fence(state, fence, FenceState::Standing),
        WriteAccess::Fenced | WriteAccess::ReadOnly => None,
        WriteAccess::Open if is_pending => Some(ServerAction::SetReadOnly(true)),
        WriteAccess::Open if is_lifted(state, fence) => mark_fence(state, fence, FenceState::Lifted),
        WriteAccess::Open => announce_fence(state, fence.switchover, &fence.to),
    }
}
