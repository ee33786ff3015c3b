//! The state machine of capture. It passes binlog events to the assembler, drives each committed transaction
//! through its stages, and tracks the binlog position and the GTIDs that have been captured.

use bytes::Bytes;

use super::commit::Committing;
use super::effect::{CaptureEffect, CaptureMemory, EffectQueue, Spilled};
use super::error::EngineError;
use super::member::{MemberEvent, MemberNote, XaBranch};
use super::prepared::{PreparedTransaction, PreparedTransactions};
use super::schema::{CatalogedFormat, StreamSchema};
use super::server_gtids::ListedGtids;
use super::stamper::{CapturePass, FrameHead, Stamper};
use super::xa_search::XaSearch;
use crate::capture::binlog::assembler::{Assembled, Assembler, AssemblerConfig, RawDdl, RawTransaction};
use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::event_batch::Events;
use crate::capture::binlog::log_file::{LogFile, LogFiles, Replaced};
use crate::capture::binlog::missing_rows::MissingRows;
use crate::capture::binlog::programs::{ProgramEntry, StoredProgram, creates_table_from_query};
use crate::capture::binlog::query::leading;
use crate::capture::binlog::resume::{log_name, split_log_name};
use crate::capture::binlog::table_map::TableShape;
use crate::capture::binlog::xa::Xid;
use crate::capture::ddl::objects::signature;
use crate::capture::stamp::note_statement;
use crate::common::catalog::CatalogId;
use crate::common::gtid::GtidPosition;
use crate::common::instance::InstanceId;
use crate::common::scn::{LogPosition, Scn};
use crate::common::tables::{NameCase, TableFilter};
use crate::common::time::Micros;
use crate::common::transaction::Body;
use crate::common::unverified::{Doubt, DoubtCause};

/// What is captured, and how.
#[derive(Debug, Clone)]
pub struct CaptureConfig {
    /// Full name, `site.instance`.
    pub instance: String,
    pub origin: InstanceId,
    /// The tables of all channels from and to the instance.
    pub wanted: Vec<TableFilter>,
    /// The tables of the instance's feeds.
    pub fed: Vec<TableFilter>,
    /// The tables for which the instance uses the merge rule.
    pub merges: Vec<TableFilter>,
    /// The instance is a member of a global binlog, so its frames get [notes](super::member).
    pub is_member: bool,
    /// The binlog is a global one. Its empty transactions, which the merger writes every second, are its heartbeats.
    pub is_global: bool,
    pub names: NameCase,
    /// An open transaction that is larger than this is spilled. The same limit applies to all prepared
    /// transactions together.
    pub spill_bytes: usize,
    pub reading: CapturePass,
}

/// Where a dump begins, and what was captured before it.
#[derive(Debug, Clone, Default)]
pub struct DumpStart {
    pub epoch: u32,
    /// If the dump begins by GTID, this is empty and `position` is zero, until the server reports the file.
    pub file: String,
    pub position: LogPosition,
    pub gtids: GtidPosition,
    pub listed: Option<ListedGtids>,
    pub files: LogFiles,
}

/// Turns the events of one dump into frames.
pub struct CaptureEngine {
    assembler: Assembler,
    /// The unprocessed output of the assembler for the last event, in reverse order.
    assembled: Vec<Assembled>,
    /// The spilled chunks of the open transaction.
    spilled: Option<Spilled>,
    prepared: PreparedTransactions,
    search: Option<Box<XaSearch>>,
    committing: Option<Committing>,
    is_member: bool,
    is_global: bool,
    /// The prepared transaction that the next commit belongs to.
    committed_xid: Option<Xid>,
    schema: StreamSchema,
    /// Saves the dump's own format while a prepared transaction is read with the format under which it was
    /// written.
    dump_format: Option<CatalogedFormat>,
    stamper: Stamper,
    effects: EffectQueue,
    epoch: u32,
    log_base: String,
    files: LogFiles,
    position: LogPosition,
    gtids: GtidPosition,
    listed: Option<ListedGtids>,
}

