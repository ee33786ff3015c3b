//! Implements the session with which a repair reads, locks and rewrites rows, on a model database.

use std::collections::BTreeMap;

use futures::FutureExt;
use weft_actors::ports::TargetError;
use weft_actors::repair::ports::{KeyAndJson, RepairCall, RepairSession};
use weft_actors::repair::rows::RestatedGroup;
use weft_core::apply::applier::step::Isolation;
use weft_core::apply::verify::RowKey;
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::write::row_event;
use weft_core::capture::mark::{Carried, Mark};
use weft_core::common::flavour::Flavour;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::time::Micros;
use weft_core::common::version::Version;

use super::{ServerRoute, events};
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::{BinlogEvent, Database, SessionId, StatementFailure};
use crate::sim::row::{self, Row, TableId};
use crate::sim::time::now_ms;

/// The `innodb_lock_wait_timeout` of a repair.
const LOCK_WAIT_MS: u64 = 1_000;
/// A row with so much JSON is restated in a transaction of its own.
const LARGE_BYTES: usize = 2 << 10;

pub fn key_of_id(id: u16) -> RowKey {
    RowKey(vec![id.to_string()])
}

pub fn id_of_key(key: &RowKey) -> u16 {
    key.0[0].parse().expect("the model made the key")
}

/// Returns None if the server does not answer.
pub async fn committed_rows(way: &ServerRoute, table: TableId) -> Option<BTreeMap<u16, Row>> {
    way.ask(move |server| server.database.committed_rows(table)).await
}

pub struct ModelRepairSession {
    way: ServerRoute,
    session: SessionId,
    table: TableId,
}

/// A locked row, or the locked place of a missing one.
pub struct LockedRow {
    table: TableId,
    id: u16,
    row: Option<Row>,
}

impl ModelRepairSession {
    /// Returns None if the server does not answer.
    pub async fn open(way: ServerRoute, table: TableId) -> Option<ModelRepairSession> {
        let session = way.ask(|server| server.database.connect()).await?;
        Some(ModelRepairSession { way, session, table })
    }

    async fn run<T>(&self, statement: impl FnOnce(&mut Database) -> T) -> Result<T, TargetError> {
        self.way.ask_in(self.session, statement).await
    }

    async fn lock(&self, keys: &[RowKey]) -> Result<Option<Vec<LockedRow>>, TargetError> {
        let (session, table, now) = (self.session, self.table, self.way.instance.now());
        self.run(move |database| {
            database.begin(session, Isolation::RepeatableRead, now).expect("it is connected")
        })
        .await?;
        let until_ms = now_ms() + LOCK_WAIT_MS;
        while now_ms() < until_ms {
            if let Ok(locked) = self.run(move |database| lock_all(database, session, table, keys)).await? {
                return Ok(Some(locked));
            }
            self.way.pause(4).await;
        }
        Ok(None)
    }
}

fn lock_all(
    database: &mut Database,
    session: SessionId,
    table: TableId,
    keys: &[RowKey],
) -> Result<Vec<LockedRow>, StatementFailure> {
    let lock = |id| database.lock_by_id(session, table, id).map(|row| LockedRow { table, id, row });
    keys.iter().map(id_of_key).map(lock).collect()
}

/// Rows with an even value count as large, so that groups are restated both together and one by one.
fn json(row: &Row) -> String {
    format!("{row:?}{}", " ".repeat(if row.value.is_multiple_of(2) { LARGE_BYTES } else { 0 }))
}

fn restatement(LockedRow { table, id, row }: &LockedRow, version: Version) -> Mark {
    let kind = if row.is_some() { RowsKind::Write } else { RowsKind::Delete };
    let row = row.unwrap_or(Row { id: *id, unique: 0, value: 0 });
    let [map, _] = events::insert(*table, row);
    let events =
        row_event(kind, &map, &row.image(*table), Flavour::MariaDb).expect("the model made the table map");
    let carried = vec![Carried { key: row::key(*table, *id), version, events }];
    Mark { carried, ..Mark::at(version.origin, Scn::ZERO, Micros::ZERO) }
}

impl RepairSession for ModelRepairSession {
    type Held = LockedRow;

    fn key_of(held: &LockedRow) -> KeyHash {
        row::key(held.table, held.id)
    }

    fn read<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<KeyAndJson>, TargetError> {
        let table = self.table;
        async move {
            let rows = self.run(move |database| database.committed_rows(table)).await?;
            Ok(keys.iter().map(id_of_key).map(|id| (row::key(table, id), rows.get(&id).map(json))).collect())
        }
        .boxed()
    }

    fn position(&mut self) -> RepairCall<'_, (u32, LogPosition), TargetError> {
        self.run(|database| (database.server_id, database.position())).boxed()
    }

    fn hold<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Option<Vec<LockedRow>>, TargetError> {
        self.lock(keys).boxed()
    }

    fn restate<'a>(
        &'a mut self,
        held: &'a [LockedRow],
        group: &'a RestatedGroup,
    ) -> RepairCall<'a, (), TargetError> {
        assert!(!group.clears, "the simulator repairs no one-way targets");
        let session = self.session;
        let (missing, present): (Vec<&LockedRow>, Vec<&LockedRow>) =
            held.iter().partition(|one| one.row.is_none());
        saw_if(held.len() > 1, Situation::RivalsRestated);
        self.run(move |database| {
            for one in missing.into_iter().chain(present) {
                let event = BinlogEvent::Restated(restatement(one, group.version));
                database.record(session, event).expect("it is connected");
                saw(Situation::RowRestated);
            }
        })
        .boxed()
    }

    fn commit(&mut self) -> RepairCall<'_, (), TargetError> {
        let (session, now) = (self.session, self.way.instance.now());
        self.run(move |database| database.commit(session, now).expect("it is connected")).boxed()
    }
}

impl Drop for ModelRepairSession {
    fn drop(&mut self) {
        self.way.hang_up(self.session);
    }
}
