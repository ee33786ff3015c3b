//! Writes transactions, schema changes and checkpoints, and starts files.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::capture::binlog::classify::{Statement, classify};
use weft_core::capture::binlog::query::{Query, leading};
use weft_core::capture::pipeline::inexact::noted_cause;
use weft_core::capture::pipeline::member::MemberNote;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::tables::TableName;
use weft_core::common::transaction::{Body, Transaction, names_chosen_table};
use weft_core::outputs::archive::file::ArchivePosition;
use weft_core::outputs::global::checkpoint::{MergeCheckpoint, PendingStatement, encode_sources};
use weft_core::outputs::global::order::{MergeGroup, MergeSource};
use weft_core::outputs::global::release::LogMark;
use weft_core::outputs::global::row_order::{BranchPasses, RowPass};
use weft_core::outputs::global::schema::LoggedStatement;
use weft_core::outputs::global::status::LogWait;
use weft_core::outputs::global::transcribe::{TranscribeError, pending_statements};

use super::{BATCH_BYTES, CHECKPOINT_EVERY, Merger};
use crate::offload::in_place;

const TABLES_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// What `skip` leaves out, so that a refused commit can pass.
#[derive(Debug, Clone)]
pub(super) enum Omission {
    Commit,
    /// The rows of this merged table, until its shards agree.
    Table(TableName),
    /// The rows that the member's foreign keys change.
    Cascades,
}

/// A commit that cannot be written.
#[derive(Debug, Clone)]
pub(super) struct RefusedWrite {
    pub member: usize,
    pub scn: Scn,
    pub omission: Omission,
    pub reason: Reason,
    pub since: Instant,
}

enum WriteFailure {
    Refused(Box<RefusedWrite>),
    /// The merger must restart.
    Fatal(Reason),
}

impl From<Reason> for WriteFailure {
    fn from(reason: Reason) -> WriteFailure {
        WriteFailure::Fatal(reason)
    }
}

