//! Implements a shard's connection on a model database. It runs the applier's steps, waits for locks, and
//! sometimes breaks.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::binlog::ledger::SharedLedger;
use weft_actors::ports::Session;
use weft_core::apply::applier::step::{Outcome, Step};
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::scn::LogPosition;
use weft_core::common::transaction::note::RowNote;

use super::{ServerRoute, conflict_log, statement};
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::{Database, MarkId, SessionId, StatementFailure};
use crate::sim::instance::ModelServer;
use crate::sim::mutation::Mutation;
use crate::sim::row::Row;

/// Most ticks between two attempts at a lock.
pub const LOCK_POLL_TICKS: u64 = 8;
/// Attempts at a lock before the server gives up. The model finds deadlocks in no other way.
pub const LOCK_TRIES: u32 = 16;

/// Dropping it ends it at the server, if that can be told.
pub struct ModelSession {
    pub way: ServerRoute,
    pub id: SessionId,
    /// Where it was opened.
    pub server_id: u32,
    pub of: MarkId,
    pub epoch: Epoch,
    /// What its rows are decided by, for the oracle.
    pub ledger: Option<Arc<SharedLedger>>,
    /// Rows of the present `Write` that are written.
    pub written: usize,
    /// At a site that decides conflicts by a rule, the rows that the last `ReadRows` found.
    pub rows_read: Vec<Option<Row>>,
}

impl ModelSession {
    fn carry_out(&mut self, server: &mut ModelServer, step: &Step) -> Result<Outcome, StatementFailure> {
        let has_moved = matches!(step, Step::Begin(_)) && self.server_id != server.database.server_id;
        if has_moved && self.way.setup.has(Mutation::NoServerInFence) {
            (self.id, self.server_id) = (server.database.connect(), server.database.server_id);
        }
        if !server.database.is_connected(self.id) {
            return Err(StatementFailure::Gone);
        }
        // A connection breaks most easily where the server works longest.
        let commits = matches!(step, Step::Commit);
        if rand::random_bool(server.lose_connection * if commits { 4.0 } else { 1.0 }) {
            if commits && rand::random_bool(0.7) {
                self.commit(server)?;
                saw(Situation::CommitUnheard);
            }
            saw(Situation::ConnectionLost);
            server.database.disconnect(self.id);
            return Err(StatementFailure::Gone);
        }
        if self.way.setup.rule_at(self.way.instance.place.site).is_some() {
            self.record_for_rule(&mut server.database, step)?;
        }
        match step {
            Step::WriteMark(mark) => self.write_mark(server, Mark::clone(mark)),
            Step::Commit => self.commit(server),
            Step::ReadPosition if self.way.setup.has(Mutation::NoLedgerWait) => {
                Ok(Outcome::Position(LogPosition::default()))
            }
            Step::RecordConflicts(_) if self.way.setup.has(Mutation::NoRecords) => Ok(Outcome::Ok),
            Step::RecordConflicts(records)
                if self.way.setup.has(Mutation::NoGapRecords)
                    && records.iter().all(|record| record.local_version.is_none()) =>
            {
                Ok(Outcome::Ok)
            }
            step => statement::run(
                &mut server.database,
                self.id,
                step,
                self.way.instance.now(),
                &mut self.written,
            ),
        }
    }

    /// Records conflicts together with their rows, which the conflict resolver needs.
    fn record_for_rule(&mut self, database: &mut Database, step: &Step) -> Result<(), StatementFailure> {
        match step {
            Step::ReadRows(reads) => {
                self.rows_read =
                    reads.iter().map(|read| conflict_log::row_to_record(database, read)).collect();
            }
            Step::RecordConflicts(records) => {
                for record in records {
                    if let Some(insert) = conflict_log::insert_for(self.of.source, record, &self.rows_read) {
                        database.record(self.id, insert)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn write_mark(&self, server: &mut ModelServer, mut mark: Mark) -> Result<Outcome, StatementFailure> {
        let is_restating = mark.notes.iter().any(|noted| noted.note == RowNote::Restated);
        saw_if(is_restating, Situation::Restated);
        saw_if(!mark.requests.is_empty(), Situation::Requested);
        match self.way.setup.mutation {
            Some(Mutation::NoNames) => mark.named.clear(),
            Some(Mutation::NoCarriedRows) => mark.carried.clear(),
            Some(Mutation::NoRestatements) if is_restating => mark.carried.clear(),
            _ => {}
        }
        let fences = !self.way.setup.has(Mutation::NoFence);
        let is_ours = server.database.write_mark(self.id, self.of, self.epoch, &mark, fences)?;
        Ok(if is_ours { Outcome::Ok } else { Outcome::Fenced })
    }

    fn commit(&self, server: &mut ModelServer) -> Result<Outcome, StatementFailure> {
        server.database.commit(self.id, self.way.instance.now())?;
        let read = self.ledger.as_ref().map(|ledger| ledger.server_id());
        // 0: the node follows another one by now, and has dropped its ledger.
        let other = read.filter(|read| ![0, server.database.server_id].contains(read));
        server.decided_by = server.decided_by.or(other);
        Ok(Outcome::Ok)
    }
}

impl Session for ModelSession {
    fn run(&mut self, step: Step) -> BoxFuture<'_, Outcome> {
        async move {
            self.written = 0;
            let way = self.way.clone();
            for _ in 0..LOCK_TRIES {
                match way.ask(|server| self.carry_out(server, &step)).await {
                    Some(Ok(outcome)) => return outcome,
                    Some(Err(StatementFailure::Waits(_))) => way.pause(LOCK_POLL_TICKS).await,
                    Some(Err(StatementFailure::Duplicate)) => return Outcome::DuplicateKey,
                    Some(Err(StatementFailure::Missing)) => return Outcome::MissingRow,
                    Some(Err(StatementFailure::Gone)) | None => return Outcome::ConnectionLost,
                }
            }
            match way.ask(|server| server.database.roll_back(self.id)).await {
                Some(()) => Outcome::Deadlock,
                None => Outcome::ConnectionLost,
            }
        }
        .boxed()
    }

    fn look(&mut self) -> BoxFuture<'_, Outcome> {
        async {
            match self.way.ask(|server| server.database.is_connected(self.id)).await {
                Some(true) => Outcome::Ok,
                Some(false) | None => {
                    saw(Situation::IdleSessionLost);
                    Outcome::ConnectionLost
                }
            }
        }
        .boxed()
    }
}

impl Drop for ModelSession {
    fn drop(&mut self) {
        self.way.hang_up(self.id);
    }
}
