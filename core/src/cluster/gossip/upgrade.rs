//! Decides from gossip how far a rolling upgrade has come.
//!
//! A dead node counts with what it announced last, because it may return.

use std::collections::BTreeMap;

use super::liveness::{GossipMember, Members};
use crate::common::formats::Formats;

/// The site of each node in the configuration, by node id.
pub type ConfiguredNodes = BTreeMap<String, String>;

fn is_upgraded(member: &GossipMember) -> bool {
    member.announcement.formats == Formats::Current
}

/// The newest formats that all nodes can read.
///
/// A configured node that has not been heard from counts as not upgraded. The result can therefore return to
/// [`Formats::Previous`], for example just after a start. That is harmless, because upgraded nodes read both.
pub fn common_formats(members: &Members, configured: &ConfiguredNodes) -> Formats {
    let are_all_heard = configured.keys().all(|id| members.contains_key(id));
    if are_all_heard && members.values().all(is_upgraded) { Formats::Current } else { Formats::Previous }
}

/// Whether marks and frames may have [notes](crate::common::transaction::note).
///
/// Notes have no older form, so this does not wait for a configured node that may never start. It is enough that one
/// node of each site has been heard from.
pub fn all_read_notes(members: &Members, configured: &ConfiguredNodes) -> bool {
    configured.values().all(|site| {
        let mut heard = members.values().filter(|member| member.place.site == *site).peekable();
        heard.peek().is_some() && heard.all(is_upgraded)
    })
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;
    use crate::cluster::gossip::announcement::NodeAnnouncement;
    use crate::cluster::gossip::liveness::{NodeLocation, NodeRun};
    use crate::common::formats::Formats::{Current, Previous};

    /// Both decisions, if these nodes have been heard from and have since died.
    fn decide(heard: &[(&str, Formats)]) -> (Formats, bool) {
        let site_of = |id: &str| id[..2].to_owned();
        let mut members = Members::new();
        for &(id, formats) in heard {
            let member = GossipMember {
                run: NodeRun {
                    id: id.to_owned(),
                    generation: 1,
                    address: SocketAddr::from(([10, 0, 0, 1], 1)),
                },
                place: NodeLocation { site: site_of(id), ..NodeLocation::default() },
                alive: false,
                announcement: NodeAnnouncement { formats, ..NodeAnnouncement::default() },
            };
            members.insert(id.to_owned(), member);
        }
        let configured =
            ConfiguredNodes::from(["sh-1", "sh-2", "bj-1"].map(|id| (id.to_owned(), site_of(id))));
        (common_formats(&members, &configured), all_read_notes(&members, &configured))
    }

    #[test]
    fn new_formats_wait_for_every_configured_node_and_notes_for_one_of_each_site() {
        assert_eq!(decide(&[("sh-1", Current), ("sh-2", Current)]), (Previous, false));
        assert_eq!(decide(&[("sh-1", Current), ("bj-1", Current)]), (Previous, true));
        assert_eq!(decide(&[("sh-1", Current), ("sh-2", Current), ("bj-1", Current)]), (Current, true));
    }

    #[test]
    fn an_old_node_counts_even_if_it_is_dead_or_not_in_the_configuration() {
        assert_eq!(decide(&[("sh-1", Current), ("sh-2", Previous), ("bj-1", Current)]), (Previous, false));
        let joined = [("sh-1", Current), ("sh-2", Current), ("bj-1", Current), ("bj-2", Previous)];
        assert_eq!(decide(&joined), (Previous, false));
    }
}