impl CaptureEngine {
    pub fn new(config: CaptureConfig, start: DumpStart) -> CaptureEngine {
        let CaptureConfig {
            instance,
            origin,
            wanted,
            fed,
            merges,
            is_member,
            is_global,
            names,
            spill_bytes,
            reading,
        } = config;
        let DumpStart { epoch, file, position, gtids, listed, files } = start;
        let mut assembler = Assembler::new(AssemblerConfig { spill_bytes });
        assembler.place(position.log_index, position.log_pos);
        CaptureEngine {
            assembler,
            assembled: Vec::new(),
            spilled: None,
            prepared: PreparedTransactions::new(spill_bytes, None),
            search: None,
            committing: None,
            is_member,
            is_global,
            committed_xid: None,
            schema: StreamSchema::new(&instance, [wanted, fed, merges], names),
            dump_format: None,
            stamper: Stamper { origin, reading, question: None, clock: None },
            effects: EffectQueue::default(),
            epoch,
            log_base: log_base(&file),
            files,
            position,
            gtids,
            listed,
        }
    }

    /// How far the binlog was read and stored, whole transactions only.
    pub fn position(&self) -> LogPosition {
        self.position
    }

    /// The GTIDs that were read and stored.
    pub fn gtids(&self) -> &GtidPosition {
        &self.gtids
    }

    /// Name of the binlog file that `position` is in.
    pub fn file(&self) -> String {
        log_name(&self.log_base, self.position.log_index)
    }

    /// Accepts one canonical event. All effects of the previous event must have been carried out.
    ///
    /// # Errors
    /// The event cannot be parsed, or it begins a different file from the one that was captured under the
    /// same name.
    pub fn push(&mut self, event: &[u8]) -> Result<(), EngineError> {
        debug_assert!(self.assembled.is_empty() && self.committing.is_none() && self.search.is_none());
        self.assembler.push(event, &mut self.assembled)?;
        self.assembled.reverse();
        let header = EventHeader::parse(event)?;
        // This event is the first of its file, and is also sent at the start of every dump.
        if header.kind == EventType::FormatDescription && header.timestamp != 0 {
            self.note_file(header.timestamp)?;
        }
        Ok(())
    }

    /// Returns the next effect, or `None` if the next event is needed. Calling this confirms that the
    /// previous effect was carried out.
    ///
    /// # Errors
    /// See [`EngineError`].
    pub fn next_effect(&mut self, memory: &impl CaptureMemory) -> Result<Option<CaptureEffect>, EngineError> {
        loop {
            if let Some(effect) = self.effects.pop() {
                return Ok(Some(effect));
            } else if self.schema.has_unknown() {
                self.schema.ask(&mut self.effects)?;
            } else if let Some(committed) = self.committing.take_if(|committing| committing.is_done()) {
                self.pass(committed, memory);
            } else if let Some(committing) = &mut self.committing {
                committing.step(&mut self.schema, &self.stamper, memory, &mut self.effects)?;
            } else if let Some(mut search) = self.search.take() {
                match search.step(&self.log_base, &mut self.prepared, &mut self.effects)? {
                    Some(prepared) => self.commit_prepared(prepared, search.commit, memory)?,
                    None => self.search = Some(search),
                }
            } else if let Some(assembled) = self.assembled.pop() {
                self.take(assembled, memory)?;
            } else if self.assembler.unpack(&mut self.assembled)? {
                self.assembled.reverse();
            } else {
                return Ok(None);
            }
        }
    }

    /// Supplies the reply to [`CaptureEffect::AddToCatalog`].
    pub fn cataloged(&mut self, id: CatalogId) {
        self.schema.cataloged(id);
    }

    /// Supplies the reply to [`CaptureEffect::Describe`], which is `None` if the table no longer exists.
    ///
    /// # Errors
    /// The rows' columns are known from neither the binlog, the server nor the catalog.
    pub fn described(
        &mut self,
        shape: Option<TableShape>,
        memory: &impl CaptureMemory,
    ) -> Result<(), EngineError> {
        self.schema.described(shape, &memory.catalog(), &mut self.effects)
    }

    /// Supplies the reply to [`CaptureEffect::AskPrograms`].
    pub fn programs_are(&mut self, entry: ProgramEntry, programs: Vec<StoredProgram>) {
        self.schema.programs.insert(entry, programs);
    }

    /// Supplies the reply to [`CaptureEffect::AskClock`].
    pub fn clock_was(&mut self, clock: Micros) {
        self.stamper.clock = Some(clock);
    }

    /// Supplies the reply to [`CaptureEffect::ReadChunk`].
    pub fn chunk(&mut self, events: Bytes) {
        self.committing.as_mut().expect("only a commit asks for chunks").chunk(events);
    }

