//! Where a session goes, and what it is for.

use std::fmt;

use super::tls::Tls;

/// Where a server listens and who Weft is there.
#[derive(Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
    pub user: String,
    /// Empty: none.
    pub password: String,
    pub tls: Tls,
}

impl Endpoint {
    /// `host:port`, for messages.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint({}@{}, password not shown)", self.user, self.address())
    }
}

/// What a session is for: decides its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionRole {
    /// Weft's own small statements, and reading tables.
    Control,
    /// Looks up rows by their keys, whatever dates those have.
    Compare,
    /// A binlog dump: nothing is sent while the reader waits for credit, so writes may stall long.
    Dump,
    /// Writes rows that another server checked already: foreign keys are not checked again, values
    /// that do not fit are errors, and zero is a value like any other.
    Apply,
}
