//! Lists the tables that a DDL statement mentions without changing them, such as the parent of a foreign key.
//! A feed shows the statement's text only if the reader may see all of them.

use crate::capture::binlog::sql::{SqlToken, SqlTokens};
use crate::common::tables::TableName;
use crate::common::transaction::Ddl;

/// Table options whose text names a table of another schema or server (FEDERATED, CONNECT and Spider).
const REMOTE_OPTIONS: [&str; 6] = ["CONNECTION", "TABNAME", "DBNAME", "SRCDEF", "TABLE_LIST", "REMOTE_TABLE"];
const REMOTE_ENGINES: [&str; 3] = ["FEDERATED", "CONNECT", "SPIDER"];

/// Returns `None` if the tables cannot be listed, because the statement has a query or points to another
/// server.
pub(super) fn mentioned_tables(ddl: &Ddl) -> Option<Vec<TableName>> {
    let mut tables = mentioned_in(&ddl.statement, ddl)?;
    // With NO_BACKSLASH_ESCAPES, the texts end elsewhere.
    if ddl.statement.contains('\\') {
        tables.extend(mentioned_in(&ddl.statement.replace('\\', " "), ddl)?);
    }
    Some(tables)
}

fn mentioned_in(text: &str, ddl: &Ddl) -> Option<Vec<TableName>> {
    let own_schema = ddl.tables.first().map_or(ddl.schema.as_str(), |table| table.schema.as_str());
    let (mut tokens, mut tables) = (SqlTokens::new(text), Vec::new());
    let (mut creates, mut has_name) = (false, false);
    loop {
        let mut from_here = tokens.clone();
        let Some(token) = tokens.next() else { return Some(tables) };
        let is_any = |keywords: &[&str]| keywords.iter().any(|keyword| token.is(keyword));
        creates |= token.is("CREATE");
        if token.is("SELECT") || token.is("TABLE") && creates && has_name {
            return None;
        } else if token.is("TABLE") && creates {
            has_name = true;
            tokens.skip_any(&["IF", "NOT", "EXISTS"]);
            tokens.table("");
            tokens.accept_mark('(');
            if tokens.accept("LIKE") {
                tables.push(tokens.table(&ddl.schema)?);
            }
        } else if token.is("REFERENCES") {
            tables.push(tokens.table(own_schema)?);
        } else if token.is("UNION") {
            // The tables of a MERGE table.
            tokens.accept_mark('=');
            while tokens.accept_mark('(') || tokens.accept_mark(',') {
                tables.extend(tokens.table(&ddl.schema));
            }
        } else if is_any(&["NEXTVAL", "LASTVAL", "SETVAL"]) && tokens.accept_mark('(')
            || token.is("VALUE") && tokens.accept("FOR")
        {
            tables.push(tokens.table(&ddl.schema)?);
        } else if is_any(&REMOTE_OPTIONS)
            && (tokens.accept_mark('=') || tokens.peek() == Some(&SqlToken::Text))
        {
            return None;
        } else if token.is("ENGINE") {
            tokens.accept_mark('=');
            let engine = tokens.peek().and_then(SqlToken::name).unwrap_or_default();
            if REMOTE_ENGINES.iter().any(|remote| engine.eq_ignore_ascii_case(remote)) {
                return None;
            }
        } else if tokens.peek() == Some(&SqlToken::Mark('.')) && token.name().is_some() {
            // MariaDB's Oracle mode writes `schema.sequence.NEXTVAL`.
            let name = from_here.table("");
            if from_here.accept_mark('.') && (from_here.accept("NEXTVAL") || from_here.accept("CURRVAL")) {
                tables.extend(name);
            } else if let Some(name) =
                name.filter(|name| ["nextval", "currval"].contains(&&*name.table.to_lowercase()))
            {
                tables.push(TableName::new(ddl.schema.as_str(), name.schema));
            }
        }
    }
}
