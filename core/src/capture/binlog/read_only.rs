//! Decides when a read-only server still counts as the primary of its instance: after a switchover has fenced
//! it, or if it was the last primary and no other server was promoted.

use super::primary::{Candidate, PrimaryChoice, choose};

/// What Weft's own tables on a read-only server say about that server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ReadOnlyRole {
    /// Nothing: it is writable, a replica, or was never captured.
    #[default]
    Unknown,
    /// It was the primary when its tables were last written.
    Captured,
    /// A switchover made it read-only. A later fence of the instance has a greater serial.
    Fenced { serial: u64 },
}

/// Lets the server with the newest fence count as writable, unless another server was promoted. `roles` are in the
/// order of the candidates.
pub fn count_fence(candidates: &mut [Candidate], roles: &[ReadOnlyRole]) {
    let fenced = roles.iter().enumerate().filter_map(|(index, role)| match role {
        ReadOnlyRole::Fenced { serial } => Some((*serial, index)),
        ReadOnlyRole::Unknown | ReadOnlyRole::Captured => None,
    });
    if let Some((_, index)) = fenced.max()
        && matches!(choose(None, candidates), PrimaryChoice::Nobody(_))
    {
        candidates[index].writable = true;
    }
}

/// The server to read if none is writable and the node does not remember which one it captured. All of the instance's
/// `servers` must have answered, because a silent one may have been promoted.
pub fn last_primary(candidates: &[Candidate], roles: &[ReadOnlyRole], servers: usize) -> Option<usize> {
    let mut captured = (0..candidates.len()).filter(|index| roles[*index] == ReadOnlyRole::Captured);
    let only = captured.next().filter(|_| captured.next().is_none() && candidates.len() == servers)?;
    candidates[only].replicates_from.is_empty().then_some(only)
}

#[cfg(test)]
mod tests {
    use super::ReadOnlyRole::{Captured, Fenced, Unknown};
    use super::*;
    use crate::common::flavour::Flavour;
    use crate::common::gtid::GtidPosition;

    fn server(server_id: u32, writable: bool, replicates_from: &[u32]) -> Candidate {
        Candidate {
            address: format!("db{server_id}:3306"),
            server_id,
            flavour: Flavour::MariaDb,
            writable,
            replicates_from: replicates_from.to_vec(),
            gtids: GtidPosition::default(),
            written: Vec::new(),
        }
    }

    #[test]
    fn a_fenced_server_is_the_primary_until_another_is_promoted() {
        let chosen = |mut servers: [Candidate; 2], roles: [ReadOnlyRole; 2]| {
            count_fence(&mut servers, &roles);
            choose(None, &servers)
        };
        let (fenced, first) = (server(1, false, &[]), Fenced { serial: 1 });
        assert_eq!(
            chosen([fenced.clone(), server(2, true, &[1])], [first, Unknown]),
            PrimaryChoice::Server(0)
        );
        assert_eq!(
            chosen([fenced.clone(), server(2, true, &[])], [first, Unknown]),
            PrimaryChoice::Server(1)
        );
        assert_eq!(
            chosen([fenced, server(2, false, &[])], [first, Fenced { serial: 2 }]),
            PrimaryChoice::Server(1)
        );
    }

    #[test]
    fn a_node_without_history_reads_no_replica_and_no_primary_that_may_have_a_successor() {
        let servers = [server(2, false, &[1]), server(1, false, &[])];
        assert_eq!(last_primary(&servers, &[Unknown, Captured], 2), Some(1));
        assert_eq!(last_primary(&servers, &[Unknown, Captured], 3), None, "one is silent");
        assert_eq!(last_primary(&servers, &[Captured, Unknown], 2), None, "it was demoted");
        assert_eq!(last_primary(&servers, &[Captured, Captured], 2), None);
        assert_eq!(last_primary(&servers, &[Unknown, Unknown], 2), None);
    }
}
