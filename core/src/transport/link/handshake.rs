//! Decides from the first message whether a node accepts a connection from another node. It checks the
//! protocol version, the cluster and the node's name.

use super::message::{Hello, PROTOCOL};

/// The first protocol that was ever released.
const PROTOCOL_FIRST: u16 = 1;

/// The identity of the node that accepts the connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalIdentity {
    pub cluster: String,
    pub node: String,
    /// The protocol of this release; [`PROTOCOL`] outside tests.
    pub protocol: u16,
}

impl LocalIdentity {
    /// Creates an identity with this release's protocol version.
    pub fn new(cluster: impl Into<String>, node: impl Into<String>) -> LocalIdentity {
        LocalIdentity { cluster: cluster.into(), node: node.into(), protocol: PROTOCOL }
    }
}

/// Why a connection is refused. Retrying does not help with any of these.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeRefusal {
    #[error(
        "node {own} supports peer protocol versions {oldest} to {newest}, but the connecting node uses \
         version {offered}; upgrade one release at a time"
    )]
    Protocol { own: String, oldest: u16, newest: u16, offered: u16 },
    #[error(
        "node {own} belongs to cluster '{cluster}', but the connecting node belongs to cluster \
         '{offered}'; check the peer address"
    )]
    Cluster { own: String, cluster: String, offered: String },
    #[error(
        "node {own} received a connection from a node with the same name; give every node its own name, \
         and check the peer address"
    )]
    SameNode { own: String },
}

/// Whether the protocol is this release's or the previous one's.
///
/// # Errors
/// [`HandshakeRefusal::Protocol`] if it is neither.
pub fn accept_protocol(offered: u16, own: &LocalIdentity) -> Result<(), HandshakeRefusal> {
    let oldest = own.protocol.saturating_sub(1).max(PROTOCOL_FIRST);
    if (oldest..=own.protocol).contains(&offered) {
        return Ok(());
    }
    Err(HandshakeRefusal::Protocol { own: own.node.clone(), oldest, newest: own.protocol, offered })
}

/// Checks whether the connection is accepted. The protocol version is checked first, because the other fields
/// may mean something else in an unsupported version.
///
/// # Errors
/// Returns the first reason to refuse the connection.
pub fn accept(hello: &Hello, own: &LocalIdentity) -> Result<(), HandshakeRefusal> {
    accept_protocol(hello.protocol, own)?;
    if hello.cluster != own.cluster {
        return Err(HandshakeRefusal::Cluster {
            own: own.node.clone(),
            cluster: own.cluster.clone(),
            offered: hello.cluster.clone(),
        });
    }
    if hello.node == own.node {
        return Err(HandshakeRefusal::SameNode { own: own.node.clone() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::link::message::Purpose;

    fn hello(protocol: u16, cluster: &str, node: &str) -> Hello {
        Hello { protocol, cluster: cluster.into(), node: node.into(), purpose: Purpose::Status }
    }

    #[test]
    fn another_node_of_the_same_cluster_is_accepted() {
        assert_eq!(accept(&hello(PROTOCOL, "shop", "bj-1"), &LocalIdentity::new("shop", "sh-1")), Ok(()));
    }

    #[test]
    fn this_and_the_previous_protocol_are_accepted_and_no_other() {
        let own = LocalIdentity { protocol: 3, ..LocalIdentity::new("shop", "sh-1") };
        let verdicts: Vec<bool> =
            (0..=5).map(|protocol| accept(&hello(protocol, "shop", "bj-1"), &own).is_ok()).collect();
        assert_eq!(verdicts, [false, false, true, true, false, false]);
        let first = LocalIdentity { protocol: 1, ..own };
        assert!(accept(&hello(0, "shop", "bj-1"), &first).is_err());
    }

    #[test]
    fn another_cluster_and_the_own_name_are_refused_with_the_reason() {
        let own = LocalIdentity::new("shop", "sh-1");
        let refused = accept(&hello(PROTOCOL, "bank", "bj-1"), &own).expect_err("another cluster");
        assert!(refused.to_string().contains("cluster 'bank'"), "{refused}");
        let refused = accept(&hello(PROTOCOL, "shop", "sh-1"), &own).expect_err("own name");
        assert_eq!(refused, HandshakeRefusal::SameNode { own: "sh-1".into() });
    }

    #[test]
    fn an_unknown_protocol_is_named_before_anything_else() {
        let refused = accept(&hello(9, "bank", "sh-1"), &LocalIdentity::new("shop", "sh-1"));
        assert!(matches!(refused, Err(HandshakeRefusal::Protocol { offered: 9, .. })), "{refused:?}");
    }
}
