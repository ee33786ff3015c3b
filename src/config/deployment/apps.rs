//! Adds the applications of the sync gateway to a deployment, and looks them up for the nodes.

use super::{Deployment, check_name};
use crate::config::app::App;
use crate::config::error::{ConfigError, ConfigProblem, known};
use crate::config::gateway::GatewayListener;
use crate::config::node::Node;
use crate::config::raw::RawDeployment;

impl Deployment {
    pub(super) fn add_apps(&mut self, raw: &RawDeployment) -> Result<(), ConfigProblem> {
        for (name, app) in &raw.apps {
            check_name(&format!("apps.{name}"), name)?;
            let (app, key) = (App::check(name, app)?, format!("apps.{name}.instances"));
            let mut sites = Vec::new();
            for name in &app.instances {
                let Some(site) = self.instances.get(name).map(|instance| &instance.site) else {
                    return Err(ConfigProblem::NoSuch {
                        key,
                        name: name.clone(),
                        known: known(self.instances.keys()),
                    });
                };
                if sites.contains(&site) {
                    return Err(ConfigProblem::Malformed {
                        key,
                        cause: format!("it lists two instances of the site {site}"),
                        allowed: "at most one instance for each site".to_owned(),
                    });
                } else if self.nodes_of_site(site).next().is_none() {
                    return Err(ConfigProblem::Missing { key: format!("sites.{site}.nodes") });
                }
                sites.push(site);
            }
            self.apps.insert(name.clone(), app);
        }
        Ok(())
    }

    /// The applications of an instance (full name).
    pub fn apps_of<'a>(&'a self, instance: &'a str) -> impl Iterator<Item = &'a App> {
        self.apps.values().filter(move |app| app.instances.iter().any(|own| own == instance))
    }

    /// The applications of a site, each with the full name of its instance at that site.
    pub fn apps_at<'a>(&'a self, site: &'a str) -> impl Iterator<Item = (&'a App, &'a str)> {
        self.apps.values().filter_map(move |app| {
            let instance = app.instances.iter().find(|name| self.instances[*name].site == site)?;
            Some((app, instance.as_str()))
        })
    }

    /// Returns the settings of the node's gateway, or `None` if it has none. A node that has joined its site without
    /// being listed keeps the address from its own file.
    ///
    /// # Errors
    /// A variable is not set, or does not hold an address.
    pub fn gateway_listener(&self, node: &Node) -> Result<Option<GatewayListener>, ConfigError> {
        let node = self.nodes.get(&node.id).unwrap_or(node);
        let Some(address) = node.gateway()? else { return Ok(None) };
        let listener = self.gateway.listener(&self.file, node.gateway_key(), address);
        listener.map(Some).map_err(|problem| ConfigError { file: self.file.clone(), problem })
    }
}
