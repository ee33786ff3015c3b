//! Implements the conflict resolver's ports on a model database: the conflict log that the deciding site's
//! shards write, the row locks, and a simulated webhook.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::TargetError;
use weft_actors::resolver::ports::{
    ConflictBacklog, ConflictWebhook, ConflictWebhookError, LockedConflictRow, OpenCase, PendingConflicts,
};
use weft_core::apply::applier::step::{ConflictRecord, Isolation, ReadRow};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::{
    Claim, ConflictingRow, Contest, Entry, Resolution, Row as TextRow, Ruling, RulingReason, Winner,
};
use weft_core::transport::filter::verdict::Verdict;

use super::ServerRoute;
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::database::conflict_log::{ConflictLogRow, ConflictLogWrite, RowConflict};
use crate::sim::database::{BinlogEvent, Database, SessionId, StatementFailure};
use crate::sim::instance::ModelServer;
use crate::sim::mutation::Mutation;
use crate::sim::row::{self, ModelRowId, Row};
use crate::sim::topology::ModelInstanceId;

/// How often the resolver tries to get a lock, and the most ticks between two tries.
const TRIES_FOR_LOCK: u32 = 16;
const RETRY_TICKS: u64 = 8;

/// The target's row that a batch asks for before it records conflicts.
pub(super) fn row_to_record(database: &Database, read: &ReadRow) -> Option<Row> {
    let (table, row) = Row::read(read.row.delivery.transaction.bytes(read.row.image));
    database.tables[usize::from(table)].get(&row.id).copied()
}

/// The insert for a conflict, or None if the resolver never reads it. `rows_read` are those of the batch's last `ReadRows`.
pub(super) fn insert_for(
    source: u16,
    record: &ConflictRecord,
    rows_read: &[Option<Row>],
) -> Option<BinlogEvent> {
    let is_of_one_row = matches!(record.verdict, Verdict::IncomingWon | Verdict::LocalWon);
    let local_version = record.local_version.filter(|_| is_of_one_row)?;
    // The table has columns only for a version's time and origin.
    let stored = |version: Version| Version::new(version.time, version.origin);
    let transaction = &record.delivery.transaction;
    let (table, row) = Row::read(transaction.bytes(record.image));
    let conflict = RowConflict {
        source,
        scn: record.scn,
        key: record.key,
        place: (table, row.id),
        incoming: (
            stored(record.incoming_version),
            record.incoming.map(|span| Row::read(transaction.bytes(span)).1),
        ),
        local: (stored(local_version), record.local.and_then(|index| rows_read[index as usize])),
        base: record.base.map(stored),
        verdict: record.verdict,
        opens: record.opens(),
    };
    Some(BinlogEvent::ConflictLog(ConflictLogWrite::Insert(Box::new(conflict))))
}

fn as_text(row: Row) -> TextRow {
    TextRow::from([
        ("id".to_owned(), Some(row.id.to_string())),
        ("u".to_owned(), (row.unique != 0).then(|| row.unique.to_string())),
        ("value".to_owned(), Some(row.value.to_string())),
    ])
}

fn entry_of(row: ConflictLogRow<'_>, now: Micros) -> Entry {
    let side = |(version, row): (Version, Option<Row>)| ConflictingRow { version, row: row.map(as_text) };
    Entry {
        id: row.id,
        scn: row.conflict.scn,
        age_us: now.since(row.recorded_at),
        incoming: side(row.conflict.incoming),
        base: row.conflict.base,
        local: side(row.conflict.local),
        verdict: row.conflict.verdict,
        ruling: row.ruling,
        stands_for: row.stands_for,
    }
}

pub struct ModelConflictLog(pub ServerRoute);

impl ModelConflictLog {
    fn case_of(&self, conflict: &RowConflict) -> OpenCase {
        let (table, id) = conflict.place;
        OpenCase {
            key: conflict.key,
            channel: self.0.instance.place.channel(ModelInstanceId::of(conflict.source.into()).site),
            table: row::name(table),
            row_key: vec![("id".to_owned(), id.to_string())],
        }
    }

    fn open_cases(&self, database: &Database, cases_max: usize) -> Vec<OpenCase> {
        let (mut keys, mut counts, mut cases) = (BTreeSet::new(), BTreeMap::<u16, usize>::new(), Vec::new());
        for ConflictLogRow { conflict, .. } in database.open_conflicts() {
            let count = counts.entry(conflict.source).or_default();
            if keys.insert(conflict.key) && *count < cases_max {
                *count += 1;
                cases.push(self.case_of(conflict));
            }
        }
        cases
    }

