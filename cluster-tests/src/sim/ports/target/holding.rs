//! Implements the holding of tables on a model database. It creates held-table queues and merges them back
//! into the main line, each in one transaction.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::holding::{HoldingTarget, StatementSession};
use weft_actors::ports::{Target, TargetError};
use weft_core::apply::applier::step::Isolation;
use weft_core::apply::hold::queue::{HeldQueue, QueueId, QueueOrder};
use weft_core::apply::hold::regroup::{QueueAt, QueueMarks, Regroup, joined};
use weft_core::apply::hold::ties::ForeignKeyGraph;
use weft_core::capture::ddl::origin::StatementId;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::catalog::TableVersion;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::time::Micros;
use weft_core::transport::channel::recovery::StoredWatermark;
use weft_core::transport::delivery::Delivery;

use super::ModelTarget;
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::ddl::HoldingWrite;
use crate::sim::database::{BinlogEvent, Database, MarkId, StatementFailure};
use crate::sim::instance::ModelServer;
use crate::sim::mutation::Mutation;
use crate::sim::ports::ddl::{ModelDdlSession, accounted_for, table_id};

/// The marks of all shards of the main line (`None`) or of a held-table queue.
type MarksOfLine<'a> = (Option<QueueId>, &'a [(u16, Mark)]);

fn has_moved() -> TargetError {
    TargetError::Fenced("another owner has changed the marks".into())
}

impl ModelTarget {
    /// Ends the line's sessions, unless they belong to another owner, and reads its marks.
    fn shut_out(
        &self,
        database: &mut Database,
        line: Option<QueueId>,
        stored: &StoredWatermark,
    ) -> Result<QueueMarks, TargetError> {
        let mut marks = Vec::new();
        for shard in 0..self.way.setup.shards {
            let of = MarkId { line, ..self.mark_id(shard) };
            if database.marks.get(&of).map(|mark| mark.epoch) != Some(stored.epoch) {
                return Err(has_moved());
            }
            database.kill_owner(of);
            marks.push((shard, database.marks[&of].mark().unnamed()));
        }
        Ok(QueueMarks { epoch: stored.epoch, marks })
    }

    fn line_write(&self, id: QueueId, row: Option<HeldQueue>) -> BinlogEvent {
        BinlogEvent::Holding(HoldingWrite::Line { source: self.source_id(), id, row: row.map(Box::new) })
    }

    /// Writes marks under this epoch, and rows of `weft.line`, in one transaction.
    fn store(
        &self,
        database: &mut Database,
        epoch: Epoch,
        marks: &[MarksOfLine<'_>],
        lines: Vec<BinlogEvent>,
    ) -> Result<(), TargetError> {
        let (session, now) = (database.connect(), self.way.instance.now());
        let write = |database: &mut Database| -> Result<(), StatementFailure> {
            database.begin(session, Isolation::ReadCommitted, now)?;
            for &(line, of_shards) in marks {
                for (shard, mark) in of_shards {
                    database.write_mark(
                        session,
                        MarkId { line, ..self.mark_id(*shard) },
                        epoch,
                        mark,
                        true,
                    )?;
                }
            }
            for event in lines {
                database.record(session, event)?;
            }
            database.commit(session, now)
        };
        let written = write(database);
        database.disconnect(session);
        written.map_err(|_| TargetError::Unreachable("the marks are locked".into()))
    }

    /// Returns the new epoch of the main line, if it has one.
    fn regroup_at(&self, database: &mut Database, regroup: Regroup) -> Result<Option<Epoch>, TargetError> {
        match regroup {
            Regroup::Part { tables, why, .. } if tables.is_empty() => Err(TargetError::Refused(why)),
            Regroup::Part { main, tables, held_at, why, orders } => {
                let QueueMarks { epoch: before, marks } = self.shut_out(database, None, &main)?.with(&main);
                let epoch = before.raised(self.way.instance.now());
                let (id, mut of_side) = (QueueId(epoch.0), marks.clone());
                if self.way.setup.has(Mutation::LateQueues) {
                    of_side.iter_mut().for_each(|(_, mark)| mark.skip_to(held_at));
                }
                let line = HeldQueue { id, tables, begins: of_side[0].1.watermark, held_at, why, orders };
                let both = [(None, marks.as_slice()), (Some(id), of_side.as_slice())];
                self.store(database, epoch, &both, vec![self.line_write(id, Some(line))])?;
                saw(Situation::TablesHeld);
                Ok(Some(epoch))
            }
            Regroup::Join { from, into } => self.join(database, from, &into),
        }
    }

    fn join(
        &self,
        database: &mut Database,
        (id, stored): (QueueId, StoredWatermark),
        into: &QueueAt,
    ) -> Result<Option<Epoch>, TargetError> {
        let of_from = self.shut_out(database, Some(id), &stored)?;
        let of_into = self.shut_out(database, into.line, &into.stored)?;
        let all = joined((of_from, &stored), (of_into, &into.stored)).ok_or_else(has_moved)?;
        let (lines, mut writes) = (database.side_lines(self.source_id()), vec![self.line_write(id, None)]);
        if let Some((kept, ended)) = into.line.and_then(|line| lines.get(line)).zip(lines.get(id)) {
            let mut both = kept.clone();
            both.tables.extend_from_slice(&ended.tables);
            both.orders.extend_from_slice(&ended.orders);
            both.held_at = kept.held_at.max(ended.held_at);
            writes.push(self.line_write(kept.id, Some(both)));
        }
        let epoch = all.epoch.raised(self.way.instance.now());
        self.store(database, epoch, &[(into.line, all.marks.as_slice())], writes)?;
        database.drop_line_marks(self.source_id(), id);
        saw_if(into.line.is_none(), Situation::TablesRejoined);
        Ok(into.line.is_none().then_some(epoch))
    }
}

impl HoldingTarget for ModelTarget {
    fn held_queue(&self, line: QueueId) -> Arc<dyn Target> {
        Arc::new(ModelTarget {
            way: self.way.clone(),
            source: self.source,
            line: Some(line),
            cascades: self.cascades.clone(),
            store: self.store.clone(),
            ledger: self.ledger.clone(),
            raised: Mutex::default(),
        })
    }

