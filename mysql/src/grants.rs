//! Parses the output of `SHOW GRANTS`, to find out which privileges Weft's account has.

use mysql_async::Error;
use serde::{Deserialize, Serialize};
use weft_core::common::tables::TableName;

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// The two queries whose results [`Grants::parse`] takes.
pub const CURRENT_USER: &str = "SELECT CURRENT_USER()";
pub const SHOW_GRANTS: &str = "SHOW GRANTS";

/// The privileges of the user that Weft logs in as.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Grants {
    /// The account as statements name it, for example `'weft'@'%'`.
    pub account: String,
    grants: Vec<Grant>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Grant {
    privileges: Vec<String>,
    scope: GrantScope,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum GrantScope {
    Global,
    /// A pattern with `%`, `_` and `\` before either.
    Schema(String),
    Table(TableName),
}

/// Those privileges that Weft needs and that SUPER includes. Tested on MariaDB 10.11 and MySQL 9.7.
const SUPER_INCLUDES: [&str; 5] = [
    "BINLOG ADMIN",
    "BINLOG REPLAY",
    "CONNECTION ADMIN",
    // The rest are MySQL's names.
    "BINLOG_ADMIN",
    "SESSION_VARIABLES_ADMIN",
];

impl Grants {
    /// Asks the server for the privileges of the session's account.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn read(conn: &mut Conn) -> Result<Grants, Error> {
        let user: String = conn.query_first(CURRENT_USER).await?.unwrap_or_default();
        let lines: Vec<String> = conn.query(SHOW_GRANTS).await?;
        Ok(Grants::parse(&user, lines.iter().map(String::as_str)))
    }

    /// Parses the lines of `SHOW GRANTS`. `current_user` is the result of `CURRENT_USER()`. Grants of roles
    /// and proxies, and grants on routines, are ignored.
    pub fn parse<'a>(current_user: &str, lines: impl IntoIterator<Item = &'a str>) -> Grants {
        let (user, host) = current_user.rsplit_once('@').unwrap_or((current_user, "%"));
        let quoted = |text: &str| text.replace('\\', "\\\\").replace('\'', "\\'");
        Grants {
            account: format!("'{}'@'{}'", quoted(user), quoted(host)),
            grants: lines.into_iter().filter_map(parse_line).collect(),
        }
    }

    /// Whether the user has the privilege everywhere.
    pub fn everywhere(&self, privilege: &str) -> bool {
        self.grants.iter().any(|grant| grant.scope == GrantScope::Global && grant.gives(privilege))
    }

    /// Whether the user has the privilege on every table of the schema.
    pub fn on_schema(&self, privilege: &str, schema: &str) -> bool {
        let on = |grant: &Grant| match &grant.scope {
            GrantScope::Global => true,
            GrantScope::Schema(pattern) => like(pattern.as_bytes(), schema.as_bytes()),
            GrantScope::Table(_) => false,
        };
        self.grants.iter().any(|grant| on(grant) && grant.gives(privilege))
    }

    /// Whether the user has the privilege on the table.
    pub fn on_table(&self, privilege: &str, table: &TableName) -> bool {
        let on = |grant: &Grant| matches!(&grant.scope, GrantScope::Table(name) if name == table);
        self.on_schema(privilege, &table.schema)
            || self.grants.iter().any(|grant| on(grant) && grant.gives(privilege))
    }

    /// Whether the user has the privilege on some table of the schema.
    pub fn somewhere_in(&self, privilege: &str, schema: &str) -> bool {
        let on = |grant: &Grant| matches!(&grant.scope, GrantScope::Table(name) if name.schema == schema);
        self.on_schema(privilege, schema)
            || self.grants.iter().any(|grant| on(grant) && grant.gives(privilege))
    }
}

impl Grant {
    fn gives(&self, privilege: &str) -> bool {
        self.privileges.iter().any(|own| {
            own == privilege
                || own == "ALL PRIVILEGES"
                || own == "ALL"
                || (own == "SUPER" && SUPER_INCLUDES.contains(&privilege))
                || (own == "REPLICATION CLIENT" && privilege == "BINLOG MONITOR")
                // On MySQL, either of these privileges allows `BINLOG` statements.
                || (own == "REPLICATION_APPLIER" && privilege == "BINLOG_ADMIN")
                || (own == "SYSTEM_VARIABLES_ADMIN" && privilege == "SESSION_VARIABLES_ADMIN")
        })
    }
}

/// Reads `GRANT SELECT, INSERT (a, b) ON `shop`.* TO …`.
fn parse_line(line: &str) -> Option<Grant> {
    let rest = line.strip_prefix("GRANT ")?;
    let (privileges, rest) = rest.split_once(" ON ")?;
    let (scope, _) = parse_scope(rest)?;
    Some(Grant { privileges: split_privileges(privileges), scope })
}

