//! One site: the capture of its binlog, and the session that carries out the applier's steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase};
use weft_core::apply::applier::merge::{Derivations, TargetRow, TargetRowLayout};
use weft_core::apply::applier::step::{Found, LockBy, LockRow, Outcome, ReadRow, RowSeen, Step};
use weft_core::apply::repair::LedgerTimes;
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::pack::{self, MapHead};
use weft_core::capture::binlog::rows::{NO_FOREIGN_KEY_CHECKS, RowsKind};
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::capture::binlog::write::{mysql_format, row_event};
use weft_core::capture::buffer::frame;
use weft_core::capture::ledger::compensations::room_mark;
use weft_core::capture::ledger::{Ledger, LedgerView};
use weft_core::capture::mark::{Carried, Mark};
use weft_core::capture::stamp::{
    MarkVersions, Resolved, Scanner, finish, max_known, stamp_merging, stamp_time,
};
use weft_core::common::catalog::{CatalogId, Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::common::transaction::note::RowNote;
use weft_core::common::transaction::{Body, Transaction, TransactionHeader};
use weft_core::common::version::Version;
use weft_core::transport::cascade::{CascadeGraph, CascadeKey, CascadeStep, ChildChange};
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::delivery::{Delivery, Unit};
use weft_core::transport::filter::verdict::Verdict;

use super::server::ModelServer;
use crate::cascades::database::{ModelChange, ModelDatabase, ModelRow, TABLES, WriteError, place_of};
use crate::cascades::source::events_of;
use crate::cascades::target::{change_of, changes_of, children};
use crate::support::scn;

/// The time of the first heartbeat, in seconds. Commits follow within a minute.
const BEGIN_S: u64 = 1_000_000;
const WINDOW_US: u64 = 86_400_000_000;

/// The table map of `weft.mark`, and its columns.
static MARKS: LazyLock<(Vec<u8>, Vec<Column>)> = LazyLock::new(|| {
    let column = |(name, kind): (&str, &str)| Column {
        name: name.to_owned(),
        column_type: Some(kind.to_owned()),
        collation: if kind == "longblob" { 63 } else { 0 },
        ..TABLES[0].version.columns[0].clone()
    };
    let columns = [
        ("channel", "longblob"),
        ("source", "longblob"),
        ("shard", "int"),
        ("epoch", "int"),
        ("body", "longblob"),
    ];
    let (name, columns) = (TableName::new("weft", "mark"), columns.map(column).to_vec());
    let table =
        TableVersion { name, columns, primary_key: vec![2], ..TableVersion::clone(&TABLES[0].version) };
    let head = MapHead { flavour: Flavour::MySql, server_id: 1, timestamp: 0, has_hidden_key: false };
    let map = pack::table_map(&table, &vec![Vec::new(); 5], head).expect("usual types");
    let read = TableMap::parse_of(&map, Flavour::MySql).expect("our own").to_table_version(None);
    (map, read.expect("it has names").columns)
});

fn mark_events(mark: &Mark) -> Vec<u8> {
    let values = [b"c".to_vec(), b"s".to_vec(), b"0".to_vec(), b"1".to_vec(), mark.encode()].map(Some);
    let image = pack::image(&MARKS.1, &values, |_| false).expect("nothing is NULL");
    row_event(RowsKind::Write, &MARKS.0, &image, Flavour::MySql).expect("our own")
}

pub fn id_of(site: usize) -> InstanceId {
    InstanceId(site as u32 + 1)
}

/// What a transaction of the applier has done.
#[derive(Clone, Default)]
struct Written {
    merges: bool,
    database: ModelDatabase,
    events: Vec<u8>,
    recorded: Vec<(Verdict, Option<i64>)>,
    orphans: Vec<(Arc<CascadeKey>, ModelRow)>,
    rows_read: Vec<Option<ModelRow>>,
}

pub struct ModelSite {
    id: InstanceId,
    merges: bool,
    ledger: Ledger,
    pub server: ModelServer,
    pub log: Vec<Transaction>,
    /// The writes in its conflict log, and how often that has each verdict.
    pub recorded: BTreeSet<i64>,
    pub verdicts: BTreeMap<Verdict, usize>,
    pub orphans: BTreeSet<(Arc<CascadeKey>, ModelRow)>,
    pub alerted: BTreeSet<(usize, ModelRow)>,
}

impl ModelSite {
    pub fn new(number: usize, server: ModelServer, merges: bool) -> ModelSite {
        let mut ledger = Ledger::default();
        ledger.set_window(WINDOW_US);
        ledger.note_heartbeat(Micros::from_secs(BEGIN_S));
        let (log, recorded, verdicts, orphans, alerted) = Default::default();
        let mut site = ModelSite {
            id: id_of(number),
            merges,
            ledger,
            server,
            log,
            recorded,
            verdicts,
            orphans,
            alerted,
        };
        site.capture(mark_events(&room_mark(site.id)), 0);
        site
    }

    /// An application's transaction, so many seconds after the beginning. False: the server refuses it.
    pub fn execute(&mut self, changes: &[ModelChange], second: u64) -> bool {
        let Some(logged) = self.server.execute(changes) else { return false };
        self.capture(logged.iter().flat_map(events_of).collect(), second);
        true
    }

    pub fn let_minutes_pass(&mut self) {
        self.ledger.note_heartbeat(Micros::from_secs(BEGIN_S + 120));
    }

    /// The notes in its binlog.
    pub fn notes(&self) -> impl Iterator<Item = RowNote> {
        self.log.iter().filter_map(Transaction::rows).flat_map(|rows| &rows.notes).map(|stamp| stamp.note)
    }

    pub fn has_asked(&self) -> bool {
        self.notes().any(|note| note == RowNote::Request)
    }

    pub fn version_of(&self, table: usize, row: ModelRow) -> Option<Version> {
        self.ledger.newest(&TABLES[table].key_hash(row))
    }

    /// Restates the row as a repair does, above this version.
    pub fn repair(&mut self, table: usize, row: ModelRow, known: Option<Version>) {
        let time =
            known.map_or(Micros::ZERO, |known| known.time.plus(1)).max(LedgerTimes::of(&self.ledger).recent);
        let events =
            row_event(RowsKind::Write, &TABLES[table].map, &TABLES[table].image(row), Flavour::MySql);
        let carried = Carried {
            key: TABLES[table].key_hash(row),
            version: Version::new(time, self.id),
            events: events.expect("our own"),
        };
        self.capture(
            mark_events(&Mark { carried: vec![carried], ..Mark::at(self.id, Scn::ZERO, Micros::ZERO) }),
            0,
        );
    }

    fn capture(&mut self, events: Vec<u8>, second: u64) {
        let (format, commit_time) =
            (Format::parse(&mysql_format()).expect("our own"), Micros::from_secs(BEGIN_S + second));
        let mut resolve = |map: &TableMap<'_>| {
            let table = place_of(&map.name());
            Resolved::Wanted(CatalogId(table as u32), Arc::clone(&TABLES[table].version))
        };
        let mut scanner = Scanner::new("sh.main")
            .merging(Vec::from_iter(self.merges.then(|| TableFilter::new(["shop.*"]))));
        let scanned = scanner.scan(&Bytes::from(events), &format, 0, &mut resolve).expect("our own");
        let (mut rows, marks, ledger, mark_versions) =
            (scanned.rows, &scanned.marks, &mut self.ledger, &mut MarkVersions::default());
        let time = stamp_time(
            commit_time,
            None,
            max_known(&rows, marks, &mut MarkVersions::default(), ledger),
            ledger,
        )
        .time;
        stamp_merging(
            &mut rows,
            marks,
            mark_versions,
            ledger,
            Version::new(time, self.id),
            (&scanned.merged, &scanned.raw),
        );
        finish(&mut rows, mark_versions, ledger);
        let (scn, format) = (scn(self.log.len() as u64 + 1), CatalogId(TABLES.len() as u32));
        let header =
            TransactionHeader { scn, server_id: 1, gtid: None, commit_time, format, body: Body::Rows(rows) };
        let captured = Transaction { header, raw: scanned.raw };
        let stored = frame::encode(&captured).expect("it is consistent");
        assert_eq!(frame::has_notes(&stored), captured.rows().is_some_and(|rows| !rows.notes.is_empty()));
        assert_eq!(frame::decode(&stored.into()).as_ref(), Ok(&captured));
        self.log.push(captured);
    }

    /// Applies whole transactions as one batch, or the parts of a large one. False: they are to be tried again.
    pub fn apply(
        &mut self,
        config: &ApplyConfig,
        graph: &Arc<CascadeGraph>,
        deliveries: Vec<Arc<Delivery>>,
    ) -> bool {
        let unit = |(delivery, sequence): (Arc<Delivery>, u64)| {
            let (rows, scn) = (
                delivery.transaction.rows().map_or(0, |rows| rows.rows.len() as u32),
                delivery.transaction.header.scn,
            );
            Unit::new(delivery, 0..rows, scn, sequence)
        };
        let mut units = Vec::from_iter(deliveries.into_iter().zip(1..).map(unit));
        let Some(first) = units.first() else { return true };
        let mut parts = units.split_off(if first.part().is_some() { 1 } else { units.len() }).into_iter();
        let base =
            MarkBase { watermark: Scn::ZERO, watermark_time: Micros::ZERO, runs: ShardRuns::default() };
        let is_batch = units.len() > 1;
        let mut apply = Apply::new(Batcher::new(config.clone()).batch(units), base).cascading(graph, true);
        let (mut step, mut now, mut savepoint) = (apply.start(), Written::default(), Written::default());
        for _ in 0..10_000 {
            let mut outcome = Outcome::Ok;
            match step {
                Step::Done(_) => return true,
                Step::Retry(_) => return false,
                Step::Stop(stop) if is_batch && stop.scn.is_none() => return false,
                Step::NeedPart => {
                    step = apply.part(parts.next().expect("the last part asks for no more"));
                    continue;
                }
                Step::Begin(_) | Step::RollBack => {
                    let database = self.server.database.clone();
                    now = Written { merges: self.merges, database, ..Written::default() };
                }
                Step::Savepoint => savepoint = now.clone(),
                Step::RollBackToSavepoint => now = savepoint.clone(),
                Step::Commit => self.commit(std::mem::take(&mut now)),
                other => outcome = now.run(other),
            }
            step = apply.next(outcome, &self.ledger);
        }
        panic!("the batch does not end");
    }

    fn commit(&mut self, written: Written) {
        self.server.database = written.database;
        for (verdict, write) in written.recorded {
            *self.verdicts.entry(verdict).or_default() += 1;
            self.recorded.extend(write);
        }
        self.orphans.extend(written.orphans);
        self.capture(written.events, 0);
    }
}

