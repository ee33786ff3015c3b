//! A test driver for the capture engine. It builds a binlog in memory, and carries out the engine's effects.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;

use crate::capture::binlog::event::EventType;
use crate::capture::binlog::event_batch::Events;
use crate::capture::binlog::format::tests::mariadb_fde;
use crate::capture::binlog::programs::{ProgramEntry, StoredProgram};
use crate::capture::binlog::resume::{log_name, split_log_name};
use crate::capture::binlog::rows::STATEMENT_END;
use crate::capture::binlog::testing::*;
use crate::capture::ledger::Ledger;
use crate::capture::pipeline::*;
use crate::common::catalog::{CatalogEntry, CatalogId};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableFilter};
use crate::common::time::Micros;
use crate::common::transaction::Transaction;
use crate::common::unverified::Doubt;

/// The offset in the event of [`table_map`].
const LENGTH_OF_V_AT: usize = 37;

/// What applications do. Numbers are ids of rows of `d.t`; bytes name XA transactions.
#[derive(Debug, Clone)]
pub enum Act {
    Write(Vec<u32>),
    /// A write, followed by a change that is logged as a statement.
    WriteAndStatement(Vec<u32>),
    /// A change that is logged so.
    Statement(&'static str),
    Prepare(u8, Vec<u32>),
    Commit(u8),
    Rollback(u8),
    Alter,
    Rotate,
    /// A transaction with savepoints; with a name, it is prepared.
    Nested(Option<u8>, Vec<NestedStep>),
}

/// Bytes name savepoints.
#[derive(Debug, Clone, Copy)]
pub enum NestedStep {
    Write(u32),
    Savepoint(u8),
    RollBackTo(u8),
}

/// The events of each file; the first is number 1.
pub fn binlog(acts: &[Act]) -> Vec<Vec<Vec<u8>>> {
    let begin = |index: usize| vec![rotate(0, 4, &log_name("binlog", index as u32)), mariadb_fde(0, false)];
    // Each ALTER makes `v` longer.
    let longer = Cell::new(0);
    let map = || {
        let mut map = table_map(0, 9);
        map[LENGTH_OF_V_AT] += longer.get();
        map
    };
    let writes = |ids: &[u32]| -> Vec<Vec<u8>> {
        let write = |id| rows(EventType::WriteRowsV1, 0, STATEMENT_END, &[image(id, Some("x"))]);
        ids.iter().flat_map(|id| [map(), write(*id)]).collect()
    };
    let xa = |what: &str, name: &u8| query(0, "d", &format!("XA {what} X'{name:02x}',X'',1"));
    let nested = |step: &NestedStep| match step {
        NestedStep::Write(id) => writes(&[*id]),
        NestedStep::Savepoint(name) => vec![query(0, "d", &format!("SAVEPOINT `s{name}`"))],
        NestedStep::RollBackTo(name) => vec![query(0, "d", &format!("ROLLBACK TO `s{name}`"))],
    };
    let transaction = |number, prepared_as: Option<u8>, events| match prepared_as {
        None => [vec![gtid(0, number, 0)], events, vec![xid(0)]].concat(),
        Some(name) => {
            let end = vec![xa("END", &name), xa_prepare(0, false, &[name])];
            [vec![xa_gtid(0, number, PREPARED)], events, end].concat()
        }
    };
    let mut files = vec![begin(1)];
    for (act, number) in acts.iter().zip(1..) {
        let events = match act {
            Act::Write(ids) => transaction(number, None, writes(ids)),
            Act::WriteAndStatement(ids) => {
                [vec![gtid(0, number, 0)], writes(ids), vec![query(0, "d", "DELETE FROM u"), xid(0)]].concat()
            }
            Act::Statement(text) => transaction(number, None, vec![query(0, "d", text)]),
            Act::Prepare(name, ids) => transaction(number, Some(*name), writes(ids)),
            Act::Nested(name, steps) => transaction(number, *name, steps.iter().flat_map(nested).collect()),
            Act::Commit(name) => vec![xa_gtid(0, number, COMPLETED), xa("COMMIT", name)],
            Act::Rollback(name) => vec![xa_gtid(0, number, COMPLETED), xa("ROLLBACK", name)],
            Act::Alter => {
                longer.set(longer.get() + 4);
                let alter = format!("ALTER TABLE t MODIFY v VARCHAR({})", 20 + longer.get() / 4);
                vec![gtid(0, number, STANDALONE), query(0, "d", &alter)]
            }
            Act::Rotate => {
                files.push(begin(files.len() + 1));
                continue;
            }
        };
        let file = files.last_mut().expect("there is a first");
        for mut event in events {
            event[13..17].copy_from_slice(&(1_000 * file.len() as u32).to_le_bytes());
            file.push(event);
        }
    }
    files
}

#[derive(Default)]
pub struct Runner {
    pub files: Vec<Vec<Vec<u8>>>,
    /// So many of the first files are gone.
    pub purged: usize,
    pub spill_bytes: usize,
    pub start: DumpStart,
    pub ledger: RefCell<Ledger>,
    pub catalog: Vec<Arc<CatalogEntry>>,
    pub frames: Vec<Transaction>,
    pub stamps: HashMap<Scn, Micros>,
    pub spills: HashMap<SpillId, Vec<Bytes>>,
    /// Each entry is returned only once.
    pub programs: HashMap<ProgramEntry, Vec<StoredProgram>>,
    pub doubts: Vec<Doubt>,
    pub described: usize,
    pub searches: usize,
    search: Option<VecDeque<Vec<u8>>>,
}

impl CaptureMemory for Runner {
    fn ledger(&self) -> impl Deref<Target = Ledger> {
        self.ledger.borrow()
    }

