//! Builds text for terminals and logs, and removes control characters from it.
//!
//! Names of tables, columns and hosts come from outside, and so do error messages of servers. Anyone who can
//! create a table could otherwise send escape sequences to a terminal, or forge log lines. All text for
//! people is therefore built with [`Lines`], or passed through [`plain`] when it is written.

use std::fmt::Display;

use unicode_width::UnicodeWidthStr;

/// A table cell that is wider than this shifts the rest of its own row, and does not widen the column.
const PADDED_MAX: usize = 70;

/// Replaces every control character, including line breaks, with a space.
pub fn plain(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Lines of output. Only this type adds line breaks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lines(String);

impl Lines {
    /// Creates output of a single line.
    pub fn of(line: impl Display) -> Lines {
        let mut lines = Lines::default();
        lines.add(line);
        lines
    }

    pub fn add(&mut self, line: impl Display) {
        self.0.push_str(plain(&line.to_string()).trim_end());
        self.0.push('\n');
    }

    /// Adds an empty line, unless the output is still empty.
    pub fn gap(&mut self) {
        if !self.0.is_empty() {
            self.0.push('\n');
        }
    }

    /// Adds a table in which each column is as wide as its widest cell. Widths are counted in terminal
    /// columns, of which a Chinese character takes two.
    pub fn table(&mut self, heads: &[&str], rows: impl Iterator<Item = Vec<String>>) {
        let mut cells = vec![heads.iter().map(|&head| head.to_owned()).collect::<Vec<String>>()];
        cells.extend(rows.map(|row| row.iter().map(|cell| plain(cell)).collect::<Vec<String>>()));
        let lengths = |column: usize| cells.iter().map(move |row| row[column].width());
        let width = |column| lengths(column).filter(|length| *length <= PADDED_MAX).max().unwrap_or(0);
        let widths: Vec<usize> = (0..heads.len()).map(width).collect();
        for row in &cells {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                line.push_str(cell);
                line.push_str(&" ".repeat(width.saturating_sub(cell.width()) + 2));
            }
            self.add(line);
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Extend<Lines> for Lines {
    fn extend<T: IntoIterator<Item = Lines>>(&mut self, more: T) {
        more.into_iter().for_each(|lines| self.0.push_str(&lines.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_long_cell_widens_no_other_row() {
        let mut lines = Lines::default();
        lines.table(
            &["A", "B"],
            ["x".repeat(400), "yy".into()].into_iter().map(|cell| vec![cell, "b".into()]),
        );
        assert_eq!(lines.as_str().lines().last().map(str::trim_end), Some("yy  b"));
    }

    #[test]
    fn columns_stay_aligned_with_wide_and_combining_characters() {
        let mut lines = Lines::default();
        let names = ["商店.订单", "cafe\u{301}", "a\r\nb"];
        lines.table(&["TABLE", "ROWS"], names.into_iter().map(|name| vec![name.to_owned(), "1".to_owned()]));
        let shown: Vec<&str> = lines.as_str().lines().collect();
        assert_eq!(shown, ["TABLE      ROWS", "商店.订单  1", "cafe\u{301}       1", "a  b       1"]);
    }

    #[test]
    fn a_name_from_outside_neither_ends_a_line_nor_speaks_to_the_terminal() {
        let name = "shop.\u{1b}[2J\r\nready\u{9b}1m\u{7f}";
        let mut lines = Lines::of(format!("table {name} is not there"));
        lines.gap();
        lines.table(&["TABLE", "ROWS"], [vec![name.to_owned(), "1".to_owned()]].into_iter());
        let text = lines.as_str();
        assert_eq!(text.lines().count(), 4, "{text:?}");
        assert!(!text.chars().any(|c| c.is_control() && c != '\n'), "{text:?}");
        assert!(text.starts_with("table shop. [2J  ready 1m  is not there\n\nTABLE"), "{text:?}");
    }
}
