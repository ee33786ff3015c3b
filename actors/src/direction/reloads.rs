//! A direction's part in the [reload](weft_core::apply::copy::reload) of tables without a key. It schedules the
//! writes of the snapshot, and diverts the table's replicated changes meanwhile.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use weft_core::apply::copy::reload::{Reload, ReloadEnd, ReloadWrite, SnapshotPart};
use weft_core::common::transaction::Ddl;
use weft_core::transport::channel::schedule::Scheduler;
use weft_core::transport::delivery::{ChunkId, Delivery, Unit};
use weft_core::transport::filter::transform::Transformer;

/// The copier's two channels of a reload. Both close when the reload or the direction's incarnation ends.
/// Dropping them ends the reload.
#[derive(Debug)]
pub struct ReloadPort {
    /// The direction must be woken after each part.
    pub parts: mpsc::Sender<SnapshotPart>,
    /// An error says why the target refused a write.
    pub end: oneshot::Receiver<Result<ReloadEnd, String>>,
}

/// The reloads that are open in one incarnation.
#[derive(Default)]
pub(super) struct OpenReloads(Vec<OpenReload>);

struct OpenReload {
    reload: Reload,
    parts: mpsc::Receiver<SnapshotPart>,
    end: oneshot::Sender<Result<ReloadEnd, String>>,
    /// The write that a shard is currently applying.
    writing: Option<ChunkId>,
    refusal: Option<String>,
}

impl OpenReloads {
    /// Replaces an earlier reload of the same table.
    pub fn open(&mut self, reload: Reload) -> ReloadPort {
        self.0.retain(|open| open.reload.table() != reload.table());
        let ((sender, parts), (end, receiver)) = (mpsc::channel(1), oneshot::channel());
        self.0.push(OpenReload { reload, parts, end, writing: None, refusal: None });
        ReloadPort { parts: sender, end: receiver }
    }

    /// The delivery without the changes of the tables that are being reloaded.
    pub fn divert(&mut self, delivery: Arc<Delivery>) -> Arc<Delivery> {
        self.0.iter_mut().fold(delivery, |delivery, open| open.reload.divert(delivery))
    }

    pub fn altered(&mut self, ddl: &Ddl) {
        self.0.iter_mut().for_each(|open| open.reload.altered(ddl));
    }

    /// Records that a write has affected this many rows, or was rejected.
    pub fn written(&mut self, id: ChunkId, result: Result<u64, String>) {
        let Some(open) = self.0.iter_mut().find(|open| open.writing == Some(id)) else { return };
        match result {
            Ok(rows) => open.reload.written(rows),
            Err(why) => open.refusal = Some(why),
        }
    }

    /// Schedules the next write of each reload that has none in progress.
    pub fn schedule(
        &mut self,
        scheduler: &mut Scheduler,
        transformer: &mut Transformer,
        mut next_id: impl FnMut() -> ChunkId,
    ) {
        let Some(pushed_to) = scheduler.pushed_to() else { return };
        for OpenReload { reload, parts, writing, .. } in &mut self.0 {
            if reload.wants_part()
                && let Ok(part) = parts.try_recv()
            {
                reload.arrived(part);
            }
            let Some(write) = reload.next_write(pushed_to, scheduler.watermark().scn) else { continue };
            let id = *writing.insert(next_id());
            scheduler.push_chunk(match write {
                ReloadWrite::Rows(rows) => Unit::of_chunk(id, transformer.transform(rows)),
                ReloadWrite::Task(task) => Unit::of_task(id, task),
            });
        }
    }

    /// Reports the reloads that have ended, and forgets those for which the copier no longer waits.
    pub fn answer(&mut self) {
        let is_over = |open: &mut OpenReload| {
            open.end.is_closed() || open.refusal.is_some() || open.reload.end().is_some()
        };
        for OpenReload { reload, end, refusal, .. } in self.0.extract_if(.., is_over) {
            if let Some(result) = refusal.map(Err).or(reload.end().map(Ok)) {
                let _ = end.send(result);
            }
        }
    }
}
