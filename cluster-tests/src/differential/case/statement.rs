//! Statements that write rows.

use super::{Case, CasePart, LeftOut};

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
pub struct Given {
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
        on_duplicate: Vec<Given>,
    },
    Update {
        /// `UPDATE` or `UPDATE IGNORE`.
        verb: &'static str,
        table: usize,
        set: Vec<Given>,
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
    pub fn sql(&self, case: &Case, out: &LeftOut, names: &[String]) -> Vec<String> {
        match &self.action {
            Action::Insert { .. } => self.insert(case, out, names).into_iter().collect(),
            Action::Update { verb, table, set, condition } => {
                let set = self.assignments(case, out, *table, set);
                if set.is_empty() || out.contains(&case.tables[*table].part) {
                    return Vec::new();
                }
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
            Action::Savepoint(number) => vec![format!("SAVEPOINT s{number}")],
            Action::RollbackTo(number) => vec![format!("ROLLBACK TO SAVEPOINT s{number}")],
        }
    }

    fn has(&self, case: &Case, out: &LeftOut, table: usize, column: usize) -> bool {
        let table = &case.tables[table];
        !out.contains(&table.part) && table.columns[column].in_phase(self.phase, out)
    }

    fn insert(&self, case: &Case, out: &LeftOut, names: &[String]) -> Option<String> {
        let Action::Insert { verb, table, columns, rows, on_duplicate } = &self.action else { return None };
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
            return None;
        }
        let named: Vec<&str> =
            kept.iter().map(|at| case.tables[*table].columns[columns[*at]].name_in(self.phase)).collect();
        let mut sql =
            format!("{verb} INTO {} ({}) VALUES {}", names[*table], named.join(", "), rows.join(", "));
        let set = self.assignments(case, out, *table, on_duplicate);
        if !set.is_empty() {
            sql.push_str(" ON DUPLICATE KEY UPDATE ");
            sql.push_str(&set);
        }
        Some(sql)
    }

    fn assignments(&self, case: &Case, out: &LeftOut, table: usize, given: &[Given]) -> String {
        let kept = given.iter().filter(|given| self.has(case, out, table, given.column));
        let texts = kept.map(|given| {
            format!("{} = {}", case.tables[table].columns[given.column].name_in(self.phase), given.value)
        });
        texts.collect::<Vec<String>>().join(", ")
    }
}
