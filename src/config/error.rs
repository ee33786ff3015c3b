//! Why a configuration is refused. Each in one line: what, where, how to fix it.

use std::path::PathBuf;

/// A refused configuration file. None of them is worth a retry: a person must change something.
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
    #[error("the configuration cannot be read: {cause}; name a readable file with --config")]
    Unreadable { cause: String },
    #[error("line {line}: not TOML: {cause}")]
    Syntax { line: usize, cause: String },
    #[error("unknown config key {key}; allowed there: {allowed}")]
    UnknownKey { key: String, allowed: String },
    #[error("config key {key} is missing; add it")]
    Missing { key: String },
    #[error("config key {key}: {cause}")]
    WrongType { key: String, cause: String },
    #[error("config key {key} = {value} is out of range; allowed: {allowed}")]
    OutOfRange { key: String, value: String, allowed: String },
    #[error("config key {key} is not valid: {cause}; write {allowed}")]
    Malformed { key: String, cause: String, allowed: String },
    /// Settings that are valid alone, in a combination that Weft cannot replicate correctly.
    #[error("config key {key}: Weft does not support {what}; {fix}")]
    Unsupported { key: String, what: String, fix: String },
    #[error("config key {key} needs the environment variable {name}, which is not set; set it")]
    VariableNotSet { key: String, name: String },
    #[error("config key {key} names {}, which cannot be read: {cause}; make it readable", path.display())]
    FileUnreadable { key: String, path: PathBuf, cause: String },
    #[error("config key {key} names {}, which is of no use: {cause}; {fix}", path.display())]
    FileUnfit { key: String, path: PathBuf, cause: String, fix: &'static str },
    #[error(
        "config key {key}: {address} is not a loopback address, and nothing tells this cluster's nodes from \
         others; set token_file or [tls], or use a loopback address and a tunnel"
    )]
    Unsecured { key: String, address: String },
    #[error(
        "config key {key}: {address} is not a loopback address, and whoever reaches it there could do anything; set \
         admin.tokens (weft token makes one), or use a loopback address"
    )]
    Unguarded { key: String, address: String },
    #[error("config key {key} names {name}, which is not there; known: {known}")]
    NoSuch { key: String, name: String, known: String },
    #[error("config keys {key} and {other} clash: {what}; {fix}")]
    Clash { key: String, other: String, what: String, fix: String },
    #[error(
        "{what}, so that rows which are on their way, or were deleted just before, would end different; {instead}, or \
         begin all channels of these tables together, as docs/reference/topologies.md says"
    )]
    Transition { what: String, instead: String },
    #[error(
        "channels.{name} ran before and was taken out: it would go on where it was then, without what was written to its \
         tables meanwhile; give it a name that no channel had, and start = \"copy\""
    )]
    RanBefore { name: String },
    #[error("there is no node {name} in it; known: {known}")]
    NoSuchNode { name: String, known: String },
}

/// Names for an error text, or `none`.
pub(super) fn known<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
