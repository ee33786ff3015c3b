//! Implements the ports for DDL on model databases: the session in which a direction runs a statement at its
//! target, and its questions to the source about tables.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::TargetError;
use weft_actors::ports::holding::{
    SourceTables, StatementEntry, StatementRefusal, StatementSession, TableAtServer,
};
use weft_core::apply::applier::rekey::RenameProgress;
use weft_core::apply::hold::approval::Coverage;
use weft_core::apply::hold::queue::QueueId;
use weft_core::capture::binlog::settings::SessionSettings;
use weft_core::capture::ddl::objects::definition::{ObjectListing, ObjectRequest};
use weft_core::capture::ddl::origin::StatementId;
use weft_core::capture::ddl::settlement::{SettledStatement, Settlement, StatementRecord};
use weft_core::capture::mark::Epoch;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use super::ServerRoute;
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::ddl::{AddIndex, DdlLogRow, HoldingWrite};
use crate::sim::database::{BinlogEvent, Database, MarkId, SessionId};
use crate::sim::mutation::Mutation;
use crate::sim::row::{self, TableId};

/// The most milliseconds that a statement takes before it is logged, and again before its client learns of that. Some take
/// longer than a main line waits.
const STATEMENT_MS_MAX: u64 = 600;

pub(super) fn table_id(table: &TableName) -> TableId {
    row::table_of(table).expect("statements name only the simulated tables")
}

/// See [`StatementSession::accounted`].
pub(super) fn accounted_for(database: &Database, source: u16, ids: &[StatementId]) -> BTreeSet<StatementId> {
    let rows = database.ddl_log().into_iter().filter(|((from, _), _)| *from == source);
    rows.flat_map(|(_, row)| [Some(row.id), row.twin]).flatten().filter(|id| ids.contains(id)).collect()
}

fn look_at(database: &Database, table: &TableName) -> TableAtServer {
    TableAtServer {
        definition: Some(format!("{:?}", database.added_indexes(table_id(table)))),
        key: vec![("id".to_owned(), false)],
        ..TableAtServer::default()
    }
}

/// Now and then an open transaction keeps a statement from getting the table's metadata lock.
fn table_in_use(database: &Database) -> Option<StatementRefusal> {
    (!database.is_quiet() && rand::random_bool(0.15))
        .then(|| StatementRefusal::InUse("the table is in use".to_owned()))
}

async fn work_on_statement() {
    tokio::time::sleep(Duration::from_millis(rand::random_range(0..=STATEMENT_MS_MAX))).await;
}

/// It has the table's named lock until it is dropped, and administrators do not alter the table meanwhile.
pub struct ModelDdlSession {
    pub way: ServerRoute,
    pub id: SessionId,
    /// The id of the direction's source.
    pub source: u16,
    pub table: TableId,
}

impl ModelDdlSession {
    async fn ask<T>(&self, what: impl FnOnce(&mut Database) -> T) -> Result<T, TargetError> {
        self.way.ask_in(self.id, what).await
    }

    fn write_log(&self, database: &mut Database, scn: Scn, row: Option<DdlLogRow>) {
        if !self.way.setup.has(Mutation::NoDdlLog) {
            let write = HoldingWrite::DdlLog { source: self.source, scn, row };
            database.autocommit(BinlogEvent::Holding(write), self.way.instance.now());
        }
    }

    fn alter(&self, database: &mut Database, entry: StatementEntry<'_>) -> Option<StatementRefusal> {
        let statement = AddIndex::read(self.table, entry.text).expect("all statements add an index");
        let refusal = match statement.lacks_its_lock() {
            true => Some(StatementRefusal::WouldLock("LOCK=NONE is not supported".to_owned())),
            false => table_in_use(database),
        };
        if refusal.is_some() {
            saw(Situation::StatementRefused);
            self.write_log(database, entry.scn, None);
        } else {
            saw(Situation::StatementRan);
            database.autocommit(BinlogEvent::Statement(statement), self.way.instance.now());
        }
        refusal
    }
}

