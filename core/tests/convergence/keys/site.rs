//! One site with a [`TextTable`] in memory. The engine that applies, the marks, the stamps and the ledger are real.

use std::rc::Rc;

use bytes::Bytes;
use weft_core::apply::applier::batch::{Apply, ApplyConfig, Batcher, MarkBase, row_events};
use weft_core::apply::applier::merge::Merging;
use weft_core::apply::applier::step::{Found, LockBy, LockRow, Outcome, RowSeen, RowWrite, Step, WriteOp};
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::capture::key::rivals::rival_parts;
use weft_core::capture::ledger::Ledger;
use weft_core::capture::stamp::{self, Resolved, Scanned, Scanner};
use weft_core::common::catalog::CatalogId;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::Stop;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Span, Transaction, TransactionHeader};
use weft_core::common::version::Version;
use weft_core::transport::channel::runs::ShardRuns;
use weft_core::transport::delivery::Unit;
use weft_core::transport::filter::decide::ConflictRule;

use super::table::{TextRow, TextTable};
use crate::mesh::site::WINDOW_US;
use crate::mesh::table::{FORMAT, mark_event};

pub struct TextSite {
    pub id: InstanceId,
    rule: ConflictRule,
    pub stored: TextRows,
    ledger: Ledger,
    scanner: Scanner,
    pub frames: Vec<Transaction>,
    /// How many batches had to be applied one transaction at a time.
    pub splits: usize,
}

/// What a rollback takes back.
#[derive(Clone)]
pub struct TextRows {
    table: Rc<TextTable>,
    pub rows: Vec<TextRow>,
    /// Of the open transaction.
    events: Vec<u8>,
}

impl TextSite {
    pub fn new(id: InstanceId, rule: ConflictRule, table: Rc<TextTable>, now: Micros) -> TextSite {
        let mut ledger = Ledger::default();
        ledger.set_window(WINDOW_US);
        ledger.note_heartbeat(now);
        let stored = TextRows { table, rows: Vec::new(), events: Vec::new() };
        TextSite { id, rule, stored, ledger, scanner: Scanner::new("site"), frames: Vec::new(), splits: 0 }
    }

    /// Commits what was written, and captures it. Returns the version of its local rows.
    pub fn commit(&mut self, commit_time: Micros) -> Version {
        let events = Bytes::from(std::mem::take(&mut self.stored.events));
        let version = self.stored.table.version.clone();
        let mut resolve = |_: &TableMap<'_>| Resolved::Wanted(CatalogId(1), version.clone());
        let Scanned { mut rows, raw, marks, .. } =
            self.scanner.scan(&events, &FORMAT, 0, &mut resolve).expect("sound events");
        let stamped = stamp::stamp(&mut rows, &marks, &mut self.ledger, self.id, commit_time);
        let (scn, body) = (Scn::of_transaction(1, 1, self.frames.len() as u64 + 1), Body::Rows(rows));
        let header =
            TransactionHeader { scn, server_id: 1, gtid: None, commit_time, format: CatalogId(0), body };
        self.frames.push(Transaction { header, raw });
        Version::new(stamped.time, self.id)
    }

    /// Applies a batch, or the parts of one large transaction, as a shard does.
    pub fn apply(&mut self, source: InstanceId, units: Vec<Unit>, now: Micros) {
        match self.run(source, units.clone(), now) {
            Ok(()) => {}
            Err(Stop { scn: None, .. }) if units.len() > 1 => {
                self.splits += 1;
                units.into_iter().for_each(|unit| self.apply(source, vec![unit], now));
            }
            Err(stop) => panic!("stopped: {}", stop.reason),
        }
    }

