//! Drives the capture engine of `weft-core`, which does no I/O itself. This module feeds it binlog events and
//! carries out the effects that it requests, such as describing a table or spilling a large transaction to
//! disk. Live capture and refills both use it, and differ only in where the transactions go and which ledger
//! stamps them.

mod cascades;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use weft_core::capture::binlog::event_batch::Events;
use weft_core::capture::binlog::table_map::{ColumnShape, TableShape};
use weft_core::capture::ledger::Ledger;
use weft_core::capture::pipeline::{
    CaptureConfig, CaptureEffect, CaptureEngine, CaptureMemory, CapturePass, DumpStart, SpillId,
};
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::time::Micros;
use weft_core::common::transaction::Transaction;
use weft_core::common::unverified::Doubt;

use super::args::ReplicatorArgs;
use super::dump_position::DumpPosition;
use super::error::CaptureError;
use super::ledger::SharedLedger;
use super::table_name_case::name_case;
use crate::ports::{
    BufferError, EventBuffer, EventStream, SourceError, Spill, SpilledChunks, StoreError, StreamFrom,
    TableFacts,
};
use cascades::FedCascades;

/// Where stamped transactions go.
pub trait Output: Send {
    fn frame(&mut self, transaction: Transaction) -> impl Future<Output = Result<(), CaptureError>> + Send;
    /// Records a transaction whose version time differs from its commit time.
    fn stamp(&mut self, scn: Scn, time: Micros, bumped: bool) -> Result<(), CaptureError>;
}

/// A capture engine, with its open spill files and binlog dumps.
pub struct CaptureDriver {
    args: Arc<ReplicatorArgs>,
    engine: CaptureEngine,
    memory: PipeMemory,
    /// The server whose binlog is read.
    server_id: u32,
    spills: HashMap<SpillId, OpenSpill>,
    /// A second binlog dump, which is searched for the rows of an XA transaction.
    search: Option<Box<dyn EventStream>>,
    /// What was marked as unverified for the current batch of events. The server committed the whole batch
    /// before that, so marking once is enough. It is `None` in a refill, because the first capture has
    /// already marked the tables.
    marked: Option<Vec<Doubt>>,
    /// It is `None` in a refill, and if the instance has no feeds.
    cascades: Option<FedCascades>,
}

impl CaptureDriver {
    /// # Errors
    /// The server cannot be asked, or the stored list of its binlog files cannot be read.
    pub async fn new(
        args: Arc<ReplicatorArgs>,
        place: &DumpPosition,
        reading: CapturePass,
    ) -> Result<CaptureDriver, CaptureError> {
        let ledger = match reading {
            CapturePass::First => args.ledger.clone(),
            CapturePass::Again(_) => Arc::new(SharedLedger::new(Ledger::default())),
        };
        let marked = matches!(reading, CapturePass::First).then(Vec::new);
        let cascades = (marked.is_some() && !args.feeds.0.is_empty()).then(FedCascades::default);
        let config = CaptureConfig {
            instance: args.instance.clone(),
            origin: args.id,
            wanted: args.wanted.clone(),
            fed: args.feeds.tables(),
            merges: args.merges.clone(),
            is_member: args.feeds.has_global(),
            is_global: args.source.reader.is_global(),
            names: name_case(&args).await?,
            spill_bytes: args.spill_bytes,
            reading,
        };
        let start = DumpStart {
            epoch: place.epoch,
            file: match &place.from {
                StreamFrom::Position { file, .. } => file.clone(),
                StreamFrom::Gtid(_) => String::new(),
            },
            position: LogPosition { log_index: place.log_index, log_pos: place.log_pos },
            gtids: place.gtids.clone(),
            listed: place.listed.clone(),
            files: args.store.log_files()?,
        };
        Ok(CaptureDriver {
            engine: CaptureEngine::new(config, start),
            memory: PipeMemory { ledger, buffer: args.buffer.clone() },
            server_id: place.server_id,
            spills: HashMap::new(),
            search: None,
            marked,
            cascades,
            args,
        })
    }

    /// The engine, which knows the position that has been reached.
    pub fn engine(&self) -> &CaptureEngine {
        &self.engine
    }

    /// Processes the next events of the dump.
    ///
    /// # Errors
    /// An event cannot be parsed, or the output cannot be stored.
    pub async fn take(&mut self, events: &Events, output: &mut impl Output) -> Result<(), CaptureError> {
        self.marked.iter_mut().for_each(Vec::clear);
        for event in events.iter() {
            self.take_event(event, output).await?;
        }
        Ok(())
    }

    /// Like [`CaptureDriver::take`], for a single event.
    pub async fn take_event(&mut self, event: &[u8], output: &mut impl Output) -> Result<(), CaptureError> {
        self.engine.push(event)?;
        while let Some(effect) = self.engine.next_effect(&self.memory)? {
            self.carry_out(effect, output).await?;
        }
        Ok(())
    }

