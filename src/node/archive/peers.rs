//! Carries the requests of [archive mirrors](weft_actors::archiver::mirror) between nodes.

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::archiver::mirror::{ArchivePart, ArchivePeers, ArchiveRequest};
use weft_core::cluster::site::Member;

use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc};

/// An [`ArchivePart`] on the wire, where it has its own encoding instead of JSON.
#[derive(Debug, Default)]
pub struct ArchiveReply(pub(super) ArchivePart);

impl Payload for ArchiveReply {
    fn encode(&self) -> Vec<u8> {
        self.0.encode()
    }

    fn decode(bytes: &[u8]) -> Result<ArchiveReply, String> {
        ArchivePart::decode(bytes).map(ArchiveReply)
    }
}

impl NodeRequest for ArchiveRequest {
    const KIND: RequestKind = RequestKind::Archives;
    type Answer = ArchiveReply;
}

impl ArchivePeers for Rpc {
    fn ask<'a>(
        &'a self,
        node: &'a Member,
        request: ArchiveRequest,
    ) -> BoxFuture<'a, Result<ArchivePart, String>> {
        async move { Rpc::ask(self, node, &request).await.map(|reply| reply.0).map_err(|error| error.to_string()) }.boxed()
    }
}
