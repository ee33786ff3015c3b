//! A mock target that returns scripted outcomes for the applier's steps, and records the steps.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use weft_core::apply::applier::batch::Apply;
use weft_core::apply::applier::step::{
    ConflictRecord, Found, Isolation, LockBy, Outcome, Overwritten, ReadRow, Report, RowSeen, Step, WriteOp,
};
use weft_core::capture::ledger::LedgerView;
use weft_core::capture::mark::Mark;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::Stop;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::filter::verdict::Verdict;

use super::support::{Row, key, unit};

/// Versions by key, the horizon, and the floor of evictions.
pub struct Ledger(pub HashMap<KeyHash, Version>, pub Micros, pub Micros);

impl LedgerView for Ledger {
    fn newest(&self, key: &KeyHash) -> Option<Version> {
        self.0.get(key).copied()
    }

    fn horizon(&self) -> Micros {
        self.1
    }

    fn eviction_floor(&self) -> Micros {
        self.2
    }
}

/// A scripted target: which rows exist, which rows hold unique values, and which steps get a special outcome.
pub struct Script {
    there: BTreeSet<u64>,
    pub holders: HashMap<u64, u64>,
    pub ledger: Ledger,
    /// (name of a step, outcome): given the first time that the step comes.
    pub answers: Vec<(&'static str, Outcome)>,
    /// The floor of the ledger once it is awaited, where that changes: a heartbeat came by.
    pub floor_then: Option<Micros>,
    /// How many positions were read; each is further on.
    positions: u64,
    pub parts: Vec<Arc<Delivery>>,
    pub marks: Vec<Mark>,
    pub writes: Vec<String>,
    /// What each of those writes replaced.
    pub replaced: Vec<Overwritten>,
    pub verdicts: Vec<Verdict>,
    /// For each of those conflicts, whether both sites inserted the row.
    pub both_inserted: Vec<bool>,
    /// Ids of the rows that came in them.
    pub incoming: Vec<Option<u64>>,
    pub last: Option<Step>,
    /// The target's rows equal the before-images of the incoming changes.
    pub alike: bool,
}

impl Script {
    pub fn new(there: &[u64], known: &[(u64, Version)]) -> Script {
        let ledger = known.iter().map(|&(id, version)| (key(id), version)).collect();
        Script {
            there: there.iter().copied().collect(),
            holders: HashMap::new(),
            ledger: Ledger(ledger, Micros::ZERO, Micros::ZERO),
            answers: Vec::new(),
            floor_then: None,
            positions: 0,
            parts: Vec::new(),
            marks: Vec::new(),
            writes: Vec::new(),
            replaced: Vec::new(),
            verdicts: Vec::new(),
            both_inserted: Vec::new(),
            incoming: Vec::new(),
            last: None,
            alike: false,
        }
    }

    pub fn answering(mut self, step: &'static str, outcome: Outcome) -> Script {
        self.answers.push((step, outcome));
        self
    }

    /// Runs the batch to its end; the names of its steps.
    pub fn run(&mut self, mut apply: Apply) -> Vec<&'static str> {
        let mut names = Vec::new();
        let mut step = apply.start();
        loop {
            let name = name_of(&step);
            names.push(name);
            self.note(&step);
            if matches!(step, Step::Done(_) | Step::Retry(_) | Step::Stop(_)) {
                self.last = Some(step);
                return names;
            }
            let scripted = self.answers.iter().position(|(at, _)| *at == name);
            step = match scripted {
                Some(at) => apply.next(self.answers.remove(at).1, &self.ledger),
                None if name == "NeedPart" => apply.part(unit(&self.parts.remove(0), 0)),
                None => {
                    let outcome = self.usual(&step);
                    apply.next(outcome, &self.ledger)
                }
            };
        }
    }

