//! Standard output, and the line on standard error by which a command fails.

use std::fmt::Display;
use std::io::{ErrorKind, Write};

use serde::Serialize;
use weft_core::lines::Lines;

use crate::error::Failure;

/// Shows lines to people.
pub fn print(lines: &Lines) -> Result<(), Failure> {
    raw(lines.as_str())
}

/// Writes what programs read, as it is. A reader that went away (`| head`) has seen enough.
pub fn raw(text: &str) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::Failed(format!("cannot write to standard output: {error}; redirect it elsewhere")))
        }
        _ => Ok(()),
    }
}

/// Says in one line what went wrong.
pub fn complain(what: impl Display) {
    aside(Lines::of(format!("weft: {what}")).as_str());
}

/// Writes to standard error. If that fails there is no place left to say so.
pub fn aside(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// Prints what a node answered: as JSON in one line, or as `render` has it for people.
pub fn answer<T: Serialize>(answer: &T, json: bool, render: impl FnOnce(&T) -> Lines) -> Result<(), Failure> {
    match json {
        true => raw(&format!("{}\n", serde_json::to_string(answer).expect("plain data is always JSON"))),
        false => print(&render(answer)),
    }
}
