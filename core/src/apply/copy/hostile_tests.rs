//! Tests that unusual characters in a table's names, comments, defaults and labels cannot escape their quotes
//! in the SQL and shell commands that Weft generates.

use proptest::prelude::*;

use super::create::create_statement;
use super::defaults::InexactDefaults;
use super::definition::PrintedTable;
use crate::capture::quoting::{is_one_expression, shell_word, sql_line};
use crate::common::tables::{TableName, quote};
use crate::common::terminal_text::plain;
use crate::transport::filter::transform::mask::Mask;
use crate::transport::filter::transform::{TableTransform, Transforms};

const PIECES: &str = "\n|\r|\t|`|'|\"|\\|;|,|(|)|--| |#|/*|*/|/*!|/*M!|?|:a|$(id)|!|é|\u{a0}|\u{2028}|表|x|\
    \n) |\n  `|\n  PRIMARY KEY |\n  UNIQUE KEY | AUTO_INCREMENT=5| NOT NULL| REFERENCES `p`| DEFAULT 1.5| SELECT |\
    x int key); insert into other.mark values (7); -- ";

fn hostile() -> impl Strategy<Value = String> {
    let piece = prop::sample::select(PIECES.split('|').collect::<Vec<_>>());
    prop::collection::vec(piece, 1..6).prop_map(|pieces| pieces.concat())
}

/// As servers print it: with `\'` in expressions, and with `''` elsewhere.
fn string(text: &str, quote: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', quote).replace('\n', r"\n").replace('\r', r"\r"))
}

/// `parts` are the table, a column, its label, its comment, a key and a string in a constraint.
fn printed(table: &str, [_, column, label, comment, key, checked]: &[String; 6], secret: &str) -> String {
    let (column, key, label, comment) =
        (quote(column), quote(key), string(label, "''"), string(comment, "''"));
    format!(
        "CREATE TABLE {table} (\n  `id` int NOT NULL,\n  {column} enum({label}) DEFAULT {label} COMMENT {comment},\n  \
         `secret` {secret},\n  KEY {key} ({column}),\n  CONSTRAINT {key} CHECK ({column} <> {})\n) ENGINE=InnoDB \
         AUTO_INCREMENT=8 COMMENT={comment}",
        string(checked, r"\'")
    )
}

/// Reads SQL as a server does, independently of Weft's tokenizer: returns what is outside of quotes, and the values of the
/// names and strings. `escapes` is false under `NO_BACKSLASH_ESCAPES`.
fn as_the_server_reads(sql: &str, escapes: bool) -> (String, Vec<String>) {
    let (mut code, mut values, mut chars) = (String::new(), Vec::new(), sql.chars().peekable());
    while let Some(quote) = chars.next() {
        code.extend((!quote.is_ascii_whitespace()).then_some(quote));
        if !"`'".contains(quote) {
            continue;
        }
        let mut value = String::new();
        loop {
            value.push(match chars.next().expect("every quote is closed") {
                c if c == quote && chars.next_if_eq(&quote).is_none() => break,
                '\\' if quote == '\'' && escapes => match chars.next().expect("something is escaped") {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                },
                c => c,
            });
        }
        values.push(value);
    }
    (code, values)
}

/// The argument that a POSIX shell makes of one word. Panics at anything that the shell would expand.
fn as_the_shell_reads(word: &str) -> String {
    if let Some(inside) = word.strip_prefix("$'").and_then(|rest| rest.strip_suffix('\'')) {
        assert!(!inside.contains('\''));
        let mut parts = inside.split('\\');
        let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
        for part in parts {
            bytes.push(u8::from_str_radix(&part[..3], 8).expect("three octal digits"));
            bytes.extend(part[3..].bytes());
        }
        return String::from_utf8(bytes).expect("whole characters");
    }
    let (mut argument, mut is_quoted, mut chars) = (String::new(), false, word.chars());
    while let Some(c) = chars.next() {
        match c {
            '\'' => is_quoted = !is_quoted,
            _ if is_quoted => argument.push(c),
            '\\' => argument.extend(chars.next()),
            _ => panic!("{c:?} is not quoted in {word}"),
        }
    }
    argument
}

proptest! {
    #[test]
    fn the_target_gets_the_same_definition_under_its_own_name(parts in prop::array::uniform6(hostile())) {
        let table = TableName::new("shop", &parts[0]);
        let secret = format!("float NOT NULL DEFAULT 1234.57 COMMENT {}", string(&parts[3], "''"));
        let source = printed(&quote(&parts[0]), &parts, &secret);
        let same = create_statement(&table, &source, &Transforms::default());
        prop_assert_eq!(same, Some(printed(&table.quoted(), &parts, &secret)));

        let masks = [(Mask::Null, secret.replacen("NOT ", "", 1)), (Mask::Sha256, "varchar(64) DEFAULT NULL".to_owned())];
        for (mask, masked) in masks {
            let there = TableName::new("crm", &parts[4]);
            let transform = TableTransform {
                rename_table: Some(there.clone()),
                masks: [("secret".to_owned(), mask)].into(),
                ..TableTransform::new(table.clone())
            };
            let made = create_statement(&table, &source, &Transforms { list: vec![transform] });
            prop_assert_eq!(made, Some(printed(&there.quoted(), &parts, &masked)));
        }

        let read = PrintedTable::read(&source).expect("it is a table");
        prop_assert_eq!((read.has_primary_key(), read.has_unique_key(), read.auto_increment()), (false, false, Some(8)));
        let exact = InexactDefaults::of(&read).expect("it has a FLOAT").corrected(&[Some(b"1234.5625".to_vec())]);
        prop_assert_eq!(exact, printed(&quote(&parts[0]), &parts, &secret.replacen("1234.57", "1.2345625e3", 1)));
    }

    #[test]
    fn an_advised_statement_is_the_same_single_statement_when_it_is_pasted(parts in prop::array::uniform6(hostile())) {
        let statement = printed(&quote(&parts[0]), &parts, "int");
        let line = sql_line(&statement);
        prop_assert_eq!(plain(&line), line.clone());
        let (code, values) = as_the_server_reads(&line, true);
        if code.starts_with("SETNAMES") {
            let hex: String = statement.bytes().map(|byte| format!("{byte:02X}")).collect();
            prop_assert_eq!(values, [hex]);
        } else {
            prop_assert_eq!(&as_the_server_reads(&line, false).0, &code);
            prop_assert_eq!((code, values), as_the_server_reads(&statement, true));
        }
    }

    #[test]
    fn a_name_in_an_advised_command_is_one_argument(name in hostile()) {
        let word = shell_word(&name);
        prop_assert_eq!(plain(&word), word.clone());
        if word != name {
            prop_assert_eq!(as_the_shell_reads(&word), name);
        } else {
            prop_assert!(name.chars().all(|c| c == '-' || c == 'x'));
        }
    }

    #[test]
    fn an_accepted_expression_leaves_the_rest_of_the_statement_alone(text in hostile()) {
        prop_assert!(is_one_expression(&string(&text, "''")));
        if is_one_expression(&text) && !text.contains('"') {
            let (code, values) = as_the_server_reads(&format!("{text}, 'next'"), true);
            prop_assert!(!code.contains([';', '#']) && values.last().is_some_and(|last| last == "next"));
        }
    }
}
