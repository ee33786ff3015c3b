//! Turns the configuration into a plan for each binlog archive of this site, with passwords and certificates
//! loaded. The node restarts an archive only if its plan changes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use rustls::ServerConfig;
use weft_actors::global::GlobalLog;
use weft_mysql::connect::Endpoint;
use weft_mysql::global::GlobalMembers;
use weft_storage::archive::DiskArchive;
use weft_storage::data::DataDir;

use super::global_source;
use crate::admin::AdminTls;
use crate::config::{BinlogListener, ConfigError, Deployment, GlobalOptions, Instance, Node, ServerAccess};

/// The archives on disk, by instance. Each is opened once per process, and shared by its readers and its
/// writer.
#[derive(Default)]
pub struct DiskArchives {
    archives: Mutex<BTreeMap<String, Arc<DiskArchive>>>,
    logs: Mutex<BTreeMap<String, Arc<GlobalLog>>>,
}

impl DiskArchives {
    /// Returns `None` if the instance has no archive.
    pub fn of(&self, data: &DataDir, instance: &Instance) -> Option<Arc<DiskArchive>> {
        let mut all = self.archives.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(DiskArchive::new(&data.archive(&instance.name)));
        instance.binlog.as_ref().map(|_| all.entry(instance.name.clone()).or_insert_with(new).clone())
    }

    /// Returns `None` unless the instance is a global one.
    pub fn global(&self, data: &DataDir, instance: &Instance) -> Option<Arc<GlobalLog>> {
        let archive = instance.global.as_ref().and_then(|_| self.of(data, instance))?;
        let mut all = self.logs.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(GlobalLog::new(&instance.name, archive));
        Some(all.entry(instance.name.clone()).or_insert_with(new).clone())
    }
}

/// A field that is derived from other fields, and is therefore ignored when two plans are compared.
#[derive(Clone)]
pub struct Derived<T>(pub T);

impl<T> PartialEq for Derived<T> {
    fn eq(&self, _: &Derived<T>) -> bool {
        true
    }
}

/// The settings of one instance's archive.
#[derive(Clone, PartialEq)]
pub struct ArchivePlan {
    pub instance: String,
    pub node: String,
    pub keep_bytes: u64,
    /// For a global instance, the servers of all its members.
    pub endpoints: Vec<Endpoint>,
    pub global: Option<GlobalOptions>,
    /// The members of a global instance, for those who read its tables.
    pub members: Derived<Option<Arc<GlobalMembers>>>,
    /// The log of a global instance. Readers must use its released part instead of `archive`.
    pub log: Derived<Option<Arc<GlobalLog>>>,
    pub listener: Option<BinlogListener>,
    pub directory: PathBuf,
    pub archive: Derived<Arc<DiskArchive>>,
    pub tls: Derived<Option<Arc<ServerConfig>>>,
}

/// Returns the listener settings and the TLS certificate of the instance's binlog server.
///
/// # Errors
/// An environment variable is not set, or a file cannot be read.
pub fn listener(
    deployment: &Deployment,
    instance: &Instance,
) -> Result<(Option<BinlogListener>, Option<AdminTls>), ConfigError> {
    let listener = instance.binlog_listener()?;
    let tls = listener.as_ref().and_then(|listener| listener.tls.clone()).map(AdminTls::open).transpose();
    Ok((listener, tls.map_err(|problem| ConfigError { file: deployment.file.clone(), problem })?))
}

fn endpoints(deployment: &Deployment, instance: &Instance) -> Result<Vec<Endpoint>, ConfigError> {
    let databases = deployment.databases_of(instance);
    let servers = databases.into_iter().map(Instance::servers).collect::<Result<Vec<_>, _>>()?;
    Ok(servers.iter().flatten().map(ServerAccess::endpoint).collect())
}

/// Returns the plans by instance. It fails in the same cases as [`listener`].
pub fn plan_all(
    (node, data, archives): (&Node, &DataDir, &DiskArchives),
    deployment: &Deployment,
) -> Result<BTreeMap<String, ArchivePlan>, ConfigError> {
    let mut plans = BTreeMap::new();
    for instance in deployment.at_work(&node.site) {
        let Some((binlog, archive)) = instance.binlog.as_ref().zip(archives.of(data, instance)) else {
            continue;
        };
        let (listener, tls) = listener(deployment, instance)?;
        let members =
            instance.global.as_ref().map(|global| global_source::members(deployment, &instance.name, global));
        let plan = ArchivePlan {
            instance: instance.name.clone(),
            node: node.id.clone(),
            keep_bytes: binlog.keep.0,
            endpoints: endpoints(deployment, instance)?,
            global: instance.global.clone(),
            members: Derived(members.transpose()?),
            log: Derived(archives.global(data, instance)),
            listener,
            directory: data.archive(&instance.name),
            archive: Derived(archive),
            tls: Derived(tls.map(|tls| Arc::new(tls.server()))),
        };
        plans.insert(instance.name.clone(), plan);
    }
    Ok(plans)
}
