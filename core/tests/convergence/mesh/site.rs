//! One model site, with a table and a binlog in memory. The applier, the marks, capture, the stamps and the
//! ledger are real.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase, row_events};
use weft_core::apply::applier::merge::{Credit, Derivations, Merging, Sums, TargetRow, TargetRowLayout};
use weft_core::apply::applier::step::{
    ConflictRecord, Found, LockBy, LockRow, Outcome, Overwritten, RowSeen, RowWrite, Step, WriteOp,
};
use weft_core::capture::ledger::{Ledger, LedgerView};
use weft_core::capture::stamp::{self, MarkVersions, Resolved, Scanned, Scanner};
use weft_core::common::catalog::{CatalogId, TableVersion};
use weft_core::common::instance::InstanceId;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Transaction, TransactionHeader};
use weft_core::common::version::Version;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::delivery::Unit;
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::resolver::PureRule;

use super::docket::PendingConflicts;
use super::kept::Kept;
use super::table::{self, Event, FLAVOUR, FORMAT, Row, TABLE};

/// Longer than versions of columns are kept.
pub const WINDOW_US: u64 = 3_600_000_000;

pub struct Site {
    pub id: InstanceId,
    merging: Merging,
    pub stored: Stored,
    pub ledger: Ledger,
    /// If false, it assigns versions like a site that has not received a compensating write yet.
    pub leaves_room: bool,
    scanner: Scanner,
    pub frames: Vec<Transaction>,
}

/// What a rollback takes back.
#[derive(Clone)]
pub struct Stored {
    pub table: Arc<TableVersion>,
    pub rows: BTreeMap<i64, Row>,
    credits: BTreeMap<KeyHash, Credit>,
    pub conflicts: Vec<ConflictRecord>,
    /// Where it decides by a rule.
    pub docket: Option<PendingConflicts>,
    pub kept: Kept,
    /// Of the open transaction.
    events: Vec<u8>,
    rows_read: Vec<Option<Row>>,
    overturned: Vec<stamp::OverturnedConflict>,
    /// Rows that it is yet to write, whose writers have not seen the version that is here.
    unseen: BTreeSet<KeyHash>,
}

impl Site {
    pub fn new(id: InstanceId, decides: bool, table: &Arc<TableVersion>, rows: &[Row]) -> Site {
        let merging = match decides {
            true => Merging::Here(id, Arc::new(Sums::new(["shop.t.n"]))),
            false => Merging::Elsewhere,
        };
        let merges = Vec::from_iter(decides.then(|| TableFilter::new(["shop.*"])));
        let stored = Stored {
            rows: rows.iter().map(|row| (row.id, *row)).collect(),
            table: table.clone(),
            credits: BTreeMap::new(),
            conflicts: Vec::new(),
            docket: None,
            kept: Kept::default(),
            events: Vec::new(),
            rows_read: Vec::new(),
            overturned: Vec::new(),
            unseen: BTreeSet::new(),
        };
        let mut ledger = Ledger::default();
        ledger.set_window(WINDOW_US);
        Site {
            id,
            merging,
            stored,
            ledger,
            leaves_room: true,
            scanner: Scanner::new("site").merging(merges),
            frames: Vec::new(),
        }
    }

    /// Has it go by last-write-wins, as the other sites do.
    pub fn merge_nothing(&mut self) {
        (self.merging, self.scanner) = (Merging::Elsewhere, Scanner::new("site"));
    }

    /// Has it go by a rule that chooses a row.
    pub fn go_by_rule(&mut self, decides: bool) {
        (self.merging, self.scanner) = (Merging::No, Scanner::new("site"));
        self.stored.docket = decides.then(PendingConflicts::default);
    }

    /// Resolves the conflicts of the row with this key, and writes the row that the rule prefers.
    pub fn decide_case(&mut self, rule: &PureRule, of: Row, time: Micros) {
        let Stored { docket: Some(docket), rows, kept, .. } = &mut self.stored else {
            panic!("it does not decide")
        };
        let row = rows.get(&of.id).copied();
        if let Some((wanted, stands_for)) = docket.decide_case(rule, (of.key(), row), kept.here, &self.ledger)
        {
            self.stored.put((row, wanted));
            self.stored.overturned.push(stamp::OverturnedConflict { row: of.key(), stands_for });
            self.commit(time);
        }
    }

