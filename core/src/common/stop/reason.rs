//! The reason for a stop or a hold: a stable code for programs, and a text for people.

use std::fmt;

use super::code::StopCode;
use crate::common::tables::TableName;

/// How to get past a gap in an instance that channels read from.
const RESYNCHRONIZE: &str = "To resynchronize, run `weft copy start CHANNEL --to INSTANCE` for the instance that lacks \
                             the changes. Replication then resumes from the current position, and the tables are made \
                             equal (see docs/guides/resynchronize.md)";

/// Why something is stopped or held. Decisions use the code and the tables, and never the text.
///
/// It is displayed as its text. For a gap, the command that resynchronizes follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reason {
    pub code: StopCode,
    /// One line without a final period: what happened, to which object at which site, and what to do.
    pub text: String,
    /// The tables whose rows are the cause, by their names at the target. Empty if they are not known.
    pub tables: Box<[TableName]>,
}

impl StopCode {
    pub fn because(self, text: impl Into<String>) -> Reason {
        Reason { code: self, text: text.into(), tables: Box::default() }
    }
}

impl Reason {
    /// The reason for a panic. `work` names what was being done, such as "deciding a conflict".
    pub fn internal(work: impl fmt::Display, error: impl fmt::Display) -> Reason {
        let error = error.to_string().replace(['\n', '\r'], " ");
        StopCode::InternalError.because(format!(
            "{work} failed: {error}. Weft retries automatically. Please report this bug, and include the \
             node's log"
        ))
    }

    pub fn is_gap(&self) -> bool {
        self.code.is_gap()
    }

    /// Puts `context` and a colon before the text.
    #[must_use]
    pub fn context(self, context: impl fmt::Display) -> Reason {
        Reason { text: format!("{context}: {}", self.text), ..self }
    }

    /// Adds a sentence after the text.
    #[must_use]
    pub fn and(self, sentence: impl fmt::Display) -> Reason {
        Reason { text: format!("{}. {sentence}", self.text), ..self }
    }

    /// Names the tables that are the cause, unless they are known already.
    #[must_use]
    pub fn about<'a>(mut self, tables: impl IntoIterator<Item = &'a TableName>) -> Reason {
        if self.tables.is_empty() {
            self.tables = tables.into_iter().cloned().collect();
        }
        self
    }

    /// The line for users, where `resynchronize` is the sentence that says how to get past a gap.
    pub fn display_with(&self, resynchronize: &str) -> String {
        if self.is_gap() { format!("{}. {resynchronize}", self.text) } else { self.text.clone() }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.display_with(RESYNCHRONIZE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_gap_says_how_to_resynchronize_and_says_it_once_at_the_end() {
        let purged =
            StopCode::BinlogPurged.because("it is purged").context("sh.main").and("Start another node");
        assert_eq!(purged.to_string(), format!("sh.main: it is purged. Start another node. {RESYNCHRONIZE}"));
        assert_eq!(StopCode::ReadOnly.because("it is read-only").to_string(), "it is read-only");
    }

    #[test]
    fn the_tables_that_were_named_closest_to_the_cause_are_kept() {
        let (one, other) = (TableName::new("shop", "a"), TableName::new("shop", "b"));
        let reason = StopCode::TableMissing.because("").about([&one]).about([&one, &other]);
        assert_eq!(*reason.tables, [one]);
    }
}
