//! Builds the `CREATE TABLE` statement for a table that the target of a copy lacks. It rewrites the source's
//! `SHOW CREATE TABLE` with the names and masks of the channel's transforms.

use super::definition::{Edit, Element, PrintedTable, begins_with};
use crate::capture::binlog::sql::{PlacedToken, SqlToken};
use crate::common::tables::{TableName, quote};
use crate::transport::filter::transform::mask::Mask;
use crate::transport::filter::transform::{TableTransform, Transforms};

/// `table` is the table's name at the source. Returns `None` if the definition cannot be read, or would do
/// more than create an empty table. That happens only if a server prints a user's text without escaping it.
pub fn create_statement(table: &TableName, definition: &str, transforms: &Transforms) -> Option<String> {
    let printed = PrintedTable::read(definition)?;
    let does_more =
        |(token, _): &PlacedToken| token.is("SELECT") || token.is("TABLE") || *token == SqlToken::Mark(';');
    if printed.tokens()[2..].iter().any(does_more) {
        return None;
    }
    let own = transforms.of(table);
    let head = format!("CREATE TABLE {} (", own.map_or(table, TableTransform::target).quoted());
    let mut edits = vec![(printed.head(), head)];
    for element in printed.elements() {
        let mut renames = renamed(element.tokens, table, transforms);
        if let Some((place, text)) = own.and_then(|own| masked(element, own)) {
            renames.retain(|(name, _)| !place.contains(&name.start));
            renames.push((place, text));
            renames.sort_by_key(|(place, _)| place.start);
        }
        edits.extend(renames);
    }
    edits.extend(renamed(printed.options(), table, transforms));
    Some(printed.edited(edits))
}

/// Whether the definition may say less than the table has: servers print bytes that are not text as they are, and `?` for
/// each character that utf8mb3 lacks. A `?` in a comment does not count.
pub fn may_be_garbled(definition: &str) -> bool {
    let Some(printed) = PrintedTable::read(definition) else { return false };
    let tokens = printed.tokens();
    let is_wide = |(token, place): &PlacedToken| {
        let names = ["utf8mb4", "utf16", "utf32"];
        matches!(token, SqlToken::Word(_))
            && names.iter().any(|name| definition[place.clone()].contains(name))
    };
    let may_lack =
        tokens.iter().any(is_wide) || tokens.windows(2).any(|two| begins_with(two, &["SET", "binary"]));
    let has_question_mark = |three: &[PlacedToken]| {
        let is_comment =
            three[1].0.is("COMMENT") || three[0].0.is("COMMENT") && three[1].0 == SqlToken::Mark('=');
        three[2].0 == SqlToken::Text && !is_comment && definition[three[2].1.clone()].contains('?')
    };
    may_lack && tokens.windows(3).any(has_question_mark) || definition.contains(char::REPLACEMENT_CHARACTER)
}

/// A masked column gets a type that holds the masked values.
fn masked(element: Element<'_>, transform: &TableTransform) -> Option<Edit> {
    match transform.mask(transform.target_column(element.column()?))? {
        Mask::Null => {
            let not_null = element.starting_at(&["NOT", "NULL"])?;
            Some((not_null[0].1.start..not_null[1].1.start, String::new()))
        }
        Mask::Sha256 | Mask::Redact => {
            Some((element.tokens[0].1.end..element.end, " varchar(64) DEFAULT NULL".to_owned()))
        }
    }
}

/// Gives columns and the parents of foreign keys their names at the target.
fn renamed(mut tokens: &[PlacedToken], table: &TableName, transforms: &Transforms) -> Vec<Edit> {
    let (mut edits, mut columns_of) = (Vec::new(), transforms.of(table));
    while let Some(((token, place), rest)) = tokens.split_first() {
        tokens = rest;
        if let (SqlToken::Quoted(name), Some(of)) = (token, columns_of) {
            let there = of.target_column(name);
            edits.extend((there != name).then(|| (place.clone(), quote(there))));
        } else if token.is("REFERENCES")
            && let Some((parent, length)) = table_name(rest, &table.schema)
        {
            columns_of = transforms.of(&parent);
            let there = columns_of.map_or(&parent, TableTransform::target);
            edits.push((rest[0].1.start..rest[length - 1].1.end, there.quoted()));
            tokens = &rest[length..];
        }
    }
    edits
}

/// The table name that the tokens begin with, and how many tokens it has.
fn table_name(tokens: &[PlacedToken], schema: &str) -> Option<(TableName, usize)> {
    match tokens {
        [(first, _), (SqlToken::Mark('.'), _), (second, _), ..] => {
            Some((TableName::new(first.name()?, second.name()?), 3))
        }
        _ => Some((TableName::new(schema, tokens.first()?.0.name()?), 1)),
    }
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
            rename_table: Some(TableName::new("crm", "u")),
            rename_columns: [("id".into(), "no".into())].into(),
            masks: [("a`b".into(), Mask::Sha256), ("pin".into(), Mask::Null)].into(),
            ..TableTransform::new(table.clone())
        };
        let wanted = r"CREATE TABLE `crm`.`u` (
  `no` int NOT NULL COMMENT 'it''s \' `id`',
  `a``b` varchar(64) DEFAULT NULL,
  `pin` int NULL DEFAULT 0,
  PRIMARY KEY (`no`),
  CONSTRAINT `up` FOREIGN KEY (`no`) REFERENCES `shop`.`p` (`id`),
  CONSTRAINT `own` FOREIGN KEY (`pin`) REFERENCES `crm`.`u` (`no`)
) ENGINE=InnoDB AUTO_INCREMENT=8 COMMENT=' AUTO_INCREMENT=9 '";
        let transforms = Transforms { list: vec![transform] };
        assert_eq!(create_statement(&table, DEFINITION, &transforms).as_deref(), Some(wanted));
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
    fn a_definition_that_would_do_more_than_create_a_table_is_not_used() {
        for rest in ["; DROP TABLE `u`", "SELECT * FROM `mysql`.`user`", "TABLE `mysql`.`user`"] {
            let definition = format!("CREATE TABLE `t` (\n  `id` int\n) {rest}");
            assert_eq!(
                create_statement(&TableName::new("shop", "t"), &definition, &Transforms::default()),
                None
            );
        }
    }
}