    async fn carry_out(
        &mut self,
        effect: CaptureEffect,
        output: &mut impl Output,
    ) -> Result<(), CaptureError> {
        match effect {
            CaptureEffect::Frame(transaction) => output.frame(transaction).await?,
            CaptureEffect::RecordStamp { scn, time, bumped } => output.stamp(scn, time, bumped)?,
            CaptureEffect::ClockJumped { scn, jump_us } => {
                let trace_id = self.args.trace.id(scn).map(tracing::field::display);
                tracing::warn!(%scn, trace_id, jump_us,
                    "a commit time was far ahead of the heartbeats, so the transaction was given an \
                     earlier version");
            }
            CaptureEffect::MarkUnverified(doubt) => {
                if let Some(marked) = self.marked.as_mut().filter(|marked| !marked.contains(&doubt)) {
                    self.args.source.writer.mark_unverified(&doubt).await?;
                    marked.push(doubt);
                }
            }
            CaptureEffect::MarkSeen(mark) => {
                self.memory.ledger.mark_seen(&mark.channel, &mark.source, mark.epoch)
            }
            CaptureEffect::SaveLogFiles(files) => self.args.store.save_log_files(&files)?,
            CaptureEffect::AddToCatalog { began, what } => {
                self.cascades.iter_mut().for_each(|cascades| cascades.see(&what));
                self.engine.cataloged(add_to_catalog(self.args.buffer.as_ref(), began, what)?);
            }
            CaptureEffect::Describe(table) => {
                if let Some(cascades) = &mut self.cascades
                    && let Some((began, note)) = cascades.news(&self.args).await
                {
                    add_to_catalog(self.args.buffer.as_ref(), began, note)?;
                }
                let facts = self.args.source.metadata.describe(&table).await?;
                self.engine.described(facts.map(shape_of), &self.memory)?;
            }
            CaptureEffect::AskPrograms(entry) => {
                let programs = self.args.source.metadata.programs(&entry).await?;
                self.engine.programs_are(entry, programs);
            }
            CaptureEffect::AskClock(question) => {
                self.engine.clock_was(self.args.source.writer.clock(question).await?)
            }
            CaptureEffect::Spill { spill, chunk } => self.spill(spill)?.file.push(&chunk)?,
            CaptureEffect::ReadChunk { spill, index } => self.read_chunk(spill, index).await?,
            CaptureEffect::DropSpill(spill) => drop(self.spills.remove(&spill)),
            CaptureEffect::OpenSearch { xid, file } => {
                tracing::info!(instance = self.args.instance, %xid, file,
                    "searching earlier binlog files for the rows of an XA transaction");
                match self
                    .args
                    .source
                    .reader
                    .stream(StreamFrom::Position { file, position: 4 }, self.server_id)
                    .await
                {
                    Err(SourceError::Purged(_)) => self.engine.purged(),
                    stream => self.search = Some(stream?),
                }
            }
            CaptureEffect::ReadSearch => {
                let search = self.search.as_mut().expect("the engine opens a dump before it reads");
                self.engine.searched(search.next().await?);
                // The dump always has events ready, so a long search would hold up the node's other tasks.
                tokio::task::yield_now().await;
            }
            CaptureEffect::CloseSearch => self.search = None,
        }
        Ok(())
    }

    fn spill(&mut self, id: SpillId) -> Result<&mut OpenSpill, StoreError> {
        Ok(match self.spills.entry(id) {
            Entry::Occupied(spill) => spill.into_mut(),
            Entry::Vacant(place) => place.insert(OpenSpill { file: self.args.store.spill()?, pass: None }),
        })
    }

    async fn read_chunk(&mut self, id: SpillId, index: u32) -> Result<(), StoreError> {
        // Stamping a large transaction has no other await. Without this yield it would block its thread for
        // many seconds, and with it every task queued there, including the keepalive of the peer link.
        tokio::task::yield_now().await;
        self.memory.ledger.note_progress();
        let spill = self.spill(id)?;
        if index == 0 {
            spill.pass = Some(spill.file.chunks()?);
        }
        let chunk =
            spill.pass.as_mut().and_then(Iterator::next).expect("a spill has what was appended to it")?;
        self.engine.chunk(chunk.into());
        Ok(())
    }
}

struct OpenSpill {
    file: Box<dyn Spill>,
    /// The iterator of the current pass over the file.
    pass: Option<SpilledChunks<'static>>,
}

struct PipeMemory {
    ledger: Arc<SharedLedger>,
    buffer: Arc<dyn EventBuffer>,
}

impl CaptureMemory for PipeMemory {
    fn ledger(&self) -> impl Deref<Target = Ledger> {
        self.ledger.read()
    }

    fn ledger_mut(&self) -> impl DerefMut<Target = Ledger> {
        self.ledger.lock()
    }

    fn catalog(&self) -> Vec<Arc<CatalogEntry>> {
        self.buffer.catalog()
    }
}

pub(super) fn add_to_catalog(
    buffer: &dyn EventBuffer,
    began: Scn,
    what: CatalogItem,
) -> Result<CatalogId, BufferError> {
    if let CatalogItem::Table(table) = &what {
        tracing::info!(table = %table.name, columns = table.columns.len(), scn = %began,
            "recorded a new table definition");
    }
    loop {
        let next = buffer.catalog().len();
        let id = CatalogId(next as u32);
        match buffer.add_catalog(CatalogEntry { id, began, what: what.clone() }) {
            // Capture and refills run concurrently, and another of them has taken the id.
            Err(_) if buffer.catalog().len() > next => {}
            added => return added.map(|()| id),
        }
    }
}

fn shape_of(facts: TableFacts) -> TableShape {
    let columns = facts.columns.into_iter().map(|column| ColumnShape {
        name: column.name,
        column_type: column.column_type,
        collation: column.collation,
        nullable: column.nullable,
        default: column.default,
        generated: column.generated,
    });
    let TableFacts { primary_key, unique_keys, foreign_keys, .. } = facts;
    TableShape { columns: columns.collect(), primary_key, unique_keys, foreign_keys }
}
