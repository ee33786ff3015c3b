//! Finds the tables that a statement writes indirectly, through views, triggers and stored routines.
//!
//! If the statement is logged as rows, all those writes are in the binlog. If it is logged as a statement,
//! they can only be derived from the server's definitions.

use super::classify::{inserted, referenced};
use super::sql::{SqlToken, SqlTokens};
use crate::common::tables::TableName;

/// A name through which a statement may run a [`StoredProgram`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProgramEntry {
    /// A view, or a table that may have triggers, to which the statement writes.
    Written(TableName),
    /// A routine that the statement may call. Most such names are keywords or built-in functions.
    Called(TableName),
    /// A name that the statement only reads. If it is a view, the view may call functions that write.
    Read(TableName),
}

/// A view, trigger or routine, as the server shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredProgram {
    /// The query of a view.
    View(String),
    /// The body of a trigger, a function or a procedure.
    Body(String),
    /// The program exists, but the account may not read it.
    Hidden,
    /// The account lacks the privilege to list programs of this kind, so there may be one.
    Unlisted,
}

impl ProgramEntry {
    pub fn name(&self) -> &TableName {
        let (ProgramEntry::Written(name) | ProgramEntry::Called(name) | ProgramEntry::Read(name)) = self;
        name
    }
}

impl StoredProgram {
    /// What the program writes, calls and reads when it is reached through `entry`, rather too much than too little.
    /// Returns `None` if that cannot be determined.
    pub(super) fn entries(&self, entry: &ProgramEntry) -> Option<Vec<ProgramEntry>> {
        let schema = &*entry.name().schema;
        let is_written_view = matches!((self, entry), (StoredProgram::View(_), ProgramEntry::Written(_)));
        let (StoredProgram::View(text) | StoredProgram::Body(text)) = self else { return None };
        // Servers show string literals without their escapes, so unbalanced quotes make the text unreadable.
        if text.matches('\'').count() % 2 == 1 {
            return None;
        }
        let (mut tokens, mut written) = (SqlTokens::new(text), Vec::new());
        while let Some(token) = tokens.next() {
            let is_query = is_written_view && token.is("FROM");
            if token.is("KEY") || token.is("FOR") {
                tokens.accept("UPDATE");
            } else if token.is("INSERT") || token.is("REPLACE") {
                written.extend(inserted(&mut tokens.clone(), schema));
            } else if token.is("UPDATE") {
                written.extend(referenced(&mut tokens.clone(), schema, "SET"));
            } else if token.is("DELETE") || is_query {
                written.extend(referenced(&mut tokens.clone(), schema, "WHERE"));
            }
        }
        let written = written.into_iter().map(ProgramEntry::Written);
        Some(written.chain(used(SqlTokens::new(text), schema)).collect())
    }
}

/// What a statement calls and reads.
pub(super) fn used(tokens: SqlTokens<'_>, schema: &str) -> Vec<ProgramEntry> {
    [calls(tokens.clone(), schema), reads(tokens, schema)].concat()
}

/// Whether this is `CREATE TABLE … SELECT`. The binlog has that text only if its session logs statements.
pub fn creates_table_from_query(statement: &str) -> bool {
    let mut tokens = SqlTokens::new(statement);
    let creates = tokens.accept("CREATE");
    tokens.skip_any(&["OR", "REPLACE", "TEMPORARY"]);
    creates && tokens.accept("TABLE") && tokens.any(|token| token.is("SELECT"))
}

/// Every name in the `FROM` clause of a query.
pub(crate) fn reads(mut tokens: SqlTokens<'_>, schema: &str) -> Vec<ProgramEntry> {
    let (mut read, mut has_query) = (Vec::new(), false);
    while let Some(token) = tokens.next() {
        has_query |= token.is("SELECT");
        if has_query && token.is("FROM") {
            read.extend(referenced(&mut tokens.clone(), schema, "WHERE").into_iter().map(ProgramEntry::Read));
        }
    }
    read
}

/// Every name before a parenthesis, or after `CALL`.
fn calls(mut tokens: SqlTokens<'_>, schema: &str) -> Vec<ProgramEntry> {
    let mut called = Vec::new();
    while tokens.peek().is_some() {
        let is_call = tokens.accept("CALL");
        match tokens.table(schema) {
            Some(name) if is_call || tokens.peek() == Some(&SqlToken::Mark('(')) => {
                called.push(ProgramEntry::Called(name));
            }
            Some(_) => {}
            None => drop(tokens.next()),
        }
    }
    called
}

#[cfg(test)]
mod tests {
    use super::StoredProgram::{Body, Hidden, View};
    use super::*;

    #[test]
    fn a_program_leads_to_what_it_writes_calls_and_reads() {
        let shown = |entry: &ProgramEntry| match entry {
            ProgramEntry::Written(name) => name.to_string(),
            ProgramEntry::Called(name) => format!("{name}()"),
            ProgramEntry::Read(name) => format!("<{name}"),
        };
        for (program, expected) in [
            (
                View("select `a` from `s`.`t` join `u` where `s`.`f`(`a`)".into()),
                Some("s.t d.u s.f() <s.t <d.u"),
            ),
            (
                Body("BEGIN DELETE FROM t; SELECT a, b INTO x, y FROM r FOR UPDATE NOWAIT; END".into()),
                Some("d.t <d.r"),
            ),
            (
                Body("INSERT t SELECT 'UPDATE x' FROM r ON DUPLICATE KEY UPDATE a = 1, b = 2".into()),
                Some("d.t <d.r <d.b"),
            ),
            (
                Body("IF NEW.a THEN UPDATE t, s.u SET a = f(1); CALL s.p; END IF".into()),
                Some("d.t s.u d.f() s.p()"),
            ),
            (Body("BEGIN SET @a = 'it's'; DELETE FROM t; END".into()), None),
            (Hidden, None),
        ] {
            let entry = ProgramEntry::Written(TableName::new("d", "x"));
            let found = program.entries(&entry).map(|all| Vec::from_iter(all.iter().map(shown)).join(" "));
            assert_eq!(found.as_deref(), expected, "{program:?}");
        }
    }

    #[test]
    fn only_a_table_that_is_filled_by_a_query_is_created_from_one() {
        assert!(creates_table_from_query("CREATE OR REPLACE TABLE t AS (SELECT f())"));
        assert!(!creates_table_from_query("CREATE TABLE t (`select` INT COMMENT 'SELECT')"));
        assert!(!creates_table_from_query("CREATE VIEW v AS SELECT 1"));
    }
}