    async fn lock_row(&self, case: &OpenCase) -> Result<ModelRowHold, TargetError> {
        let table = row::table_of(&case.table).expect("conflicts are in the simulated tables");
        let id: u16 = case.row_key[0].1.parse().expect("the key is a number");
        let (way, key) = (self.0.clone(), case.key);
        let begin = move |server: &mut ModelServer| {
            let session = server.database.connect();
            server
                .database
                .begin(session, Isolation::RepeatableRead, way.instance.now())
                .expect("just connected");
            let (server_id, position) = (server.database.server_id, LogPosition::default());
            ModelRowHold {
                way,
                session,
                server_id,
                position,
                key,
                place: (table, id),
                row: None,
                read: Vec::new(),
            }
        };
        let mut hold = self.0.ask_target(begin).await?;
        let session = hold.session;
        let lock = move |database: &mut Database| -> Result<(Option<Row>, LogPosition), StatementFailure> {
            Ok((database.lock_by_id(session, table, id)?, database.position()))
        };
        let locked = hold.waiting_for_locks(lock).await?;
        (hold.row, hold.position) = locked.expect("a locking read only waits");
        Ok(hold)
    }
}

impl PendingConflicts for ModelConflictLog {
    fn open(&self, cases_max: usize) -> BoxFuture<'_, Result<Vec<OpenCase>, TargetError>> {
        self.0.ask_target(move |server| self.open_cases(&server.database, cases_max)).boxed()
    }

    fn backlog(&self) -> BoxFuture<'_, Result<ConflictBacklog, TargetError>> {
        let read = move |server: &mut ModelServer| {
            let open = server.database.open_conflicts();
            let age_us = open.first().map_or(0, |oldest| self.0.instance.now().since(oldest.recorded_at));
            ConflictBacklog { open: open.len() as u64, oldest_age: Duration::from_micros(age_us) }
        };
        self.0.ask_target(read).boxed()
    }

    fn recorded(&self, _: u64) -> BoxFuture<'_, Result<Option<OpenCase>, TargetError>> {
        unreachable!("no operator replays a conflict")
    }

    fn hold<'a>(
        &'a self,
        case: &'a OpenCase,
    ) -> BoxFuture<'a, Result<Box<dyn LockedConflictRow>, TargetError>> {
        async move { self.lock_row(case).await.map(|hold| Box::new(hold) as Box<dyn LockedConflictRow>) }
            .boxed()
    }
}

/// The resolver's transaction. Dropping it ends the session, if the server can be reached.
struct ModelRowHold {
    way: ServerRoute,
    session: SessionId,
    server_id: u32,
    position: LogPosition,
    key: KeyHash,
    place: ModelRowId,
    row: Option<Row>,
    /// The ids and rulings of the row's conflicts, as they were read.
    read: Vec<(u64, Ruling)>,
}

impl ModelRowHold {
    /// Repeats a statement for as long as it has to wait for a lock.
    async fn waiting_for_locks<T>(
        &self,
        statement: impl Fn(&mut Database) -> Result<T, StatementFailure>,
    ) -> Result<Result<T, StatementFailure>, TargetError> {
        for _ in 0..TRIES_FOR_LOCK {
            let result = self.way.ask_in(self.session, &statement).await?;
            if !matches!(result, Err(StatementFailure::Waits(_))) {
                return Ok(result);
            }
            self.way.pause(RETRY_TICKS).await;
        }
        Err(TargetError::Unreachable("the row is locked".into()))
    }