impl StatementSession for ModelDdlSession {
    fn record(&mut self, scn: Scn) -> BoxFuture<'_, Result<Option<StatementRecord>, TargetError>> {
        let key = (self.source, scn);
        self.ask(move |database| {
            let record = database.ddl_log().get(&key).map(|row| row.record.clone());
            saw_if(matches!(record, Some(StatementRecord::Begun(_))), Situation::StatementInterrupted);
            record
        })
        .boxed()
    }

    fn accounted(
        &mut self,
        ids: Vec<StatementId>,
    ) -> BoxFuture<'_, Result<BTreeSet<StatementId>, TargetError>> {
        let source = self.source;
        self.ask(move |database| accounted_for(database, source, &ids)).boxed()
    }

    fn settled(&mut self, id: StatementId) -> BoxFuture<'_, Result<Option<SettledStatement>, TargetError>> {
        self.ask(move |database| {
            let rows = database.ddl_log().into_values();
            let settled = rows.filter(|row| row.id == id && row.record == StatementRecord::Settled);
            settled.map(|row| row.twin).max().map(|twin| SettledStatement { twin })
        })
        .boxed()
    }

    fn position(&mut self) -> BoxFuture<'_, Result<(u32, LogPosition), TargetError>> {
        self.ask(|database| (database.server_id, database.position())).boxed()
    }

    fn look<'a>(
        &'a mut self,
        table: &'a TableName,
        _: Micros,
    ) -> BoxFuture<'a, Result<TableAtServer, TargetError>> {
        self.ask(move |database| look_at(database, table)).boxed()
    }

    fn objects<'a>(&'a mut self, _: &'a ObjectRequest) -> BoxFuture<'a, Result<ObjectListing, TargetError>> {
        unreachable!("there are no stored objects")
    }

    fn reserve<'a>(
        &'a mut self,
        _: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<StatementRefusal>, TargetError>> {
        self.ask(|database| table_in_use(database)).boxed()
    }

    fn begin<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        before: &'a str,
        (line, epoch): (Option<QueueId>, Epoch),
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        let session = &*self;
        let begin = move |database: &mut Database| {
            let of = MarkId { source: session.source, line, shard: 0 };
            if database.marks.get(&of).map(|mark| mark.epoch) != Some(epoch) {
                return Err(TargetError::Fenced("another owner has the line".into()));
            }
            let row =
                DdlLogRow { id: entry.id, record: StatementRecord::Begun(before.to_owned()), twin: None };
            session.write_log(database, entry.scn, Some(row));
            Ok(())
        };
        async move { session.ask(begin).await? }.boxed()
    }

    fn run<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        _: &'a str,
        _: &'a SessionSettings,
    ) -> BoxFuture<'a, Result<Option<StatementRefusal>, TargetError>> {
        let session = &*self;
        async move {
            work_on_statement().await;
            let refusal = session.ask(move |database| session.alter(database, entry)).await?;
            work_on_statement().await;
            // A fault that is drawn by the clock would seldom hit the moment before the statement's record is completed.
            if session.way.instance.server().lose_connection > 0.0 && rand::random_bool(0.3) {
                return Err(TargetError::Unreachable("the connection is lost".into()));
            }
            Ok(refusal)
        }
        .boxed()
    }

    fn settle<'a>(
        &'a mut self,
        entry: StatementEntry<'a>,
        how: Settlement,
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        saw_if(matches!(how, Settlement::Twin(_)), Situation::StatementAtBothSites);
        let row = DdlLogRow { id: entry.id, record: StatementRecord::Settled, twin: how.twin() };
        let session = &*self;
        session.ask(move |database| session.write_log(database, entry.scn, Some(row))).boxed()
    }
}

impl Drop for ModelDdlSession {
    fn drop(&mut self) {
        self.way.hang_up(self.id);
    }
}

/// A direction's source. The target's node asks that server directly, whereas a real one asks the node that serves it.
pub struct ModelSourceTables(pub ServerRoute);

impl ModelSourceTables {
    async fn ask<T>(&self, what: impl FnOnce(&Database) -> T) -> Result<T, String> {
        self.0
            .ask(|server| what(&server.database))
            .await
            .ok_or_else(|| "the source does not answer".to_owned())
    }
}

impl SourceTables for ModelSourceTables {
    fn look<'a>(
        &'a self,
        _: &'a str,
        table: &'a TableName,
        _: Micros,
    ) -> BoxFuture<'a, Result<TableAtServer, String>> {
        self.ask(move |database| look_at(database, table)).boxed()
    }

    /// No replica is promoted in these runs, so an SCN is a position in the server's binlog.
    fn altered_by<'a>(
        &'a self,
        _: &'a str,
        table: &'a TableName,
        since: Scn,
    ) -> BoxFuture<'a, Result<Vec<InstanceId>, String>> {
        let (own, table) = (self.0.instance.place.id(), table_id(table));
        let since = LogPosition { log_index: since.log_index, log_pos: since.log_pos };
        self.ask(move |database| {
            let later = database.binlog.iter().filter(|logged| logged.end > since);
            let statements = later.filter_map(|logged| logged.statement()).filter(|one| one.table == table);
            statements
                .map(|one| StatementId::in_comment(&one.text).map_or(own, |id| id.origin))
                .collect::<Vec<_>>()
        })
        .boxed()
    }

    /// Nobody approves migrations in advance.
    fn coverage<'a>(
        &'a self,
        _: StatementId,
        _: &'a [TableName],
        _: bool,
    ) -> BoxFuture<'a, Result<Coverage, String>> {
        self.ask(|_| Coverage::NotApproved).boxed()
    }

    fn objects<'a>(
        &'a self,
        _: &'a str,
        _: &'a ObjectRequest,
    ) -> BoxFuture<'a, Result<ObjectListing, String>> {
        unreachable!("there are no stored objects")
    }

    fn copy_missing<'a>(
        &'a self,
        _: &'a DirectionName,
        _: &'a [TableName],
        _: bool,
    ) -> BoxFuture<'a, Result<Vec<TableName>, String>> {
        unreachable!("all sites have all tables")
    }

    fn rename_progress<'a>(
        &'a self,
        _: &'a DirectionName,
        _: &'a TableName,
        _: (Scn, Scn),
    ) -> BoxFuture<'a, Result<RenameProgress, String>> {
        unreachable!("no table is renamed")
    }

    fn has_seen<'a>(&'a self, _: &'a str, _: &'a TableName, _: Scn) -> BoxFuture<'a, Result<bool, String>> {
        unreachable!("no table is dropped")
    }

    fn order_copy<'a>(
        &'a self,
        _: &'a DirectionName,
        _: &'a [TableName],
        _: Scn,
        _: bool,
    ) -> BoxFuture<'a, Result<(), String>> {
        unreachable!("no statement writes rows")
    }
}