    /// Reports that the server no longer has the file of [`CaptureEffect::OpenSearch`].
    pub fn purged(&mut self) {
        self.search.as_mut().expect("only a search opens a dump").purged();
    }

    /// Supplies the reply to [`CaptureEffect::ReadSearch`].
    pub fn searched(&mut self, events: &Events) {
        self.search.as_mut().expect("only a search reads a dump").read(events);
    }

    fn note_file(&mut self, made_s: u32) -> Result<(), EngineError> {
        let (log_index, _) = self.assembler.position();
        let replaced = |Replaced| EngineError::FileReplaced { file: log_name(&self.log_base, log_index) };
        let is_new = self.files.note(LogFile { epoch: self.epoch, log_index, made_s }).map_err(replaced)?;
        // A file that is read again is either already listed, or too old for the list.
        if is_new && self.stamper.reading == CapturePass::First {
            self.effects.push(CaptureEffect::SaveLogFiles(self.files.clone()));
        }
        Ok(())
    }

    fn take(&mut self, assembled: Assembled, memory: &impl CaptureMemory) -> Result<(), EngineError> {
        match assembled {
            Assembled::Moved { log_index, log_pos, .. } => self.move_to(LogPosition { log_index, log_pos }),
            Assembled::FileName(file) => self.log_base = log_base(&file),
            Assembled::Format(event) => self.take_format(&event, memory)?,
            Assembled::Chunk(chunk) => self.effects.spill(&mut self.spilled, chunk.events),
            Assembled::Abandoned { .. } => self.effects.drop_spill(self.spilled.take()),
            Assembled::Transaction(raw) => self.commit(raw, memory)?,
            Assembled::Ddl(raw) => self.statement(raw, memory),
            Assembled::Prepared { xid, mut transaction } => {
                self.pass_xa(&mut transaction, &xid, MemberEvent::Prepare);
                self.prepared.hold(
                    xid,
                    self.schema.format()?,
                    self.spilled.take(),
                    transaction,
                    &mut self.effects,
                )?;
            }
            Assembled::Decided { xid, committed: true, transaction } => {
                self.committed_xid = self.is_member.then(|| xid.clone());
                match self.prepared.take(&xid) {
                    Some(prepared) => self.commit_prepared(prepared, transaction, memory)?,
                    None => self.search = Some(Box::new(XaSearch::new(xid, transaction, &self.prepared))),
                }
            }
            Assembled::Decided { xid, committed: false, mut transaction } => {
                self.pass_xa(&mut transaction, &xid, MemberEvent::Rollback);
                self.prepared.forget(&xid, &mut self.effects);
            }
        }
        Ok(())
    }

    /// Passes an `XA PREPARE` or `XA ROLLBACK`. Only a member of a global binlog has a frame for it.
    fn pass_xa(&mut self, raw: &mut RawTransaction, xid: &Xid, event: fn(XaBranch) -> MemberEvent) {
        let mut head = self.head(raw);
        if let Some(note) = &mut head.member {
            note.event = event(XaBranch::of(xid));
            head.end_without_rows(&mut self.effects);
        }
        self.committing = Some(Committing::done(head));
    }

    fn take_format(&mut self, event: &[u8], memory: &impl CaptureMemory) -> Result<(), EngineError> {
        let began = Scn::of_transaction(self.epoch, self.position.log_index, self.position.log_pos);
        self.schema.take_format(event, began, &memory.catalog(), &mut self.effects)
    }

