//! The address and credentials of a database server, and the roles that a session can have.

use std::fmt;

use super::tls::Tls;

/// A server's address, and the account and TLS settings with which Weft connects.
#[derive(Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
    pub user: String,
    /// Empty if there is no password.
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

/// An instance's separate account for the sessions that write to replicated tables.
#[derive(Clone, PartialEq, Eq)]
pub struct ApplyAccount {
    pub user: String,
    /// Empty if there is no password.
    pub password: String,
}

impl ApplyAccount {
    /// The same server with the same TLS settings, logged in to with this account.
    pub fn at(&self, endpoint: Endpoint) -> Endpoint {
        Endpoint { user: self.user.clone(), password: self.password.clone(), ..endpoint }
    }
}

impl fmt::Debug for ApplyAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ApplyAccount({}, password not shown)", self.user)
    }
}

/// The purpose of a session, which decides its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionRole {
    /// Runs Weft's own small statements, and reads tables.
    Control,
    /// Looks up rows by their keys, which may contain invalid dates.
    Compare,
    /// Reads a binlog dump. The reader pauses under backpressure, so the server's writes may block for a long
    /// time.
    Dump,
    /// Writes rows that another server checked already: foreign keys are not checked again, values
    /// that do not fit are errors, and zero is a value like any other.
    Apply,
}
