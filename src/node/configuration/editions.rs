//! Sites ask each other which configuration holds: one that could not be told when it was applied goes over to it
//! once they hear each other again.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinHandle;
use weft_actors::ports::Calls;
use weft_core::site::{Edition, Member, Published, SiteState};

use crate::node::configuration::settings::ClusterSettings;
use crate::node::neighbours::heard::ALIVE_MAX;

const ASK_EVERY: Duration = Duration::from_secs(5);

/// Has the leader of the site ask the others for as long as the node runs; abort the handle to end it.
pub fn keep_asking(settings: Arc<ClusterSettings>, calls: Arc<dyn Calls>) -> JoinHandle<()> {
    tokio::spawn(async move {
        for turn in 0.. {
            tokio::time::sleep(ASK_EVERY).await;
            if settings.group.view().borrow().is_leader {
                let others = others(&settings, turn);
                join_all(others.into_iter().map(|other| ask(&settings, calls.as_ref(), other))).await;
            }
        }
    })
}

/// A living node of each other site, another one each turn: one of them may not know yet what its site agreed on.
fn others(settings: &ClusterSettings, turn: usize) -> Vec<Member> {
    let neighbours = settings.current.get().neighbours.clone();
    let heard = settings.heard.lock().unwrap_or_else(PoisonError::into_inner);
    let mut sites: BTreeMap<String, Vec<Member>> = BTreeMap::new();
    for (name, peer) in neighbours.all() {
        let lives = heard.get(&name).is_some_and(|(_, at)| at.elapsed() < ALIVE_MAX);
        if let Some(site) = neighbours.site_of(&name).filter(|site| lives && *site != settings.node.site) {
            sites.entry(site).or_default().push(Member { name, peer, zone: String::new() });
        }
    }
    sites.into_values().map(|mut nodes| nodes.swap_remove(turn % nodes.len())).collect()
}

async fn ask(settings: &ClusterSettings, calls: &dyn Calls, other: Member) {
    let known = edition(&settings.group.state().borrow());
    let question = serde_json::to_vec(&known).expect("plain data is always JSON");
    let Ok(answer) = calls.call(&other, question).await else { return };
    if let Ok(Some(news)) = serde_json::from_slice::<Option<Published>>(&answer)
        && let Err(error) = settings.go_over_to(&news).await
    {
        tracing::debug!(%error, from = other.name, "the site stays with its configuration");
    }
}

/// Answers the leader of another site, which says what that one has.
pub fn answer(state: &SiteState, question: &[u8]) -> Vec<u8> {
    match serde_json::from_slice::<Option<Edition>>(question) {
        Ok(known) => {
            let news = state.config.as_ref().and_then(|own| own.news_for(known.as_ref()));
            serde_json::to_vec(&news).expect("plain data is always JSON")
        }
        Err(_) => Vec::new(),
    }
}

fn edition(state: &SiteState) -> Option<Edition> {
    state.config.as_ref().and_then(|config| config.edition.clone())
}
