//! Runs the binlog server of one archive, to which MySQL replicas connect as they would to a primary. If the
//! port is taken, it keeps retrying.

use std::time::Duration;

use tokio::net::TcpListener;
use tokio::time::sleep;
use weft_actors::archiver::ArchiveTask;
use weft_core::stop::StopCode;
use weft_mysql::serve::{BinlogServer, GrantedRights, ServerOptions};
use weft_storage::data::write_atomically;

use super::gauge;
use super::kept::KeptArchive;
use crate::config::BinlogListener;

const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Call it once the archive is loaded. It never returns.
pub(super) async fn run(kept: &KeptArchive) {
    let listening = async {
        match &kept.plan.listener {
            Some(listener) => listen(kept, listener).await,
            None => kept.is_open.set(true),
        }
    };
    let measuring = gauge::keep_measuring(kept.archive(), kept.servers.clone(), &kept.server, &kept.lead);
    tokio::join!(listening, measuring);
}

async fn listen(kept: &KeptArchive, BinlogListener { address, accounts, .. }: &BinlogListener) {
    let path = kept.plan.directory.join("rights");
    let granted = std::fs::read_to_string(&path).unwrap_or_default();
    let keep_rights = move |granted: &str| {
        if let Err(error) = write_atomically(&path, granted.as_bytes()) {
            tracing::warn!(path = %path.display(), %error, "the privileges of the binlog server's accounts could not be saved");
            // The old file may list privileges that have been revoked.
            let _ = std::fs::remove_file(&path);
        }
    };
    let server = kept.server.get_or_init(|| {
        BinlogServer::new(ServerOptions {
            instance: kept.plan.instance.clone(),
            archive: kept.archive().clone(),
            servers: kept.servers.clone(),
            accounts: accounts.reveal().clone(),
            tls: kept.plan.tls.0.clone(),
            rights: GrantedRights::new(&granted, Box::new(keep_rights)),
        })
    });
    loop {
        match TcpListener::bind((address.host.as_str(), address.port)).await {
            Ok(listener) => {
                kept.is_open.set(true);
                kept.archiver.report(ArchiveTask::Listening, None);
                server.serve(listener).await;
            }
            Err(error) => {
                let why = format!(
                    "the binlog server cannot listen on {address}: {error}. Free the port, or set another \
                     address in the instance's binlog.listen"
                );
                kept.archiver.report(ArchiveTask::Listening, Some(StopCode::BinlogServerClosed.because(why)));
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}
