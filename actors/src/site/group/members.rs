//! Changes the members of the site's Raft group. The leader adds and removes nodes, promotes learners to
//! voters, and finishes interrupted changes. Every other node reports its address when it has moved or has
//! lost contact.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::error::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::time::{Instant, timeout};
use weft_core::cluster::site::{BootstrapId, Member, NodeId, SiteCommand};

use super::leader_requests::OrderError;
use super::{Group, is_leader};
use crate::site::RaftMetrics;
use crate::site::message::{Declined, GroupReply, Order};

/// A learner that lacks at most so many entries becomes a voter.
const ENTRIES_BEHIND_MAX: u64 = 10;
/// A learner that has been silent for longer is not promoted, because it would only make a majority harder to
/// reach.
pub(super) const HEARD_WITHIN: Duration = Duration::from_millis(500);
pub(super) const CHANGE_MAX: Duration = Duration::from_secs(5);
/// A node that has heard no leader for this long asks whether it is still a member, and repeats that at this
/// interval.
const ASK_AFTER: Duration = Duration::from_secs(3);
/// How often a removed node asks whether it has been added again.
pub(super) const ASK_REMOVED_EVERY: Duration = Duration::from_secs(5);

impl Group {
    /// Adds a node without Raft state, at first as a learner. If it was a member, it is removed first,
    /// because it has lost its votes and entries and must not be counted for them.
    pub(super) async fn admit(&self, member: Member) -> Result<GroupReply, Declined> {
        self.refuse_removed(&member)?;
        let _one = self.0.changes.lock().await;
        let group = self.0.shared.group().ok_or(Declined::NoGroup)?;
        let id = member.id();
        self.0.shared.directory().says(&member);
        self.drop_members(BTreeSet::from([id])).await?;
        tracing::info!(
            site = self.0.shared.site,
            node = member.name,
            "a node is joining the site's Raft group"
        );
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(id, member)])), true).await?;
        Ok(GroupReply::Admitted(group))
    }

    /// Records a member's current address. A removed node that is added again keeps its votes and entries, as
    /// after a long outage.
    pub(super) async fn present(&self, member: Member) -> Result<GroupReply, Declined> {
        let _one = self.0.changes.lock().await;
        let (id, members) = (member.id(), self.0.raft.metrics().borrow().membership_config.clone());
        let known = members.membership().get_node(&id);
        if known.is_none() {
            self.refuse_removed(&member)?;
            tracing::info!(
                site = self.0.shared.site,
                node = member.name,
                "a node is rejoining the site's Raft group"
            );
        }
        if known != Some(&member) {
            self.0.shared.directory().says(&member);
            self.change(ChangeMembers::SetNodes(BTreeMap::from([(id, member)])), true).await?;
        }
        Ok(GroupReply::Done)
    }

    fn refuse_removed(&self, member: &Member) -> Result<(), Declined> {
        if self.0.state.borrow().removed.contains(&member.name) { Err(Declined::Removed) } else { Ok(()) }
    }

    /// Removes members permanently. This node may be one of them.
    pub(super) async fn take_out(&self, names: &BTreeSet<String>) -> Result<(), Declined> {
        let _one = self.0.changes.lock().await;
        self.drop_members(names.iter().map(|name| NodeId::of(name)).collect()).await?;
        let names = Vec::from_iter(names.iter().map(String::as_str)).join(", ");
        tracing::info!(site = self.0.shared.site, "removed from the site's Raft group: {names}");
        Ok(())
    }

    async fn drop_members(&self, ids: BTreeSet<NodeId>) -> Result<(), Declined> {
        let members = self.0.raft.metrics().borrow().membership_config.clone();
        let voters = members.voter_ids().filter(|voter| ids.contains(voter)).collect::<BTreeSet<_>>();
        let known = members.nodes().map(|(id, _)| *id).filter(|id| ids.contains(id) && !voters.contains(id));
        let learners = known.collect::<BTreeSet<_>>();
        // Learners are removed first, because this node may be among the voters to remove.
        if !learners.is_empty() {
            self.change(ChangeMembers::RemoveNodes(learners), true).await?;
        }
        if !voters.is_empty() {
            self.change(ChangeMembers::RemoveVoters(voters), false).await?;
        }
        Ok(())
    }

    async fn change(&self, change: ChangeMembers<NodeId, Member>, retain: bool) -> Result<(), Declined> {
        match self.0.raft.change_membership(change, retain).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(self.not_leader()),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                cause @ (ChangeMembershipError::EmptyMembership(_)
                | ChangeMembershipError::LearnerNotFound(_)),
            ))) => {
                Err(Declined::Never(format!("this change to the site's members is not possible: {cause}")))
            }
            Err(cause) => Err(Declined::Busy(cause.to_string())),
        }
    }
}

