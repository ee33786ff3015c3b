//! The numeric id of an instance, which is one database at a site: a server, or a primary with its replicas.
//! This file also checks that the two ends of a direction have different server ids.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// Identifies an instance on the wire, in marks and in the ledger. It is the low 32 bits of the XXH3 hash of
/// the full name (`site.instance`), so every node computes the same id by itself. A configuration in which
/// two instances get the same id is refused.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
)]
#[rkyv(derive(Debug, PartialEq, Eq))]
pub struct InstanceId(pub u32);

/// The source and the target of a direction have the same server id. Their transactions could not be
/// distinguished in the binlogs, and a server skips events that carry its own id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{from} and {to} both have server_id {server_id}. Give one of them another id with SET GLOBAL \
     server_id = N, and set the same value in its option file. The channel then resumes automatically"
)]
pub struct SameServerId {
    /// Full names of the instances.
    pub from: String,
    pub to: String,
    pub server_id: u32,
}

/// Checks that a direction may run between servers with these ids. An id of 0 is unknown, and is accepted.
///
/// # Errors
/// [`SameServerId`] if the ids are known and equal.
pub fn require_distinct_ids(from: (&str, u32), to: (&str, u32)) -> Result<(), SameServerId> {
    if from.1 == 0 || from.1 != to.1 {
        return Ok(());
    }
    Err(SameServerId { from: from.0.to_owned(), to: to.0.to_owned(), server_id: from.1 })
}

impl InstanceId {
    /// The id of the instance with this full name, for example `sh.main`.
    pub fn of(full_name: &str) -> InstanceId {
        InstanceId(xxh3_64(full_name.as_bytes()) as u32)
    }
}

/// One direction of a channel, between two instances that are given by their full names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct DirectionName {
    pub channel: String,
    pub from: String,
    pub to: String,
}

impl fmt::Display for DirectionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {} to {}", self.channel, self.from, self.to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_with_one_id_are_not_distinguished_and_unknown_ids_are_no_proof() {
        let verdict = |from, to| {
            require_distinct_ids(("sh.main", from), ("bj.main", to)).map_err(|same| same.to_string())
        };
        assert_eq!(
            [verdict(1, 2), verdict(0, 0), verdict(0, 1), verdict(1, 0)],
            [Ok(()), Ok(()), Ok(()), Ok(())]
        );
        let said = verdict(7, 7).expect_err("equal");
        assert!(["sh.main", "bj.main", "server_id 7"].iter().all(|name| said.contains(name)), "{said}");
    }
}
