//! Classifies the statement in a query event: transaction control, a write that was logged as a statement, or
//! DDL. It also finds the tables that the statement names, and whether it can delete rows.
//!
//! Only keywords and names are recognised, and nothing is parsed in full. An unrecognised statement is
//! recorded as ordinary DDL, and stops nothing.

use super::query::Query;
use super::sql::{SqlToken, SqlTokens};
use super::statement_text::UNREADABLE;
use super::xa::XaStatement;
use crate::common::tables::TableName;
use crate::common::transaction::{Ddl, DdlKind};

/// A table name that stands for all tables of its schema (DROP DATABASE).
pub const ALL_TABLES: &str = "*";

/// A statement of the binlog.
#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    RollbackTo(String),
    ReleaseSavepoint,
    /// A statement on an XA transaction. It is `None` if the statement is not understood.
    Xa(Option<XaStatement>),
    /// A write that was logged as a statement. Its tables may include some that it only reads, and are empty
    /// if they were not recognised.
    DataChange(Ddl),
    Ddl(Ddl),
}

/// Classifies a statement. `schema` is the session's default schema.
pub fn classify(schema: &str, statement: &str) -> Statement {
    by_tokens(schema, statement, SqlTokens::new(statement))
}

/// Like [`classify`], but uses the session's settings, which determine where strings and comments end.
pub(super) fn classify_logged(query: &Query<'_>) -> Statement {
    by_tokens(&query.schema, &query.statement, SqlTokens::of_session(&query.statement, &query.settings))
}

fn by_tokens(schema: &str, statement: &str, mut tokens: SqlTokens<'_>) -> Statement {
    skip_prefixes(&mut tokens);
    let Some(SqlToken::Word(verb)) = tokens.next() else { return ddl(schema, statement, None) };
    let data_change =
        |tables| Statement::DataChange(recorded(schema, statement, DdlKind::Destructive, tables));
    match verb.to_ascii_uppercase().as_str() {
        "BEGIN" => Statement::Begin,
        "START" if tokens.accept("TRANSACTION") => Statement::Begin,
        "COMMIT" => Statement::Commit,
        "ROLLBACK" => rollback(&mut tokens),
        "SAVEPOINT" => Statement::Savepoint(tokens.name().unwrap_or_default()),
        "RELEASE" => Statement::ReleaseSavepoint,
        "XA" => Statement::Xa(XaStatement::parse(statement)),
        "INSERT" | "REPLACE" => data_change(inserted(&mut tokens, schema)),
        "UPDATE" => data_change(referenced(&mut tokens, schema, "SET")),
        "DELETE" => data_change(referenced(&mut tokens, schema, "WHERE")),
        "WITH" => data_change(tables_after_with(&mut tokens, schema)),
        "LOAD" if !tokens.accept("INDEX") => data_change(loaded(&mut tokens, schema)),
        // A call of a function with side effects is logged like this, and may change any table.
        "SELECT" | "CALL" => data_change(Vec::new()),
        "TRUNCATE" => ddl(schema, statement, truncate(&mut tokens, schema)),
        "DROP" => ddl(schema, statement, drop(&mut tokens, schema)),
        "RENAME" => ddl(schema, statement, rename(&mut tokens, schema)),
        "ALTER" => ddl(schema, statement, alter(&mut tokens, schema)),
        "CREATE" => ddl(schema, statement, create(&mut tokens, schema)),
        _ => ddl(schema, statement, None),
    }
}

type Recognised = Option<(DdlKind, Vec<TableName>)>;

fn ddl(schema: &str, statement: &str, recognised: Recognised) -> Statement {
    let (kind, tables) = recognised.unwrap_or((DdlKind::Other, Vec::new()));
    Statement::Ddl(recorded(schema, statement, kind, tables))
}

/// A name that cannot be read may be that of any table.
fn recorded(schema: &str, statement: &str, kind: DdlKind, mut tables: Vec<TableName>) -> Ddl {
    if tables.iter().any(|name| name.schema.contains(UNREADABLE) || name.table.contains(UNREADABLE)) {
        tables.clear();
    }
    Ddl { kind, schema: schema.to_owned(), statement: statement.to_owned(), tables }
}

