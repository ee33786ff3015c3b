//! Detects changes to the settings that a node reads only at startup, such as its addresses and TLS files.
//! These cannot be changed while the node runs.

use std::collections::BTreeMap;

use super::Deployment;
use crate::config::broker::SiteBroker;

impl Deployment {
    /// Returns a startup-only key that `new` changes for this node. `self` is the running configuration, and
    /// `file` is the node's own file. The node would ignore such a change until its restart, while other
    /// nodes already use it.
    ///
    /// Returns `None` if there is no such key, or if the node's file already has the new value.
    pub fn changed_startup_key(&self, new: &Deployment, node: &str, file: &Deployment) -> Option<String> {
        let (running, begun) = (self.read_at_start(node), file.read_at_start(node));
        let mut wanted = new.read_at_start(node).into_iter();
        let is_new = |(key, value): &(String, String)| {
            running.get(key) != Some(value) && begun.get(key) != Some(value)
        };
        wanted.find(is_new).map(|(key, _)| key)
    }

    /// Returns the values that a node reads only at startup, by key and as they are written.
    fn read_at_start(&self, node: &str) -> BTreeMap<String, String> {
        let mut values = self.security.as_written();
        let Some(node) = self.nodes.get(node) else { return values };
        values
            .insert("brokers".to_owned(), self.brokers_at(&node.site).map(SiteBroker::as_written).collect());
        values.insert(node.peer_key(), node.peer.to_string());
        values.insert(node.advertised_address_key(), node.advertised_address().to_string());
        values.insert(format!("sites.{}.nodes.{}.zone", node.site, node.id), node.zone.clone());
        // The files of other nodes may omit these two keys.
        let (admin, data) = node.as_written();
        values.extend(admin.map(|admin| (node.admin_key(), admin)));
        values.extend(data.map(|data| (node.data_key(), data)));
        values
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn deployment(top: &str, peer: &str, more: &str) -> Deployment {
        let text = format!("cluster = \"shop\"\n{top}\n[sites.sh.nodes.sh-1]\npeer = \"{peer}\"\n{more}");
        Deployment::parse(Path::new("weft.toml"), &text).expect("it is sound")
    }

    #[test]
    fn a_new_address_is_taken_only_once_the_node_is_there() {
        let (old, new) = (deployment("", "127.0.0.1:1", ""), deployment("", "127.0.0.1:2", ""));
        assert_eq!(old.changed_startup_key(&new, "sh-1", &old).as_deref(), Some("sites.sh.nodes.sh-1.peer"));
        assert_eq!(old.changed_startup_key(&new, "sh-1", &new), None, "it was started with it");
        assert_eq!(old.changed_startup_key(&new, "sh-2", &old), None, "it is another's");
        assert_eq!(old.changed_startup_key(&old, "sh-1", &new), None, "nothing changes");
    }

    #[test]
    fn what_nodes_know_each_other_by_changes_with_their_files_first() {
        let (old, new) =
            (deployment("", "127.0.0.1:1", ""), deployment("token_file = \"t\"", "127.0.0.1:1", ""));
        assert_eq!(old.changed_startup_key(&new, "sh-1", &old).as_deref(), Some("token_file"));
        assert_eq!(new.changed_startup_key(&old, "sh-1", &new).as_deref(), Some("token_file"));
        assert_eq!(old.changed_startup_key(&new, "sh-1", &new), None);
    }

    #[test]
    fn a_file_that_leaves_out_what_only_the_node_itself_needs_changes_nothing() {
        let whole = deployment("", "127.0.0.1:1", "data = \"d\"");
        assert_eq!(whole.changed_startup_key(&deployment("", "127.0.0.1:1", ""), "sh-1", &whole), None);
        let moved = deployment("", "127.0.0.1:1", "data = \"e\"");
        assert_eq!(
            whole.changed_startup_key(&moved, "sh-1", &whole).as_deref(),
            Some("sites.sh.nodes.sh-1.data")
        );
    }
}