    /// Writes the row that the ruling names, and closes the conflicts.
    fn carry_out(&self, database: &mut Database, ruled: &Resolution) -> Result<(), StatementFailure> {
        let (session, (table, id)) = (self.session, self.place);
        if let Some(entry) = ruled.write.filter(|_| !self.way.setup.has(Mutation::NoRuledRows)) {
            let loser = database.conflict_log()[entry as usize].conflict.loser();
            match (self.row, loser) {
                (Some(_), Some(loser)) => database.update(session, table, id, loser)?,
                (None, Some(loser)) => database.insert(session, table, loser)?,
                (Some(_), None) => database.delete(session, table, id)?,
                (None, None) => {}
            }
        }
        for close in &ruled.closes {
            let (id, key, ruling, stands_for) = (close.entry, self.key, close.ruling, close.stands_for);
            database.record(
                session,
                BinlogEvent::ConflictLog(ConflictLogWrite::Close { id, key, ruling, stands_for }),
            )?;
            saw_if(ruling == Ruling::Upheld, Situation::ConflictUpheld);
            saw_if(ruling == Ruling::Overturned, Situation::ConflictOverturned);
            saw_if(ruling == Ruling::Superseded, Situation::ConflictSuperseded);
            saw_if(ruling == Ruling::Abandoned, Situation::ConflictAbandoned);
        }
        Ok(())
    }

    /// The model does not lock records, so it looks for another resolver's rulings at the commit.
    fn commit_at(&self, database: &mut Database) -> Result<(), TargetError> {
        let log = database.conflict_log();
        if self.read.iter().any(|(id, ruling)| log[*id as usize].ruling != *ruling) {
            return Err(TargetError::Fenced("another node has resolved the conflict".into()));
        }
        database.commit(self.session, self.way.instance.now()).expect("it is connected");
        Ok(())
    }
}

impl LockedConflictRow for ModelRowHold {
    fn fits(&self) -> bool {
        true
    }

    fn server_id(&self) -> u32 {
        self.server_id
    }

    fn position(&self) -> LogPosition {
        self.position
    }

    fn position_now(&mut self) -> BoxFuture<'_, Result<LogPosition, TargetError>> {
        self.way.ask_in(self.session, |database| database.position()).boxed()
    }

    fn entries(&mut self) -> BoxFuture<'_, Result<Vec<Entry>, TargetError>> {
        async move {
            let (key, now) = (self.key, self.way.instance.now());
            let read = move |database: &mut Database| {
                let rows = database.conflict_log().into_iter().filter(|row| row.conflict.key == key);
                rows.map(|row| entry_of(row, now)).collect::<Vec<Entry>>()
            };
            let entries = self.way.ask_in(self.session, read).await?;
            self.read = entries.iter().map(|entry| (entry.id, entry.ruling)).collect();
            Ok(entries)
        }
        .boxed()
    }

    fn row(&self) -> Option<TextRow> {
        self.row.map(as_text)
    }

    fn write<'a>(
        &'a mut self,
        ruled: &'a Resolution,
    ) -> BoxFuture<'a, Result<Result<(), RulingReason>, TargetError>> {
        let hold = &*self;
        async move {
            let written = hold.waiting_for_locks(move |database| hold.carry_out(database, ruled)).await?;
            Ok(written.map_err(|denied| {
                assert_eq!(
                    denied,
                    StatementFailure::Duplicate,
                    "the row is locked, and the session is connected"
                );
                RulingReason::DuplicateKey
            }))
        }
        .boxed()
    }

    fn commit(self: Box<Self>) -> BoxFuture<'static, Result<(), TargetError>> {
        async move {
            let hold = &*self;
            hold.way.ask_in(hold.session, move |database| hold.commit_at(database)).await?
        }
        .boxed()
    }

    fn release(self: Box<Self>) -> BoxFuture<'static, ()> {
        async move { drop(self) }.boxed()
    }
}

impl Drop for ModelRowHold {
    fn drop(&mut self) {
        self.way.hang_up(self.session);
    }
}

/// A webhook that prefers the greater `value`, as its fallback rule does. It is slow, and often fails.
pub struct ModelWebhook;

impl ConflictWebhook for ModelWebhook {
    fn ask<'a>(
        &'a self,
        _: &'a OpenCase,
        contest: &'a Contest,
    ) -> BoxFuture<'a, Result<Winner, ConflictWebhookError>> {
        async move {
            tokio::time::sleep(Duration::from_millis(rand::random_range(0..200))).await;
            if rand::random_bool(0.3) {
                return Err(ConflictWebhookError::Timeout);
            }
            saw(Situation::WebhookDecided);
            let value = |claim: &Claim| claim.row.as_ref()?.get("value")?.as_ref()?.parse::<u64>().ok();
            Ok(if value(&contest.challenger) > value(&contest.standing) {
                Winner::Challenger
            } else {
                Winner::Standing
            })
        }
        .boxed()
    }
}
