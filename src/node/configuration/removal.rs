//! Works out which nodes a new configuration removes from the cluster, and refuses one that leaves a site
//! without nodes.

use std::collections::BTreeSet;

use weft_core::cluster::site::SiteState;

use crate::config::nodes_in;

/// Returns the nodes of all sites that are permanently removed once a site with this state runs the
/// configuration `text`. These are the nodes that an earlier configuration listed and `text` does not. A node
/// that joined without ever being listed stays.
pub fn removed_by(text: &str, state: &SiteState, own_site: &str) -> BTreeSet<String> {
    let named = nodes_in(text);
    let mut before = state.config.as_ref().map(|config| nodes_in(&config.text)).unwrap_or_default();
    if named.get(own_site).is_none_or(BTreeSet::is_empty) {
        // The whole site was removed. Its nodes remain a group, and have no work.
        before.remove(own_site);
    }
    let mut removed: BTreeSet<String> = before.into_values().flatten().chain(state.removed.clone()).collect();
    named.values().flatten().for_each(|node| {
        removed.remove(node);
    });
    removed
}

/// Checks that a site which has nodes, and stays in the configuration, keeps at least one node.
///
/// # Errors
/// The new configuration removes the site's last node.
pub fn refuse_site_without_nodes(running: &str, new: &str) -> Result<(), String> {
    let left = nodes_in(new);
    let had_nodes = nodes_in(running).into_iter().filter(|(_, nodes)| !nodes.is_empty());
    let emptied = had_nodes.map(|(site, _)| site).find(|site| left.get(site).is_some_and(BTreeSet::is_empty));
    match emptied {
        None => Ok(()),
        Some(site) => Err(format!(
            "the new configuration removes the last node of site {site}. Add another node to the site \
             first. To remove the whole site, delete sites.{site} and its channels from the file, and run \
             weft apply (see docs/guides/remove-a-site.md)"
        )),
    }
}

#[cfg(test)]
mod tests {
    use weft_core::cluster::site::Configured;

    use super::*;

    fn text(sites: &[(&str, &[&str])]) -> String {
        let site = |(site, nodes): &(&str, &[&str])| {
            let nodes = nodes.iter().map(|node| format!("[sites.{site}.nodes.{node}]\n"));
            format!("[sites.{site}]\n{}", nodes.collect::<String>())
        };
        sites.iter().map(site).collect()
    }

    #[test]
    fn nodes_that_are_not_named_any_more_are_removed_and_come_back_by_their_names() {
        let running = text(&[("sh", &["sh-1", "sh-2"]), ("bj", &["bj-1", "bj-2"])]);
        let config = Some(Configured { text: running, revision: 1, file: 0, edition: None });
        let state = SiteState { config, removed: ["sh-9".to_owned()].into(), ..SiteState::default() };
        let removed = |new: &[(&str, &[&str])]| Vec::from_iter(removed_by(&text(new), &state, "sh"));
        assert_eq!(removed(&[("sh", &["sh-1"]), ("bj", &["bj-2"])]), ["bj-1", "sh-2", "sh-9"]);
        assert_eq!(removed(&[("sh", &["sh-1", "sh-2", "sh-9"]), ("bj", &["bj-1", "bj-2"])]), [""; 0]);
        assert_eq!(removed(&[("bj", &["bj-1", "bj-2"])]), ["sh-9"], "the whole site goes");
    }

    #[test]
    fn the_last_node_of_a_site_is_not_removed_alone() {
        let running = text(&[("sh", &["sh-1"]), ("bj", &["bj-1"])]);
        let refused = refuse_site_without_nodes(&running, &text(&[("sh", &["sh-1"]), ("bj", &[])]));
        assert!(refused.is_err_and(|why| why.contains("the last node of site bj")));
        assert_eq!(refuse_site_without_nodes(&running, &text(&[("sh", &["sh-1"])])), Ok(()));
    }
}