impl Merger<'_> {
    /// Writes the group, or holds its first member.
    pub(super) async fn write(&mut self, group: &MergeGroup) -> Result<(), Reason> {
        if group.xid.is_none() && self.write_statement(group).await? {
            return Ok(());
        }
        let frames = &self.members;
        let sources = group.sources.iter().map(|source| (frames[source.member].capture.id, source.scn));
        self.log.begin(group.members(), group.sources[0].time, |out| encode_sources(sources, out));
        let written = self.write_rows(group).await;
        if let Ok(rows @ 1..) = written {
            self.log.commit(group.members());
            self.count(group, rows);
        } else if let Some(length) = self.log.abort() {
            in_place(|| self.running.copy.change(self.running.term, |store| store.cut(length)))?;
        }
        match written {
            Ok(_) => self.order.written(group),
            Err(WriteFailure::Refused(refused)) => {
                self.order.hold(group.sources[0].member);
                self.refused.push(*refused);
            }
            Err(WriteFailure::Fatal(reason)) => return Err(reason),
        }
        Ok(())
    }

    fn count(&mut self, group: &MergeGroup, rows: u64) {
        self.counters.transactions += 1;
        self.counters.rows += rows;
        self.counters.xa_transactions += u64::from(group.xid.is_some());
        if let Some(xid) = group.xid.as_ref().filter(|_| group.has_rollback) {
            self.counters.partial_xa += 1;
            tracing::warn!(instance = self.running.instance, %xid,
                "one branch of an XA transaction was committed and another rolled back; the log has the committed one");
        }
    }

    /// Follows the statement that the transaction begins with, if it has one. Returns whether that was all of it.
    async fn write_statement(&mut self, group: &MergeGroup) -> Result<bool, Reason> {
        let source = &group.sources[0];
        let frame = match &source.frame {
            Some(frame) if leading(&frame.raw).is_none() => return Ok(false),
            Some(frame) => frame.clone(),
            None => {
                self.members[source.member].read_again(source);
                Arc::new(self.members[source.member].next_part(source).await?)
            }
        };
        let member = self.members[source.member].member();
        // The rows of CREATE TABLE … SELECT may have been refused, so the statement can come again.
        let Some(query) = member.query(&frame).filter(|_| self.stated[source.member] < source.scn) else {
            return Ok(false);
        };
        let (revision, is_whole) = (self.schema.revision(), frame.rows().is_none());
        let statements = match (&frame.header.body, classify(&query.schema, &query.statement)) {
            (Body::Ddl(ddl), _) => self.schema.statement(member.name, ddl),
            (_, Statement::Ddl(ddl)) => self.schema.statement(member.name, &ddl),
            _ => Vec::new(),
        };
        self.stated[source.member] = source.scn;
        if is_whole {
            self.order.written(group);
        }
        if self.schema.revision() != revision || !statements.is_empty() {
            self.log_statements(statements, Some(&query));
        }
        Ok(is_whole)
    }

    /// Returns the number of rows that were written.
    async fn write_rows(&mut self, group: &MergeGroup) -> Result<u64, WriteFailure> {
        let passes = RowPass::needed(group.sources.iter().map(|source| source.frame.as_deref()));
        if let ([source], [pass]) = (&group.sources[..], passes) {
            return self.write_source(source, *pass, &mut BranchPasses::default()).await;
        }
        let mut branches: Vec<BranchPasses> = group.sources.iter().map(|_| BranchPasses::default()).collect();
        let mut rows = 0;
        for pass in passes {
            for (source, branch) in group.sources.iter().zip(&mut branches) {
                if branch.may_have_rows(*pass) {
                    rows += self.write_source(source, *pass, branch).await?;
                }
            }
        }
        Ok(rows)
    }

    async fn write_source(
        &mut self,
        source: &MergeSource,
        pass: RowPass,
        branch: &mut BranchPasses,
    ) -> Result<u64, WriteFailure> {
        if let Some(frame) = &source.frame {
            return self.write_frame(source, frame, (pass, branch));
        }
        self.members[source.member].read_again(source);
        let mut rows = 0;
        loop {
            let part = self.members[source.member].next_part(source).await?;
            rows += self.write_frame(source, &part, (pass, &mut *branch))?;
            if self.log.pending().len() >= BATCH_BYTES {
                self.flush()?;
                tokio::task::yield_now().await;
            }
            if part.completes().is_some() {
                return Ok(rows);
            }
        }
    }

    fn write_frame(
        &mut self,
        source: &MergeSource,
        frame: &Transaction,
        pass: (RowPass, &mut BranchPasses),
    ) -> Result<u64, WriteFailure> {
        let (member, instance) = (self.members[source.member].member(), self.running.instance);
        let is_omitted = MemberNote::of(&frame.raw).is_ok_and(|note| note.is_omitted);
        if pass.0 == RowPass::Rest && frame.completes().is_some() {
            self.counters.omitted += u64::from(is_omitted);
            self.counters.inexact += u64::from(noted_cause(&frame.raw).is_some());
        }
        if is_omitted || self.skipped.contains(&(source.member, source.scn)) {
            return Ok(0);
        }
        let refused = |omission: Omission, code: StopCode, what: String| {
            let lost = match &omission {
                Omission::Commit => "the transaction".to_owned(),
                Omission::Table(table) => format!("the rows of {table}"),
                Omission::Cascades => "those changes".to_owned(),
            };
            let reason = code.because(format!(
                "{what}. To leave out {lost}, run `weft instance skip {instance}`. Readers of the log must then reload \
                 what is left out"
            ));
            let (member, scn, since) = (source.member, source.scn, Instant::now());
            WriteFailure::Refused(Box::new(RefusedWrite { member, scn, omission, reason, since }))
        };
        let tables = &self.running.duty.routes.tables;
        // Capture replaces a transaction whose rows are not in the binlog by a statement without an event.
        if let Body::Ddl(ddl) = &frame.header.body
            && (names_chosen_table(ddl, tables) || names_chosen_table(ddl, &tables.in_lower_case()))
        {
            let what = format!(
                "{} logged the transaction with SCN {} without its complete rows",
                member.name, source.scn
            );
            return Err(refused(Omission::Commit, StopCode::RowsNotLogged, what));
        }
        if let Some(key) = self.cascades[source.member].unlogged_by(member, &self.running.duty.routes, frame)
        {
            let what = format!(
                "the foreign key {} may have changed rows of {} at {}, whose server does not log cascades",
                key.name, key.child, member.name
            );
            return Err(refused(Omission::Cascades, StopCode::CascadeNotLogged, what));
        }
        self.rows.write((&mut self.log, &mut self.schema), (member, frame), pass).map_err(|error| match error
        {
            TranscribeError::Schema(stop) => {
                refused(Omission::Table(stop.table.clone()), StopCode::ShardsDiffer, stop.to_string())
            }
            other => {
                let what = format!(
                    "the transaction with SCN {} of {} cannot be read: {other}",
                    source.scn, member.name
                );
                refused(Omission::Commit, StopCode::RowUnreadable, what)
            }
        })
    }

    /// Gives the schema the current tables of each member for which it needs them.
    pub(super) async fn read_tables(&mut self) -> Result<(), Reason> {
        let running = self.running;
        for (index, member) in running.duty.members.iter().enumerate() {
            let (name, since) = (member.capture.instance.as_str(), Instant::now());
            while self.order.is_joined(index) && self.schema.needs_tables(name) {
                self.flush()?;
                match member.server.tables().await {
                    Ok(tables) => {
                        let statements = self.schema.join(name, tables);
                        self.log_statements(statements, None);
                        break;
                    }
                    Err(error) => {
                        let wait = LogWait {
                            since_s: since.elapsed().as_secs(),
                            ..LogWait::of(&error.reason(), Some(name))
                        };
                        running.desk.status.update(|status| status.wait = Some(wait));
                        sleep(TABLES_AGAIN_AFTER).await;
                    }
                }
            }
        }
        self.checked_revision = Some(self.schema.revision());
        Ok(())
    }

    /// Records a change of the schema state, and tries the refused commits again.
    pub(super) fn log_statements(&mut self, statements: Vec<LoggedStatement>, cause: Option<&Query<'_>>) {
        self.counters.statements += statements.len() as u64;
        self.checkpoint(pending_statements(statements, cause, self.running.duty.clock.now()));
        self.refused.clear();
        self.order.release_holds();
    }

    pub(super) fn checkpoint(&mut self, statements: Vec<PendingStatement>) {
        let changes = self.schema.take_changes().unwrap_or_default();
        self.checkpoint_with(&changes, statements);
    }

    fn checkpoint_with(&mut self, schema: &[u8], statements: Vec<PendingStatement>) {
        let checkpoint = MergeCheckpoint { members: self.order.progress(), statements };
        self.log.checkpoint(&checkpoint, schema, self.running.duty.clock.now());
        self.next_checkpoint = Instant::now() + CHECKPOINT_EVERY;
    }

    pub(super) fn begin_file(
        &mut self,
        follows: Option<ArchivePosition>,
        statements: Vec<PendingStatement>,
    ) -> Result<(), Reason> {
        let running = self.running;
        let before = running.copy.store.listing().gtids.clone();
        let file = self.log.begin_file(follows, before, running.term, running.duty.clock.now());
        self.schema.take_changes();
        let snapshot = self.schema.snapshot();
        self.checkpoint_with(&snapshot, statements);
        let head = self.log.pending();
        in_place(|| running.copy.change(running.term, |store| store.begin(file, head)))?;
        self.note_flushed();
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Result<(), Reason> {
        let (running, pending) = (self.running, self.log.pending());
        if !pending.is_empty() {
            running.copy.change(running.term, |store| store.append(pending))?;
            self.note_flushed();
        }
        Ok(())
    }

    fn note_flushed(&mut self) {
        self.log.note_flushed();
        let released = self.running.released.borrow().as_ref().map(|mark| mark.end);
        // A part of a large transaction does not move the end of the listing.
        let mark = LogMark::at_end_of(&self.running.copy.store.listing());
        let Some(mark) = mark.filter(|mark| Some(mark.end) > released) else { return };
        let had_none = self.running.tracker.update(|tracker| {
            let had_none = tracker.unreleased() == 0;
            tracker.wrote(mark);
            had_none
        });
        if had_none {
            self.release_awaited_since = Instant::now();
        }
    }

    /// Call it between transactions.
    pub(super) fn flush_and_rotate(&mut self) -> Result<(), Reason> {
        self.flush()?;
        if self.log.position() < self.running.duty.file_bytes {
            return Ok(());
        }
        let Some(ArchivePosition { number, .. }) = self.running.copy.store.listing().end() else {
            return Ok(());
        };
        self.log.end_file(number);
        self.flush()?;
        self.begin_file(Some(ArchivePosition { number, position: self.log.position() }), Vec::new())
    }
}
