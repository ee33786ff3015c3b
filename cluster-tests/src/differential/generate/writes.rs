//! Generates the random transactions and statements of a differential test case.

use rand::Rng;

use super::CaseRandom;
use super::tables::{CODE, IDS, LARGE};
use crate::differential::case::schema::{Table, VAST};
use crate::differential::case::statement::{Action, CaseStatement, ColumnAssignment};
use crate::differential::case::{CasePart, CaseRows, CaseTopology, Side, Transaction, TransactionEnd};

const STATEMENTS_MAX: usize = 5;
const BULK_ROWS: usize = 60;
const OLD_ROWS_MAX: usize = 12;

/// Draws a transaction of a phase.
pub(super) fn transaction(dice: &mut CaseRandom, tables: &[Table], phase: usize) -> Transaction {
    let part = dice.part();
    let end = match dice.random.random_range(0..100) {
        0..45 => TransactionEnd::Each,
        45..90 => TransactionEnd::Commit,
        _ => TransactionEnd::Rollback,
    };
    let count = dice.up_to(STATEMENTS_MAX);
    let saves = end != TransactionEnd::Each && !tables.iter().any(Table::has_fulltext);
    let mut actions: Vec<Action> = Vec::new();
    for number in 0..count {
        actions.push(action(dice, tables, phase, end));
        if saves && dice.chance(15) {
            actions.push(Action::Savepoint(number as u32));
            actions.push(action(dice, tables, phase, end));
            if dice.chance(70) {
                actions.push(Action::RollbackTo(number as u32));
            }
        }
    }
    let statements =
        actions.into_iter().map(|action| CaseStatement { part: dice.part(), phase, action }).collect();
    Transaction { part, end, statements }
}

/// Draws the rows that the tables have before anything is logged.
pub(super) fn old_rows(
    dice: &mut CaseRandom,
    tables: &[Table],
    whose: CaseRows,
    ways: CaseTopology,
) -> [Vec<CaseStatement>; 3] {
    let are_any = dice.chance(60);
    Side::ALL.map(|side| {
        if !are_any || !ways.sides().contains(&side) || side != Side::Sh && whose != CaseRows::Own {
            return Vec::new();
        }
        let insert = |(table, of)| {
            let (columns, count) = (writable(of, 0), dice.up_to(OLD_ROWS_MAX));
            let rows = rows(dice, of, &columns, 0, count);
            let action =
                Action::Insert { verb: "INSERT IGNORE", table, columns, rows, on_duplicate: Vec::new() };
            CaseStatement { part: dice.part(), phase: 0, action }
        };
        let mut inserts: Vec<CaseStatement> = tables.iter().enumerate().map(insert).collect();
        if whose == CaseRows::Own {
            keep_to_own_rows(&mut inserts, &tables[0], side);
        }
        inserts
    })
}

/// Counts up in some rows of the first table: a count that is lost stays so, where another write would be overwritten.
pub(super) fn count_up(dice: &mut CaseRandom, phase: usize) -> Transaction {
    let set = vec![ColumnAssignment { column: 1, value: "IFNULL(n, 0) + 1".to_owned() }];
    update_some(dice, set, phase)
}

/// Sets one column of the first table, and no other, in some rows.
pub(super) fn set_alone(dice: &mut CaseRandom, of: &Table, column: usize, phase: usize) -> Transaction {
    let set = vec![ColumnAssignment { column, value: value(dice, of, column, phase) }];
    update_some(dice, set, phase)
}

fn update_some(dice: &mut CaseRandom, set: Vec<ColumnAssignment>, phase: usize) -> Transaction {
    let condition = format!("id % 3 = {} ORDER BY id LIMIT 4", dice.random.random_range(0..3));
    let action = Action::Update { verb: "UPDATE", table: 0, set, condition };
    let statements = vec![CaseStatement { part: dice.part(), phase, action }];
    Transaction { part: dice.part(), end: TransactionEnd::Each, statements }
}