    /// Commits what was written, and captures it. Gives the version of its local rows.
    pub fn commit(&mut self, time: Micros) -> Version {
        let events = Bytes::from(std::mem::take(&mut self.stored.events));
        let mut resolve = |_: &weft_core::capture::binlog::table_map::TableMap<'_>| {
            Resolved::Wanted(CatalogId(1), self.stored.table.clone())
        };
        let Scanned { mut rows, raw, marks, merged, .. } =
            self.scanner.scan(&events, &FORMAT, 0, &mut resolve).expect("sound events");
        let known = stamp::max_known(&rows, &marks, &mut MarkVersions::default(), &self.ledger);
        let stamped = match known {
            Some(known) if !self.leaves_room => time.max(known.plus(1)),
            _ => stamp::stamp_time(time, None, known, &self.ledger).time,
        };
        let local = Version::new(stamped, self.id);
        let mut mark_versions = MarkVersions::default();
        stamp::stamp_merging(&mut rows, &marks, &mut mark_versions, &mut self.ledger, local, (&merged, &raw));
        stamp::note_verdicts(
            &mut rows,
            &std::mem::take(&mut self.stored.overturned),
            &mut self.ledger,
            local,
        );
        stamp::finish(&mut rows, &mut mark_versions, &mut self.ledger);
        self.log(time, Body::Rows(rows), raw);
        let raised = self.frames.last().and_then(|frame| stamp::raised_time(frame, self.id));
        assert!(marks.is_empty() || raised.is_none(), "a merged row was taken for a local one");
        local
    }

    pub fn heartbeat(&mut self, time: Micros) {
        self.ledger.note_heartbeat(time);
        self.log(time, Body::Heartbeat { written: time }, Bytes::new());
    }

    fn log(&mut self, commit_time: Micros, body: Body, raw: Bytes) {
        let scn = Scn::of_transaction(1, 1, self.frames.len() as u64 + 1);
        let header =
            TransactionHeader { scn, server_id: 1, gtid: None, commit_time, format: CatalogId(0), body };
        self.frames.push(Transaction { header, raw });
    }

    /// Another node continues, which has nothing but the frames.
    pub fn fail_over(&mut self) {
        let mut ledger = Ledger::default();
        ledger.set_window(WINDOW_US);
        self.frames.iter().for_each(|frame| stamp::record_captured(frame, &mut ledger));
        ledger.raise_horizon(self.ledger.horizon());
        self.ledger = ledger;
    }

    /// As a shard does: a batch that does not fit is taken apart. The parts of a large transaction come by themselves.
    pub fn apply(&mut self, source: InstanceId, units: Vec<Unit>, time: Micros) {
        match self.run(source, units.clone(), time) {
            Ok(()) => {}
            Err(Stop { scn: None, .. }) => {
                units.into_iter().for_each(|unit| self.apply(source, vec![unit], time))
            }
            Err(stop) => panic!("stopped: {}", stop.reason),
        }
    }

    fn run(&mut self, source: InstanceId, mut units: Vec<Unit>, time: Micros) -> Result<(), Stop> {
        let config = ApplyConfig {
            rule: ConflictRule::LastWriteWins,
            names_versions: true,
            source,
            target: self.id,
            passes_on: false,
            began_with_different_rows: false,
            decides: self.stored.docket.is_some(),
            merging: self.merging.clone(),
            row_events,
        };
        let base =
            MarkBase { watermark: Scn::ZERO, watermark_time: Micros::ZERO, runs: ShardRuns::default() };
        self.stored.unseen = self.unseen_by(&units);
        let mut parts = units.split_off(if units[0].part().is_some() { 1 } else { units.len() }).into_iter();
        let mut saved = None;
        let mut apply = Apply::new(Batcher::new(config).batch(units), base);
        let (mut step, began) = (apply.start(), self.stored.clone());
        loop {
            let outcome = match step {
                Step::Done(_) => return Ok(()),
                Step::Stop(stop) => return Err(stop),
                Step::Commit => {
                    self.stored.write_again(self.id);
                    self.commit(time);
                    Outcome::Ok
                }
                Step::RollBack => {
                    self.stored = began.clone();
                    Outcome::Ok
                }
                Step::Savepoint => {
                    saved = Some(self.stored.clone());
                    Outcome::Ok
                }
                Step::RollBackToSavepoint => {
                    self.stored = saved.take().expect("a savepoint of this try");
                    Outcome::Ok
                }
                Step::NeedPart => {
                    saved = None;
                    step = apply.part(parts.next().expect("it was not the last"));
                    continue;
                }
                step => self.stored.carry_out(step),
            };
            step = apply.next(outcome, &self.ledger);
        }
    }

    fn unseen_by(&self, units: &[Unit]) -> BTreeSet<KeyHash> {
        let mut is_unseen: BTreeMap<KeyHash, bool> = BTreeMap::new();
        for (_, row) in units.iter().flat_map(Unit::stamps) {
            let left = row.moved.as_ref().map(|moved| (moved.key, moved.base));
            for (key, base) in left.into_iter().chain([(row.key, row.base)]) {
                let here = self.ledger.newest(&key);
                *is_unseen.entry(key).or_insert(true) &= ![None, base, Some(row.version)].contains(&here);
            }
        }
        is_unseen.into_iter().filter_map(|(key, is_unseen)| is_unseen.then_some(key)).collect()
    }
}

