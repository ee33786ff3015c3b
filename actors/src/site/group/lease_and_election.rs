//! Two background tasks of the site's Raft group. One publishes the node's lease and its view of the group.
//! The other allows an election only while a majority hears no leader, like Raft's pre-vote.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use weft_core::cluster::site::NodeId;

use super::{Group, GroupView, is_leader};
use crate::metrics;
use crate::site::RaftMetrics;
use crate::site::message::{GroupReply, Request};

/// The sleep while no lease can expire, so that only events wake the task.
const FOR_LONG: Duration = Duration::from_secs(3600);

/// Publishes the view and the lease, as soon as either changes.
pub(super) async fn watch(group: Group) {
    let (raft, shared) = (&group.0.raft, &group.0.shared);
    let mut metrics = raft.metrics();
    let (mut term_led, mut runs, mut answered) = (None, true, false);
    loop {
        let seen = metrics.borrow_and_update().clone();
        shared.directory().agree(seen.membership_config.nodes());
        let has_lease = group.refresh(&seen);
        publish(&group, &seen, has_lease);
        let term = is_leader(&seen).then_some(seen.current_term);
        // Heartbeats are sent at once. The first reply gives the leader its lease, and a second heartbeat
        // grants the others theirs.
        let owes_grant = answered && shared.contacts().owes_grant(shared.now());
        if term.is_some() && (term != term_led || owes_grant) {
            // This fails only if the Raft task has ended, which the metrics channel reports.
            let _ = raft.trigger().heartbeat().await;
        }
        answered = false;
        term_led = term;
        let left = shared.contacts().until().saturating_sub(shared.now());
        tokio::select! {
            changed = metrics.changed(), if runs => if changed.is_err() {
                runs = false;
                tracing::error!(site = shared.site, "this node's Raft service failed; restart the node");
            },
            () = shared.touched.notified() => answered = true,
            () = tokio::time::sleep(if has_lease { left } else { FOR_LONG }) => {}
        }
    }
}

pub(super) fn publish(group: &Group, seen: &RaftMetrics, has_lease: bool) {
    metrics::SITE_LEASE.gauge(&[]).set(f64::from(u8::from(has_lease)));
    group.0.lease.send_if_modified(|lease| std::mem::replace(lease, has_lease) != has_lease);
    let members = seen.membership_config.membership();
    let leader = seen.current_leader.filter(|_| has_lease);
    let mut view = GroupView {
        is_removed: false,
        lost_majority: None,
        leader: leader.and_then(|leader| members.get_node(&leader)).map(|leader| leader.name.clone()),
        term: seen.current_term,
        is_leader: leader == Some(group.0.shared.own.id()),
        members: members.nodes().map(|(_, member)| member.clone()).collect(),
    };
    metrics::SITE_LEADER.gauge(&[]).set(f64::from(u8::from(view.is_leader)));
    metrics::SITE_TERM.gauge(&[]).set(view.term as f64);
    group.0.view.send_if_modified(|present| {
        if view.leader != present.leader {
            let site = &group.0.shared.site;
            match &view.leader {
                Some(leader) => {
                    tracing::info!(site, leader, term = view.term, "the site has a leader")
                }
                None => tracing::warn!(site, "this node cannot reach a leader of its site"),
            }
        }
        (view.is_removed, view.lost_majority) = (present.is_removed, present.lost_majority.clone());
        let changed = view != *present;
        *present = view;
        changed
    });
}

/// Lets this node stand for election only while a majority hears no leader. Otherwise a node that was cut off
/// or suspended would return with a higher term, and depose a leader that all others follow.
pub(super) async fn control_elections(group: Group) {
    let every = group.0.shared.timing.heartbeat;
    loop {
        let may = may_stand(&group).await;
        group.0.raft.runtime_config().elect(may);
        tokio::time::sleep(every).await;
    }
}

async fn may_stand(group: &Group) -> bool {
    let shared = &group.0.shared;
    let metrics = group.0.raft.metrics().borrow().clone();
    // A removed node may not know yet that it has no vote.
    let is_removed = group.0.view.borrow().is_removed;
    if is_removed
        || is_leader(&metrics)
        || shared.contacts().led_within(shared.timing.leader_stickiness / 2, shared.now())
    {
        return false;
    }
    let sets = metrics.membership_config.membership().get_joint_config();
    let own = shared.own.id();
    let mut unled = BTreeSet::from([own]);
    let voters: BTreeSet<NodeId> = sets.iter().flatten().copied().filter(|id| *id != own).collect();
    let mut answers: FuturesUnordered<_> =
        voters.into_iter().map(|voter| hears_nobody(group, voter)).collect();
    loop {
        if has_majority(sets, &unled) {
            return true;
        }
        match answers.next().await {
            Some(Some(voter)) => drop(unled.insert(voter)),
            Some(None) => {}
            None => return false,
        }
    }
}

/// The voter, if it answers that it hears no leader.
async fn hears_nobody(group: &Group, voter: NodeId) -> Option<NodeId> {
    let shared = &group.0.shared;
    let member = shared.member(voter)?;
    let answer = shared.ask(&member, Request::Led, shared.timing.leader_stickiness).await;
    matches!(answer, Ok(GroupReply::Led(false))).then_some(voter)
}

fn has_majority(sets: &[BTreeSet<NodeId>], nodes: &BTreeSet<NodeId>) -> bool {
    !sets.is_empty() && sets.iter().all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}
