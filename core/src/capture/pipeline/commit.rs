//! Turns one committed transaction into frames. The work is divided into steps, so that between them the
//! engine's caller can look up table definitions and read spilled chunks back from disk.

use std::collections::BTreeSet;
use std::mem;

use bytes::Bytes;

use super::effect::{CaptureEffect, CaptureMemory, EffectQueue, Spilled};
use super::error::EngineError;
use super::large::{FirstPass, SecondPass};
use super::schema::StreamSchema;
use super::stamper::{FrameHead, Stamper};
use crate::capture::binlog::missing_rows::{LeftOut, MissingRows, tables_with_rows};
use crate::capture::binlog::savepoints::RolledBack;
use crate::capture::binlog::table_map::TableMap;
use crate::capture::stamp::Resolved;
use crate::common::tables::{TableName, may_be_chosen};
use crate::common::transaction::Body;
use crate::common::unverified::{Doubt, DoubtCause};

enum CommitStage {
    /// The row images lacked these columns. The table definitions will show whether that matters.
    Begun(Vec<LeftOut>),
    Whole,
    FirstPass(Box<FirstPass>),
    SecondPass(Box<SecondPass>),
    /// The binlog lacks some of the transaction's rows. The transaction is replaced by a statement that stops
    /// every direction which replicates one of its tables. Those tables are collected here.
    Incomplete(BTreeSet<TableName>),
    Done,
}

pub(super) struct Committing {
    pub head: FrameHead,
    pub spilled: Option<Spilled>,
    /// The events of the whole transaction, or of the chunk at `index`. It is `None` until that chunk has
    /// been read.
    events: Option<Bytes>,
    rolled_back: RolledBack,
    index: u32,
    missing: MissingRows,
    stage: CommitStage,
}

impl Committing {
    /// `events` are the events that follow the spilled chunks.
    pub fn new(
        head: FrameHead,
        (mut spilled, rolled_back, events): (Option<Spilled>, RolledBack, Bytes),
        mut missing: MissingRows,
        schema: &mut StreamSchema,
        effects: &mut EffectQueue,
    ) -> Result<Committing, EngineError> {
        let left_out = missing.take_left_out();
        left_out.iter().try_for_each(|one| schema.queue_unknown_tables(&one.table_map, head.scn))?;
        let events = match spilled {
            None => Some(events),
            Some(_) if events.is_empty() => None,
            Some(_) => {
                effects.spill(&mut spilled, events);
                None
            }
        };
        Ok(Committing {
            head,
            spilled,
            events,
            rolled_back,
            index: 0,
            missing,
            stage: CommitStage::Begun(left_out),
        })
    }

    /// A transaction for which nothing more has to be stored.
    pub fn done(head: FrameHead) -> Committing {
        let (missing, rolled_back) = (MissingRows::default(), RolledBack::default());
        Committing {
            head,
            spilled: None,
            events: None,
            rolled_back,
            index: 0,
            missing,
            stage: CommitStage::Done,
        }
    }

    /// Accepts the chunk that was requested.
    pub fn chunk(&mut self, events: Bytes) {
        self.events = Some(self.rolled_back.rest_of(self.index, events));
    }

    #[inline]
    pub fn is_done(&self) -> bool {
        matches!(self.stage, CommitStage::Done)
    }