/// Adds to `n` in some rows of the first table, whether they are there or not, and sets other columns beside it or alone.
pub(super) fn upserts(dice: &mut CaseRandom, of: &Table, phase: usize) -> Transaction {
    let statement = |dice: &mut CaseRandom| {
        let mut columns = writable(of, phase);
        columns.retain(|column| *column < 2 || dice.chance(40));
        let rows = rows(dice, of, &columns, phase, 1);
        let values = &rows[0].1;
        let mut set: Vec<ColumnAssignment> = (2..columns.len())
            .map(|at| ColumnAssignment { column: columns[at], value: values[at].clone() })
            .collect();
        let action = if dice.chance(25) {
            Action::Update { verb: "UPDATE", table: 0, set, condition: format!("id = {}", values[0]) }
        } else {
            set.push(ColumnAssignment { column: 1, value: format!("n + {}", values[1]) });
            Action::Insert { verb: "INSERT", table: 0, columns, rows, on_duplicate: set }
        };
        CaseStatement { part: dice.part(), phase, action }
    };
    let statements = (0..dice.up_to(3)).map(|_| statement(dice)).collect();
    let end = *dice.one(&[TransactionEnd::Each, TransactionEnd::Commit]);
    Transaction { part: dice.part(), end, statements }
}

/// Has the statements touch only the rows that have the side's number in the first column of the table's primary key.
pub(super) fn keep_to_own_rows<'a>(
    statements: impl IntoIterator<Item = &'a mut CaseStatement>,
    table: &Table,
    side: Side,
) {
    let (owner, number) = (table.primary_key[0], (side as usize).to_string());
    let own = format!("{} = {number} AND ", table.columns[owner].name);
    for statement in statements {
        match &mut statement.action {
            Action::Insert { columns, rows, on_duplicate, .. } => {
                let at = columns.iter().position(|column| *column == owner).expect("an insert gives the key");
                rows.iter_mut().for_each(|(_, values)| values[at].clone_from(&number));
                on_duplicate.retain(|given| given.column != owner);
            }
            Action::Update { set, condition, .. } => {
                set.retain(|given| given.column != owner);
                condition.insert_str(0, &own);
            }
            Action::Delete { condition, .. } => condition.insert_str(0, &own),
            Action::Swap { .. } => unreachable!("a unique value is nobody's own"),
            Action::Ballast | Action::Savepoint(_) | Action::RollbackTo(_) => {}
        }
    }
}

fn action(dice: &mut CaseRandom, tables: &[Table], phase: usize, end: TransactionEnd) -> Action {
    let table = dice.random.random_range(0..tables.len());
    let of = &tables[table];
    match dice.random.random_range(0..100) {
        0..40 => insert(dice, of, table, phase),
        40..75 => update(dice, of, table, phase),
        75..85 => Action::Delete { table, condition: limited(dice) },
        85..93 => swap(dice, of, table, end).unwrap_or_else(|| insert(dice, of, table, phase)),
        93..97 => move_ids(dice, table),
        _ => bulk(dice, of, table, phase),
    }
}

/// Columns that a statement of the phase may give values to.
fn writable(table: &Table, phase: usize) -> Vec<usize> {
    let writable = |at: &usize| {
        let column = &table.columns[*at];
        column.phases.contains(&phase) && !column.is_generated()
    };
    (0..table.columns.len()).filter(writable).collect()
}

fn value(dice: &mut CaseRandom, table: &Table, column: usize, phase: usize) -> String {
    let of = &table.columns[column];
    let nullable = !of.definition.contains("NOT NULL") && of.name != VAST;
    if nullable && dice.chance(12) { "NULL".to_owned() } else { dice.one(of.values_in(phase)).clone() }
}

fn rows(
    dice: &mut CaseRandom,
    table: &Table,
    columns: &[usize],
    phase: usize,
    count: usize,
) -> Vec<(CasePart, Vec<String>)> {
    (0..count)
        .map(|_| {
            let values = columns.iter().map(|column| value(dice, table, *column, phase)).collect();
            (dice.part(), values)
        })
        .collect()
}