    fn regroup(&self, regroup: Regroup) -> BoxFuture<'_, Result<(), TargetError>> {
        async move {
            let raised = self.ask(|server| self.regroup_at(&mut server.database, regroup)).await??;
            if let Some(epoch) = raised {
                self.raised().0 = epoch;
            }
            Ok(())
        }
        .boxed()
    }

    fn add_order<'a>(
        &'a self,
        line: QueueId,
        order: &'a QueueOrder,
        _: Option<(Scn, &'a str)>,
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        let add = move |server: &mut ModelServer| -> Result<(), TargetError> {
            let mut row =
                server.database.side_lines(self.source_id()).get(line).cloned().ok_or_else(has_moved)?;
            row.orders.push(order.clone());
            server.database.autocommit(self.line_write(line, Some(row)), self.way.instance.now());
            saw(Situation::HoldPassed);
            Ok(())
        };
        async move { self.ask(add).await? }.boxed()
    }

    fn record_discards<'a>(&'a self, _: &'a [Arc<Delivery>]) -> BoxFuture<'a, Result<u64, TargetError>> {
        unreachable!("no operator skips anything")
    }

    /// The tables that are altered have no foreign keys.
    fn foreign_keys(&self, _: BTreeSet<String>) -> BoxFuture<'_, Result<ForeignKeyGraph, TargetError>> {
        self.ask(|_| ForeignKeyGraph::default()).boxed()
    }

    fn count<'a>(
        &'a self,
        table: &'a TableName,
        most: u64,
    ) -> BoxFuture<'a, Result<Option<u64>, TargetError>> {
        let table = usize::from(table_id(table));
        self.ask(move |server| Some(most.min(server.database.tables[table].len() as u64))).boxed()
    }

    fn definition<'a>(
        &'a self,
        _: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<TableVersion>, TargetError>> {
        unreachable!("no statement changes the name or the key of a table")
    }

    fn lacks_primary_key<'a>(&'a self, _: &'a TableName) -> BoxFuture<'a, Result<bool, TargetError>> {
        self.ask(|_| false).boxed()
    }

    fn name_case(&self) -> BoxFuture<'_, Result<NameCase, TargetError>> {
        self.ask(|_| NameCase::Matters).boxed()
    }

    fn accounted(&self, ids: Vec<StatementId>) -> BoxFuture<'_, Result<BTreeSet<StatementId>, TargetError>> {
        self.ask(move |server| accounted_for(&server.database, self.source_id(), &ids)).boxed()
    }

    fn is_created_since<'a>(
        &'a self,
        _: &'a TableName,
        _: Micros,
    ) -> BoxFuture<'a, Result<Option<bool>, TargetError>> {
        unreachable!("no table is dropped")
    }

    fn statements<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<Box<dyn StatementSession>>, TargetError>> {
        async move {
            let (way, source, table) = (self.way.clone(), self.source_id(), table_id(table));
            let open = move |server: &mut ModelServer| {
                let id = server.database.connect();
                (ModelDdlSession { way, id, source, table }, server.database.take_statement_lock(id, table))
            };
            let (session, has_lock) = self.ask(open).await?;
            Ok(has_lock.then(|| Box::new(session) as Box<dyn StatementSession>))
        }
        .boxed()
    }
}
