//! Runs the binlog server of one archive, to which MySQL replicas connect as they would to a primary. If the
//! port is taken, it keeps retrying.

use std::time::Duration;

use tokio::net::TcpListener;
use tokio::time::sleep;
use weft_actors::archiver::ArchiveTask;
use weft_core::common::stop::StopCode;
use weft_mysql::serve::{BinlogServer, PrivilegeCache, ServerOptions};
use weft_storage::data::write_atomically;

use super::archive_lag;
use super::instance_archive::InstanceArchive;
use crate::config::BinlogListener;

const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Call it once the archive is loaded. It never returns.
pub(super) async fn run(instance_archive: &InstanceArchive) {
    let listening = async {
        match &instance_archive.plan.listener {
            Some(listener) => listen(instance_archive, listener).await,
            None => instance_archive.is_open.set(true),
        }
    };
    // A global binlog has no database to be compared with.
    if instance_archive.plan.global.is_some() {
        listening.await;
        return std::future::pending().await;
    }
    let measuring = archive_lag::keep_measuring(
        &instance_archive.plan.archive.0,
        instance_archive.servers.clone(),
        &instance_archive.server,
        &instance_archive.lead,
    );
    tokio::join!(listening, measuring);
}

async fn listen(
    instance_archive: &InstanceArchive,
    BinlogListener { address, accounts, allow_plaintext, .. }: &BinlogListener,
) {
    let path = instance_archive.plan.directory.join("rights");
    let granted = std::fs::read_to_string(&path).unwrap_or_default();
    let save_privileges = move |granted: &str| {
        if let Err(error) = write_atomically(&path, granted.as_bytes()) {
            tracing::warn!(path = %path.display(), %error, "the privileges of the binlog server's accounts could not be saved");
            // The old file may list privileges that have been revoked.
            let _ = std::fs::remove_file(&path);
        }
    };
    let server = instance_archive.server.get_or_init(|| {
        BinlogServer::new(ServerOptions {
            instance: instance_archive.plan.instance.clone(),
            archive: instance_archive.archive().clone(),
            servers: instance_archive.servers.clone(),
            members: instance_archive.plan.members.0.clone(),
            accounts: accounts.reveal().clone(),
            tls: instance_archive.plan.tls.0.clone(),
            allow_plaintext: *allow_plaintext,
            rights: PrivilegeCache::new(&granted, Box::new(save_privileges)),
        })
    });
    loop {
        match TcpListener::bind((address.host.as_str(), address.port)).await {
            Ok(listener) => {
                instance_archive.is_open.set(true);
                instance_archive.archiver.report(ArchiveTask::Listening, None);
                server.serve(listener).await;
            }
            Err(error) => {
                let why = format!(
                    "the binlog server cannot listen on {address}: {error}. Free the port, or set another \
                     address in the instance's binlog.listen"
                );
                instance_archive
                    .archiver
                    .report(ArchiveTask::Listening, Some(StopCode::BinlogServerClosed.because(why)));
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}
