//! The last step of `weft apply`: waits until the nodes that the new configuration removes have left the
//! consensus groups of their sites.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::config::Deployment;
use crate::node::configuration::settings::ClusterSettings;

/// How long removed nodes may take to hand over and leave their sites' groups.
const LEAVE_WITHIN: Duration = Duration::from_secs(10);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// How long a node waits for its leader's report on removed nodes, before it replies to another site.
const LEADER_MAX: Duration = Duration::from_secs(2);

impl ClusterSettings {
    /// Waits until no removed node counts toward a majority, except at the sites that did not receive the new
    /// configuration. Returns the reasons why some still count. Those nodes leave automatically once the
    /// cause is gone.
    pub async fn wait_until_removed_left(
        &self,
        new: &Deployment,
        missed_by: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let deadline = Instant::now() + LEAVE_WITHIN;
        // If a whole site was removed, its nodes stay in their group.
        let has_nodes = |site: &&String| new.nodes_of_site(site).next().is_some();
        let mut sites: Vec<&String> =
            new.sites.iter().filter(has_nodes).filter(|site| !missed_by(site)).collect();
        loop {
            let answers = join_all(sites.iter().map(async |site| match **site == self.node.site {
                true => self.what_keeps_removed().await,
                false => self.tell(site, new, None).await.unwrap_or_else(Some),
            }));
            let kept: Vec<(&String, String)> = sites
                .iter()
                .copied()
                .zip(answers.await)
                .filter_map(|(site, why)| Some((site, why?)))
                .collect();
            if kept.is_empty() || Instant::now() >= deadline {
                return kept.into_iter().map(|(site, why)| format!("{site}: {why}")).collect();
            }
            sites = kept.into_iter().map(|(site, _)| site).collect();
            sleep(ASK_AGAIN_AFTER).await;
        }
    }

    /// Returns why removed nodes are still in this site's group, or `None` if all have left.
    pub async fn what_keeps_removed(&self) -> Option<String> {
        match timeout(LEADER_MAX, self.group.what_keeps_removed()).await {
            Err(_) => Some(
                "the site's leader does not respond, so it is not known whether the removed nodes have left"
                    .to_owned(),
            ),
            Ok(said) => said.unwrap_or_else(|error| Some(error.to_string())),
        }
    }
}
