//! Writes the results of commands to standard output, and their errors and progress to standard error.

use std::fmt::Display;
use std::io::{ErrorKind, Write};

use serde::Serialize;
use weft_core::common::terminal_text::Lines;

use crate::error::Failure;

/// Prints human-readable lines.
pub fn print(lines: &Lines) -> Result<(), Failure> {
    raw(lines.as_str())
}

/// Prints the text unchanged. A closed pipe, as with `| head`, is not an error.
pub fn raw(text: &str) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::Failed(format!("cannot write to standard output: {error}; redirect it elsewhere")))
        }
        _ => Ok(()),
    }
}

/// Prints an error as one line on standard error.
pub fn print_error(what: impl Display) {
    to_stderr(Lines::of(format!("weft: {what}")).as_str());
}

/// Writes to standard error. If that fails there is no place left to say so.
pub fn to_stderr(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// Prints a result, either as one line of JSON or in the human-readable form that `render` produces.
pub fn reply<T: Serialize>(reply: &T, json: bool, render: impl FnOnce(&T) -> Lines) -> Result<(), Failure> {
    match json {
        true => raw(&format!("{}\n", serde_json::to_string(reply).expect("plain data is always JSON"))),
        false => print(&render(reply)),
    }
}