    fn commit(&mut self, mut raw: RawTransaction, memory: &impl CaptureMemory) -> Result<(), EngineError> {
        let mut head = self.head(&mut raw);
        if let (Some(note), Some(xid)) = (&mut head.member, self.committed_xid.take()) {
            note.event = MemberEvent::Commit(XaBranch::of(&xid));
        }
        if self.is_global && raw.events.is_empty() && self.spilled.is_none() {
            memory.ledger_mut().note_heartbeat(head.commit_time);
            self.effects.push(CaptureEffect::Frame(
                head.frame(Body::Heartbeat { written: head.commit_time }, raw.events),
            ));
            self.committing = Some(Committing::done(head));
            return Ok(());
        }
        self.stamper.prepare(&head, memory, &mut self.effects);
        let mut made = None;
        for ddl in raw.statements {
            let taken = self.schema.take_ddl(ddl, head.scn, &memory.catalog(), &mut self.effects);
            made.get_or_insert(taken);
        }
        // CREATE TABLE … SELECT found no row.
        if let Some(ddl) = made
            && self.spilled.is_none()
            && raw.missing == MissingRows::default()
            && leading(&raw.events).is_some_and(|event| event.len() == raw.events.len())
        {
            self.effects.push(CaptureEffect::Frame(head.frame(Body::Ddl(ddl), raw.events)));
            self.committing = Some(Committing::done(head));
            return Ok(());
        }
        let events = (self.spilled.take(), raw.rolled_back, raw.events);
        self.committing =
            Some(Committing::new(head, events, raw.missing, &mut self.schema, &mut self.effects)?);
        Ok(())
    }

    /// Queues the rows of a prepared transaction, as if they were logged at the position of its commit.
    fn commit_prepared(
        &mut self,
        prepared: PreparedTransaction,
        commit: RawTransaction,
        memory: &impl CaptureMemory,
    ) -> Result<(), EngineError> {
        let RawTransaction { events, rolled_back, statements, missing, .. } = prepared.raw;
        let whole = RawTransaction { events, rolled_back, statements, missing, ..commit };
        self.assembled.push(Assembled::Transaction(whole));
        self.effects.drop_spill(std::mem::replace(&mut self.spilled, prepared.spilled));
        self.dump_format = self.schema.format.take();
        self.take_format(&prepared.format, memory)
    }

    fn statement(&mut self, raw: RawDdl, memory: &impl CaptureMemory) {
        let RawDdl { log_index, log_pos, gtid, server_id, commit_time, mut ddl, event } = raw;
        if let Ok(format) = self.schema.format() {
            signature::restore(&mut ddl, &event, format);
        }
        let scn = Scn::of_transaction(self.epoch, log_index, log_pos);
        // The query of CREATE TABLE … SELECT may call functions that write to other tables.
        let inexact = creates_table_from_query(&ddl.statement).then_some(DoubtCause::HiddenWrite);
        let head = FrameHead {
            scn,
            server_id,
            gtid,
            commit_time,
            write_time: commit_time,
            format: self.schema.format_id(),
            inexact,
            member: None,
        };
        if let Some(cause) = inexact {
            self.effects.push(CaptureEffect::MarkUnverified(Doubt::of_all(cause)));
        }
        let ddl = self.schema.take_ddl(ddl, scn, &memory.catalog(), &mut self.effects);
        note_statement(&ddl, scn, commit_time, &mut memory.ledger_mut());
        self.effects.push(CaptureEffect::Frame(head.frame(Body::Ddl(ddl), event)));
        self.committing = Some(Committing::done(head));
    }

    /// Takes the GTID out of `raw`.
    fn head(&self, raw: &mut RawTransaction) -> FrameHead {
        FrameHead {
            scn: Scn::of_transaction(self.epoch, raw.log_index, raw.log_pos),
            server_id: raw.server_id,
            gtid: raw.gtid.take(),
            commit_time: raw.commit_time,
            write_time: raw.write_time,
            format: self.schema.format_id(),
            inexact: None,
            member: self.is_member.then(MemberNote::default),
        }
    }

    fn move_to(&mut self, position: LogPosition) {
        self.position = position;
        if let Some(listed) = self.listed.take_if(|listed| listed.are_passed_at(position)) {
            listed.complete(&mut self.gtids);
        }
    }

    /// Advances the position, once everything up to the end of this transaction is stored.
    fn pass(&mut self, committed: Committing, memory: &impl CaptureMemory) {
        let FrameHead { scn, gtid, .. } = &committed.head;
        self.move_to(LogPosition { log_index: scn.log_index, log_pos: scn.log_pos });
        if let Some(gtid) = gtid {
            self.gtids.advance(gtid);
        }
        if matches!(self.stamper.reading, CapturePass::First) {
            memory.ledger_mut().advance(*scn);
        }
        self.effects.drop_spill(committed.spilled);
        if let Some(format) = self.dump_format.take() {
            self.schema.format = Some(format);
        }
    }
}

/// The name of binlog files without the number.
fn log_base(file: &str) -> String {
    split_log_name(file).map_or(file, |(base, _)| base).to_owned()
}
