//! Lets a node without Raft state join the group of its site, or bootstrap that group together with the other
//! new nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use weft_core::cluster::site::bootstrap::{BootstrapState, BootstrapStep, lost_majority, next_step};
use weft_core::cluster::site::{GroupId, Member, NodeId};

use super::leader_requests::OrderError;
use super::members::ASK_REMOVED_EVERY;
use super::{GROUP, GossipedNodes, Group};
use crate::site::log::{json, persist};
use crate::site::message::{GroupReply, Order, Request};
use crate::site::ports::DiskChange;

const ASK_MAX: Duration = Duration::from_millis(500);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// How often the log says that the node still waits.
const SAY_EVERY: Duration = Duration::from_secs(10);

pub(super) async fn find_group(group: Group, heard_of: Option<GossipedNodes>) {
    let shared = &group.0.shared;
    let began = Instant::now();
    let mut said: Option<(String, Instant)> = None;
    loop {
        let listed = heard_of.as_ref().map_or_else(|| shared.listed.clone(), |heard_of| heard_of());
        let answers = ask_all(&group, &listed).await;
        let new_beside = shared.new_beside().clone();
        let patient = began.elapsed() >= shared.timing.patience;
        let lost = lost_majority(shared.own.id(), &listed, &answers);
        show(&group, lost.clone());
        let waits_for = match next_step(shared.own.id(), &listed, &answers, &new_beside, patient) {
            BootstrapStep::Found(members) => return found(&group, members).await,
            BootstrapStep::Return(id) => return enter(&group, id).await,
            BootstrapStep::Join => match group.on_leader(Order::Admit(shared.own.clone())).await {
                Ok(GroupReply::Admitted(id)) => {
                    group.is_wanted(true);
                    return enter(&group, id).await;
                }
                Err(OrderError::Removed(_)) => {
                    group.is_wanted(false);
                    tokio::time::sleep(ASK_REMOVED_EVERY).await;
                    continue;
                }
                Ok(_) => "the leader sent an unexpected reply; run the same release of Weft on all nodes"
                    .to_owned(),
                Err(cause) => lost.unwrap_or_else(|| cause.to_string()),
            },
            BootstrapStep::Wait(why) => why,
        };
        if said.as_ref().is_none_or(|(why, at)| *why != waits_for || at.elapsed() >= SAY_EVERY) {
            tracing::info!(
                site = shared.site,
                "this node has not joined its site's Raft group yet: {waits_for}"
            );
            said = Some((waits_for, Instant::now()));
        }
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
    }
}

fn show(group: &Group, lost: Option<String>) {
    group.0.view.send_if_modified(|view| std::mem::replace(&mut view.lost_majority, lost.clone()) != lost);
}

async fn ask_all(group: &Group, listed: &[Member]) -> BTreeMap<NodeId, BootstrapState> {
    let shared = &group.0.shared;
    let others = listed.iter().filter(|member| member.name != shared.own.name);
    let answers = join_all(others.map(async |member| {
        match shared.ask(member, Request::Standing { asks: shared.own.id() }, ASK_MAX).await {
            Ok(GroupReply::Standing(standing)) => {
                // The address is recorded, because a node that is known only from gossip may know the leader.
                shared.directory().says(member);
                Some((member.id(), standing))
            }
            _ => None,
        }
    }));
    answers.await.into_iter().flatten().collect()
}

async fn found(group: &Group, members: Vec<Member>) {
    let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
    tracing::info!(site = group.0.shared.site, nodes = names.join(", "), "creating the site's Raft group");
    enter(group, GroupId::bootstrapped_by(&members)).await;
    let members: BTreeMap<NodeId, Member> = members.into_iter().map(|member| (member.id(), member)).collect();
    // All bootstrapping nodes make this call. It fails on a node that has already received the log from
    // another.
    if let Err(cause) = group.0.raft.initialize(members).await {
        tracing::debug!(%cause, "another node has already created the site's Raft group");
    }
}

/// Stores the group's id. From then on the node votes and accepts entries.
async fn enter(group: &Group, id: GroupId) {
    let values = vec![(GROUP, json(&id))];
    persist(&group.0.disk, DiskChange { values, ..DiskChange::default() }).await;
    group.0.shared.enter(id);
    show(group, None);
}