/// Skips `SET STATEMENT variable = value, … FOR` and `ANALYZE [FORMAT = JSON]`. MariaDB runs and logs the
/// statement that follows them.
fn skip_prefixes(tokens: &mut SqlTokens<'_>) {
    while tokens.accept("SET") {
        let has_statement = tokens.accept("STATEMENT");
        while let Some(token) = tokens.next().filter(|token| !(has_statement && token.is("FOR"))) {
            if token == SqlToken::Mark('(') {
                tokens.skip_group();
            }
        }
    }
    if tokens.accept("ANALYZE") && tokens.accept("FORMAT") {
        tokens.nth(1);
    }
}

fn rollback(tokens: &mut SqlTokens<'_>) -> Statement {
    tokens.accept("WORK");
    if !tokens.accept("TO") {
        return Statement::Rollback;
    }
    tokens.accept("SAVEPOINT");
    Statement::RollbackTo(tokens.name().unwrap_or_default())
}

pub(super) fn inserted(tokens: &mut SqlTokens<'_>, schema: &str) -> Vec<TableName> {
    tokens.skip_any(&["LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "IGNORE", "INTO"]);
    tokens.table(schema).into_iter().collect()
}

fn loaded(tokens: &mut SqlTokens<'_>, schema: &str) -> Vec<TableName> {
    let into = tokens.find(|token| token.is("INTO")).is_some() && tokens.accept("TABLE");
    into.then(|| tokens.table(schema)).flatten().into_iter().collect()
}

/// The tables of an UPDATE or DELETE, which may join several, up to the keyword `end`.
pub(super) fn referenced(tokens: &mut SqlTokens<'_>, schema: &str, end: &str) -> Vec<TableName> {
    const BEFORE_A_TABLE: [&str; 6] = ["LOW_PRIORITY", "QUICK", "IGNORE", "FROM", "JOIN", "STRAIGHT_JOIN"];
    let mut tables = Vec::new();
    let mut comes_next = true;
    while tokens.peek().is_some_and(|token| !token.is(end) && *token != SqlToken::Mark(';')) {
        if tokens.accept_mark('(') {
            // Tables may be in parentheses; a query in them only reads its own.
            let is_query = tokens.peek().is_some_and(|token| token.is("SELECT") || token.is("WITH"));
            if !comes_next || is_query {
                tokens.skip_group();
                comes_next = false;
            }
        } else if tokens.accept_mark(',') || BEFORE_A_TABLE.iter().any(|word| tokens.accept(word)) {
            comes_next = true;
        } else if tokens.accept_mark('{') {
            // ODBC's `{ OJ tables }`.
            tokens.next();
        } else if tokens.accept("USING") {
            // Columns in parentheses, or what DELETE joins.
            comes_next = tokens.peek() != Some(&SqlToken::Mark('('));
        } else if std::mem::take(&mut comes_next) {
            tables.extend(tokens.table(schema));
        } else {
            tokens.next();
        }
    }
    tables
}

/// The tables of the statement that follows `WITH name AS (…), …`.
fn tables_after_with(tokens: &mut SqlTokens<'_>, schema: &str) -> Vec<TableName> {
    loop {
        if tokens.accept_mark('(') {
            tokens.skip_group();
        } else if tokens.accept("UPDATE") {
            return referenced(tokens, schema, "SET");
        } else if tokens.accept("DELETE") {
            return referenced(tokens, schema, "WHERE");
        } else if tokens.next().is_none() {
            return Vec::new();
        }
    }
}

fn if_exists(tokens: &mut SqlTokens<'_>) {
    if tokens.accept("IF") {
        tokens.skip_any(&["NOT", "EXISTS"]);
    }
}

fn truncate(tokens: &mut SqlTokens<'_>, schema: &str) -> Recognised {
    tokens.accept("TABLE");
    Some((DdlKind::Destructive, Vec::from_iter(tokens.table(schema))))
}

fn drop_database(tokens: &mut SqlTokens<'_>) -> Recognised {
    if_exists(tokens);
    Some((DdlKind::Destructive, vec![TableName::new(tokens.name()?, ALL_TABLES)]))
}

fn drop(tokens: &mut SqlTokens<'_>, schema: &str) -> Recognised {
    if tokens.accept("DATABASE") || tokens.accept("SCHEMA") {
        return drop_database(tokens);
    }
    if tokens.accept("INDEX") {
        return indexed(tokens, schema);
    }
    let temporary = tokens.accept("TEMPORARY");
    if !tokens.accept("TABLE") && !tokens.accept("TABLES") {
        return None;
    }
    if_exists(tokens);
    if temporary {
        return None;
    }
    let mut tables = vec![tokens.table(schema)?];
    while tokens.accept_mark(',') {
        tables.extend(tokens.table(schema));
    }
    Some((DdlKind::Destructive, tables))
}

fn rename(tokens: &mut SqlTokens<'_>, schema: &str) -> Recognised {
    if !tokens.accept("TABLE") && !tokens.accept("TABLES") {
        return None;
    }
    if_exists(tokens);
    let mut tables = Vec::new();
    loop {
        tables.push(tokens.table(schema)?);
        while tokens.peek().is_some_and(|token| !token.is("TO")) {
            tokens.next();
        }
        if tokens.accept("TO") {
            tables.extend(tokens.table(schema));
        }
        if !tokens.accept_mark(',') {
            return Some((DdlKind::Destructive, tables));
        }
    }
}

fn create(tokens: &mut SqlTokens<'_>, schema: &str) -> Recognised {
    let replaces = tokens.accept("OR") && tokens.accept("REPLACE");
    if tokens.accept("DATABASE") || tokens.accept("SCHEMA") {
        let kind = if replaces { DdlKind::Destructive } else { DdlKind::Other };
        return drop_database(tokens).map(|(_, all)| (kind, all));
    }
    tokens.skip_any(&["UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR"]);
    if tokens.accept("INDEX") {
        return indexed(tokens, schema);
    }
    let temporary = tokens.accept("TEMPORARY");
    // Sequences share their names with tables, and MariaDB replaces a table with one.
    if replaces && !temporary && tokens.accept("SEQUENCE") {
        return Some((DdlKind::Destructive, vec![tokens.table(schema)?]));
    }
    if temporary || !tokens.accept("TABLE") {
        return None;
    }
    if_exists(tokens);
    let table = tokens.table(schema)?;
    // If the text has a query, the new table's rows are not in the binlog. With row events, the statement is
    // logged without it.
    let kind = if replaces || selects(tokens) { DdlKind::Destructive } else { DdlKind::Other };
    Some((kind, vec![table]))
}

/// The table of a `CREATE INDEX` or `DROP INDEX`.
fn indexed(tokens: &mut SqlTokens<'_>, schema: &str) -> Recognised {
    Some((DdlKind::Other, vec![table_after(tokens, "ON", schema)?]))
}

/// Without a name, the statement applies to the session's default schema.
fn alter_database(tokens: &mut SqlTokens<'_>, schema: &str) -> Recognised {
    const OPTIONS: [&str; 7] =
        ["DEFAULT", "CHARACTER", "CHARSET", "COLLATE", "COMMENT", "ENCRYPTION", "READ"];
    let is_unnamed = tokens.peek().is_some_and(|token| OPTIONS.iter().any(|option| token.is(option)));
    let name = if is_unnamed { schema.to_owned() } else { tokens.name()? };
    Some((DdlKind::Other, vec![TableName::new(name, ALL_TABLES)]))
}

/// Whether the rest of a CREATE TABLE brings rows of other tables.
fn selects(tokens: &mut SqlTokens<'_>) -> bool {
    while let Some(token) = tokens.next() {
        // Partitions have `VALUES IN` and `VALUES LESS THAN`.
        let lists_rows = token.is("VALUES") && (tokens.accept("ROW") || tokens.accept_mark('('));
        if token == SqlToken::Mark('.') {
            tokens.name();
        } else if token.is("SELECT") || token.is("TABLE") || lists_rows {
            return true;
        }
    }
    false
}

fn alter(tokens: &mut SqlTokens<'_>, schema: &str) -> Recognised {
    if tokens.accept("DATABASE") || tokens.accept("SCHEMA") {
        return alter_database(tokens, schema);
    }
    tokens.skip_any(&["ONLINE", "OFFLINE"]);
    // `ALTER IGNORE` deletes the rows that violate the new definition.
    let mut kind = if tokens.accept("IGNORE") { DdlKind::Destructive } else { DdlKind::Other };
    tokens.accept("ONLINE");
    if !tokens.accept("TABLE") {
        return None;
    }
    if_exists(tokens);
    let mut tables = vec![tokens.table(schema)?];
    let mut depth = 0u32;
    // Only at the start of a clause is a word a verb: elsewhere it may be a column's name.
    let mut clause_starts = true;
    while let Some(token) = tokens.next() {
        match token {
            SqlToken::Mark('(') => depth += 1,
            SqlToken::Mark(')') => depth = depth.saturating_sub(1),
            SqlToken::Mark(',') if depth == 0 => {
                clause_starts = true;
                continue;
            }
            SqlToken::Word(verb) if depth == 0 && clause_starts => {
                // NOWAIT and WAIT n come before the first clause.
                if verb.eq_ignore_ascii_case("NOWAIT") {
                    continue;
                }
                if verb.eq_ignore_ascii_case("WAIT") {
                    tokens.next();
                    continue;
                }
                if let Some(other) = destructive_clause(&verb.to_ascii_uppercase(), tokens, schema) {
                    kind = DdlKind::Destructive;
                    tables.extend(other);
                }
            }
            _ => {}
        }
        clause_starts = false;
        // Options and partition clauses follow the others without a comma.
        if depth == 0 && tokens.peek().is_some_and(needs_no_comma) {
            clause_starts = true;
        }
    }
    Some((kind, tables))
}

fn needs_no_comma(token: &SqlToken) -> bool {
    ["EXCHANGE", "TRUNCATE", "CONVERT", "ENGINE"].iter().any(|verb| token.is(verb))
}

/// Returns `Some` if the clause deletes rows or renames the table, with the other table that it names, if
/// any.
fn destructive_clause(verb: &str, tokens: &mut SqlTokens<'_>, schema: &str) -> Option<Option<TableName>> {
    match verb {
        "RENAME" => {
            let kept = ["COLUMN", "INDEX", "KEY", "PARTITION"];
            if kept.iter().any(|kept| tokens.peek().is_some_and(|token| token.is(kept))) {
                return None;
            }
            tokens.skip_any(&["TO", "AS"]);
            tokens.accept_mark('=');
            Some(tokens.table(schema))
        }
        "DROP" | "TRUNCATE" => tokens.accept("PARTITION").then_some(None),
        "ENGINE" => {
            tokens.accept_mark('=');
            tokens.name().is_some_and(|engine| engine.eq_ignore_ascii_case("BLACKHOLE")).then_some(None)
        }
        "REORGANIZE" => lists_values(tokens.clone()).then_some(None),
        "DISCARD" | "IMPORT" => Some(None),
        "EXCHANGE" if tokens.accept("PARTITION") => Some(table_after(tokens, "WITH", schema)),
        "CONVERT" if tokens.accept("TABLE") => Some(tokens.table(schema)),
        "CONVERT" if tokens.accept("PARTITION") => Some(table_after(tokens, "TO", schema)),
        _ => None,
    }
}

/// Whether the new partitions of a `REORGANIZE PARTITION` are lists. The server deletes the rows whose value is in none of
/// them without an error, while it refuses ranges that leave a gap.
fn lists_values(mut tokens: SqlTokens<'_>) -> bool {
    while tokens.any(|token| token.is("VALUES")) {
        if tokens.accept("IN") {
            return true;
        }
    }
    false
}

fn table_after(tokens: &mut SqlTokens<'_>, keyword: &str, schema: &str) -> Option<TableName> {
    tokens.find(|token| token.is(keyword))?;
    tokens.accept("TABLE");
    tokens.table(schema)
}

#[cfg(test)]
#[path = "classify_tests.rs"]
mod tests;
