//! The inserts, updates, deletes and savepoints of a differential test case, and their rendering as SQL.

use super::{Case, CasePart, RemovedParts};

/// Makes the table of [`Action::Ballast`], with a row for each server.
pub const BALLAST: &str = "CREATE TABLE ballast (server INT PRIMARY KEY, turn INT, pad LONGBLOB); \
                           INSERT INTO ballast SELECT id, 0, REPEAT('x', 1100000) FROM (SELECT 11 id UNION SELECT 12 UNION SELECT 13) ids";

/// A statement of a case.
#[derive(Debug, Clone)]
pub struct CaseStatement {
    pub part: CasePart,
    /// The phase it is written in, which says which columns there are.
    pub phase: usize,
    pub action: Action,
}

/// A value for a column.
#[derive(Debug, Clone)]
pub struct ColumnAssignment {
    pub column: usize,
    pub value: String,
}

/// What a statement does. Conditions are about `id` and `n`.
#[derive(Debug, Clone)]
pub enum Action {
    Insert {
        /// `INSERT`, `INSERT IGNORE` or `REPLACE`.
        verb: &'static str,
        table: usize,
        columns: Vec<usize>,
        rows: Vec<(CasePart, Vec<String>)>,
        /// What is set where a row with its key is there.
        on_duplicate: Vec<ColumnAssignment>,
    },
    Update {
        /// `UPDATE` or `UPDATE IGNORE`.
        verb: &'static str,
        table: usize,
        set: Vec<ColumnAssignment>,
        /// With `ORDER BY` and `LIMIT`, if any.
        condition: String,
    },
    Delete {
        table: usize,
        condition: String,
    },
    /// Two rows change their values of a column, within a transaction.
    Swap {
        table: usize,
        column: usize,
        ids: (i32, i32),
    },
    /// Logs more than one part of a large transaction holds, so that the following statements are in the next
    /// part.
    Ballast,
    Savepoint(u32),
    RollbackTo(u32),
}

impl CaseStatement {
    /// The rows of an insert.
    pub fn rows(&self) -> impl Iterator<Item = &(CasePart, Vec<String>)> {
        let rows = match &self.action {
            Action::Insert { rows, .. } => rows.as_slice(),
            _ => &[],
        };
        rows.iter()
    }

    /// As SQL; nothing if all that it writes is left out.
    pub fn sql(&self, case: &Case, out: &RemovedParts, names: &[String]) -> Vec<String> {
        match &self.action {
            Action::Insert { .. } => self.inserts(case, out, names),
            Action::Update { verb, table, set, condition } => {
                let set = self.assignments(case, out, *table, set);
                if set.is_empty() || out.contains(&case.tables[*table].part) {
                    return Vec::new();
                }
                let condition = match condition.split(" LIMIT ").next() {
                    Some(all) if case.tables[*table].has_fulltext() => &format!("{all} LIMIT 1"),
                    _ => condition,
                };
                vec![format!("{verb} {} SET {set} WHERE {condition}", names[*table])]
            }
            Action::Delete { table, condition } => {
                if out.contains(&case.tables[*table].part) {
                    return Vec::new();
                }
                vec![format!("DELETE FROM {} WHERE {condition}", names[*table])]
            }
            Action::Swap { table, column, ids: (a, b) } => {
                if !self.has(case, out, *table, *column) {
                    return Vec::new();
                }
                let (table, column) = (&names[*table], &case.tables[*table].columns[*column].name);
                vec![
                    format!("SET @a = (SELECT {column} FROM {table} WHERE id = {a} LIMIT 1)"),
                    format!("SET @b = (SELECT {column} FROM {table} WHERE id = {b} LIMIT 1)"),
                    format!("UPDATE {table} SET {column} = NULL WHERE id = {a}"),
                    format!("UPDATE {table} SET {column} = @a WHERE id = {b}"),
                    format!("UPDATE {table} SET {column} = @b WHERE id = {a}"),
                ]
            }
            Action::Ballast => {
                vec!["UPDATE ballast SET turn = turn + 1 WHERE server = @@server_id".to_owned()]
            }
            Action::Savepoint(number) => vec![format!("SAVEPOINT s{number}")],
            Action::RollbackTo(number) => vec![format!("ROLLBACK TO SAVEPOINT s{number}")],
        }
    }

    fn has(&self, case: &Case, out: &RemovedParts, table: usize, column: usize) -> bool {
        let table = &case.tables[table];
        !out.contains(&table.part) && table.columns[column].in_phase(self.phase, out)
    }

    fn inserts(&self, case: &Case, out: &RemovedParts, names: &[String]) -> Vec<String> {
        let Action::Insert { verb, table, columns, rows, on_duplicate } = &self.action else {
            return Vec::new();
        };
        let kept: Vec<usize> =
            (0..columns.len()).filter(|at| self.has(case, out, *table, columns[*at])).collect();
        let rows: Vec<String> = rows
            .iter()
            .filter(|(part, _)| !out.contains(part))
            .map(|(_, values)| {
                let values: Vec<&str> = kept.iter().map(|at| values[*at].as_str()).collect();
                format!("({})", values.join(", "))
            })
            .collect();
        if kept.is_empty() || rows.is_empty() {
            return Vec::new();
        }
        let named: Vec<&str> =
            kept.iter().map(|at| case.tables[*table].columns[columns[*at]].name_in(self.phase)).collect();
        let has_fulltext = case.tables[*table].has_fulltext();
        let verb = if has_fulltext && *verb == "REPLACE" { "INSERT IGNORE" } else { verb };
        let head = format!("{verb} INTO {} ({}) VALUES", names[*table], named.join(", "));
        let set = self.assignments(case, out, *table, on_duplicate);
        let tail = if set.is_empty() { set } else { format!(" ON DUPLICATE KEY UPDATE {set}") };
        let together = if has_fulltext { 1 } else { rows.len() };
        rows.chunks(together).map(|rows| format!("{head} {}{tail}", rows.join(", "))).collect()
    }

    fn assignments(
        &self,
        case: &Case,
        out: &RemovedParts,
        table: usize,
        given: &[ColumnAssignment],
    ) -> String {
        let of = &case.tables[table];
        let is_fixed = |column| of.has_fulltext() && of.primary_key.contains(&column);
        let kept =
            given.iter().filter(|given| self.has(case, out, table, given.column) && !is_fixed(given.column));
        let texts =
            kept.map(|given| format!("{} = {}", of.columns[given.column].name_in(self.phase), given.value));
        texts.collect::<Vec<String>>().join(", ")
    }
}
