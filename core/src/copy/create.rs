//! The statement that makes a table at the target: the source's `SHOW CREATE TABLE`, with the target's names.
//!
//! Servers print each column and each key on a line of its own, and all names in backticks.

use crate::filter::transform::mask::Mask;
use crate::filter::transform::{TableTransform, Transforms};
use crate::tables::{TableName, quote};

/// `table` is its name at the source.
pub fn create_statement(table: &TableName, definition: &str, transforms: &Transforms) -> String {
    let own = transforms.of(table);
    let mut lines = vec![format!("CREATE TABLE {} (", own.map_or(table, TableTransform::target).quoted())];
    for line in definition.split('\n').skip(1) {
        lines.push(own.and_then(|own| masked(line, own)).unwrap_or_else(|| renamed(line, table, transforms)));
    }
    lines.join("\n")
}

/// Whether the definition may say less than the table has: servers print bytes that are no text as they are, and `?` for
/// each character that utf8mb3 lacks. Comments do not count.
pub fn may_be_garbled(definition: &str) -> bool {
    let may_lack =
        ["utf8mb4", "utf16", "utf32", "SET binary"].iter().any(|charset| definition.contains(charset));
    let (mut rest, mut is_comment) = (definition, false);
    while may_lack && let Some(at) = rest.find(['`', '\'']) {
        let (before, quoted) = rest.split_at(at);
        if let Some((_, behind)) = quoted_name(quoted) {
            rest = behind;
            continue;
        }
        let (text, behind) = quoted.split_at(text_len(quoted));
        is_comment =
            before.trim_end_matches([' ', '=']).ends_with("COMMENT") || is_comment && before.is_empty();
        if !is_comment && text.contains('?') {
            return true;
        }
        rest = behind;
    }
    definition.contains(char::REPLACEMENT_CHARACTER)
}

/// The number that the table gives out next; None: the first, or none.
pub fn auto_increment(definition: &str) -> Option<u64> {
    let options = definition.split('\n').find(|line| line.starts_with(") "))?;
    options.split('\'').next()?.split(' ').find_map(|word| word.strip_prefix("AUTO_INCREMENT="))?.parse().ok()
}

/// A masked column gets a type that holds what it is given.
fn masked(line: &str, transform: &TableTransform) -> Option<String> {
    let (name, rest) = quoted_name(line.strip_prefix("  ")?)?;
    let name = transform.target_column(&name);
    let rest = match transform.mask(name)? {
        Mask::Null => rest.replacen(" NOT NULL", " NULL", 1),
        Mask::Sha256 | Mask::Redact => " varchar(64) DEFAULT NULL,".to_owned(),
    };
    Some(format!("  {}{rest}", quote(name)))
}

fn renamed(mut line: &str, table: &TableName, transforms: &Transforms) -> String {
    let (mut out, mut columns_of) = (String::new(), transforms.of(table));
    while let Some(at) = line.find(['`', '\'']) {
        out.push_str(&line[..at]);
        line = &line[at..];
        let Some((name, rest)) = quoted_name(line) else {
            let (text, rest) = line.split_at(text_len(line));
            out.push_str(text);
            line = rest;
            continue;
        };
        line = rest;
        if !out.ends_with(" REFERENCES ") {
            out.push_str(&quote(columns_of.map_or(&name, |of| of.target_column(&name))));
            continue;
        }
        let mut parent = TableName::new(table.schema.clone(), &name);
        if let Some((second, rest)) = line.strip_prefix('.').and_then(quoted_name) {
            (parent, line) = (TableName::new(name, second), rest);
        }
        columns_of = transforms.of(&parent);
        out.push_str(&columns_of.map_or(&parent, TableTransform::target).quoted());
    }
    out + line
}

/// The name in backticks that the text begins with, and what follows it.
fn quoted_name(text: &str) -> Option<(String, &str)> {
    let (name, rest) = text.strip_prefix('`')?.split_once('`')?;
    Some(match quoted_name(rest) {
        Some((more, rest)) => (format!("{name}`{more}"), rest),
        None => (name.to_owned(), rest),
    })
}

/// Of the literal that the text begins with. One with a doubled quote is taken for two.
fn text_len(text: &str) -> usize {
    let mut chars = text.char_indices().skip(1);
    while let Some((at, char)) = chars.next() {
        match char {
            '\'' => return at + 1,
            '\\' => drop(chars.next()),
            _ => {}
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFINITION: &str = r"CREATE TABLE `t` (
  `id` int NOT NULL COMMENT 'it''s \' `id`',
  `a``b` char(3) NOT NULL,
  `pin` int NOT NULL DEFAULT 0,
  PRIMARY KEY (`id`),
  CONSTRAINT `up` FOREIGN KEY (`id`) REFERENCES `p` (`id`),
  CONSTRAINT `own` FOREIGN KEY (`pin`) REFERENCES `shop`.`t` (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=8 COMMENT=' AUTO_INCREMENT=9 '";

    #[test]
    fn names_and_masks_are_the_targets_and_texts_stay() {
        let table = TableName::new("shop", "t");
        let transform = TableTransform {
            table: table.clone(),
            rename_table: Some(TableName::new("crm", "u")),
            rename_columns: [("id".into(), "no".into())].into(),
            condition: None,
            masks: [("a`b".into(), Mask::Sha256), ("pin".into(), Mask::Null)].into(),
        };
        let wanted = r"CREATE TABLE `crm`.`u` (
  `no` int NOT NULL COMMENT 'it''s \' `id`',
  `a``b` varchar(64) DEFAULT NULL,
  `pin` int NULL DEFAULT 0,
  PRIMARY KEY (`no`),
  CONSTRAINT `up` FOREIGN KEY (`no`) REFERENCES `shop`.`p` (`id`),
  CONSTRAINT `own` FOREIGN KEY (`pin`) REFERENCES `crm`.`u` (`no`)
) ENGINE=InnoDB AUTO_INCREMENT=8 COMMENT=' AUTO_INCREMENT=9 '";
        assert_eq!(create_statement(&table, DEFINITION, &Transforms { list: vec![transform] }), wanted);
    }

    #[test]
    fn a_question_mark_may_stand_for_an_emoji_where_it_makes_a_difference() {
        for (column, charset, garbled) in [
            ("`e` enum('a','?')", "utf8mb4", true),
            ("`e` char(1) DEFAULT '?' COMMENT 'a'", "utf16", true),
            ("`e` binary(1) DEFAULT '\u{fffd}'", "latin1", true),
            ("`e` enum('?') CHARACTER SET binary", "latin1", true),
            ("`e` enum('a','?')", "latin1", false),
            ("`it's?` int DEFAULT '1' COMMENT 'isn''t it?'", "utf8mb4", false),
        ] {
            let definition = format!("CREATE TABLE `t` (\n  {column}\n) CHARSET={charset} COMMENT='why?'");
            assert_eq!(may_be_garbled(&definition), garbled, "{definition}");
        }
    }

    #[test]
    fn the_next_number_is_not_read_from_a_comment() {
        assert_eq!(auto_increment(DEFINITION), Some(8));
        assert_eq!(auto_increment(&DEFINITION.replace("AUTO_INCREMENT=8", "")), None);
    }
}
