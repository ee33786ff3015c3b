//! The errors for an invalid configuration. Each message is one line that says what is wrong, at which key,
//! and how to fix it.

use std::path::PathBuf;

/// A rejected configuration file. Retrying does not help, because a person must change something.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", file.display())]
pub struct ConfigError {
    /// The file as it was named on the command line.
    pub file: PathBuf,
    #[source]
    pub problem: ConfigProblem,
}

/// What is wrong, by cause. `key` is the full path of the key, for example
/// `sites.sh.instances.main.buffer`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigProblem {
    #[error("the configuration cannot be read: {cause}; pass a readable UTF-8 file to --config")]
    Unreadable { cause: String },
    #[error("line {line}: the TOML syntax is not valid: {cause}")]
    Syntax { line: usize, cause: String },
    #[error("unknown config key {key}; the keys allowed in this section are: {allowed}")]
    UnknownKey { key: String, allowed: String },
    #[error("config key {key} is missing; add it")]
    Missing { key: String },
    #[error("config key {key}: {cause}")]
    WrongType { key: String, cause: String },
    #[error("config key {key} = {value} is out of range; allowed: {allowed}")]
    OutOfRange { key: String, value: String, allowed: String },
    #[error("config key {key} is not valid: {cause}; expected {allowed}")]
    Malformed { key: String, cause: String, allowed: String },
    /// Settings that are valid alone, in a combination that Weft cannot replicate correctly.
    #[error("config key {key}: Weft does not support {what}; {fix}")]
    Unsupported { key: String, what: String, fix: String },
    #[error("config key {key} needs the environment variable {name}, which is not set; set it")]
    VariableNotSet { key: String, name: String },
    #[error("config key {key} names {}, which cannot be read: {cause}; make it readable", path.display())]
    FileUnreadable { key: String, path: PathBuf, cause: String },
    #[error("config key {key} names {}, which Weft cannot use: {cause}; {fix}", path.display())]
    FileUnfit { key: String, path: PathBuf, cause: String, fix: &'static str },
    #[error(
        "config key {key}: {address} is not a loopback address, but the nodes are not configured to \
         authenticate each other; set token_file or [tls], or use a loopback address and a tunnel"
    )]
    Unsecured { key: String, address: String },
    #[error(
        "config key {key}: {address} is not a loopback address, so anybody who can reach it would have \
         full control of Weft; set admin.tokens (weft token creates a token), or use a loopback address"
    )]
    Unguarded { key: String, address: String },
    #[error("config key {key} refers to {name}, which is not one of the available names: {known}")]
    NoSuch { key: String, name: String, known: String },
    #[error("config keys {key} and {other} clash: {what}; {fix}")]
    Clash { key: String, other: String, what: String, fix: String },
    #[error("{cause}; {fix}")]
    Transition { cause: String, fix: String },
    #[error(
        "channels.{name} has run before and was then removed. It would resume at its old position, and \
         miss changes that were written to its tables in the meantime; set start = \"copy\" and add the channel \
         with weft apply while all its sites are running, or give it a name that was never used"
    )]
    RanBefore { name: String },
    #[error("the configuration has no node {name}; its nodes are: {known}")]
    NoSuchNode { name: String, known: String },
    /// A problem of a file that the user wrote, with the line of its key.
    #[error("line {line}: {problem}")]
    AtLine { line: usize, problem: Box<ConfigProblem> },
}

impl ConfigProblem {
    /// Refuses a change of channels that could lose rows. `what` is the reason, and `instead` the remedy.
    pub fn transition(what: &str, instead: &str) -> ConfigProblem {
        ConfigProblem::Transition {
            cause: format!(
                "{what}. Rows that are being replicated or were just deleted could end up different at the \
                 sites"
            ),
            fix: format!(
                "{instead}. Alternatively, start all channels of these tables together, as described in \
                 docs/reference/topologies.md"
            ),
        }
    }

    /// The key to change, if the problem is about one.
    pub(super) fn key(&self) -> Option<&str> {
        match self {
            ConfigProblem::UnknownKey { key, .. }
            | ConfigProblem::Missing { key }
            | ConfigProblem::WrongType { key, .. }
            | ConfigProblem::OutOfRange { key, .. }
            | ConfigProblem::Malformed { key, .. }
            | ConfigProblem::Unsupported { key, .. }
            | ConfigProblem::VariableNotSet { key, .. }
            | ConfigProblem::FileUnreadable { key, .. }
            | ConfigProblem::FileUnfit { key, .. }
            | ConfigProblem::Unsecured { key, .. }
            | ConfigProblem::Unguarded { key, .. }
            | ConfigProblem::NoSuch { key, .. }
            | ConfigProblem::Clash { key, .. } => Some(key),
            ConfigProblem::Unreadable { .. }
            | ConfigProblem::Syntax { .. }
            | ConfigProblem::Transition { .. }
            | ConfigProblem::RanBefore { .. }
            | ConfigProblem::NoSuchNode { .. }
            | ConfigProblem::AtLine { .. } => None,
        }
    }
}

/// Names for an error text, or `none`.
pub(super) fn known<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