    fn ledger_mut(&self) -> impl DerefMut<Target = Ledger> {
        self.ledger.borrow_mut()
    }

    fn catalog(&self) -> Vec<Arc<CatalogEntry>> {
        self.catalog.clone()
    }
}

impl Runner {
    pub fn new(acts: &[Act], spill_bytes: usize) -> Runner {
        Runner { files: binlog(acts), spill_bytes, ..Runner::default() }
    }

    /// Has a new engine read these files, counted from 0.
    pub fn read(&mut self, files: std::ops::Range<usize>, reading: CapturePass) -> Result<(), EngineError> {
        let config = CaptureConfig {
            merges: Vec::new(),
            fed: Vec::new(),
            is_member: false,
            is_global: false,
            instance: "sh.main".into(),
            origin: InstanceId(1),
            wanted: vec![TableFilter::new(["d.*"])],
            names: NameCase::Matters,
            spill_bytes: self.spill_bytes,
            reading,
        };
        let mut engine = CaptureEngine::new(config, self.start.clone());
        self.spills.clear();
        for event in self.files[files].concat() {
            engine.push(&event)?;
            while let Some(effect) = engine.next_effect(self)? {
                self.carry_out(effect, &mut engine)?;
            }
            assert!(self.search.is_none(), "a second dump was left open");
        }
        Ok(())
    }

    fn carry_out(&mut self, effect: CaptureEffect, engine: &mut CaptureEngine) -> Result<(), EngineError> {
        match effect {
            CaptureEffect::Frame(frame) => {
                let scn = frame.header.scn;
                assert!(self.ledger.borrow().scn() < scn.transaction(), "passed before it was stored");
                assert!(self.frames.last().is_none_or(|last| last.header.scn < scn), "{scn} does not rise");
                self.frames.push(frame);
            }
            CaptureEffect::RecordStamp { scn, time, .. } => drop(self.stamps.insert(scn, time)),
            CaptureEffect::ClockJumped { .. } | CaptureEffect::MarkSeen(_) => {}
            CaptureEffect::MarkUnverified(doubt) => self.doubts.push(doubt),
            CaptureEffect::AskClock(_) => unreachable!("these binlogs have no heartbeats"),
            CaptureEffect::SaveLogFiles(files) => self.start.files = files,
            CaptureEffect::AddToCatalog { began, what } => {
                let id = CatalogId(self.catalog.len() as u32);
                self.catalog.push(Arc::new(CatalogEntry { id, began, what }));
                engine.cataloged(id);
            }
            CaptureEffect::Describe(_) => {
                self.described += 1;
                engine.described(None, self)?;
            }
            CaptureEffect::AskPrograms(entry) => {
                let programs = self.programs.remove(&entry).unwrap_or_default();
                engine.programs_are(entry, programs);
            }
            CaptureEffect::Spill { spill, chunk } => self.spills.entry(spill).or_default().push(chunk),
            CaptureEffect::ReadChunk { spill, index } => {
                engine.chunk(self.spills[&spill][index as usize].clone())
            }
            CaptureEffect::DropSpill(spill) => drop(self.spills.remove(&spill).expect("dropped once")),
            CaptureEffect::OpenSearch { file, .. } => {
                self.searches += 1;
                match split_log_name(&file).expect("a binlog's name").1 as usize - 1 {
                    first if first < self.purged => engine.purged(),
                    first => self.search = Some(self.files[first..].concat().into()),
                }
            }
            CaptureEffect::ReadSearch => {
                let mut events = Events::default();
                events.push(
                    &self.search.as_mut().and_then(VecDeque::pop_front).expect("it ends at its commit"),
                );
                engine.searched(&events);
            }
            CaptureEffect::CloseSearch => self.search = None,
        }
        Ok(())
    }
}
