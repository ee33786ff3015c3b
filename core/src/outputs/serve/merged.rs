//! Classifies the statements that the binlog server of a global instance gets besides [those about the binlog](super::statement).
//! No single database has the merged tables, so only what a snapshot of Debezium needs is supported.

use crate::capture::binlog::sql::{SqlToken, TokenCursor, placed_tokens};
use crate::common::tables::TableName;

/// A longer statement is not supported.
const STATEMENT_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MergedStatement {
    /// It takes or releases a lock, or begins or ends a transaction. It succeeds without an effect.
    Acknowledged,
    /// It changes only the session, and must be repeated in every session that reads rows.
    Setting,
    /// Any member can run it.
    Forwarded,
    /// `SHOW VARIABLES`. A member runs it, and the values that describe the binlog are replaced.
    Variables,
    Use(String),
    ShowDatabases,
    ShowTables {
        schema: String,
        is_full: bool,
    },
    ShowCreateTable(TableName),
    ShowTableStatus(TableName),
    /// `SELECT columns FROM table`, with the original text of the columns.
    Rows {
        columns: String,
        table: TableName,
    },
    /// `SELECT COUNT(*) FROM table`, with the original text of the function call.
    Count {
        column: String,
        table: TableName,
    },
    Unsupported,
}

/// The system variables that describe a binlog. A member's values would mislead the client.
pub const BINLOG_VARIABLES: [&str; 9] = [
    "server_id",
    "server_uuid",
    "gtid_mode",
    "gtid_domain_id",
    "gtid_purged",
    "gtid_executed",
    "gtid_binlog_pos",
    "gtid_binlog_state",
    "gtid_current_pos",
];

impl MergedStatement {
    /// `schema` is the session's default schema, or empty.
    pub fn of(text: &str, schema: &str) -> MergedStatement {
        if text.len() > STATEMENT_BYTES_MAX {
            return MergedStatement::Unsupported;
        }
        let mut tokens = placed_tokens(text);
        tokens.pop_if(|(last, _)| *last == SqlToken::Mark(';'));
        let words = TokenCursor::new(text, &tokens);
        let is_one = !words.tokens().any(|token| *token == SqlToken::Mark(';'));
        is_one.then(|| classify(words, schema)).flatten().unwrap_or(MergedStatement::Unsupported)
    }
}

fn classify(mut words: TokenCursor<'_>, schema: &str) -> Option<MergedStatement> {
    if words.accept(&["SELECT"]) {
        select(words, schema)
    } else if words.accept(&["SHOW"]) {
        show(words, schema)
    } else if words.accept(&["SET"]) {
        if words.begins(&["TRANSACTION"]) {
            return Some(MergedStatement::Acknowledged);
        }
        let goes_beyond_session = |assignment: TokenCursor<'_>| {
            assignment.begins(&[
                "GLOBAL",
                "@@GLOBAL",
                "PERSIST",
                "@@PERSIST",
                "PERSIST_ONLY",
                "@@PERSIST_ONLY",
            ]) || assignment.begins(&["PASSWORD", "STATEMENT", "DEFAULT", "RESOURCE"])
        };
        (!words.list().any(goes_beyond_session)).then_some(MergedStatement::Setting)
    } else if words.accept(&["USE"]) {
        let name = words.name()?;
        words.is_empty().then(|| MergedStatement::Use(name.to_owned()))
    } else {
        let is_flush = words.begins(&["FLUSH"]) && words.has(&["LOCK"]);
        let is_start = words.begins(&["START"]) && words.has(&["TRANSACTION"]);
        let others = ["LOCK", "UNLOCK", "BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE"];
        (is_flush || is_start || words.begins(&others)).then_some(MergedStatement::Acknowledged)
    }
}

fn select(words: TokenCursor<'_>, schema: &str) -> Option<MergedStatement> {
    if reads_no_user_table(words) {
        let is_of_binlog = |token: &SqlToken| {
            let name = token.name().unwrap_or_default().trim_start_matches('@');
            BINLOG_VARIABLES.iter().any(|variable| variable.eq_ignore_ascii_case(name))
        };
        return (!words.tokens().any(is_of_binlog)).then_some(MergedStatement::Forwarded);
    }
    let mut rest = words.behind("FROM")?;
    let mut columns = words.before(rest);
    let columns = columns.take(columns.tokens().count() - 1);
    let table = rest.table(schema).filter(|_| rest.is_empty())?;
    let mut call = columns;
    let is_everything = |inside: TokenCursor<'_>| matches!(inside.text(), "*" | "1");
    if call.accept(&["COUNT"]) && call.group().is_some_and(is_everything) && call.is_empty() {
        return Some(MergedStatement::Count { column: columns.text().to_owned(), table });
    }
    let is_column = |mut column: TokenCursor<'_>| {
        (column.accept_mark('*') || column.name().is_some()) && column.is_empty()
    };
    // The text is rebuilt, because a comment between the columns could be one that the server executes.
    let names: Vec<&str> = columns.list().map(TokenCursor::text).collect();
    (!names.is_empty() && columns.list().all(is_column))
        .then(|| MergedStatement::Rows { columns: names.join(", "), table })
}

