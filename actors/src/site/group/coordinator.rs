//! The leader's planning loop. It assigns each instance to a node, proposes the changes to the Raft group,
//! and takes removed nodes out of the group.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::timeout;
use weft_core::cluster::site::{CommandVerdict, NodeFacts, Removal, SiteFacts, plan, removal};

use super::Group;
use super::members::{CHANGE_MAX, HEARD_WITHIN};
use crate::metrics;
use crate::site::message::{Declined, GroupReply, Order};

/// Returns what is known about the site's nodes and instances. The group overwrites each node's liveness and
/// zone.
pub type GatherFacts = Arc<dyn Fn() -> SiteFacts + Send + Sync>;

impl Group {
    /// Starts the planning loop, which acts whenever this node is the leader. Call it only once.
    pub fn coordinate(&self, gather: GatherFacts) {
        let gather = self.0.gather.get_or_init(|| gather);
        self.spawn(coordinate(self.clone(), gather.clone()));
    }

    /// The facts as any node knows them from gossip. See
    /// [`ClaimContext::facts`](weft_core::cluster::site::claim::ClaimContext::facts).
    pub fn hearsay(&self) -> SiteFacts {
        self.of_members(self.0.gather.get().map(|gather| gather()).unwrap_or_default())
    }

    /// Restricts the facts to members, because other nodes have no lease and can serve nothing.
    fn of_members(&self, mut facts: SiteFacts) -> SiteFacts {
        let mut known = std::mem::take(&mut facts.nodes);
        let members = self.0.raft.metrics().borrow().membership_config.clone();
        for (_, member) in members.nodes() {
            let said = known.remove(&member.name);
            let node =
                NodeFacts { alive: said.is_some(), zone: member.zone.clone(), ..said.unwrap_or_default() };
            facts.nodes.insert(member.name.clone(), node);
        }
        facts
    }

    /// The facts, with each node's liveness as the leader sees it. Returns `None` if this node may not plan
    /// now.
    fn facts(&self, gather: &GatherFacts) -> Option<SiteFacts> {
        let shared = &self.0.shared;
        let members = self.0.raft.metrics().borrow().membership_config.clone();
        let alone = members.voter_ids().eq([shared.own.id()]);
        let leading_for = shared.contacts().leading_for(shared.now())?;
        if !self.has_lease() || !alone && leading_for < shared.timing.settle() {
            return None;
        }
        let (mut facts, heard) = (self.of_members(gather()), self.heard());
        for (name, node) in &mut facts.nodes {
            node.alive = heard.get(name).is_some_and(|silent| *silent < shared.timing.dead_after);
        }
        Some(facts)
    }

    /// What to do about the members that were removed.
    fn removal(&self, facts: &SiteFacts) -> Removal {
        let members = self.0.raft.metrics().borrow().membership_config.clone();
        let heard = self.heard();
        let voter = |id| {
            let name = &members.membership().get_node(&id)?.name;
            Some((name.clone(), heard.get(name).is_some_and(|silent| *silent <= HEARD_WITHIN)))
        };
        let voters: BTreeMap<String, bool> = members.voter_ids().filter_map(voter).collect();
        removal(facts, &self.0.state.borrow(), &voters)
    }

    /// Replies to the question why removed nodes are still members.
    pub(super) fn keeps_removed(&self) -> Result<GroupReply, Declined> {
        let facts = self.0.gather.get().and_then(|gather| self.facts(gather));
        let facts = facts.ok_or_else(|| Declined::Busy("it has only just become the leader".to_owned()))?;
        Ok(GroupReply::KeepsRemoved(match self.removal(&facts) {
            Removal::Done => None,
            Removal::Now(names) => Some(format!("{} is being removed", Vec::from_iter(names).join(", "))),
            Removal::Later(why) => Some(why),
        }))
    }
}

async fn coordinate(group: Group, gather: GatherFacts) {
    let (mut state, mut view) = (group.state(), group.view());
    let assignments = metrics::SITE_ASSIGNMENTS.counter(&[]);
    loop {
        if let Some(facts) = group.facts(&gather) {
            let present = state.borrow_and_update().clone();
            for command in plan(&facts, &present) {
                tracing::info!(site = group.0.shared.site, ?command, "planned");
                match group.lead(Order::Propose(command)).await {
                    GroupReply::Verdict(CommandVerdict::Changed) => assignments.increment(1),
                    GroupReply::Verdict(CommandVerdict::Unchanged) => {}
                    // The next plan starts from the state at that time.
                    other => tracing::debug!(?other, "the site did not carry out a planned assignment"),
                }
            }
            if let Removal::Now(names) = group.removal(&facts)
                && let Ok(Err(cause)) = timeout(CHANGE_MAX, group.take_out(&names)).await
            {
                tracing::debug!(%cause, "cannot take the removed nodes out of the site's Raft group yet");
            }
        }
        tokio::select! {
            () = tokio::time::sleep(group.0.shared.timing.plan_every) => {}
            Ok(()) = state.changed() => {}
            Ok(()) = view.changed() => {}
        }
    }
}
