//! Starts an [archiver](weft_actors::archiver) and a binlog server for each archived instance of this site.
//! They keep running across a new configuration that does not change them, so that replicas stay connected.
//!
//! | Module | Purpose |
//! |---|---|
//! | `threads` | The thread pool on which all of this runs. |
//! | `peers` | The requests with which nodes copy archives from each other. |
//! | `global_metrics` | The metrics of a global binlog. |
//! | `global_log` | Starts and stops the merger of a global instance. |
//! | `archive_lag` | Measures how far the database is ahead of the archive. |
//! | `instance_archive` | One archive and its status. |
//! | `server` | Listens for replicas. |
//! | `files` | Lists and downloads files for operators. |
//! | `dump` | Dumps the tables of a global instance. |

mod archive_lag;
mod dump;
mod files;
mod global_log;
mod global_metrics;
mod instance_archive;
mod peers;
mod server;
mod threads;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use weft_actors::archiver::ArchiveDuty;
use weft_actors::archiver::mirror::ArchiveRequest;
use weft_actors::global::GlobalLog;
use weft_actors::global::message::LogReply;
use weft_actors::metrics;
use weft_actors::site::Group;
use weft_actors::status::archive::ArchiveStatus;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::cluster::site::Member;
use weft_core::common::time::Micros;

use crate::admin::CommandError;
use crate::admin::binlogs::{BinlogBytes, BinlogFile, Binlogs};
use crate::node::peers::forward::{InstanceRouter, known, refused};
use crate::node::rpc::Rpc;
use crate::node::runtime::{CurrentRuntime, Runtime};
use crate::node::serving::archive::ArchivePlan;
use global_log::{AttendedLog, GlobalLogReply, GlobalLogRequest};
use instance_archive::InstanceArchive;
use peers::ArchiveReply;

const LOOK_EVERY: Duration = Duration::from_millis(100);

pub struct NodeArchives {
    current: CurrentRuntime,
    group: Group,
    rpc: Rpc,
    /// The running archives, by instance.
    all: Mutex<BTreeMap<String, RunningArchive>>,
    /// The tasks of replaced or removed archives that have not ended yet.
    ending: tokio::sync::Mutex<Vec<JoinHandle<()>>>,
}

struct RunningArchive {
    instance_archive: Arc<InstanceArchive>,
    task: JoinHandle<()>,
}