/// Column privileges are ignored, because Weft needs whole tables.
fn split_privileges(text: &str) -> Vec<String> {
    let mut depth = 0;
    let pieces = text.split(|c: char| {
        match c {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        c == ',' && depth == 0
    });
    pieces.map(|piece| piece.trim().to_ascii_uppercase()).filter(|piece| !piece.contains('(')).collect()
}

/// Reads `*.*`, `schema`.* or `schema`.`table`; also what follows it.
fn parse_scope(text: &str) -> Option<(GrantScope, &str)> {
    let text = text.strip_prefix("TABLE ").unwrap_or(text);
    if let Some(rest) = text.strip_prefix("*.*") {
        return Some((GrantScope::Global, rest));
    }
    let (schema, rest) = parse_quoted(text)?;
    let rest = rest.strip_prefix('.')?;
    if let Some(rest) = rest.strip_prefix('*') {
        return Some((GrantScope::Schema(schema), rest));
    }
    let (table, rest) = parse_quoted(rest)?;
    Some((GrantScope::Table(TableName::new(schema, table)), rest))
}

/// Parses an identifier in backticks, in which a literal backtick is doubled.
fn parse_quoted(text: &str) -> Option<(String, &str)> {
    let mut rest = text.strip_prefix('`')?;
    let mut name = String::new();
    loop {
        let end = rest.find('`')?;
        name.push_str(&rest[..end]);
        rest = &rest[end + 1..];
        match rest.strip_prefix('`') {
            Some(more) => {
                name.push('`');
                rest = more;
            }
            None => return Some((name, rest)),
        }
    }
}

/// Implements SQL's LIKE, with backslash as the escape character. The time is proportional to the product of
/// both lengths.
fn like(pattern: &[u8], text: &[u8]) -> bool {
    // reached[n]: what was read of the pattern matches the first n bytes of the text.
    let mut reached = vec![false; text.len() + 1];
    reached[0] = true;
    let mut rest = pattern;
    while let [first, others @ ..] = rest {
        let (literal, after) = match (first, others) {
            (b'\\', [escaped, after @ ..]) => (Some(*escaped), after),
            (b'_', after) => (None, after),
            (b'%', after) => {
                for n in 1..reached.len() {
                    reached[n] |= reached[n - 1];
                }
                rest = after;
                continue;
            }
            (byte, after) => (Some(*byte), after),
        };
        for n in (1..reached.len()).rev() {
            reached[n] = reached[n - 1] && literal.is_none_or(|byte| byte == text[n - 1]);
        }
        reached[0] = false;
        rest = after;
    }
    reached[text.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grants(lines: &[&str]) -> Grants {
        Grants::parse("weft@%", lines.iter().copied())
    }

    #[test]
    fn privileges_are_found_in_their_scope() {
        let grants = grants(&[
            "GRANT REPLICATION SLAVE, BINLOG MONITOR ON *.* TO `weft`@`%` IDENTIFIED BY PASSWORD '*3F'",
            "GRANT SELECT, INSERT (`a`, `b`), DELETE ON `shop`.* TO `weft`@`%`",
            "GRANT ALL PRIVILEGES ON `test\\_%`.* TO `weft`@`%`",
            "GRANT UPDATE ON `o``dd`.`ta.ble` TO `weft`@`%`",
            "GRANT `role` TO `weft`@`%`",
            "GRANT PROXY ON ``@`%` TO `root`@`localhost` WITH GRANT OPTION",
        ]);
        assert_eq!(grants.account, "'weft'@'%'");
        assert!(grants.everywhere("REPLICATION SLAVE") && !grants.everywhere("SELECT"));
        assert!(grants.on_schema("DELETE", "shop") && !grants.on_schema("INSERT", "shop"));
        assert!(grants.on_schema("CREATE", "test_a") && !grants.on_schema("CREATE", "testxa"));
        assert!(grants.on_table("UPDATE", &TableName::new("o`dd", "ta.ble")));
        assert!(!grants.on_schema("UPDATE", "o`dd") && grants.somewhere_in("UPDATE", "o`dd"));
    }

    #[test]
    fn all_and_super_include_what_they_include() {
        assert!(
            grants(&["GRANT ALL PRIVILEGES ON *.* TO `r`@`h` WITH GRANT OPTION"]).everywhere("BINLOG REPLAY")
        );
        let owner = grants(&["GRANT SUPER ON *.* TO `r`@`h`"]);
        assert!(owner.everywhere("BINLOG REPLAY") && !owner.on_schema("SELECT", "shop"));
    }

    #[test]
    fn patterns_match_as_like_does() {
        for (pattern, text, matches) in [
            ("", "", true),
            ("%", "", true),
            ("a%c_", "abbcd", true),
            ("a%c_", "abbc", false),
            ("%b%b", "abab", true),
            ("\\%", "%", true),
            ("\\%", "a", false),
            ("a\\", "a\\", true),
        ] {
            assert_eq!(like(pattern.as_bytes(), text.as_bytes()), matches, "{pattern} {text}");
        }
        let slow = "%a".repeat(32);
        assert!(!like(slow.as_bytes(), "a".repeat(31).as_bytes()));
    }

    #[test]
    fn odd_lines_give_nothing() {
        for line in
            ["", "GRANT", "GRANT SELECT ON", "GRANT SELECT ON `a", "GRANT SELECT ON `a`.", "GRANT X ON a.b"]
        {
            assert!(parse_line(line).is_none(), "{line}");
        }
    }
}
