//! Lets a site catch up on a configuration change that it missed while it was unreachable. Each site's leader
//! regularly sends its configuration version to the other sites, and adopts any newer configuration that they
//! return.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use weft_actors::site::Group;
use weft_actors::task;
use weft_core::cluster::site::{ConfigVersion, Member, PublishedConfig, SiteState};

use crate::node::configuration::settings::ClusterSettings;
use crate::node::rpc::{NodeRequest, RequestKind};

const ASK_EVERY: Duration = Duration::from_secs(5);

/// A request that states the sender's configuration version, and asks for a newer configuration.
#[derive(Serialize, Deserialize)]
pub struct KnownConfigVersion(pub Option<ConfigVersion>);

impl NodeRequest for KnownConfigVersion {
    const KIND: RequestKind = RequestKind::Editions;
    type Answer = Option<PublishedConfig>;
}

/// Starts the task that polls the other sites whenever this node is its site's leader. It runs until the
/// handle is aborted.
pub fn keep_asking(settings: Arc<ClusterSettings>) -> JoinHandle<()> {
    task::spawn(task::vital("asking other sites for their configuration", async move {
        for turn in 0.. {
            tokio::time::sleep(ASK_EVERY).await;
            if settings.group.view().borrow().is_leader {
                let others = others(&settings, turn);
                join_all(others.into_iter().map(|other| ask(&settings, other))).await;
            }
        }
    }))
}

/// Picks one live node of each other site. The choice rotates, because a node may not know its site's newest
/// configuration yet.
fn others(settings: &ClusterSettings, turn: usize) -> Vec<Member> {
    let neighbours = settings.current.get().neighbours.clone();
    let heard = settings.heard.lock().unwrap_or_else(PoisonError::into_inner);
    let mut sites: BTreeMap<String, Vec<Member>> = BTreeMap::new();
    for (name, peer) in neighbours.all() {
        let lives = heard.get(&name).is_some_and(|(_, at)| at.is_recent());
        if let Some(site) = neighbours.site_of(&name).filter(|site| lives && *site != settings.node.site) {
            sites.entry(site).or_default().push(Member { name, peer, zone: String::new() });
        }
    }
    sites.into_values().map(|mut nodes| nodes.swap_remove(turn % nodes.len())).collect()
}

async fn ask(settings: &ClusterSettings, other: Member) {
    let known = edition(&settings.group.state().borrow());
    if let Ok(Some(news)) = settings.rpc.ask(&other, &KnownConfigVersion(known)).await
        && let Err(error) = settings.adopt(&news).await
    {
        tracing::debug!(%error, from = other.name, "cannot adopt the configuration of another site");
    }
}

/// Returns this site's configuration if it is newer than the version that another site's leader reports.
pub fn answer(group: &Group, KnownConfigVersion(known): KnownConfigVersion) -> Option<PublishedConfig> {
    group.state().borrow().config.as_ref()?.update_for(known.as_ref())
}

fn edition(state: &SiteState) -> Option<ConfigVersion> {
    state.config.as_ref().and_then(|config| config.edition.clone())
}
