//! A direction's part in a [copy](weft_core::copy): it puts chunks among its changes, and says what came of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Notify, oneshot};
use weft_core::cascade::CascadeGraph;
use weft_core::channel::schedule::Scheduler;
use weft_core::copy::window::ChunkWindows;
use weft_core::delivery::{ChunkId, Unit};
use weft_core::filter::transform::Transformer;
use weft_core::scn::Scn;
use weft_core::sink::apply::StaleTables;
use weft_core::tables::TableName;
use weft_core::transaction::Ddl;

use super::reloads::OpenReloads;
use crate::board::Board;

/// What a direction and whoever copies into it tell each other, over all its lives.
#[derive(Default)]
pub struct CopySignals {
    /// Nothing is applied until it was seen which tables the target has, and which are empty.
    pub is_unplanned: Board<bool>,
    /// The target's ledger drops nothing: a row that was deleted there may still be in a chunk.
    pub is_filling: Board<bool>,
    /// Their rows give way to changes that take their unique values.
    pub stale: Board<StaleTables>,
    /// How far the copy is, or what it waits for; None: there is none.
    pub standing: Board<Option<String>>,
    /// Which tables were left incomplete by a copy that was stopped; None: no table was.
    pub incomplete: Board<Option<String>>,
    /// The target was taken over. It may have lost its last commits, and with them the end of a copy.
    pub recovered: Notify,
}

/// What came of a chunk. Where the direction's life ends first, nothing is said.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChunkOutcome {
    /// Committed, and so are the changes of the rows that were dropped from it.
    Written { inserted: u64, in_doubt: u64 },
    /// To be read again: its table was altered, or the source is another server.
    Void,
    /// Nothing was written; why, and what to do.
    Refused(String),
}

/// Of one life.
#[derive(Default)]
pub(super) struct OpenChunks {
    pub windows: ChunkWindows,
    pub reloads: OpenReloads,
    awaited: BTreeMap<ChunkId, AwaitedChunk>,
}

struct AwaitedChunk {
    reply: oneshot::Sender<ChunkOutcome>,
    /// Its place in the stream, once it has one.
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

    /// Schedules the chunks whose place has come.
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

    /// Tells of those that have ended, and forgets those that nobody waits for.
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