    fn note(&mut self, step: &Step) {
        match step {
            Step::AwaitLedger(_) => self.ledger.2 = self.floor_then.unwrap_or(self.ledger.2),
            Step::WriteMark(mark) => self.marks.push((**mark).clone()),
            Step::Write(writes) => self.writes.extend(writes.iter().map(|write| {
                self.replaced.push(write.replaces);
                let read = |span| {
                    let row = Row::read(write.delivery.transaction.bytes(span));
                    format!("{}={}", row.id, row.value)
                };
                match write.op {
                    WriteOp::Insert { after } => format!("insert {}", read(after)),
                    WriteOp::Update { after, .. } => format!("update {}", read(after)),
                    WriteOp::Delete { before } => format!("delete {}", read(before)),
                    WriteOp::DeleteHolder { image, .. } => format!("delete holder for {}", read(image)),
                }
            })),
            Step::RecordConflicts(records) => {
                self.verdicts.extend(records.iter().map(|record| record.verdict));
                self.both_inserted.extend(records.iter().map(ConflictRecord::both_inserted));
                let row =
                    |record: &ConflictRecord, image| Row::read(record.delivery.transaction.bytes(image)).id;
                self.incoming.extend(records.iter().map(|record| Some(row(record, record.incoming?))));
            }
            _ => {}
        }
    }

    fn usual(&mut self, step: &Step) -> Outcome {
        match step {
            Step::Lock(rows) => Outcome::Locked(
                rows.iter()
                    .map(|want| {
                        let row = Row::read(want.delivery.transaction.bytes(want.image));
                        match want.by {
                            LockBy::PrimaryKey if self.there.contains(&row.id) => Found::Yes,
                            LockBy::PrimaryKey => Found::No,
                            LockBy::Reading => unreachable!("nothing is merged"),
                            LockBy::UniqueKey(_) => self.holders.get(&row.unique).map_or(Found::No, |&id| {
                                Found::Holder { key: key(id), delete_events: Vec::new() }
                            }),
                        }
                    })
                    .collect(),
            ),
            Step::ReadPosition => {
                self.positions += 1;
                Outcome::Position(LogPosition { log_index: 1, log_pos: self.positions })
            }
            Step::ReadRows(rows) => {
                let is_alike = |row: &ReadRow| self.alike && row.before.is_some();
                let seen = |row| if is_alike(row) { RowSeen::AsBefore } else { RowSeen::There };
                Outcome::RowsRead(rows.iter().map(seen).collect())
            }
            _ => Outcome::Ok,
        }
    }

    pub fn report(&self) -> Report {
        match &self.last {
            Some(Step::Done(report)) => report.clone(),
            other => panic!("not done: {other:?}"),
        }
    }

    pub fn stop(&self) -> Stop {
        match &self.last {
            Some(Step::Stop(stop)) => stop.clone(),
            other => panic!("not stopped: {other:?}"),
        }
    }
}

fn name_of(step: &Step) -> &'static str {
    match step {
        Step::Begin(Isolation::ReadCommitted) => "Begin",
        Step::Begin(Isolation::RepeatableRead) => "BeginWithGaps",
        Step::Lock(_) => "Lock",
        Step::ReadPosition => "ReadPosition",
        Step::AwaitLedger(_) => "AwaitLedger",
        Step::ReadRows(_) => "ReadRows",
        Step::ReadCredits(_) | Step::WriteCredits(..) | Step::Rehearse(_) => {
            unreachable!("nothing is merged")
        }
        Step::WriteMark(_) => "WriteMark",
        Step::Savepoint => "Savepoint",
        Step::RollBackToSavepoint => "RollBackToSavepoint",
        Step::Write(_) => "Write",
        Step::DeleteSome(_) => "DeleteSome",
        Step::Cascade(_) => "Cascade",
        Step::RecordConflicts(_) => "RecordConflicts",
        Step::Commit => "Commit",
        Step::NeedPart => "NeedPart",
        Step::RollBack => "RollBack",
        Step::Done(_) => "Done",
        Step::Retry(_) => "Retry",
        Step::Stop(_) => "Stop",
    }
}
