//! Handles the requests from other nodes of the site: Raft messages, questions of new nodes, and commands for
//! the leader.

use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use weft_core::cluster::site::bootstrap::BootstrapState;
use weft_core::cluster::site::lease::Grant;
use weft_core::cluster::site::{BootstrapId, NodeId};

use super::{Group, is_leader};
use crate::site::Types;
use crate::site::log::json;
use crate::site::message::{Declined, GroupReply, Order, Request, RequestEnvelope};

impl Group {
    pub(super) async fn serve(&self, question: Vec<u8>) -> Vec<u8> {
        let answer = match serde_json::from_slice::<RequestEnvelope>(&question) {
            Ok(question) => match self.admissible(&question) {
                Ok(()) => self.respond(question.request).await,
                Err(declined) => GroupReply::Declined(declined),
            },
            Err(cause) => GroupReply::Declined(Declined::Never(format!(
                "{cause}; run the same release of Weft on all nodes"
            ))),
        };
        json(&answer)
    }

    /// Only nodes of the same group are served. A node without Raft state may ask for this node's state, and
    /// ask to join.
    fn admissible(&self, question: &RequestEnvelope) -> Result<(), Declined> {
        let own = self.0.shared.group();
        match (&question.request, question.group) {
            (Request::Standing { .. }, _) => Ok(()),
            _ if own.is_none() => Err(Declined::NoGroup),
            (Request::Order(Order::Admit(_)), None) => Ok(()),
            (_, group) if group == own && !self.is_bootstrapped_separately(question.founding) => Ok(()),
            _ => Err(Declined::OtherGroup),
        }
    }

    /// Whether the other node's group was bootstrapped separately, although by nodes with the same names.
    fn is_bootstrapped_separately(&self, founding: Option<BootstrapId>) -> bool {
        founding.zip(self.0.shared.founding()).is_some_and(|(theirs, own)| theirs != own)
    }

    async fn respond(&self, request: Request) -> GroupReply {
        let raft = &self.0.raft;
        let answer = match request {
            Request::Append { append, grant } => self.follow(append, grant).await,
            Request::Snapshot(part) => {
                raft.install_snapshot(part).await.map(GroupReply::Snapshot).map_err(|cause| cause.to_string())
            }
            Request::Vote(vote) => {
                raft.vote(vote).await.map(GroupReply::Vote).map_err(|cause| cause.to_string())
            }
            Request::Led => Ok(GroupReply::Led(self.is_led())),
            Request::Standing { asks } => Ok(GroupReply::Standing(self.standing(asks))),
            Request::Order(order) => Ok(self.lead(order).await),
        };
        answer.unwrap_or_else(|cause| GroupReply::Declined(Declined::Busy(cause)))
    }

    async fn follow(
        &self,
        append: AppendEntriesRequest<Types>,
        grant: Option<Grant>,
    ) -> Result<GroupReply, String> {
        let (raft, shared) = (&self.0.raft, &self.0.shared);
        let leader = append.vote.leader_id().node_id;
        let agreed = append.leader_commit.map(|id| id.index);
        let answer = raft.append_entries(append).await.map_err(|cause| cause.to_string())?;
        let applied = raft.metrics().borrow().last_applied.map(|id| id.index);
        let now = shared.now();
        match answer {
            AppendEntriesResponse::Success | AppendEntriesResponse::PartialSuccess(_) => {
                shared.contacts().led(leader, grant, applied >= agreed, now);
            }
            AppendEntriesResponse::Conflict => shared.contacts().led(leader, None, false, now),
            AppendEntriesResponse::HigherVote(_) => {}
        }
        shared.touched.notify_one();
        Ok(GroupReply::Append { answer, stamp: now })
    }

    /// Whether this node has recently heard a leader, or is a leader with a lease.
    fn is_led(&self) -> bool {
        let shared = &self.0.shared;
        let leads = is_leader(&self.0.raft.metrics().borrow()) && self.has_lease();
        leads || shared.contacts().led_within(shared.timing.leader_stickiness, shared.now())
    }

    fn standing(&self, asks: NodeId) -> BootstrapState {
        let shared = &self.0.shared;
        shared.new_beside().insert(asks);
        let Some(group) = shared.group() else {
            return BootstrapState::New { listed: shared.listed.clone() };
        };
        let metrics = self.0.raft.metrics().borrow().clone();
        let members = metrics.membership_config.membership();
        // The first entry names the bootstrapping nodes, and the first leader adds the second.
        if metrics.last_log_index == Some(0) && metrics.last_applied.is_none() {
            BootstrapState::Founding { members: members.nodes().map(|(_, member)| member.clone()).collect() }
        } else {
            BootstrapState::Settled { group, voters: members.voter_ids().collect() }
        }
    }
}
