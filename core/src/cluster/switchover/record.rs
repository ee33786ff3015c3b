//! The state that an instance stores about switchovers and its write fence, and who may write to its server
//! as a result.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::common::scn::{LogPosition, Scn};

/// The version of the stored form of a [`SwitchoverRecord`].
const FORMAT: u32 = 1;

/// Orders switchovers: a later one has a greater id. It is derived from the time, so that a site that is cut off can
/// choose one too.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SwitchoverId(pub u64);

impl SwitchoverId {
    /// An id that is greater than all ids in these records.
    pub fn after<'a>(records: impl IntoIterator<Item = &'a SwitchoverRecord>, now_ms: u64) -> SwitchoverId {
        let known = records.into_iter().map(|record| record.newest().0.saturating_add(1));
        SwitchoverId(known.fold(now_ms, u64::max))
    }
}

impl fmt::Display for SwitchoverId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SwitchoverPhase {
    /// The new instance catches up while the old one still accepts writes.
    Preparing,
    /// The old instance is being fenced, and the proof is under way.
    Closing,
    /// The proof is complete. From here on, the switchover cannot be aborted.
    Opening,
    Done,
    /// The old instance is being opened again.
    Aborting,
    Aborted,
}

impl SwitchoverPhase {
    pub fn is_finished(self) -> bool {
        matches!(self, SwitchoverPhase::Done | SwitchoverPhase::Aborted)
    }

    /// As the JSON spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            SwitchoverPhase::Preparing => "preparing",
            SwitchoverPhase::Closing => "closing",
            SwitchoverPhase::Opening => "opening",
            SwitchoverPhase::Done => "done",
            SwitchoverPhase::Aborting => "aborting",
            SwitchoverPhase::Aborted => "aborted",
        }
    }
}

/// An instance of which a forced switchover could not prove that the new instance has everything.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnprovenSource {
    pub instance: String,
    pub channel: String,
    /// The last change that was applied from the instance, if that is known.
    pub scn: Option<Scn>,
    /// The time up to which its commits were applied, in milliseconds since 1970 UTC, if that is known.
    pub time_ms: Option<u64>,
}

/// One switchover. It is stored at the new instance. Times are by the clock of the node that serves that instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switchover {
    pub id: SwitchoverId,
    pub channel: String,
    pub from: String,
    pub to: String,
    /// At the deadline, the new instance is opened without proof. Otherwise the switchover is aborted then.
    pub force: bool,
    pub phase: SwitchoverPhase,
    pub started_ms: u64,
    pub deadline_ms: u64,
    /// A time just before the old instance was fenced.
    pub closed_at_ms: Option<u64>,
    pub writes_closed_ms: Option<u64>,
    pub old_site_fenced: bool,
    /// The old instance is to be fenced as soon as it can be reached.
    pub fence_pending: bool,
    pub at_risk: Vec<UnprovenSource>,
    /// Why it was aborted, or why there is no proof.
    pub problem: Option<String>,
}

impl Switchover {
    /// A switchover that starts now. `ends` are the old and the new instance.
    pub fn new(
        id: SwitchoverId,
        channel: &str,
        ends: (&str, &str),
        force: bool,
        now_ms: u64,
        timeout_ms: u64,
    ) -> Switchover {
        Switchover {
            id,
            channel: channel.to_owned(),
            from: ends.0.to_owned(),
            to: ends.1.to_owned(),
            force,
            phase: if force { SwitchoverPhase::Closing } else { SwitchoverPhase::Preparing },
            started_ms: now_ms,
            deadline_ms: now_ms.saturating_add(timeout_ms),
            closed_at_ms: force.then_some(now_ms),
            writes_closed_ms: None,
            old_site_fenced: false,
            fence_pending: false,
            at_risk: Vec::new(),
            problem: None,
        }
    }
}

/// Identifies one run of a server process. A fence is valid for one run only, because another server may have
/// been promoted while this one was down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRun {
    pub server_id: u32,
    /// In seconds since 1970 UTC, by the server's clock.
    pub started_s: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FenceState {
    /// Weft is about to set `read_only`, or has just set it.
    Pending,
    Standing,
    /// Weft has handed `read_only` back to the DBA. The instance is fenced again when its primary is
    /// writable.
    Released,
    /// Somebody turned `read_only` off on the fenced server. Weft leaves it so.
    Lifted,
}

