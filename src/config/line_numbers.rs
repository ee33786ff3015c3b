//! Finds the lines of a configuration file that errors refer to.

use toml::de::{DeTable, DeValue};

use crate::serde_errors::{Syntax, reword};

/// The line of an error of the TOML parser, and its cause. The line's text is never quoted, because it may hold a password.
pub(super) fn syntax_error(text: &str, error: &toml::de::Error) -> (usize, String) {
    let cause = Vec::from_iter(error.message().split_whitespace()).join(" ");
    (line_at(text, error.span().map_or(0, |span| span.start)), reword(&cause, Syntax::Toml).text)
}

/// The line of a key such as `channels.orders.transform[0].table`. If the key is not in the text, this is the line of the
/// closest table around it.
pub(super) fn line_of(text: &str, key: &str) -> Option<usize> {
    let document = DeTable::parse(text).ok()?;
    offset_in_table(document.get_ref(), key).map(|offset| line_at(text, offset))
}

/// Lines are counted from 1.
fn line_at(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}

fn offset_in_table(table: &DeTable<'_>, key: &str) -> Option<usize> {
    table.iter().find_map(|(name, value)| {
        let written: &str = name.get_ref();
        let rest =
            key.strip_prefix(written).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))?;
        Some(offset_inside(value.get_ref(), rest).unwrap_or(name.span().start))
    })
}

/// `rest` is the part of a key that follows the name of this value.
fn offset_inside(value: &DeValue<'_>, rest: &str) -> Option<usize> {
    if let Some(key) = rest.strip_prefix('.') {
        return offset_in_table(value.as_table()?, key);
    }
    let (index, rest) = rest.strip_prefix('[')?.split_once(']')?;
    let item = value.as_array()?.get(index.parse::<usize>().ok()?)?;
    Some(offset_inside(item.get_ref(), rest).unwrap_or(item.span().start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_at_its_line_and_a_missing_one_at_its_table() {
        let text = "cluster = 'shop'\n[channels.a]\ntables = [\n'x.*',\n7]\n[channels.ab]\nlimit.rows = 1\n\
                    [[channels.ab.transform]]\ntable = 'x.a'\n[[channels.ab.transform]]\ntable = 'x.b'\n";
        for text in [text.to_owned(), format!("\u{feff}{}", text.replace('\n', "\r\n"))] {
            for (key, line) in [
                ("cluster", Some(1)),
                ("channels.a.tables[1]", Some(5)),
                ("channels.ab.limit.rows", Some(7)),
                ("channels.ab.transform[1].table", Some(11)),
                ("channels.ab.tables", Some(6)),
                ("token_file", None),
            ] {
                assert_eq!(line_of(&text, key), line, "{key}");
            }
        }
    }
}