/// Runs forever. The leader promotes new nodes to voters, and the other nodes make sure that the group knows
/// them.
pub(super) async fn maintain_members(group: Group) {
    let timing = group.0.shared.timing;
    let (mut heard, mut said) = (Instant::now(), None);
    loop {
        tokio::time::sleep(timing.plan_every).await;
        let metrics = group.0.raft.metrics().borrow().clone();
        let has_lease = group.has_lease();
        if is_leader(&metrics) && has_lease {
            assign_bootstrap_id(&group).await;
            finish_changes(&group, &metrics).await;
        }
        let own = &group.0.shared.own;
        // A node that knows of its removal asks as soon as it loses contact.
        let is_removed = group.0.state.borrow().removed.contains(&own.name);
        let ask_after = if is_removed { timing.plan_every } else { ASK_AFTER };
        let known = metrics.membership_config.membership().get_node(&own.id());
        let moved = known.is_some_and(|known| known != own);
        if has_lease && !moved {
            heard = Instant::now();
        } else if group.0.shared.group().is_some() && (moved || heard.elapsed() >= ask_after) {
            match group.on_leader(Order::Present(own.clone())).await {
                Ok(_) => group.is_wanted(true),
                Err(OrderError::Removed(_)) => {
                    group.is_wanted(false);
                    tokio::time::sleep(ASK_REMOVED_EVERY).await;
                }
                Err(OrderError::NoLeader { .. }) => {}
                // The error lasts until an operator fixes it, so it is logged only once.
                Err(error) if said.as_ref() != Some(&error) => {
                    tracing::error!(site = group.0.shared.site, "{error}");
                    said = Some(error);
                }
                Err(_) => {}
            }
            heard = Instant::now();
        }
    }
}

/// Gives the group a random bootstrap id. The first leader does this.
async fn assign_bootstrap_id(group: &Group) {
    if group.0.shared.founding().is_none() {
        let founding = BootstrapId(rand::random());
        let answer = group.lead(Order::Propose(SiteCommand::Found(founding))).await;
        tracing::debug!(?answer, "proposed an id for the site's Raft group");
    }
}

/// Finishes a membership change that an earlier leader began, or promotes a learner that has caught up.
async fn finish_changes(group: &Group, metrics: &RaftMetrics) {
    let members = metrics.membership_config.membership();
    let sets = members.get_joint_config();
    let change = match sets.last() {
        Some(last) if sets.len() > 1 => ChangeMembers::ReplaceAllVoters(last.clone()),
        _ => match members.learner_ids().find(|learner| may_vote(group, metrics, *learner)) {
            Some(learner) => ChangeMembers::AddVoterIds(BTreeSet::from([learner])),
            None => return,
        },
    };
    let Ok(_one) = group.0.changes.try_lock() else { return };
    if let Ok(Err(cause)) = timeout(CHANGE_MAX, group.change(change, true)).await {
        tracing::debug!(%cause, "cannot change the members of the site's Raft group yet");
    }
}

/// Whether the learner has caught up, and has not been removed meanwhile.
fn may_vote(group: &Group, metrics: &RaftMetrics, learner: NodeId) -> bool {
    let shared = &group.0.shared;
    let members = metrics.membership_config.membership();
    if members.get_node(&learner).is_some_and(|member| group.0.state.borrow().removed.contains(&member.name))
    {
        return false;
    }
    let silent = shared.contacts().silent_for(learner, shared.now());
    let matching = metrics.replication.as_ref().and_then(|all| all.get(&learner).copied().flatten());
    silent.is_some_and(|silent| silent <= HEARD_WITHIN)
        && matching.is_some_and(|at| at.index + ENTRIES_BEHIND_MAX >= metrics.last_log_index.unwrap_or(0))
}
