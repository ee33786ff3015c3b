//! The peer address `broker:BROKER/NODE`. It replaces `host:port` for a node behind a broker, because isolated sites may
//! use the same private addresses.

use std::fmt;

const SCHEME: &str = "broker:";

/// A node, and the broker through which it is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerAddress<'a> {
    pub broker: &'a str,
    pub node: &'a str,
}

impl BrokerAddress<'_> {
    /// Returns `None` for a TCP address, including that of a host with the name `broker`.
    pub fn parse(address: &str) -> Option<BrokerAddress<'_>> {
        let (broker, node) = address.strip_prefix(SCHEME)?.split_once('/')?;
        Some(BrokerAddress { broker, node })
    }
}

impl fmt::Display for BrokerAddress<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.broker, self.node)
    }
}