impl Written {
    fn run(&mut self, step: Step) -> Outcome {
        match step {
            Step::Lock(rows) => return Outcome::Locked(rows.iter().map(|row| self.lock(row)).collect()),
            Step::ReadPosition => return Outcome::Position(LogPosition::default()),
            Step::ReadRows(rows) => {
                self.rows_read = rows.iter().map(|read| self.find(&read.row).1).collect();
                return Outcome::RowsRead(rows.iter().map(|read| self.compare(read)).collect());
            }
            Step::ReadCredits(keys) => return Outcome::Credits(vec![None; keys.len()]),
            Step::WriteMark(mark) => self.events.extend(mark_events(&mark)),
            Step::Write(writes) => return self.write(writes.iter().map(change_of).collect()),
            Step::RecordConflicts(records) => {
                for record in records.iter().filter(|record| record.verdict != Verdict::Merged) {
                    let table = &TABLES[place_of(&record.delivery.tables[usize::from(record.table)].name)];
                    let incoming =
                        record.incoming.map(|image| table.read(record.delivery.transaction.bytes(image)));
                    let local = record.local.and_then(|at| self.rows_read[at as usize]);
                    self.recorded
                        .extend([incoming, local].into_iter().flatten().map(|row| (record.verdict, row[3])));
                }
            }
            Step::Cascade(step) => return self.cascade(step),
            Step::AwaitLedger(_) | Step::WriteCredits(..) => {}
            other => panic!("unexpected step: {other:?}"),
        }
        Outcome::Ok
    }

