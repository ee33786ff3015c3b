//! Decides whether DDL on a parent table must wait for earlier changes of the tables whose foreign keys refer
//! to it.

use super::clause::Clause;
use super::statement::{SchemaChange, Verb};

impl SchemaChange {
    /// Whether every row, column and index of its table is certain to stay as it is. Such a statement may run before
    /// earlier changes of the table's children.
    pub fn keeps_rows_and_keys(&self) -> bool {
        let keeps = |clause: &Clause| matches!(clause, Clause::Hint | Clause::Rule | Clause::AddColumn(_));
        matches!(&self.verb, Verb::Alter { clauses, .. } if clauses.iter().all(keeps))
    }
}