impl Stored {
    fn carry_out(&mut self, step: Step) -> Outcome {
        match step {
            Step::Begin(_) | Step::AwaitLedger(_) => {}
            Step::Lock(rows) => return Outcome::Locked(rows.iter().map(|row| self.find(row)).collect()),
            Step::Rehearse(rows) => {
                let rehearse = |row: &LockRow| {
                    check(Row::read(row.delivery.transaction.bytes(row.image))).map(|checked| match row.by {
                        LockBy::Reading => Found::Row(self.held(checked)),
                        _ => Found::Yes,
                    })
                };
                return rows
                    .iter()
                    .map(rehearse)
                    .collect::<Result<_, _>>()
                    .map_or_else(|broken| broken, Outcome::Locked);
            }
            Step::ReadPosition => return Outcome::Position(LogPosition::default()),
            Step::ReadRows(rows) => {
                let id = |row: &LockRow| Row::read(row.delivery.transaction.bytes(row.image)).id;
                self.rows_read = rows.iter().map(|asked| self.rows.get(&id(&asked.row)).copied()).collect();
                return Outcome::RowsRead(vec![RowSeen::There; rows.len()]);
            }
            Step::ReadCredits(keys) => {
                return Outcome::Credits(keys.iter().map(|key| self.credits.get(key).cloned()).collect());
            }
            Step::WriteCredits(credits, _) => {
                for (key, credit) in credits {
                    self.credits.remove(&key);
                    self.credits.extend(credit.map(|credit| (key, credit)));
                }
            }
            Step::WriteMark(mark) => {
                // Capture takes it in spite of the row's own event, where it cuts the transaction between the two.
                for carried in &mark.carried {
                    let stored = self.rows.values().find(|row| row.key() == carried.key).copied();
                    assert_eq!(table::written_by(&carried.events), stored, "carried as it is not");
                }
                self.events.extend(table::mark_event(&mark));
                self.kept.mark = Some(mark.unnamed());
            }
            Step::Write(writes) => {
                return writes
                    .iter()
                    .find_map(|write| self.write(write, &writes).err())
                    .unwrap_or(Outcome::Ok);
            }
            Step::RecordConflicts(records) => {
                for record in &records {
                    let local = record.local.and_then(|at| self.rows_read[at as usize]);
                    self.docket.iter_mut().for_each(|docket| docket.record(record, local, &self.kept));
                }
                self.conflicts.extend(records);
            }
            other => panic!("nothing races here: {other:?}"),
        }
        Outcome::Ok
    }

