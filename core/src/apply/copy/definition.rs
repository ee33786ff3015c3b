//! Parses the output of `SHOW CREATE TABLE` into tokens, so that a copy can inspect and rewrite a table's
//! definition.
//!
//! Names, comments, defaults and labels may contain any character, including line breaks and text that looks
//! like SQL. The text must therefore never be searched by lines or substrings. The session that printed the
//! definition must have had `sql_quote_show_create` on, and neither `ANSI_QUOTES` nor `NO_BACKSLASH_ESCAPES`.

use std::ops::Range;

use crate::capture::binlog::sql::{PlacedToken, SqlToken, outside_parentheses, placed_tokens};

/// A change to a definition: these bytes are replaced by this text.
pub(super) type Edit = (Range<usize>, String);

/// The definition of a base table.
#[derive(Debug)]
pub struct PrintedTable<'a> {
    pub(super) text: &'a str,
    tokens: Vec<PlacedToken>,
    /// The columns, keys and constraints, as ranges of tokens. A comma or the closing parenthesis follows each.
    elements: Vec<Range<usize>>,
    /// Index of the parenthesis that opens them.
    open: usize,
    /// Index of the first token of the table options.
    options: usize,
}

/// One column, key or constraint.
#[derive(Debug, Clone, Copy)]
pub(super) struct Element<'a> {
    pub tokens: &'a [PlacedToken],
    /// The byte offset of the comma or parenthesis that follows the element.
    pub end: usize,
}

impl<'a> PrintedTable<'a> {
    /// Returns `None` if the text is not the definition of a base table.
    pub fn read(text: &'a str) -> Option<PrintedTable<'a>> {
        let tokens = placed_tokens(text);
        begins_with(&tokens, &["CREATE", "TABLE"]).then_some(())?;
        let open = tokens.iter().position(|(token, _)| *token == SqlToken::Mark('('))?;
        let (mut elements, mut start) = (Vec::new(), open + 1);
        let mut close = None;
        for at in outside_parentheses(&tokens[open + 1..]).map(|at| at + open + 1) {
            if let SqlToken::Mark(mark @ (',' | ')')) = tokens[at].0 {
                elements.push(start..at);
                start = at + 1;
                if mark == ')' {
                    close = Some(at);
                    break;
                }
            }
        }
        Some(PrintedTable { text, tokens, elements, open, options: close? + 1 })
    }

    pub(super) fn elements(&self) -> impl Iterator<Item = Element<'_>> {
        let element = |range: &Range<usize>| Element {
            tokens: &self.tokens[range.clone()],
            end: self.tokens[range.end].1.start,
        };
        self.elements.iter().map(element)
    }

    /// The table options and the partitioning.
    pub(super) fn options(&self) -> &[PlacedToken] {
        &self.tokens[self.options..]
    }

    /// The bytes up to and including the parenthesis after the table's name.
    pub(super) fn head(&self) -> Range<usize> {
        0..self.tokens[self.open].1.end
    }

    pub(super) fn tokens(&self) -> &[PlacedToken] {
        &self.tokens
    }

    pub fn has_primary_key(&self) -> bool {
        self.elements().any(|element| begins_with(element.tokens, &["PRIMARY", "KEY"]))
    }

    /// Returns whether the table has a unique key other than the primary key.
    pub fn has_unique_key(&self) -> bool {
        self.elements().any(|element| begins_with(element.tokens, &["UNIQUE"]))
    }

    /// Whether a key is `WITHOUT OVERLAPS`.
    pub fn has_key_over_periods(&self) -> bool {
        self.tokens.windows(2).any(|pair| begins_with(pair, &["WITHOUT", "OVERLAPS"]))
    }

    /// Whether a column is a `YEAR(2)`, or has the temporal format of MariaDB 5.3.
    pub fn has_old_times(&self) -> bool {
        let mut columns = self.elements().filter(|element| element.column().is_some());
        columns.any(|Element { tokens, end }| {
            let gap_ends = tokens.iter().skip(1).map(|(_, place)| place.start).chain([end]);
            let mut gaps = tokens.iter().zip(gap_ends).map(|((_, place), end)| &self.text[place.end..end]);
            begins_with(&tokens[1..], &["year"]) && tokens.get(3).is_some_and(|(digits, _)| digits.is("2"))
                || gaps.any(|gap| gap.contains("/* mariadb-5.3 */"))
        })
    }

