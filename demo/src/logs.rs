//! Creates the log files of the demo's child processes, and quotes their last lines in error messages.

use std::fs::{self, File};
use std::path::Path;

use super::error::DemoError;

/// A log file for a child's output.
pub fn log_file(path: &Path) -> Result<File, DemoError> {
    File::create(path).map_err(|cause| DemoError::Files { path: path.to_owned(), cause })
}

/// The end of a log, in one line.
pub fn log_end(path: &Path) -> String {
    fs::read(path)
        .map_or_else(|error| format!("(the log cannot be read: {error})"), |bytes| last_lines(&bytes, 5))
}

/// Joins the last `count` non-empty lines into one.
pub fn last_lines(text: &[u8], count: usize) -> String {
    let text = String::from_utf8_lossy(text);
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(count)..].join(" / ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_log_is_one_line() {
        assert_eq!(last_lines(b"a\nb\n\nc\n", 2), "b / c");
    }
}