    fn find(&self, wanted: &LockRow) -> Found {
        let values = table::values(wanted.delivery.transaction.bytes(wanted.image));
        let found = match wanted.by {
            LockBy::PrimaryKey => self.rows.get(&values[0]).map(|_| Found::Yes),
            LockBy::Reading => self.rows.get(&values[0]).map(|row| Found::Row(self.held(*row))),
            LockBy::UniqueKey(unique) => self
                .holder(&values, unique)
                .map(|holder| Found::Holder { key: holder.key(), delete_events: Vec::new() }),
        };
        found.unwrap_or(Found::No)
    }

    fn held(&self, row: Row) -> TargetRow {
        let (version, map) = ((*self.table).clone(), TABLE.map.clone());
        let places = (0..version.columns.len()).map(Some).collect();
        let derivations =
            Derivations { expressions: vec![("g".into(), "`n` MOD 5".into())], utc_offsets_s: [0; 2] };
        let table = Arc::new(TargetRowLayout {
            version,
            map,
            flavour: FLAVOUR,
            places,
            converts: false,
            derivations,
        });
        TargetRow { table, image: row.image() }
    }

    /// Whether no other row has one of its unique values.
    pub fn is_free(&self, row: Row) -> bool {
        let keys = 0..self.table.unique_keys.len() as u16;
        keys.filter_map(|unique| self.holder(&row.values(), unique)).all(|holder| holder.id == row.id)
    }

    /// The row that has the same unique value.
    fn holder(&self, values: &[i64], unique: u16) -> Option<Row> {
        let key = || self.table.unique_keys[usize::from(unique)].columns.iter().map(|at| usize::from(*at));
        self.rows.values().find(|other| key().all(|at| other.values()[at] == values[at])).copied()
    }

    fn write(&mut self, write: &RowWrite, step: &[RowWrite]) -> Result<(), Outcome> {
        // The write that it beats may have set a column which only this site has, and loses at the others.
        let is_unseen = self.unseen.remove(&write.key) && write.replaces != Overwritten::Compensated;
        if is_unseen && matches!(write.op, WriteOp::Update { .. }) {
            assert!(
                write.is_to_be_compensated(false, || false),
                "kept values would stay here alone: {write:?}"
            );
        }
        let read = |span| Row::read(write.delivery.transaction.bytes(span));
        let there = |span| self.rows.get(&read(span).id).copied();
        let (before, after) = match write.op {
            WriteOp::Insert { after } if there(after).is_some() => return Err(Outcome::DuplicateKey),
            WriteOp::Insert { after } => (None, Some(read(after))),
            WriteOp::Update { before, after } => {
                (Some(there(before).ok_or(Outcome::MissingRow)?), Some(read(after)))
            }
            WriteOp::Delete { before } => (Some(there(before).ok_or(Outcome::MissingRow)?), None),
            WriteOp::DeleteHolder { image, unique } => {
                let values = table::values(write.delivery.transaction.bytes(image));
                (Some(self.holder(&values, unique).ok_or(Outcome::MissingRow)?), None)
            }
        };
        // A replay checks nothing.
        after.filter(|_| write.delivery.merged).map(check).transpose()?;
        if after.is_some_and(|row| !self.is_free(row)) {
            return Err(Outcome::DuplicateKey);
        }
        let after = after.map(|row| self.kept.written(write, step, row));
        self.put((before, after));
        Ok(())
    }

    fn write_again(&mut self, target: InstanceId) {
        let Some((mark, rows)) = self.kept.answers(target) else { return };
        self.events.extend(table::mark_event(&mark));
        rows.into_iter().for_each(|row| self.put((self.rows.get(&row.id).copied(), Some(row))));
    }

    /// A server logs no change of a row to what it is.
    pub fn put(&mut self, (before, after): Event) {
        if before != after {
            before.map(|row| self.rows.remove(&row.id));
            self.rows.extend(after.map(|row| (row.id, row)));
            self.events.extend(table::event((before, after)));
        }
    }
}

fn check(row: Row) -> Result<Row, Outcome> {
    let stop = || Stop {
        scn: None,
        reason: StopCode::RowRejected.because(format!("{row:?} breaks its CHECK")),
        kind: StopKind::DoesNotFit,
    };
    if row.passes_check() { Ok(row) } else { Err(Outcome::BreaksCheck(vec![row.key()], stop())) }
}
