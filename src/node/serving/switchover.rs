//! The serving node's state for switchovers of one instance. It carries out their orders at the database,
//! remembers the result, and scans the event buffer for writes that bypass the fence.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::ports::SourceError;
use weft_actors::shared_cell::SharedCell;
use weft_core::capture::buffer::frame;
use weft_core::cluster::switchover::bypass::bypasses;
use weft_core::cluster::switchover::order::{SwitchoverOrder, SwitchoverRefusal};
use weft_core::cluster::switchover::record::{InstanceWrites, Switchover, WriteAccess, WriteFence};
use weft_core::common::scn::Scn;
use weft_mysql::servers::Servers;
use weft_mysql::switchover::SwitchoverStore;

/// The maximum number of frames in one scan. Orders wait while it runs.
const SCANNED_MAX: usize = 20_000;

/// The state of an instance after an order.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WritesReport {
    pub writes: InstanceWrites,
    /// The last commit that an application made despite the fence.
    pub bypassed_at: Option<Scn>,
    /// What the switchover to the instance is waiting for.
    pub waits_for: Option<String>,
}

/// How far the event buffer was scanned for writes that bypass one fence.
#[derive(Debug, Clone, Copy, Default)]
struct BypassScan {
    serial: u64,
    through: Option<Scn>,
    found: Option<Scn>,
}

/// The switchover state of an instance in a two-way channel.
pub struct SwitchoverSlot {
    pub store: SwitchoverStore,
    capture: Arc<ReplicatorArgs>,
    /// Held throughout an order, so that `last` never goes back in time.
    scan: Mutex<BypassScan>,
    /// The result of the last order, or `None` if there was none since this node began to serve the instance.
    pub last: SharedCell<Option<WritesReport>>,
    pub waits_for: SharedCell<Option<String>>,
}

impl SwitchoverSlot {
    pub fn new(capture: Arc<ReplicatorArgs>, servers: Arc<Servers>) -> SwitchoverSlot {
        SwitchoverSlot {
            store: SwitchoverStore::new(&capture.instance, servers),
            capture,
            scan: Mutex::default(),
            last: SharedCell::default(),
            waits_for: SharedCell::default(),
        }
    }

    /// # Errors
    /// The server does not answer, or a statement fails.
    pub async fn carry_out(
        &self,
        order: &SwitchoverOrder,
    ) -> Result<Result<WritesReport, SwitchoverRefusal>, SourceError> {
        let mut scan = self.scan.lock().await;
        let writes = match self.store.carry_out(order).await? {
            Ok(writes) => writes,
            Err(refusal) => return Ok(Err(refusal)),
        };
        if writes.record.is_at_rest() {
            self.store.disconnect().await;
        }
        let mut bypassed_at = None;
        if let Some(fence) = writes.standing_fence().cloned() {
            let fresh = BypassScan { serial: fence.serial, ..BypassScan::default() };
            let (capture, before) =
                (self.capture.clone(), if scan.serial == fence.serial { *scan } else { fresh });
            *scan = spawn_blocking(move || scan_on(&capture, &fence, before)).await.unwrap_or(before);
            bypassed_at = scan.found;
        }
        let waits_for = writes.record.running().and_then(|_| self.waits_for.get());
        let report = WritesReport { writes, bypassed_at, waits_for };
        self.last.set(Some(report.clone()));
        Ok(Ok(report))
    }

    /// Resets the state when the node stops serving the instance.
    pub async fn rest(&self) {
        let _no_order = self.scan.lock().await;
        self.last.set(None);
        self.store.disconnect().await;
    }

    /// The last switchover to the instance.
    pub fn incoming(&self) -> Option<Switchover> {
        self.last.get()?.writes.record.incoming
    }

    /// The instance to which a switchover has moved this one's writes.
    pub fn moved_to(&self) -> Option<String> {
        Some(self.last.get()?.writes.record.wanted_fence()?.to.clone())
    }

    /// Describes the fence and the switchover for the status. Returns `None` if there is nothing to report.
    pub fn describe(&self) -> Option<String> {
        let WritesReport { writes, bypassed_at, waits_for } = self.last.get()?;
        let instance = &self.capture.instance;
        let fence = writes.record.wanted_fence().map(|WriteFence { to, .. }| match writes.access() {
            WriteAccess::Fenced => format!("{instance} is fenced: applications must write to {to}"),
            WriteAccess::Open => {
                format!("{instance} accepts writes although they were moved to {to}, and is being fenced again")
            }
            WriteAccess::ReadOnly => format!(
                "the fence of {instance} is suspended, so Weft does not write to it. Run SET GLOBAL read_only = \
                 OFF on its primary, and Weft fences it again"
            ),
        });
        let bypass = bypassed_at.map(|scn| {
            format!(
                "an account that bypasses read_only wrote to {instance} despite the fence, last at SCN {scn}"
            )
        });
        let incoming = writes.record.incoming.as_ref();
        let pending =
            incoming.filter(|incoming| incoming.fence_pending).map(|Switchover { from, .. }| {
                format!("the switchover from {from} was forced, and {from} is not fenced yet")
            });
        let running = writes.record.running().map(|Switchover { from, phase, .. }| {
            let why = waits_for.map(|why| format!(" ({why})")).unwrap_or_default();
            format!("the switchover from {from} is in the phase {}{why}", phase.as_str())
        });
        let parts: Vec<String> = [fence, bypass, running, pending].into_iter().flatten().collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

/// Continues the scan, with blocking file reads. Frames that cannot be read now are retried in the next scan.
fn scan_on(capture: &ReplicatorArgs, fence: &WriteFence, mut scan: BypassScan) -> BypassScan {
    let (Some(oldest), Some(newest)) = (capture.buffer.oldest(), capture.buffer.newest()) else {
        return scan;
    };
    let fenced_at = Scn::of_transaction(newest.epoch, fence.binlog_end.0, fence.binlog_end.1);
    let after = scan.through.unwrap_or(fenced_at).min(newest).max(oldest);
    let Ok(mut reader) = capture.buffer.reader(after) else { return scan };
    let mut scanned = 0;
    while let Ok(Some(bytes)) = reader.next()
        && let (Ok(prefix), Ok(transaction)) = (frame::peek(&bytes), frame::decode(&bytes))
    {
        if bypasses(&transaction.header, capture.id, fence) {
            scan.found = Some(prefix.scn.transaction());
        }
        scanned += 1;
        if let Some(end) = prefix.completes() {
            scan.through = Some(end);
            if scanned >= SCANNED_MAX {
                break;
            }
        }
    }
    scan
}
