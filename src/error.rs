//! The error with which a command fails, and the exit status that belongs to it.

use crate::config::ConfigError;
use crate::verify::pairs::FindServerError;

/// A command's failure. Its text says what, where and what to do.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The command line or the configuration must be changed: exit status 2.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The command line is invalid or names something that does not exist: exit status 2.
    #[error("{0}")]
    Usage(String),
    /// The comparison could not determine whether both sides are identical: exit status 3.
    #[error("{0}")]
    NotCompared(String),
    /// Anything else, in one line: exit status 1.
    #[error("{0}")]
    Failed(String),
}

impl Failure {
    /// Returns the exit status, which is part of the documented interface.
    pub fn exit_status(&self) -> u8 {
        match self {
            Failure::Config(_) | Failure::Usage(_) => 2,
            Failure::NotCompared(_) => 3,
            Failure::Failed(_) => 1,
        }
    }
}

impl From<FindServerError> for Failure {
    fn from(error: FindServerError) -> Failure {
        match error {
            FindServerError::Config(error) => Failure::Config(error),
            FindServerError::NoPrimary(line) => Failure::Failed(line),
        }
    }
}
