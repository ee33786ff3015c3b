//! Adds instances and nodes, and refuses two of them at the same address. Sites that only a message broker connects may
//! use the same private addresses.

use super::Deployment;
use crate::config::error::ConfigProblem;
use crate::config::instance::Instance;
use crate::config::node::Node;

impl Deployment {
    pub(super) fn add_instance(&mut self, new: Instance) -> Result<(), ConfigProblem> {
        for other in self.instances.values() {
            let (what, fix) = if other.id == new.id {
                ("the names of the two instances hash to the same internal id", "rename one of them")
            } else if other.places().any(|place| new.places().any(|of_new| of_new == place))
                && !self.is_brokered(&other.site, &new.site)
            {
                ("both instances use the same server", "give each instance its own url")
            } else {
                continue;
            };
            return Err(ConfigProblem::Clash {
                key: new.key(),
                other: other.key(),
                what: what.to_owned(),
                fix: fix.to_owned(),
            });
        }
        self.instances.insert(new.name.clone(), new);
        Ok(())
    }

    /// Nodes that are reached at the same host share a machine, so they need different ports and directories.
    pub(super) fn add_node(&mut self, new: Node) -> Result<(), ConfigProblem> {
        let clash = |key: String, other: String, what: String, fix: &str| {
            Err(ConfigProblem::Clash { key, other, what, fix: fix.to_owned() })
        };
        let (admin, data) = new.as_written();
        let port = "use a different port for each";
        let listens = |at: &Option<String>, other: &str| at.as_deref() == Some(other);
        let both = |at: &Option<String>| format!("both listen at {}", at.as_deref().unwrap_or_default());
        if listens(&admin, &new.peer.to_string()) {
            return clash(new.admin_key(), new.peer_key(), both(&admin), port);
        }
        for other in self.nodes.values() {
            let (other_admin, other_data) = other.as_written();
            if other.id == new.id {
                let key = |node: &Node| format!("sites.{}.nodes.{}", node.site, node.id);
                let what = "both nodes have the same id".to_owned();
                return clash(key(&new), key(other), what, "rename one of them");
            }
            if self.are_isolated(&other.site, &new.site) {
                continue;
            }
            let one_machine = new.machine().is_some() && other.machine() == new.machine();
            if one_machine && other.peer.overlaps(&new.peer) {
                let what = format!("both listen at {}", new.peer);
                return clash(new.peer_key(), other.peer_key(), what, port);
            }
            if other.advertised_address() == new.advertised_address() {
                let what = format!("other nodes would connect to both at {}", new.advertised_address());
                return clash(
                    new.advertised_address_key(),
                    other.advertised_address_key(),
                    what,
                    "give each node its own address",
                );
            }
            if !one_machine {
                continue;
            }
            if admin.is_some() && other_admin == admin {
                return clash(new.admin_key(), other.admin_key(), both(&admin), port);
            }
            if listens(&other_admin, &new.peer.to_string()) {
                return clash(
                    new.peer_key(),
                    other.admin_key(),
                    format!("both listen at {}", new.peer),
                    port,
                );
            }
            if listens(&admin, &other.peer.to_string()) {
                return clash(new.admin_key(), other.peer_key(), both(&admin), port);
            }
            if data.is_some() && other_data == data {
                let what =
                    format!("both nodes use the data directory {}", data.as_deref().unwrap_or_default());
                return clash(new.data_key(), other.data_key(), what, "give each node its own directory");
            }
        }
        self.nodes.insert(new.id.clone(), new);
        Ok(())
    }
}