    pub fn step(
        &mut self,
        schema: &mut StreamSchema,
        stamper: &Stamper,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) -> Result<(), EngineError> {
        if let (Some(note), Some(events)) = (&mut self.head.member, &self.events)
            && matches!(self.stage, CommitStage::Whole | CommitStage::FirstPass(_))
        {
            note.scan(events, schema.format()?);
        }
        let (head, index) = (&self.head, self.index);
        let Some(events) = &self.events else {
            let spilled = self.spilled.as_ref().expect("what is not in memory was spilled");
            effects.push(CaptureEffect::ReadChunk { spill: spilled.id, index });
            return Ok(());
        };
        let is_last = self.spilled.as_ref().is_none_or(|spilled| index + 1 == spilled.chunks);
        let next = match &mut self.stage {
            CommitStage::Begun(left_out) => {
                if let Some(entry) = self.missing.follow(&schema.programs) {
                    effects.push(CaptureEffect::AskPrograms(entry));
                    return Ok(());
                }
                let left_out = mem::take(left_out);
                self.report_doubts(schema, effects)?;
                self.stage = self.next_stage(&left_out, schema)?;
                if self.is_done() {
                    self.head.end_without_rows(effects);
                }
                return Ok(());
            }
            CommitStage::Whole => {
                let Some(scanned) = schema.scan(events, head.scn, 0)? else { return Ok(()) };
                stamper.whole(head, scanned, memory, effects);
                Some(CommitStage::Done)
            }
            CommitStage::FirstPass(pass) => {
                let Some(scanned) = schema.scan(events, head.scn, 0)? else { return Ok(()) };
                pass.take(index, scanned, memory, effects);
                is_last.then(|| match pass.end(head, stamper, memory, effects) {
                    Some(second) => CommitStage::SecondPass(Box::new(second)),
                    None => CommitStage::Done,
                })
            }
            CommitStage::SecondPass(pass) => {
                let Some(scanned) = schema.scan(events, head.scn, pass.rows_before)? else { return Ok(()) };
                pass.take(head, index, scanned, memory, effects);
                (index == pass.last).then_some(CommitStage::Done)
            }
            CommitStage::Incomplete(tables) => {
                tables.extend(tables_with_rows(events, schema.format()?)?);
                if is_last {
                    let statement = mem::take(&mut self.missing).into_statement(mem::take(tables));
                    effects.push(CaptureEffect::Frame(head.frame(Body::Ddl(statement), Bytes::new())));
                }
                is_last.then_some(CommitStage::Done)
            }
            CommitStage::Done => return Ok(()),
        };
        self.events = None;
        match next {
            Some(stage) => (self.stage, self.index) = (stage, 0),
            None => self.index += 1,
        }
        Ok(())
    }

    /// Marks tables as unverified and notifies feeds, if the binlog does not show exactly what the
    /// transaction did.
    fn report_doubts(&mut self, schema: &StreamSchema, effects: &mut EffectQueue) -> Result<(), EngineError> {
        if self.missing.may_write_unseen() {
            self.head.inexact = Some(DoubtCause::HiddenWrite);
            effects.push(CaptureEffect::MarkUnverified(Doubt::of_all(DoubtCause::HiddenWrite)));
        }
        if !self.missing.has_ambiguous_rollback() {
            return Ok(());
        }
        let cause = DoubtCause::AmbiguousRollback;
        self.head.inexact = self.head.inexact.or(Some(cause));
        let doubt = match self.events.as_ref().filter(|_| self.spilled.is_none()) {
            None => Some(Doubt::of_all(cause)),
            Some(events) => {
                let written = tables_with_rows(events, schema.format()?)?;
                let mut tables = Vec::from_iter(written.into_iter().map(|name| schema.names.name(name)));
                tables.retain(|table| schema.wanted.iter().any(|filter| may_be_chosen(filter, table)));
                (!tables.is_empty()).then(|| Doubt::of(cause, tables))
            }
        };
        doubt.into_iter().for_each(|doubt| effects.push(CaptureEffect::MarkUnverified(doubt)));
        Ok(())
    }

    /// Chooses the next stage, once the tables in `left_out` are known.
    fn next_stage(
        &mut self,
        left_out: &[LeftOut],
        schema: &StreamSchema,
    ) -> Result<CommitStage, EngineError> {
        for one in left_out {
            let map = TableMap::parse(&one.table_map, schema.format()?)?;
            if matches!(schema.resolve(&map), Resolved::Wanted(_, table) if one.is_missing(&table)) {
                self.missing.add_partial(map.name());
            }
        }
        self.missing.compare_as(schema.names);
        Ok(if self.missing.concern(&schema.wanted) {
            CommitStage::Incomplete(BTreeSet::new())
        } else if self.spilled.is_some() {
            CommitStage::FirstPass(Box::default())
        } else if self.events.as_ref().is_some_and(Bytes::is_empty) {
            CommitStage::Done
        } else {
            CommitStage::Whole
        })
    }
}