impl NodeArchives {
    pub fn new(current: CurrentRuntime, group: Group, rpc: Rpc) -> NodeArchives {
        NodeArchives { current, group, rpc, all: Mutex::default(), ending: tokio::sync::Mutex::default() }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<String, RunningArchive>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn of(&self, instance: &str) -> Option<Arc<InstanceArchive>> {
        self.all().get(instance).map(|running| running.instance_archive.clone())
    }

    /// Starts and stops archives to match the configuration, and keeps telling each archiver whether this
    /// node serves its instance. Runs until the future is dropped.
    pub async fn attend(&self, runtime: &Runtime) {
        let mut ending = self.ending.lock().await;
        let outdated = |name: &String, running: &mut RunningArchive| {
            runtime.archives.get(name) != Some(&running.instance_archive.plan)
        };
        for (name, RunningArchive { task, instance_archive }) in self.all().extract_if(.., outdated) {
            task.abort();
            ending.push(task);
            show(&instance_archive.plan, &ArchiveStatus { instance: name, ..ArchiveStatus::default() });
        }
        // Old tasks must end first, because an archive can have only one writer, and a port only one
        // listener.
        while let Some(task) = ending.last_mut() {
            let _ = task.await;
            ending.pop();
        }
        for (name, plan) in &runtime.archives {
            self.all().entry(name.clone()).or_insert_with(|| {
                let instance_archive = Arc::new(InstanceArchive::new(plan.clone(), self.rpc.clone()));
                RunningArchive {
                    task: threads::handle().spawn(run(instance_archive.clone()).boxed()),
                    instance_archive,
                }
            });
        }
        let (mut logs, view) = (AttendedLog::all(runtime), self.group.view());
        while !runtime.archives.is_empty() {
            for log in &mut logs {
                let site = view.borrow().members.clone();
                log.update(runtime, &site, &self.rpc);
            }
            for instance_archive in runtime.archives.keys().filter_map(|name| self.of(name)) {
                let now = duty(runtime, &instance_archive.plan.instance);
                instance_archive
                    .archiver
                    .duty
                    .send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Handles the request of a node that copies an archive from this one.
    pub async fn answer(&self, request: ArchiveRequest) -> ArchiveReply {
        let Some(instance_archive) = self.of(&request.instance) else { return ArchiveReply::default() };
        threads::handle()
            .spawn(async move { ArchiveReply(instance_archive.archiver.answer(request).await) }.boxed())
            .await
            .unwrap_or_default()
    }

    /// The log of a global instance of this site.
    pub fn global(&self, instance: &str) -> Option<Arc<GlobalLog>> {
        self.of(instance)?.plan.log.0.clone()
    }

    /// Handles the request of another node's merger.
    pub async fn answer_merger(&self, GlobalLogRequest(request): GlobalLogRequest) -> GlobalLogReply {
        let Some(log) = self.global(&request.head.instance) else {
            return GlobalLogReply(LogReply::failed(
                "its configuration lacks the global instance".to_owned(),
            ));
        };
        let answered = threads::handle().spawn_blocking(move || log.answer(&request)).await;
        GlobalLogReply(answered.unwrap_or_else(|error| LogReply::failed(error.to_string())))
    }

    /// Returns the instances whose archives are not running with the current configuration yet.
    pub fn opening<'a>(&self, runtime: &'a Runtime) -> impl Iterator<Item = &'a String> {
        let plans = runtime.archives.iter();
        plans
            .filter(|(name, plan)| {
                self.of(name).is_none_or(|instance_archive| {
                    instance_archive.plan != **plan || instance_archive.is_opening()
                })
            })
            .map(|(name, _)| name)
    }

    pub fn status(&self) -> Vec<ArchiveStatus> {
        self.all().values().map(|running| running.instance_archive.status()).collect()
    }

    pub fn measure(&self) {
        for RunningArchive { instance_archive, .. } in self.all().values() {
            show(&instance_archive.plan, &instance_archive.status());
        }
    }

    fn known(&self, instance: &str) -> Result<Arc<InstanceArchive>, CommandError> {
        self.of(instance).ok_or_else(|| {
            CommandError::NotFound(match self.current.get().neighbours.deployment.instances.get(instance) {
                Some(known) if known.binlog.is_some() => {
                    format!(
                        "the binlog archive of {instance} is kept at site {}. Send the request to a node of \
                         that site",
                        known.site
                    )
                }
                Some(_) => {
                    format!(
                        "{instance} has no binlog archive. To keep one, set the key binlog of the instance \
                         in the configuration"
                    )
                }
                None => format!(
                    "there is no instance {instance}. Use the full name of an instance, such as sh.main"
                ),
            })
        })
    }
}

impl Binlogs for NodeArchives {
    fn files(&self, instance: &str) -> Result<Vec<BinlogFile>, CommandError> {
        Ok(files::list(&*self.known(instance)?))
    }

    fn read(&self, instance: &str, file: &str, until: Option<Micros>) -> Result<BinlogBytes, CommandError> {
        files::read(&*self.known(instance)?, file, until)
    }

    fn dump(&self, instance: &str) -> Result<BinlogBytes, CommandError> {
        let runtime = self.current.get();
        known(&runtime, instance)?;
        let other = || {
            refused(format!("{instance} is not a global instance. Dump it with mysqldump or mariadb-dump"))
        };
        runtime.neighbours.deployment.global(instance).ok_or_else(other)?;
        let plan = &self.known(instance)?.plan;
        let (members, log) = plan.members.0.clone().zip(plan.log.0.as_ref()).ok_or_else(other)?;
        let router = InstanceRouter { current: self.current.clone(), rpc: self.rpc.clone() };
        Ok(dump::start(members, log.released(), router))
    }
}

async fn run(instance_archive: Arc<InstanceArchive>) {
    let instance_archive = &*instance_archive;
    let serve = move || server::run(instance_archive).boxed();
    let Some(log) = &instance_archive.plan.log.0 else { return instance_archive.archiver.run(serve).await };
    let copy_and_merge = move || {
        async move {
            // The node must count as started before the port opens, because that needs a majority of the nodes.
            instance_archive.is_open.set(true);
            log.run(serve).await;
        }
        .boxed()
    };
    instance_archive.archiver.run_with(copy_and_merge).await;
}

fn duty(runtime: &Runtime, instance: &str) -> ArchiveDuty {
    let capture =
        runtime.served(instance).and_then(|worker| worker.captured.as_ref()).map(|captured| &captured.args);
    let (health, neighbours) =
        (capture.map(|args| args.status_cell.get()).unwrap_or_default(), &runtime.neighbours);
    let members = neighbours.members.borrow().clone();
    let lives = |(id, _): &(String, String)| {
        *id != neighbours.own && members.get(id).is_some_and(|member| member.alive)
    };
    let others = neighbours.around(instance).into_iter().filter(lives);
    ArchiveDuty {
        serves: capture.is_some(),
        captured: capture
            .filter(|_| health.captures)
            .and_then(|args| CapturedServer::newest_of(&args.buffer.catalog())),
        capture_runs: health.captures && health.running,
        stop_reason: health.stop_reason,
        is_read_by_channel: neighbours.deployment.is_read_by_channel(instance),
        others: others.map(|(name, peer)| Member { name, peer, zone: String::new() }).collect(),
    }
}

fn show(plan: &ArchivePlan, status: &ArchiveStatus) {
    if let Some(global) = &plan.global {
        global_metrics::show(&plan.instance, &global.members, status.global.as_ref());
    }
    let labels = [("database", status.instance.as_str())];
    let lag_ms = status.replicas.iter().map(|replica| replica.behind_ms).max().unwrap_or(0);
    metrics::ARCHIVE_BYTES.gauge(&labels).set(status.bytes as f64);
    metrics::ARCHIVE_STOPPED.gauge(&labels).set(f64::from(status.reason.is_some()));
    metrics::ARCHIVE_REPLICAS.gauge(&labels).set(status.attached as f64);
    metrics::ARCHIVE_REPLICA_LAG.gauge(&labels).set(lag_ms as f64 / 1e3);
    // The counters start at zero, so that Prometheus sees their first increase.
    metrics::ARCHIVE_REFUSALS.counter(&labels).increment(0);
    metrics::ARCHIVE_SENT_BYTES.counter(&labels).increment(0);
}
