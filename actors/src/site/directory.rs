//! Tracks the peer address of each member of the site's Raft group.

use std::collections::BTreeMap;

use weft_core::cluster::site::{Member, NodeId};

/// The newest known address of each node. It comes from the configuration, until the group agrees on another
/// or the node itself reports one.
#[derive(Debug)]
pub(super) struct Directory {
    known: BTreeMap<NodeId, Member>,
    /// The members that the group last agreed on, or `None` if none were seen yet.
    agreed: Option<BTreeMap<NodeId, Member>>,
}

impl Directory {
    pub(super) fn new(listed: &[Member]) -> Directory {
        Directory { known: listed.iter().map(|member| (member.id(), member.clone())).collect(), agreed: None }
    }

    /// Records the members that the group has agreed on.
    pub(super) fn agree<'a>(&mut self, members: impl Iterator<Item = (&'a NodeId, &'a Member)>) {
        let members: BTreeMap<NodeId, Member> = members.map(|(id, member)| (*id, member.clone())).collect();
        if members.is_empty() || self.agreed.as_ref() == Some(&members) {
            return;
        }
        for (id, member) in &members {
            let is_news = match &self.agreed {
                Some(before) => before.get(id) != Some(member),
                // What was agreed before a restart may be older than the configuration.
                None => !self.known.contains_key(id),
            };
            if is_news {
                self.known.insert(*id, member.clone());
            }
        }
        self.agreed = Some(members);
    }

    /// Records the address that a node has reported for itself.
    pub(super) fn says(&mut self, member: &Member) {
        self.known.insert(member.id(), member.clone());
    }

    pub(super) fn find(&self, id: NodeId) -> Option<Member> {
        self.known.get(&id).cloned()
    }

    pub(super) fn all(&self) -> Vec<Member> {
        self.known.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(peer: &str) -> Member {
        Member { name: "a".into(), peer: peer.into(), zone: String::new() }
    }

    #[test]
    fn the_configuration_is_newer_than_what_was_agreed_before_the_start_and_older_than_what_comes_later() {
        let id = NodeId::of("a");
        let mut directory = Directory::new(&[member("file:1")]);
        let mut agree = |peer: &str| {
            directory.agree([(&id, &member(peer))].into_iter());
            directory.find(id).expect("known").peer
        };
        assert_eq!([agree("before:1"), agree("before:1"), agree("later:1")], ["file:1", "file:1", "later:1"]);
        directory.says(&member("own:1"));
        assert_eq!(directory.find(id), Some(member("own:1")));
    }
}
