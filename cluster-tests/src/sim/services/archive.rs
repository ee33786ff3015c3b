//! Runs the product's archiver for each instance of a simulated node's site, and tells it whether to write
//! the archive or to mirror it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::sleep;
use weft_actors::archiver::mirror::{ArchivePart, ArchivePeers, ArchiveRequest};
use weft_actors::archiver::{ArchiveDuty, Archiver, ArchiverArgs};
use weft_actors::node::facts::service_order;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::cluster::site::Member;

use super::ServiceHost;
use super::archive_disk::ModelArchive;
use crate::sim::ports::archive::ModelArchiveSource;

/// The same as in a real node.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) fn start(host: &Arc<ServiceHost>) {
    let mut archivers = BTreeMap::new();
    for (group, instance) in host.instances.iter().enumerate() {
        let archiver = Arc::new(Archiver::new(ArchiverArgs {
            instance: instance.name.to_string(),
            node: host.name.clone(),
            keep_bytes: u64::MAX,
            archive: Arc::new(ModelArchive::new(host.archives[group].clone())),
            source: Arc::new(ModelArchiveSource(host.way(instance))),
            peers: host.clone(),
            clock: host.clock.clone(),
        }));
        tokio::spawn(run(archiver.clone()));
        tokio::spawn(attend(host.clone(), group, archiver.clone()));
        archivers.insert(instance.name.to_string(), archiver);
    }
    host.services.archive_mail.serve(&host.name, move |request| {
        let archiver = archivers[&request.instance].clone();
        async move { archiver.answer(request).await }.boxed()
    });
}

async fn run(archiver: Arc<Archiver>) {
    archiver.run(|| std::future::ready(()).boxed()).await;
}

async fn attend(host: Arc<ServiceHost>, group: usize, archiver: Arc<Archiver>) {
    loop {
        let now = duty(&host, &host.workers[group]);
        archiver.duty.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
        sleep(LOOK_EVERY).await;
    }
}

fn duty(host: &ServiceHost, worker: &InstanceWorker) -> ArchiveDuty {
    let capture = worker.captured.as_ref().filter(|_| worker.is_served()).map(|captured| &captured.args);
    let (health, members) =
        (capture.map(|args| args.status_cell.get()).unwrap_or_default(), host.members.borrow().clone());
    let mut others = host.nodes_of(&worker.instance);
    others.retain(|node| *node != host.name && members.get(node).is_some_and(|member| member.alive));
    others.sort_by_key(|node| service_order(&members, &worker.instance, node));
    ArchiveDuty {
        serves: capture.is_some(),
        captured: capture
            .filter(|_| health.captures)
            .and_then(|args| CapturedServer::newest_of(&args.buffer.catalog())),
        capture_runs: health.captures && health.running,
        stop_reason: health.stop_reason,
        is_read_by_channel: true,
        others: others
            .into_iter()
            .map(|name| Member { name, peer: String::new(), zone: String::new() })
            .collect(),
    }
}

impl ArchivePeers for ServiceHost {
    fn ask<'a>(
        &'a self,
        node: &'a Member,
        request: ArchiveRequest,
    ) -> BoxFuture<'a, Result<ArchivePart, String>> {
        let reply = self.services.archive_mail.ask(&self.net, &self.name, &node.name, request);
        async move { reply.await.ok_or_else(|| "the node does not answer".to_owned()) }.boxed()
    }
}