fn insert(dice: &mut CaseRandom, of: &Table, table: usize, phase: usize) -> Action {
    let all = writable(of, phase);
    let needed = |column: &usize| *column < 2 || of.primary_key.contains(column);
    let columns: Vec<usize> =
        all.iter().copied().filter(|column| needed(column) || dice.chance(85)).collect();
    let count = dice.up_to(4);
    let rows = rows(dice, of, &columns, phase, count);
    let (verb, on_duplicate) = match dice.random.random_range(0..100) {
        0..45 => ("INSERT", Vec::new()),
        45..60 => ("INSERT IGNORE", Vec::new()),
        60..80 => ("REPLACE", Vec::new()),
        _ => ("INSERT", set(dice, of, &all, phase)),
    };
    Action::Insert { verb, table, columns, rows, on_duplicate }
}

/// As a load of a file does it: many rows at once, at ids that others write less.
fn bulk(dice: &mut CaseRandom, of: &Table, table: usize, phase: usize) -> Action {
    let mut columns = writable(of, phase);
    columns.retain(|column| ![LARGE, VAST].contains(&of.columns[*column].name.as_str()));
    let mut rows = rows(dice, of, &columns, phase, BULK_ROWS);
    let from = 100 * (1 + dice.random.random_range(0..3));
    for (at, (_, values)) in rows.iter_mut().enumerate() {
        values[0] = (from + at).to_string();
    }
    let verb = *dice.one(&["REPLACE", "INSERT IGNORE"]);
    Action::Insert { verb, table, columns, rows, on_duplicate: Vec::new() }
}

/// Assignments to some of these columns.
fn set(dice: &mut CaseRandom, of: &Table, columns: &[usize], phase: usize) -> Vec<ColumnAssignment> {
    let count = dice.up_to(3);
    let mut set: Vec<ColumnAssignment> = Vec::new();
    for _ in 0..count {
        let column = *dice.one(columns);
        if set.iter().all(|given| given.column != column) {
            let value = match column {
                1 if dice.chance(60) => "n + 1".to_owned(),
                _ => value(dice, of, column, phase),
            };
            set.push(ColumnAssignment { column, value });
        }
    }
    set
}

fn update(dice: &mut CaseRandom, of: &Table, table: usize, phase: usize) -> Action {
    let columns: Vec<usize> = writable(of, phase)
        .into_iter()
        .filter(|column| dice.chance(30) || !of.primary_key.contains(column))
        .collect();
    // At least `n`, where no key has it.
    let columns = if columns.is_empty() { vec![1] } else { columns };
    let set = set(dice, of, &columns, phase);
    let verb = if dice.chance(33) { "UPDATE IGNORE" } else { "UPDATE" };
    Action::Update { verb, table, set, condition: limited(dice) }
}

/// Ids go up or down by one, each making place for the next.
fn move_ids(dice: &mut CaseRandom, table: usize) -> Action {
    let (value, order) = *dice.one(&[("id + 1", "DESC"), ("id - 1", "ASC"), ("id + 40", "ASC")]);
    let condition = format!("{} ORDER BY id {order}", condition(dice));
    let set = vec![ColumnAssignment { column: 0, value: value.to_owned() }];
    Action::Update { verb: "UPDATE", table, set, condition }
}

fn swap(dice: &mut CaseRandom, of: &Table, table: usize, end: TransactionEnd) -> Option<Action> {
    let column = of.columns.iter().position(|column| column.name == CODE)?;
    let (a, b) = (dice.random.random_range(0..IDS), dice.random.random_range(0..IDS));
    (end != TransactionEnd::Each && a != b && !of.has_fulltext()).then_some(Action::Swap {
        table,
        column,
        ids: (a, b),
    })
}

fn condition(dice: &mut CaseRandom) -> String {
    let id = dice.random.random_range(0..IDS);
    match dice.random.random_range(0..100) {
        0..60 => format!("id = {id}"),
        60..80 => format!("id BETWEEN {id} AND {}", id + 4),
        80..90 => format!("id % 3 = {}", id % 3),
        _ => format!("n = {}", id % 5),
    }
}

/// Some rows are to be the first of those that it finds.
fn limited(dice: &mut CaseRandom) -> String {
    let condition = condition(dice);
    if dice.chance(75) {
        return condition;
    }
    let order = *dice.one(&["n, id DESC", "id", "id DESC"]);
    format!("{condition} ORDER BY {order} LIMIT {}", dice.up_to(3))
}