/// Whether each table that the query names is in `information_schema`.
fn reads_no_user_table(mut words: TokenCursor<'_>) -> bool {
    while !words.is_empty() {
        if !words.accept(&["FROM", "JOIN"]) {
            words.take(1);
            continue;
        }
        let is_fine = words.peek() == Some(&SqlToken::Mark('('))
            || words.accept(&["DUAL"])
            || words.table("").is_some_and(|table| table.schema.eq_ignore_ascii_case("information_schema"));
        if !is_fine {
            return false;
        }
    }
    true
}

fn show(mut words: TokenCursor<'_>, schema: &str) -> Option<MergedStatement> {
    words.accept(&["GLOBAL", "SESSION"]);
    let is_full = words.accept(&["FULL"]);
    if words.begins(&["VARIABLES"]) {
        return Some(MergedStatement::Variables);
    } else if words.begins(&["STATUS", "GRANTS", "WARNINGS", "COLLATION", "CHARACTER", "CHARSET", "ENGINES"])
    {
        return Some(MergedStatement::Forwarded);
    }
    let statement = if words.accept(&["DATABASES", "SCHEMAS"]) {
        MergedStatement::ShowDatabases
    } else if words.accept(&["TABLES"]) {
        let schema = if words.accept(&["IN", "FROM"]) { words.name()? } else { schema };
        // All merged tables are base tables.
        if words.accept(&["WHERE"]) {
            let is_base = words.accept(&["Table_type"]) && words.accept_mark('=');
            (is_base && words.take(1).text() == "'BASE TABLE'").then_some(())?;
        }
        MergedStatement::ShowTables { schema: schema.to_owned(), is_full }
    } else if words.accept(&["CREATE"]) {
        words.accept(&["TABLE"]).then_some(())?;
        MergedStatement::ShowCreateTable(words.table(schema)?)
    } else {
        (words.accept(&["TABLE"]) && words.accept(&["STATUS"]) && words.accept(&["LIKE"])).then_some(())?;
        let name = words.take(1).text().strip_prefix('\'')?.strip_suffix('\'')?.replace('\\', "");
        MergedStatement::ShowTableStatus(TableName::new(schema, name))
    };
    words.is_empty().then_some(statement)
}

#[cfg(test)]
mod tests {
    use super::MergedStatement::*;
    use super::*;

    #[test]
    fn the_statements_of_a_snapshot_are_recognized() {
        let table = || TableName::new("shop", "orders");
        let cases = [
            ("FLUSH TABLES WITH READ LOCK", Acknowledged),
            ("START TRANSACTION WITH CONSISTENT SNAPSHOT", Acknowledged),
            ("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", Acknowledged),
            ("SET SESSION lock_wait_timeout=10", Setting),
            ("SELECT @@session.transaction_read_only", Forwarded),
            ("SELECT SCHEMA_NAME FROM information_schema.schemata", Forwarded),
            ("SHOW GLOBAL VARIABLES LIKE 'gtid%'", Variables),
            ("USE `shop`;", Use("shop".into())),
            ("SHOW DATABASES", ShowDatabases),
            (
                "SHOW FULL TABLES IN `a` where Table_Type = 'BASE TABLE'",
                ShowTables { schema: "a".into(), is_full: true },
            ),
            ("SHOW CREATE TABLE `shop`.`orders`", ShowCreateTable(table())),
            ("SHOW TABLE STATUS LIKE 'orders';", ShowTableStatus(table())),
            ("SELECT `id`,`from` FROM orders", Rows { columns: "`id`, `from`".into(), table: table() }),
            ("SELECT COUNT(1) FROM shop.orders", Count { column: "COUNT(1)".into(), table: table() }),
        ];
        for (text, expected) in cases {
            assert_eq!(MergedStatement::of(text, "shop"), expected, "{text}");
        }
    }

    #[test]
    fn a_statement_that_one_shard_would_answer_wrongly_is_not_supported() {
        for text in [
            "SELECT SUM(balance) FROM shop.accounts",
            "SELECT * FROM shop.accounts LIMIT 1",
            "SELECT DISTINCT city FROM shop.accounts",
            "SELECT /*!40001 SQL_NO_CACHE */ * FROM accounts",
            "SELECT (SELECT MAX(id) FROM shop.accounts)",
            "SELECT CONCAT(@@GLOBAL.gtid_executed)",
            "SET autocommit = 1, GLOBAL read_only = 1",
            "SET @@global.read_only = 1",
            "COMMIT; DROP TABLE accounts",
            "DELETE FROM accounts",
            "FLUSH BINARY LOGS",
            "START REPLICA",
            "SELECT FROM",
            "",
        ] {
            assert_eq!(MergedStatement::of(text, "shop"), Unsupported, "{text}");
        }
    }
}
