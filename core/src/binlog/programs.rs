//! What a statement writes beyond the tables that it names: through views, by triggers, and in stored routines.
//!
//! Logged as rows, all of that is in the binlog. Logged as a statement, only the server's definitions tell.

use super::classify::{inserted, referenced};
use super::sql::{SqlToken, SqlTokens};
use crate::tables::TableName;

/// A name by which a statement may have a [`StoredProgram`] run.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProgramEntry {
    /// What it writes: a view, or a table that may have triggers.
    Written(TableName),
    /// What it may call; most are keywords, or the server's own functions.
    Called(TableName),
}

/// As the server shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredProgram {
    /// Its query.
    View(String),
    /// Of a trigger, a function or a procedure.
    Body(String),
    /// It is there, and the account may not read it.
    Hidden,
}

impl ProgramEntry {
    pub fn name(&self) -> &TableName {
        let (ProgramEntry::Written(name) | ProgramEntry::Called(name)) = self;
        name
    }
}

impl StoredProgram {
    /// What it writes and calls in its turn, rather too much than too little; `schema` is its own. None: anything.
    pub(super) fn entries(&self, schema: &str) -> Option<Vec<ProgramEntry>> {
        let (StoredProgram::View(text) | StoredProgram::Body(text)) = self else { return None };
        // Servers show texts in it without their escapes.
        if text.matches('\'').count() % 2 == 1 {
            return None;
        }
        let (mut tokens, mut written) = (SqlTokens::new(text), Vec::new());
        while let Some(token) = tokens.next() {
            let is_query = matches!(self, StoredProgram::View(_)) && token.is("FROM");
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
        Some(
            written
                .into_iter()
                .map(ProgramEntry::Written)
                .chain(calls(SqlTokens::new(text), schema))
                .collect(),
        )
    }
}

/// Every name before a parenthesis, or behind `CALL`.
pub(super) fn calls(mut tokens: SqlTokens<'_>, schema: &str) -> Vec<ProgramEntry> {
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
    fn a_program_leads_to_what_it_writes_and_calls_and_not_to_what_it_reads() {
        let shown = |entry: &ProgramEntry| match entry {
            ProgramEntry::Written(name) => name.to_string(),
            ProgramEntry::Called(name) => format!("{name}()"),
        };
        for (program, expected) in [
            (View("select `a` from `s`.`t` join `u` where `s`.`f`(`a`)".into()), Some("s.t d.u s.f()")),
            (
                Body("BEGIN DELETE FROM t; SELECT a, b INTO x, y FROM r FOR UPDATE NOWAIT; END".into()),
                Some("d.t"),
            ),
            (
                Body("INSERT t SELECT 'UPDATE x' FROM r ON DUPLICATE KEY UPDATE a = 1, b = 2".into()),
                Some("d.t"),
            ),
            (
                Body("IF NEW.a THEN UPDATE t, s.u SET a = f(1); CALL s.p; END IF".into()),
                Some("d.t s.u d.f() s.p()"),
            ),
            (Body("BEGIN SET @a = 'it's'; DELETE FROM t; END".into()), None),
            (Hidden, None),
        ] {
            let found = program.entries("d").map(|all| Vec::from_iter(all.iter().map(shown)).join(" "));
            assert_eq!(found.as_deref(), expected, "{program:?}");
        }
    }
}
