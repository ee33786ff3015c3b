//! A direction's part in a table [copy](weft_core::apply::copy). It schedules the copied chunks among the replicated
//! changes, and reports the outcome of each chunk to the copier.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Notify, oneshot};
use weft_core::apply::applier::batch::StaleTables;
use weft_core::apply::copy::window::ChunkWindows;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::transaction::Ddl;
use weft_core::transport::cascade::CascadeGraph;
use weft_core::transport::channel::schedule::Scheduler;
use weft_core::transport::delivery::{ChunkId, Unit};
use weft_core::transport::filter::transform::Transformer;

use super::reloads::OpenReloads;
use crate::shared_cell::SharedCell;

/// The state that a direction and its copier share. It lasts across the direction's incarnations.
#[derive(Default)]
pub struct CopySignals {
    /// While this is true nothing is applied, because it is not known yet which tables the target has and
    /// which are empty.
    pub is_unplanned: SharedCell<bool>,
    /// While this is true the target's ledger expires nothing, because a chunk may still contain a row that
    /// was deleted there.
    pub is_filling: SharedCell<bool>,
    /// The tables whose rows are evicted when a change needs one of their unique values.
    pub stale: SharedCell<StaleTables>,
    /// The progress of the copy, or what it waits for. It is `None` if no copy is running.
    pub current_status: SharedCell<Option<String>>,
    /// Describes the tables that a stopped copy has left incomplete, if there are any.
    pub incomplete: SharedCell<Option<String>>,
    /// Notified after each recovery. The target may have lost its last commits, and with them the end of a
    /// copy.
    pub recovered: Notify,
}

/// The outcome of a chunk. None is sent if the direction's incarnation ends first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChunkOutcome {
    /// The chunk is committed, and so are the changes that superseded some of its rows.
    Written { inserted: u64, in_doubt: u64 },
    /// The chunk must be read again, because its table was altered or the source has failed over.
    Void,
    /// Nothing was written. The text says why, and what to do.
    Refused(String),
}

/// The chunks that are open in one incarnation.
#[derive(Default)]
pub(super) struct OpenChunks {
    pub windows: ChunkWindows,
    pub reloads: OpenReloads,
    awaited: BTreeMap<ChunkId, AwaitedChunk>,
}

struct AwaitedChunk {
    reply: oneshot::Sender<ChunkOutcome>,
    /// The SCN after which the chunk was scheduled. It is zero until then.
    behind: Scn,
    outcome: Option<ChunkOutcome>,
}

impl OpenChunks {
    pub fn open(&mut self, table: TableName) -> (ChunkId, oneshot::Receiver<ChunkOutcome>) {
        let (id, (reply, outcome)) = (self.windows.open(table), oneshot::channel());
        self.awaited.insert(id, AwaitedChunk { reply, behind: Scn::ZERO, outcome: None });
        (id, outcome)
    }

    pub fn ended(&mut self, id: ChunkId, outcome: ChunkOutcome) {
        self.awaited.entry(id).and_modify(|chunk| chunk.outcome = Some(outcome));
    }

    /// A statement is about to run at the target.
    pub fn altered(&mut self, ddl: &Ddl) {
        self.windows.altered(ddl);
        self.reloads.altered(ddl);
    }

    /// Schedules the chunks whose SCN the stream of changes has reached.
    pub fn schedule(
        &mut self,
        scheduler: &mut Scheduler,
        transformer: &mut Transformer,
        graph: &CascadeGraph,
    ) {
        self.reloads.schedule(scheduler, transformer, || self.windows.next_id());
        let Some(behind) = scheduler.pushed_to() else { return };
        while let Some((id, delivery)) = self.windows.take_due(behind) {
            self.awaited.entry(id).and_modify(|chunk| chunk.behind = behind);
            let delivery =
                delivery.map(|rows| graph.stamped(Arc::new(rows), |rows| transformer.transform(rows)));
            match delivery.map(|delivery| Unit::of_chunk(id, delivery)) {
                None => self.ended(id, ChunkOutcome::Void),
                Some(unit) if unit.rows.is_empty() => {
                    self.ended(id, ChunkOutcome::Written { inserted: 0, in_doubt: 0 })
                }
                Some(unit) => scheduler.push_chunk(unit),
            }
        }
    }

    /// Reports the chunks that have ended, and forgets those for which the copier no longer waits.
    pub fn answer(&mut self, watermark: Scn) {
        self.reloads.answer();
        let is_over = |chunk: &AwaitedChunk| {
            chunk.reply.is_closed() || chunk.outcome.is_some() && chunk.behind <= watermark
        };
        while let Some(id) = self.awaited.iter().find(|(_, chunk)| is_over(chunk)).map(|(id, _)| *id) {
            self.windows.close(id);
            if let Some(AwaitedChunk { reply, outcome: Some(outcome), .. }) = self.awaited.remove(&id) {
                let _ = reply.send(outcome);
            }
        }
    }
}