    /// Returns the next `AUTO_INCREMENT` value, or `None` if it is the initial value or the table has no such
    /// column.
    pub fn auto_increment(&self) -> Option<u64> {
        self.counter()?[2].0.name()?.parse().ok()
    }

    /// The text without the table's name and its `AUTO_INCREMENT` option, as the parts before and after that option.
    pub fn without_name_and_counter(&self) -> [&'a str; 2] {
        let start = self.head().end + usize::from(self.text[self.head().end..].starts_with('\n'));
        match self.counter() {
            Some(counter) => {
                [self.text[start..counter[0].1.start].trim_end_matches(' '), &self.text[counter[2].1.end..]]
            }
            None => [&self.text[start..], ""],
        }
    }

    fn counter(&self) -> Option<&[PlacedToken]> {
        self.options()
            .windows(3)
            .find(|three| three[0].0.is("AUTO_INCREMENT") && three[1].0 == SqlToken::Mark('='))
    }

    /// The edits must be in the order of the text, and must not overlap.
    pub(super) fn edited(&self, edits: impl IntoIterator<Item = Edit>) -> String {
        let (mut text, mut end) = (String::new(), 0);
        for (place, replacement) in edits {
            text.extend([&self.text[end..place.start], &replacement]);
            end = place.end;
        }
        text + &self.text[end..]
    }
}

impl<'a> Element<'a> {
    /// Its name, if it is a column.
    pub fn column(self) -> Option<&'a str> {
        match self.tokens.first()? {
            (SqlToken::Quoted(name), _) => Some(name),
            _ => None,
        }
    }

    /// Returns the tokens from the first occurrence of these keywords outside parentheses.
    pub fn starting_at(self, keywords: &[&str]) -> Option<&'a [PlacedToken]> {
        let mut rests = outside_parentheses(self.tokens).map(|at| &self.tokens[at..]);
        rests.find(|rest| begins_with(rest, keywords))
    }
}

pub(super) fn begins_with(tokens: &[PlacedToken], keywords: &[&str]) -> bool {
    tokens.len() >= keywords.len()
        && tokens.iter().zip(keywords).all(|((token, _), keyword)| token.is(keyword))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(elements: &str) -> [bool; 4] {
        let text = format!("CREATE TABLE `t` (\n  `id` int,\n  {elements}\n) ENGINE=InnoDB");
        let table = PrintedTable::read(&text).expect("it is a table");
        [table.has_primary_key(), table.has_unique_key(), table.has_key_over_periods(), table.has_old_times()]
    }

    #[test]
    fn keys_and_old_types_are_found_and_text_that_looks_like_them_is_not() {
        assert_eq!(facts("PRIMARY KEY (`id`,`p` WITHOUT OVERLAPS)"), [true, false, true, false]);
        assert_eq!(facts("`y` year(2),\n  UNIQUE KEY `k` (`id`)"), [false, true, false, true]);
        assert_eq!(facts("`at` time(3) /* mariadb-5.3 */"), [false, false, false, true]);
        let fake = "\n  PRIMARY KEY \n  UNIQUE KEY `` WITHOUT OVERLAPS) `` year(2) /* mariadb-5.3 */";
        assert_eq!(facts(&format!("`{fake}` year(4) COMMENT '{fake}'")), [false; 4]);
    }

    #[test]
    fn the_counter_is_read_from_the_options_only() {
        let text = "CREATE TABLE `t\n) AUTO_INCREMENT=7` (\n  `a` int\n) ENGINE=InnoDB AUTO_INCREMENT=8 COMMENT=' AUTO_INCREMENT=9'";
        let table = PrintedTable::read(text).expect("it is a table");
        assert_eq!(table.auto_increment(), Some(8));
        let rest = "  `a` int\n) ENGINE=InnoDB COMMENT=' AUTO_INCREMENT=9'";
        assert_eq!(table.without_name_and_counter().concat(), rest);
        let without = text.replace(" AUTO_INCREMENT=8", "");
        assert_eq!(PrintedTable::read(&without).expect("it is a table").auto_increment(), None);
    }

    #[test]
    fn views_and_truncated_texts_are_not_tables() {
        for text in
            ["", "CREATE ALGORITHM=UNDEFINED VIEW `v` AS select (1)", "CREATE TABLE `t` (`a` int COMMENT ')"]
        {
            assert!(PrintedTable::read(text).is_none(), "{text}");
        }
    }
}
