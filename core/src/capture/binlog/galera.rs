//! Treats the nodes of a Galera cluster as the servers of one instance.
//!
//! All of them accept writes, and each logs the writes of all. Weft works with one, and treats the others as
//! replicas that need no promotion.

use super::primary::{Candidate, LastCaptured};
use crate::common::stop::{Reason, StopCode};

/// What a Galera node reports about its place in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterMember {
    /// `wsrep_cluster_state_uuid`.
    pub cluster: String,
    /// `wsrep_gtid_mode`: a transaction has the same GTID on every node.
    pub shares_gtids: bool,
    /// `log_slave_updates`: the binlog includes what was written through other nodes.
    pub logs_all_writes: bool,
}

impl ClusterMember {
    /// Why capture cannot continue on this node after `last`.
    pub fn refusal(&self, node: &Candidate, last: &LastCaptured) -> Option<Reason> {
        let address = &node.address;
        let text = if !self.logs_all_writes {
            format!(
                "the Galera node {address} does not log the writes that arrive through other nodes. Restart it with \
                 log_slave_updates = ON. If it has run without that setting, resynchronize"
            )
        } else if !self.shares_gtids && node.server_id != last.server_id {
            format!(
                "the Galera node {address} has wsrep_gtid_mode = OFF, so Weft cannot find the position that it had \
                 reached on server {}. Bring that server back, or set wsrep_gtid_mode = ON on all nodes and resynchronize",
                last.server_id
            )
        } else {
            return None;
        };
        Some(StopCode::ServerSetting.because(text))
    }
}

/// Lets only one node of each cluster count as writable. That is the server `in_use` while it answers, so that a node which
/// returns causes no second failover. `members` are in the order of the candidates.
pub fn keep_one_writable(
    candidates: &mut [Candidate],
    members: &[Option<ClusterMember>],
    last: Option<&LastCaptured>,
    in_use: u32,
) {
    let in_use = last.map_or(in_use, |last| last.server_id);
    let writable = members.iter().enumerate().filter(|(index, _)| candidates[*index].writable);
    let mut nodes = Vec::from_iter(writable.filter_map(|(index, member)| Some((index, member.as_ref()?))));
    nodes.sort_by_key(|(index, member)| {
        let node = &candidates[*index];
        let is_unfit =
            last.is_some_and(|last| member.refusal(node, last).is_some() || !node.holds(&last.gtids));
        (node.server_id != in_use, is_unfit)
    });
    for (rank, (index, member)) in nodes.iter().enumerate() {
        candidates[*index].writable =
            nodes[..rank].iter().all(|(_, better)| better.cluster != member.cluster);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::primary::{PrimaryChoice, choose};
    use crate::common::flavour::Flavour;

    fn node(server_id: u32, gtids: &str) -> Candidate {
        Candidate {
            address: format!("db{server_id}:3306"),
            server_id,
            flavour: Flavour::MariaDb,
            writable: true,
            replicates_from: Vec::new(),
            gtids: gtids.parse().expect("a GTID position"),
            written: Vec::new(),
        }
    }

    fn member(cluster: &str) -> ClusterMember {
        ClusterMember { cluster: cluster.to_owned(), shares_gtids: true, logs_all_writes: true }
    }

    fn last() -> LastCaptured {
        LastCaptured { server_id: 1, gtids: "7-1-500".parse().expect("a GTID position") }
    }

    fn chosen(nodes: &[(u32, &str)], last: Option<&LastCaptured>, in_use: u32) -> PrimaryChoice {
        let mut candidates = Vec::from_iter(nodes.iter().map(|(id, gtids)| node(*id, gtids)));
        keep_one_writable(&mut candidates, &vec![Some(member("a")); nodes.len()], last, in_use);
        choose(last, &candidates)
    }

    #[test]
    fn the_node_in_use_stays_and_otherwise_the_first_one_is_taken() {
        let all = [(3, "7-1-600"), (1, "7-1-600"), (2, "7-1-600")];
        assert_eq!(chosen(&all, None, 0), PrimaryChoice::Server(0));
        assert_eq!(chosen(&all, None, 2), PrimaryChoice::Server(2));
        assert_eq!(chosen(&all, Some(&last()), 2), PrimaryChoice::Server(1));
    }

    #[test]
    fn a_lost_node_is_followed_by_one_that_has_everything() {
        assert_eq!(chosen(&[(2, "7-1-499"), (3, "7-1-500")], Some(&last()), 1), PrimaryChoice::Server(1));
        let behind = chosen(&[(2, "7-1-499"), (3, "7-1-499")], Some(&last()), 1);
        assert!(matches!(behind, PrimaryChoice::Stop(reason) if reason.code == StopCode::TransactionsLost));
    }

    #[test]
    fn another_cluster_or_a_plain_server_is_still_a_second_primary() {
        for other in [Some(member("b")), None] {
            let mut candidates = [node(1, "7-1-600"), node(2, "7-1-600")];
            keep_one_writable(&mut candidates, &[Some(member("a")), other], None, 0);
            let choice = choose(None, &candidates);
            assert!(
                matches!(choice, PrimaryChoice::Stop(reason) if reason.code == StopCode::SeveralPrimaries)
            );
        }
    }

    #[test]
    fn a_node_whose_binlog_cannot_continue_the_capture_is_refused_by_the_name_of_the_setting() {
        let named = |member: &ClusterMember, id, setting| {
            member.refusal(&node(id, "7-1-600"), &last()).map(|reason| reason.text.contains(setting))
        };
        let own_gtids = ClusterMember { shares_gtids: false, ..member("a") };
        assert_eq!(named(&own_gtids, 1, "wsrep_gtid_mode"), None);
        assert_eq!(named(&own_gtids, 2, "wsrep_gtid_mode"), Some(true));
        let own_writes = ClusterMember { logs_all_writes: false, ..member("a") };
        assert_eq!(named(&own_writes, 1, "log_slave_updates"), Some(true));
        assert_eq!(named(&member("a"), 2, "wsrep"), None);
    }
}