impl FenceState {
    /// As the JSON spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            FenceState::Pending => "pending",
            FenceState::Standing => "standing",
            FenceState::Released => "released",
            FenceState::Lifted => "lifted",
        }
    }
}

/// The record that Weft made a server read-only.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteFence {
    pub switchover: SwitchoverId,
    /// The instance that takes the writes instead.
    pub to: String,
    pub server: ServerRun,
    pub state: FenceState,
    /// Counts how often the instance was fenced. It changes if the instance was writable in between.
    pub serial: u64,
    /// The file number and position at which the server's binlog ended when the fence took effect.
    pub binlog_end: (u32, u64),
}

/// The row of `weft.switchover` of one instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchoverRecord {
    version: u32,
    /// Switchovers up to this one can no longer fence the instance, however late their orders arrive.
    pub floor: SwitchoverId,
    /// The [`WriteFence::serial`] that was given out last.
    pub fences: u64,
    pub fence: Option<WriteFence>,
    /// The last switchover to this instance.
    pub incoming: Option<Switchover>,
}

impl Default for SwitchoverRecord {
    fn default() -> SwitchoverRecord {
        SwitchoverRecord { version: FORMAT, floor: SwitchoverId(0), fences: 0, fence: None, incoming: None }
    }
}

impl SwitchoverRecord {
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("plain data is always JSON")
    }

    /// Returns `None` if the text is damaged, or if a later release wrote it.
    pub fn decode(text: &str) -> Option<SwitchoverRecord> {
        serde_json::from_str::<SwitchoverRecord>(text).ok().filter(|record| record.version == FORMAT)
    }

    /// The greatest id that it mentions.
    pub fn newest(&self) -> SwitchoverId {
        let fence = self.fence.iter().map(|fence| fence.switchover);
        fence.chain(self.incoming.iter().map(|incoming| incoming.id)).fold(self.floor, SwitchoverId::max)
    }

    /// The switchover to this instance that is not finished.
    pub fn running(&self) -> Option<&Switchover> {
        self.incoming.as_ref().filter(|incoming| !incoming.phase.is_finished())
    }

    /// The fence, unless somebody has lifted it.
    pub fn wanted_fence(&self) -> Option<&WriteFence> {
        self.fence.as_ref().filter(|fence| fence.state != FenceState::Lifted)
    }

    /// Whether the node that serves the instance has nothing to do or to watch.
    pub fn is_at_rest(&self) -> bool {
        let fences_later = self.incoming.as_ref().is_some_and(|incoming| incoming.fence_pending);
        self.wanted_fence().is_none() && self.running().is_none() && !fences_later
    }
}

/// A server's settings that restrict writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOnlyMode {
    Off,
    /// `read_only = ON`, which is what a fence sets.
    On,
    /// `super_read_only` or a similar setting, which Weft never sets.
    Strict,
}

/// Who may write to a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WriteAccess {
    /// Applications and Weft.
    Open,
    /// Only Weft.
    Fenced,
    /// Nobody: the server is read-only for a reason that Weft does not know.
    ReadOnly,
}

/// An instance's primary at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceWrites {
    pub record: SwitchoverRecord,
    pub server: ServerRun,
    pub read_only: ReadOnlyMode,
    /// File number and position.
    pub binlog_end: (u32, u64),
}

impl InstanceWrites {
    pub fn access(&self) -> WriteAccess {
        let explains = |fence: &WriteFence| {
            fence.server == self.server && matches!(fence.state, FenceState::Pending | FenceState::Standing)
        };
        match self.read_only {
            ReadOnlyMode::Off => WriteAccess::Open,
            ReadOnlyMode::On if self.record.fence.as_ref().is_some_and(explains) => WriteAccess::Fenced,
            ReadOnlyMode::On | ReadOnlyMode::Strict => WriteAccess::ReadOnly,
        }
    }

    /// The fence, if it holds now and its position is recorded.
    pub fn standing_fence(&self) -> Option<&WriteFence> {
        let fence = self.record.fence.as_ref().filter(|fence| fence.state == FenceState::Standing);
        fence.filter(|_| self.access() == WriteAccess::Fenced)
    }
}

impl WriteFence {
    /// No application should have committed after this position.
    pub fn position(&self) -> LogPosition {
        LogPosition { log_index: self.binlog_end.0, log_pos: self.binlog_end.1 }
    }
}