    fn cascade(&mut self, step: CascadeStep) -> Outcome {
        match step {
            CascadeStep::Lock(query) => {
                let map = TABLES[place_of(&query.key.child)].map.clone();
                let found = children(&self.database, &query, usize::MAX);
                let found = if query.change == ChildChange::Keep {
                    found.with_map(map, Flavour::MySql)
                } else {
                    found
                };
                return Outcome::Children(Arc::new(found));
            }
            CascadeStep::Write(write) => return self.write(changes_of(&write)),
            CascadeStep::RecordLost(write) => {
                let lost = changes_of(&write).into_iter().filter_map(|change| change.before);
                self.recorded.extend(lost.map(|row| (Verdict::ParentDeleted, row[3])));
            }
            CascadeStep::NoteOrphans { key, rows } => {
                let table = place_of(&key.child);
                let reads_all = self.merges || !rows.is_logged;
                let rows = (0..rows.len())
                    .map(|at| TABLES[table].read(rows.get(at).before))
                    .filter(|image| reads_all || self.database.lacks_parent(&key, image))
                    .filter_map(|image| self.database.find(table, &image));
                self.orphans.extend(
                    rows.filter(|row| self.database.lacks_parent(&key, row))
                        .map(|row| (Arc::clone(&key), row)),
                );
            }
            CascadeStep::Admit(_) => {}
        }
        Outcome::Ok
    }

