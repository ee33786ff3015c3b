//! The state of one table at both the source and the target of a copy, and what prevents copying it.

use super::job::InspectedTable;
use crate::capture::quoting::sql_line;
use crate::common::tables::{TableName, quote};

pub struct TablePair {
    pub table: TableName,
    /// Its name at the target.
    pub into: TableName,
    pub source: InspectedTable,
    pub target: Option<InspectedTable>,
    /// Creates the table at the target. It is None if the definition cannot be read.
    pub statement: Option<String>,
    /// Why an operator must create the table. It is None if Weft may run the statement.
    pub by_hand: Option<&'static str>,
}

impl TablePair {
    /// Whether the table has neither a key nor rows at the source.
    pub fn is_keyless_and_empty(&self) -> bool {
        self.source.is_keyless && self.source.rows == 0
    }

    /// Also true if the target has no such table.
    pub fn is_target_empty(&self) -> bool {
        self.target.as_ref().is_none_or(|target| target.rows == 0)
    }

    /// What an operator must fix before the table can be copied to the instance `to`.
    pub fn obstacle(&self, to: &str) -> Option<String> {
        let by_hand = |why| {
            let Some(statement) = self.statement.as_deref().map(sql_line) else {
                return format!("{why}; create the table at {to} yourself");
            };
            // The statement must work on an empty server, and before the parent tables exist.
            let statement = match self.source.definition.contains(" REFERENCES ") {
                true => format!("SET foreign_key_checks = 0; {statement}; SET foreign_key_checks = 1"),
                false => statement,
            };
            let schema = sql_line(&format!("CREATE DATABASE IF NOT EXISTS {}", quote(&self.into.schema)));
            format!("{why}; create the table at {to}, like this: {schema}; {statement}")
        };
        self.source.obstacle.clone().or_else(|| match &self.target {
            Some(target) => target.obstacle.clone(),
            None => self.by_hand.map(by_hand),
        })
    }
}

#[cfg(test)]
impl TablePair {
    /// The table `s.t` with this many rows at the source, and at the target if it exists there.
    pub(super) fn with_rows(source: u64, target: Option<u64>) -> TablePair {
        let inspected = |rows: u64| InspectedTable { rows, ..InspectedTable::default() };
        TablePair {
            table: TableName::new("s", "t"),
            into: TableName::new("s", "t"),
            source: inspected(source),
            target: target.map(inspected),
            statement: Some("CREATE TABLE t (a INT)".to_owned()),
            by_hand: None,
        }
    }
}