    fn run(&mut self, source: InstanceId, mut units: Vec<Unit>, now: Micros) -> Result<(), Stop> {
        let is_two_way = self.rule != ConflictRule::None;
        let config = ApplyConfig {
            rule: self.rule,
            names_versions: is_two_way,
            source,
            target: self.id,
            passes_on: is_two_way,
            began_with_different_rows: false,
            decides: false,
            merging: Merging::No,
            row_events,
        };
        let base =
            MarkBase { watermark: Scn::ZERO, watermark_time: Micros::ZERO, runs: ShardRuns::default() };
        let mut parts = units.split_off(if units[0].part().is_some() { 1 } else { units.len() }).into_iter();
        let mut apply = Apply::new(Batcher::new(config).batch(units), base);
        let (mut step, began, mut saved) = (apply.start(), self.stored.clone(), None);
        loop {
            let outcome = match step {
                Step::Done(_) => return Ok(()),
                Step::Stop(stop) => return Err(stop),
                Step::Commit => {
                    self.commit(now);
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
                    self.stored = saved.clone().expect("a savepoint was set");
                    Outcome::Ok
                }
                Step::NeedPart => {
                    step = apply.part(parts.next().expect("it was not the last"));
                    continue;
                }
                step => self.stored.carry_out(step),
            };
            step = apply.next(outcome, &self.ledger);
        }
    }
}

impl TextRows {
    /// Replaces the row at this place, or adds one. False: a key refuses it.
    pub fn put(&mut self, at: Option<usize>, after: Option<TextRow>) -> bool {
        let mut others = self.rows.iter().enumerate().filter(|(other, _)| Some(*other) != at);
        if after.as_ref().is_some_and(|after| others.any(|(_, other)| self.table.clash(after, other))) {
            return false;
        }
        let before = at.map(|at| self.rows.remove(at));
        // A server logs no update that changes nothing.
        if before != after {
            self.events.extend(self.table.event(before.as_ref(), after.as_ref()));
        }
        self.rows.extend(after);
        self.rows.sort();
        true
    }

    fn carry_out(&mut self, step: Step) -> Outcome {
        match step {
            Step::Begin(_) | Step::AwaitLedger(_) | Step::RecordConflicts(_) => Outcome::Ok,
            Step::Lock(rows) => Outcome::Locked(rows.iter().map(|row| self.find(row)).collect()),
            Step::ReadPosition => Outcome::Position(LogPosition::default()),
            Step::ReadRows(rows) => Outcome::RowsRead(vec![RowSeen::There; rows.len()]),
            Step::WriteMark(mark) => {
                self.events.extend(mark_event(&mark));
                Outcome::Ok
            }
            Step::Write(writes) => {
                writes.iter().find_map(|write| self.write(write).err()).unwrap_or(Outcome::Ok)
            }
            other => panic!("nothing races here: {other:?}"),
        }
    }

    fn find(&self, wanted: &LockRow) -> Found {
        let row = self.table.read(wanted.delivery.transaction.bytes(wanted.image));
        let identity = self.table.identity(&row);
        match wanted.by {
            LockBy::UniqueKey(unique) => self.holder(&row, unique).map_or(Found::No, |at| Found::Holder {
                key: self.table.key(&self.rows[at]),
                delete_events: Vec::new(),
            }),
            _ if self.rows.iter().any(|other| self.table.identity(other) == identity) => Found::Yes,
            _ => Found::No,
        }
    }

    fn holder(&self, row: &TextRow, unique: u16) -> Option<usize> {
        let parts = rival_parts(&self.table.version, unique, &self.table.version).expect("both have the key");
        self.rows.iter().position(|other| parts.iter().all(|part| row.equals(other, *part)))
    }

    /// Like a row event, a write takes whichever row the primary key's index finds.
    fn write(&mut self, write: &RowWrite) -> Result<(), Outcome> {
        let read = |image: Span| self.table.read(write.delivery.transaction.bytes(image));
        let by_index = |image: Span| {
            let row = read(image);
            self.rows.iter().position(|other| self.table.is_equal_in(0, &row, other))
        };
        let (found, after) = match write.op {
            WriteOp::Insert { after } => (None, Some(read(after))),
            WriteOp::Update { before, after } => (Some(by_index(before)), Some(read(after))),
            WriteOp::Delete { before } => (Some(by_index(before)), None),
            WriteOp::DeleteHolder { image, unique } => (Some(self.holder(&read(image), unique)), None),
        };
        if found == Some(None) {
            return Err(Outcome::MissingRow);
        }
        if self.put(found.flatten(), after) { Ok(()) } else { Err(Outcome::DuplicateKey) }
    }
}
