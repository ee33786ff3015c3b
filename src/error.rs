//! How a command ends when it does not end well: one line for a person and an exit status.

use crate::config::ConfigError;
use crate::verify::pairs::WhereError;

/// A command's failure. Its text says what, where and what to do.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The command line or the configuration must be changed: exit status 2.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The command line is not understood or asks for what is not there: exit status 2.
    #[error("{0}")]
    Usage(String),
    /// It cannot be told whether both sides are identical: exit status 3.
    #[error("{0}")]
    NotCompared(String),
    /// Anything else, in one line: exit status 1.
    #[error("{0}")]
    Failed(String),
}

impl Failure {
    /// The exit status of the documented contract.
    pub fn exit_status(&self) -> u8 {
        match self {
            Failure::Config(_) | Failure::Usage(_) => 2,
            Failure::NotCompared(_) => 3,
            Failure::Failed(_) => 1,
        }
    }
}

impl From<WhereError> for Failure {
    fn from(error: WhereError) -> Failure {
        match error {
            WhereError::Config(error) => Failure::Config(error),
            WhereError::NoPrimary(line) => Failure::Failed(line),
        }
    }
}
