//! Tells the [global binlog](weft_actors::global) of an instance when this node must merge it, and carries its requests
//! between nodes.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::global::message::{LogReply, LogRequest};
use weft_actors::global::ports::LogPeers;
use weft_actors::global::{GlobalLog, GlobalMember, MergerDuty};
use weft_core::cluster::site::Member;
use weft_core::outputs::global::order::QueueLimits;
use weft_mysql::barrier::MemberSessions;

use crate::config::GlobalOptions;
use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc};
use crate::node::runtime::Runtime;
use crate::node::serving::instance::servers;
use crate::node::wall_clock::WallClock;

const FILE_BYTES: u64 = 256 << 20;

/// A [`LogRequest`] on the wire, where it has its own encoding instead of JSON. The next type is its reply.
pub struct GlobalLogRequest(pub(super) LogRequest);
pub struct GlobalLogReply(pub(super) LogReply);

impl Payload for GlobalLogRequest {
    fn encode(&self) -> Vec<u8> {
        self.0.encode()
    }

    fn decode(bytes: &[u8]) -> Result<GlobalLogRequest, String> {
        LogRequest::decode(bytes).map(GlobalLogRequest)
    }
}

impl Payload for GlobalLogReply {
    fn encode(&self) -> Vec<u8> {
        self.0.encode()
    }

    fn decode(bytes: &[u8]) -> Result<GlobalLogReply, String> {
        LogReply::decode(bytes).map(GlobalLogReply)
    }
}

impl NodeRequest for GlobalLogRequest {
    const KIND: RequestKind = RequestKind::GlobalLogs;
    type Answer = GlobalLogReply;
}

impl LogPeers for Rpc {
    fn ask<'a>(&'a self, node: &'a Member, request: LogRequest) -> BoxFuture<'a, Result<LogReply, String>> {
        async move {
            let reply = Rpc::ask(self, node, &GlobalLogRequest(request)).await;
            reply.map(|reply| reply.0).map_err(|error| error.to_string())
        }
        .boxed()
    }
}

/// One global instance under one configuration. Dropping it stops the merger, which reads that configuration's event
/// buffers.
pub(super) struct AttendedLog<'a> {
    instance: &'a str,
    options: &'a GlobalOptions,
    log: &'a GlobalLog,
    /// The site's other nodes, while this node merges.
    merges_with: Option<Vec<Member>>,
}

impl<'a> AttendedLog<'a> {
    pub fn all(runtime: &'a Runtime) -> Vec<AttendedLog<'a>> {
        let attended = runtime.archives.iter().filter_map(|(instance, plan)| {
            let (options, log) = (plan.global.as_ref()?, plan.log.0.as_deref()?);
            Some(AttendedLog { instance, options, log, merges_with: None })
        });
        attended.collect()
    }

    /// Starts or stops the merger. `site` has the nodes of the site's group, a majority of which must store the log.
    pub fn update(&mut self, runtime: &Runtime, site: &[Member], rpc: &Rpc) {
        let neighbours = &runtime.neighbours;
        let serves =
            runtime.served(self.instance).is_some() && site.iter().any(|node| node.name == neighbours.own);
        let addresses = neighbours.around(self.instance);
        let reached = |node: &Member| {
            let known = addresses.iter().find(|(name, _)| *name == node.name);
            Member { peer: known.map_or(&node.peer, |(_, peer)| peer).clone(), ..node.clone() }
        };
        let others = serves
            .then(|| site.iter().filter(|node| node.name != neighbours.own).map(reached).collect::<Vec<_>>());
        if others != self.merges_with {
            let duty = others.and_then(|others| self.duty(runtime, others, rpc));
            self.merges_with = duty.as_ref().map(|duty| duty.others.clone());
            self.log.assign(duty);
        }
    }

    /// Returns `None` if a member's password cannot be read at the moment.
    fn duty(&self, runtime: &Runtime, others: Vec<Member>, rpc: &Rpc) -> Option<MergerDuty> {
        let (deployment, options) = (&runtime.neighbours.deployment, self.options);
        let member = |name: &String| {
            let worker = runtime.workers.iter().find(|worker| worker.instance == *name)?;
            let servers = servers(deployment, deployment.instances.get(name)?).ok()?;
            let server = Arc::new(MemberSessions::new(self.instance, options.routes.clone(), servers));
            Some(GlobalMember { capture: worker.captured.as_ref()?.args.clone(), server })
        };
        Some(MergerDuty {
            node: runtime.neighbours.own.clone(),
            others,
            members: options.members.iter().map(member).collect::<Option<_>>()?,
            routes: options.routes.clone(),
            server_id: options.server_id,
            barrier_interval: options.barrier_interval,
            file_bytes: FILE_BYTES,
            limits: QueueLimits::shared_by(options.members.len()),
            peers: Arc::new(rpc.clone()),
            clock: Arc::new(WallClock),
        })
    }
}

impl Drop for AttendedLog<'_> {
    fn drop(&mut self) {
        self.log.assign(None);
    }
}
