//! Sends openraft's messages to the other members of the site, and adds the lease grants to its appends.

use std::sync::Arc;
use std::time::Duration;

use openraft::error::{InstallSnapshotError, RPCError, RaftError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use weft_core::cluster::site::{Member, NodeId};

use super::Types;
use super::message::{GroupReply, Request};
use super::shared::{AskError, GroupContext};
use crate::task;

/// The timeout of an append. The lease from a later reply would already have expired.
const APPEND_MAX: Duration = Duration::from_secs(1);
const VOTE_MAX: Duration = Duration::from_secs(1);
const SNAPSHOT_MAX: Duration = Duration::from_secs(5);

pub(super) struct Network(pub(super) Arc<GroupContext>);

pub(super) struct Client {
    shared: Arc<GroupContext>,
    to: NodeId,
    /// The member as the group agreed on it. The directory may have a newer address.
    agreed: Member,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Client {
        Client { shared: self.0.clone(), to: target, agreed: node.clone() }
    }
}

type Failure<E = openraft::error::Infallible> = RPCError<NodeId, Member, RaftError<NodeId, E>>;

fn unreachable<E: std::error::Error>(cause: &AskError) -> Failure<E> {
    RPCError::Unreachable(Unreachable::new(cause))
}

impl Client {
    fn member(&self) -> Member {
        self.shared.member(self.to).unwrap_or_else(|| self.agreed.clone())
    }

    async fn ask<E: std::error::Error>(
        &self,
        request: Request,
        within: Duration,
    ) -> Result<GroupReply, Failure<E>> {
        self.shared.ask(&self.member(), request, within).await.map_err(|cause| unreachable(&cause))
    }

    fn unexpected<E: std::error::Error>(&self) -> Failure<E> {
        unreachable(&AskError::Unexpected { node: self.agreed.name.clone() })
    }
}

/// Sends an append with a grant, and notes the answer for the leases.
async fn append(
    shared: Arc<GroupContext>,
    to: Member,
    append: AppendEntriesRequest<Types>,
) -> Result<AppendEntriesResponse<NodeId>, AskError> {
    let (id, term, asked) = (to.id(), append.vote.leader_id().term, shared.now());
    let grant = shared.contacts().grant(id, asked);
    let answered = shared.ask(&to, Request::Append { append, grant }, APPEND_MAX).await?;
    let GroupReply::Append { answer, stamp } = answered else {
        return Err(AskError::Unexpected { node: to.name });
    };
    if !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
        shared.contacts().answered(term, id, asked, stamp, shared.now());
        shared.touched.notify_one();
    }
    Ok(answer)
}

impl RaftNetwork<Types> for Client {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, Failure> {
        // openraft gives up after a heartbeat; an answer that comes later still counts for the lease.
        let task = task::spawn(append(self.shared.clone(), self.member(), rpc));
        match task.await {
            Ok(answer) => answer.map_err(|cause| unreachable(&cause)),
            Err(_) => Err(self.unexpected()),
        }
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<Types>,
        _option: RPCOption,
    ) -> Result<InstallSnapshotResponse<NodeId>, Failure<InstallSnapshotError>> {
        match self.ask(Request::Snapshot(rpc), SNAPSHOT_MAX).await? {
            GroupReply::Snapshot(answer) => Ok(answer),
            _ => Err(self.unexpected()),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        _option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, Failure> {
        match self.ask(Request::Vote(rpc), VOTE_MAX).await? {
            GroupReply::Vote(answer) => Ok(answer),
            _ => Err(self.unexpected()),
        }
    }

    /// The pause before an unreachable node is tried again.
    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.shared.timing.heartbeat))
    }
}
