//! One result of `weft check`: an error, a warning or a note, with its code and its fix.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Weft would not work, or would not keep its guarantees.
    Error,
    /// Weft works, but the operator should know about a risk.
    Warning,
    /// What will happen; there is nothing to fix.
    Note,
}

/// One thing to fix or to know. A finding that was received from another process has a `String` as its code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding<Code = &'static str> {
    pub level: Level,
    /// Stable name of the kind, for scripts.
    pub code: Code,
    /// Full name of the instance to be changed.
    pub instance: Option<String>,
    pub channel: Option<String>,
    /// The table that cannot be replicated until this is fixed.
    #[serde(skip)]
    pub table: Option<String>,
    pub what: String,
    /// What to do. Semicolons set each SQL statement apart from the words around it, so that it can be copied.
    pub fix: String,
}

impl Finding {
    /// An error about an instance.
    pub fn error(
        code: &'static str,
        instance: &str,
        what: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        Finding {
            level: Level::Error,
            code,
            instance: Some(instance.to_owned()),
            channel: None,
            table: None,
            what: what.into(),
            fix: fix.into(),
        }
    }

    /// A warning about an instance.
    pub fn warning(
        code: &'static str,
        instance: &str,
        what: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        Finding { level: Level::Warning, ..Finding::error(code, instance, what, fix) }
    }

    /// Something to know about an instance.
    pub fn note(code: &'static str, instance: &str, what: impl Into<String>) -> Finding {
        Finding { level: Level::Note, ..Finding::error(code, instance, what, "") }
    }

    /// Attributes the finding to this channel.
    pub fn of_channel(self, channel: &str) -> Finding {
        Finding { channel: Some(channel.to_owned()), ..self }
    }
}

impl From<Finding> for Finding<String> {
    fn from(Finding { level, code, instance, channel, table, what, fix }: Finding) -> Finding<String> {
        Finding { level, code: code.to_owned(), instance, channel, table, what, fix }
    }
}

impl<Code: fmt::Display> fmt::Display for Finding<Code> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.level {
            Level::Error => "error",
            Level::Warning => "warning",
            Level::Note => "note",
        };
        write!(f, "{level:<7}  [{}]", self.code)?;
        match (&self.instance, &self.channel) {
            (Some(instance), Some(channel)) => write!(f, " at {instance}, channel {channel}:")?,
            (Some(instance), None) => write!(f, " at {instance}:")?,
            (None, Some(channel)) => write!(f, " channel {channel}:")?,
            (None, None) => {}
        }
        write!(f, " {}", self.what)?;
        if self.level == Level::Note { Ok(()) } else { write!(f, "; fix: {}", self.fix) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_one_line_with_level_code_place_cause_and_fix() {
        let finding = Finding::error("binlog-off", "sh.main", "the binlog is off", "log_bin = binlog");
        let line = finding.of_channel("orders").to_string();
        assert_eq!(
            line,
            "error    [binlog-off] at sh.main, channel orders: the binlog is off; fix: log_bin = binlog"
        );
    }
}
