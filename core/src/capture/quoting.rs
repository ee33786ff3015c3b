//! Quotes the commands and statements that Weft suggests for pasting into a shell or an SQL client. They
//! contain names that any database user can choose, so no name may be able to inject a command.

use std::fmt::Write as _;

use crate::capture::binlog::sql::{SqlToken, placed_tokens};
use crate::common::tables::TableName;

/// The text as one argument of a shell command, on one line.
pub fn shell_word(text: &str) -> String {
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
        return text.to_owned();
    } else if !text.contains(char::is_control) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let mut word = String::from("$'");
    for c in text.chars() {
        if c.is_control() || "'\\!".contains(c) {
            c.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| _ = write!(word, "\\{byte:03o}"));
        } else {
            word.push(c);
        }
    }
    word + "'"
}

/// One statement on one line, for an SQL client. The statement must be written for the default `sql_mode`. Its strings end
/// at the same places under `NO_BACKSLASH_ESCAPES`.
///
/// SQL cannot escape a line break in a name. Such a statement is given in hexadecimal to `PREPARE`, which accepts only a
/// single statement.
pub fn sql_line(statement: &str) -> String {
    respelled(statement).unwrap_or_else(|| {
        let digits = hex::encode_upper(statement);
        format!("SET NAMES utf8mb4; SET @weft = X'{digits}'; PREPARE weft FROM @weft; EXECUTE weft")
    })
}

fn respelled(statement: &str) -> Option<String> {
    let (mut line, mut end) = (String::new(), 0);
    for (token, place) in placed_tokens(statement) {
        push_gap(&mut line, &statement[end..place.start])?;
        end = place.end;
        let text = &statement[place];
        match text.chars().next()? {
            quote @ ('\'' | '"') => push_string(&mut line, text, quote)?,
            // A server that skips a versioned comment ends it at the first `*/`, even inside a name.
            _ if text.contains("*/") || matches!(token, SqlToken::Mark(';' | '\\')) => return None,
            _ => line.push_str(text),
        }
    }
    push_gap(&mut line, &statement[end..])?;
    (!line.contains(char::is_control)).then(|| line.trim().to_owned())
}

/// Appends the white space and comments between two tokens. Returns `None` for a comment that ends at a line
/// break or could confuse the client.
fn push_gap(line: &mut String, gap: &str) -> Option<()> {
    if gap.contains(['#', '\\', ';', '\'', '"', '`']) || gap.contains("--") {
        return None;
    }
    for c in gap.chars() {
        match c {
            _ if !c.is_ascii_whitespace() => line.push(c),
            _ if !line.ends_with(' ') => line.push(' '),
            _ => {}
        }
    }
    Some(())
}

/// `text` includes its quotes.
fn push_string(line: &mut String, text: &str, quote: char) -> Option<()> {
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next()? {
                escaped if escaped == quote => line.extend([quote, quote]),
                escaped => line.extend(['\\', escaped]),
            },
            '/' if line.ends_with('*') => line.push_str("\\/"),
            '\n' => line.push_str("\\n"),
            '\r' => line.push_str("\\r"),
            '\t' => line.push_str("\\t"),
            _ => line.push(c),
        }
    }
    Some(())
}

/// Whether the text can stand for one value in a statement without affecting what follows: its quotes and parentheses
/// are closed, and it has no comment, no semicolon, and no comma outside of parentheses.
pub fn is_one_expression(text: &str) -> bool {
    let (followed, mut end, mut depth) = (format!("{text} x"), 0, 0_u32);
    let tokens = placed_tokens(&followed);
    for (token, place) in &tokens {
        if !followed[end..place.start].bytes().all(|byte| byte.is_ascii_whitespace()) {
            return false;
        }
        end = place.end;
        match (token, depth) {
            (SqlToken::Mark('('), _) => depth += 1,
            (SqlToken::Mark(')' | ','), 0) | (SqlToken::Mark(';' | '\\'), _) => return false,
            (SqlToken::Mark(')'), _) => depth -= 1,
            _ => {}
        }
    }
    depth == 0 && tokens.len() > 1 && tokens.last().is_some_and(|(_, place)| place.start == text.len() + 1)
}

/// The statement that gives a table a primary key which applications do not notice.
pub fn add_invisible_key(table: &TableName) -> String {
    sql_line(&format!(
        "ALTER TABLE {} ADD COLUMN weft_row_id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT INVISIBLE PRIMARY KEY",
        table.quoted()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_words_are_quoted_only_where_needed() {
        assert_eq!(shell_word("shop.order_lines"), "shop.order_lines");
        assert_eq!(shell_word("shop.$(id)'s"), r"'shop.$(id)'\''s'");
        assert_eq!(shell_word("a\n'1"), r"$'a\012\0471'");
    }

    #[test]
    fn a_statement_stays_readable_unless_a_line_cannot_hold_it() {
        let statement = "CREATE TABLE `a;b` (\n  `c` int COMMENT 'it\\'s\n*/'\n) /*!50100 ENGINE=InnoDB */";
        let line = r"CREATE TABLE `a;b` ( `c` int COMMENT 'it''s\n*\/' ) /*!50100 ENGINE=InnoDB */";
        assert_eq!(sql_line(statement), line);
        for statement in ["DROP TABLE `a\nb`", "DROP TABLE a -- b\n, c", "DROP TABLE a; DROP TABLE b"] {
            assert!(sql_line(statement).ends_with("'; PREPARE weft FROM @weft; EXECUTE weft"), "{statement}");
        }
    }

    #[test]
    fn text_that_would_reach_into_the_rest_of_a_statement_is_no_expression() {
        for text in ["-1.5e3", "_utf8mb4 'a;' 'b'", "(concat(`a`, ')'))", r"'\\'"] {
            assert!(is_one_expression(text), "{text}");
        }
        for text in
            ["", "'a", r"'a\'", "1 -- ", "1 /*", "1 /*! + 2", "'a' /*M! '*/'", "1), (2", "1, 2", "1; DO 2"]
        {
            assert!(!is_one_expression(text), "{text}");
        }
    }
}