    fn find(&self, row: &LockRow) -> (usize, Option<ModelRow>) {
        let table = place_of(&row.delivery.tables[usize::from(row.table)].name);
        (table, self.database.find(table, &TABLES[table].read(row.delivery.transaction.bytes(row.image))))
    }

    fn lock(&self, request: &LockRow) -> Found {
        let (table, Some(row)) = self.find(request) else { return Found::No };
        if request.by != LockBy::Reading {
            return Found::Yes;
        }
        let held = TargetRowLayout {
            version: TableVersion::clone(&TABLES[table].version),
            map: TABLES[table].map.clone(),
            flavour: Flavour::MySql,
            places: (0..4).map(Some).collect(),
            converts: false,
            derivations: Derivations::default(),
        };
        Found::Row(TargetRow { table: Arc::new(held), image: TABLES[table].image(row) })
    }

    fn compare(&self, read: &ReadRow) -> RowSeen {
        let (table, Some(row)) = self.find(&read.row) else { return RowSeen::Gone };
        let values = |image| TABLES[table].read(read.row.delivery.transaction.bytes(image));
        let after = values(read.row.image);
        let is_alike = |before: ModelRow| {
            (0..4).all(|at| before[at] == row[at] || read.only_changed && before[at] == after[at])
        };
        if read.before.map(values).is_some_and(is_alike) { RowSeen::AsBefore } else { RowSeen::There }
    }

    /// Like a server, it logs the row that was there, and no update that changes nothing.
    fn write(&mut self, changes: Vec<ModelChange>) -> Outcome {
        for change in changes {
            let before = change.before.and_then(|row| self.database.find(change.table, &row));
            match self.database.write(change) {
                Ok(()) if before == change.after => {}
                Ok(()) => {
                    self.events.extend(events_of(&(ModelChange { before, ..change }, NO_FOREIGN_KEY_CHECKS)))
                }
                Err(WriteError::DuplicateKey) => return Outcome::DuplicateKey,
                Err(WriteError::MissingRow) => return Outcome::MissingRow,
            }
        }
        Outcome::Ok
    }
}
