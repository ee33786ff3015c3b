//! A target whose server never cascades by itself, and its sessions.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_core::apply::applier::step::{Found, LockRow, Outcome, RowWrite, Step, WriteOp};
use weft_core::capture::mark::Mark;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::transaction::Span;
use weft_core::transport::cascade::{
    CascadeRow, CascadeRows, CascadeStep, ChildChange, ChildQuery, ChildWrite,
};

use super::database::{ModelChange, ModelDatabase, TABLES, WriteError, place_of, values_of, with_values};

pub struct CascadeTarget {
    pub database: ModelDatabase,
    pub marks: BTreeMap<u16, Mark>,
    /// How many rows its sessions have found for cascades.
    pub cascaded: u64,
    /// The memory of one answer to a query for children.
    page_bytes: usize,
    /// It is a source too, so each row must be named by the mark before it.
    wants_names: bool,
}

#[derive(Default)]
pub struct OpenTransaction {
    now: TransactionState,
    savepoint: Option<TransactionState>,
}

#[derive(Clone, Default)]
struct TransactionState {
    /// What the session sees.
    database: ModelDatabase,
    written: Vec<ModelChange>,
    mark: Option<Mark>,
}

impl CascadeTarget {
    pub fn new(page_bytes: usize, wants_names: bool) -> CascadeTarget {
        CascadeTarget {
            database: ModelDatabase::default(),
            marks: BTreeMap::new(),
            cascaded: 0,
            page_bytes,
            wants_names,
        }
    }

    /// Carries out a step. With a `fault`, a write fails in one of three ways after it has changed rows.
    pub fn run(&mut self, shard: u16, open: &mut OpenTransaction, step: Step, fault: Option<u8>) -> Outcome {
        match step {
            Step::Begin(_) | Step::RollBack => {
                let now = TransactionState { database: self.database.clone(), ..TransactionState::default() };
                *open = OpenTransaction { now, savepoint: None };
            }
            Step::Savepoint => open.savepoint = Some(open.now.clone()),
            Step::RollBackToSavepoint => open.now = open.savepoint.clone().expect("there is a savepoint"),
            Step::WriteMark(mark) => open.now.mark = Some(*mark),
            Step::Lock(rows) => return Outcome::Locked(rows.iter().map(|row| open.now.find(row)).collect()),
            Step::Write(writes) => {
                return self.write(&mut open.now, writes.iter().map(change_of).collect(), fault);
            }
            Step::Cascade(CascadeStep::Write(rows)) => {
                return self.write(&mut open.now, changes_of(&rows), fault);
            }
            Step::Cascade(CascadeStep::Lock(_)) if fault.is_some() => return Outcome::LockTimedOut,
            Step::Cascade(CascadeStep::Lock(query)) => {
                let found = children(&open.now.database, &query, self.page_bytes);
                self.cascaded += found.len() as u64;
                return Outcome::Children(Arc::new(found));
            }
            Step::Cascade(CascadeStep::Admit(_)) => {}
            Step::Commit => {
                for change in &open.now.written {
                    self.database.write(*change).expect("no other shard has changed the row");
                }
                self.marks.insert(shard, open.now.mark.clone().expect("every commit has a mark"));
            }
            other => panic!("a one-way batch needs no {other:?}"),
        }
        Outcome::Ok
    }

    fn write(&self, open: &mut TransactionState, changes: Vec<ModelChange>, fault: Option<u8>) -> Outcome {
        let mark = open.mark.as_ref().expect("a mark comes before all rows");
        let named: Vec<KeyHash> = mark.named.iter().flat_map(|named| named.keys.iter().copied()).collect();
        for change in changes {
            let mut keys = [change.before, change.after]
                .into_iter()
                .flatten()
                .map(|row| TABLES[change.table].key_hash(row));
            assert!(!self.wants_names || keys.all(|key| named.contains(&key)), "{change:?} is not named");
            match open.database.write(change) {
                Ok(()) => open.written.push(change),
                Err(WriteError::DuplicateKey) => return Outcome::DuplicateKey,
                Err(WriteError::MissingRow) => return Outcome::MissingRow,
            }
        }
        match fault {
            None => Outcome::Ok,
            Some(0) => Outcome::DuplicateKey,
            Some(1) => Outcome::LockTimedOut,
            Some(_) => Outcome::Deadlock,
        }
    }
}

/// The answer to a query, in at most so much memory.
pub fn children(database: &ModelDatabase, query: &ChildQuery, page_bytes: usize) -> CascadeRows {
    let ChildQuery { key, change, parents, among, .. } = query;
    let (parent, child) = (&TABLES[place_of(&key.parent)], &TABLES[place_of(&key.child)]);
    let mut found = parents.children(Arc::clone(&child.version), page_bytes);
    for CascadeRow { before, after, cause } in among.iter().map(|index| parents.get(*index)) {
        let values = match change {
            ChildChange::Delete | ChildChange::Keep => None,
            ChildChange::SetNull => Some(vec![None; key.columns.len()]),
            ChildChange::Follow => after.map(|after| values_of(&parent.read(after), &key.parent_columns)),
            ChildChange::MakeRoom => panic!("no table is being copied"),
        };
        for row in database.children(key, &parent.read(before)) {
            let after = values.as_ref().map(|values| child.image(with_values(row, &key.columns, values)));
            if !found.is_full() {
                found.push(CascadeRow { before: &child.image(row), after: after.as_deref(), cause });
            }
        }
    }
    found
}

impl TransactionState {
    fn find(&self, row: &LockRow) -> Found {
        let table = place_of(&row.delivery.tables[usize::from(row.table)].name);
        let wanted = TABLES[table].read(row.delivery.transaction.bytes(row.image));
        if self.database.has(table, &wanted) { Found::Yes } else { Found::No }
    }
}

pub fn change_of(write: &RowWrite) -> ModelChange {
    let table = place_of(&write.delivery.tables[usize::from(write.table)].name);
    let read = |image: Span| Some(TABLES[table].read(write.delivery.transaction.bytes(image)));
    let (before, after) = match write.op {
        WriteOp::Insert { after } => (None, read(after)),
        WriteOp::Update { before, after } => (read(before), read(after)),
        WriteOp::Delete { before } => (read(before), None),
        WriteOp::DeleteHolder { .. } => panic!("no table has a secondary unique key"),
    };
    ModelChange { table, before, after }
}

pub fn changes_of(write: &ChildWrite) -> Vec<ModelChange> {
    let table = place_of(&write.key.child);
    let read = |image: &[u8]| TABLES[table].read(image);
    write
        .rows()
        .map(|row| ModelChange { table, before: Some(read(row.before)), after: row.after.map(read) })
        .collect()
}
