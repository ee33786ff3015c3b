//! All that runs for one archive.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::sleep;
use weft_actors::caught::caught;
use weft_core::stop::{Reason, StopCode};
use weft_mysql::serve::{BinlogServer, GrantedRights, ServerOptions};
use weft_storage::data::write_atomically;

use super::kept::{ArchiveTask, KeptArchive};
use super::writer::ArchiveWriter;
use super::{copier, gauge};
use crate::config::BinlogListener;
use crate::node::rpc::Rpc;

const TIDY_EVERY: Duration = Duration::from_secs(1);
const SHARE_EVERY: Duration = Duration::from_millis(250);
const AGAIN_AFTER: Duration = Duration::from_secs(1);
const BROKEN_FOR: Duration = Duration::from_secs(10);

/// For ever.
pub(super) async fn keep(kept: Arc<KeptArchive>, rpc: Rpc) {
    // What an event breaks it breaks again after a restart: replication need not end for that.
    while let Err(panicked) = caught(keep_loaded(&kept, &rpc)).await {
        kept.complain(ArchiveTask::Filling, Some(Reason::internal("archiving the binlog", panicked)));
        sleep(BROKEN_FOR).await;
    }
}

async fn keep_loaded(kept: &Arc<KeptArchive>, rpc: &Rpc) {
    while let Err(error) = block_in_place(|| kept.archive().load()) {
        kept.complain(ArchiveTask::Filling, Some(StopCode::NodeStorage.because(error.to_string())));
        sleep(AGAIN_AFTER).await;
    }
    kept.complain(ArchiveTask::Filling, None);
    let sharing = async {
        loop {
            copier::share(kept);
            sleep(SHARE_EVERY).await;
        }
    };
    let listening = async {
        match &kept.plan.listener {
            Some(listener) => listen(kept, listener).await,
            None => kept.is_open.set(true),
        }
    };
    let measuring = gauge::keep_measuring(kept.archive(), kept.servers.clone(), &kept.server, &kept.lead);
    tokio::join!(fill(kept, rpc), tidy(kept), sharing, listening, measuring);
}

async fn fill(kept: &KeptArchive, rpc: &Rpc) {
    let mut duty = kept.duty.subscribe();
    loop {
        let serves = duty.borrow_and_update().serves;
        let filling = async {
            if serves {
                copier::catch_up(kept, rpc).await;
                ArchiveWriter::new(kept).write().await;
            } else {
                copier::follow(kept, rpc).await;
            }
        };
        tokio::select! {
            () = filling => {}
            () = async { drop(duty.wait_for(|duty| duty.serves != serves).await) } => {}
        }
        kept.archive().rewind();
    }
}

async fn tidy(kept: &KeptArchive) {
    loop {
        let (archive, keep_bytes) = (kept.archive().clone(), kept.plan.keep_bytes);
        let Ok(tidied) = spawn_blocking(move || archive.tidy(keep_bytes)).await else { return };
        let failure = tidied.as_ref().err().map(|error| StopCode::NodeStorage.because(error.to_string()));
        kept.complain(ArchiveTask::Tidying, failure);
        tidied.iter().for_each(|(bytes, _)| kept.stored_bytes.set(*bytes));
        if !matches!(tidied, Ok((_, true))) {
            sleep(TIDY_EVERY).await;
        }
    }
}

async fn listen(kept: &KeptArchive, BinlogListener { address, accounts, .. }: &BinlogListener) {
    let path = kept.plan.directory.join("rights");
    let granted = std::fs::read_to_string(&path).unwrap_or_default();
    let keep_rights = move |granted: &str| {
        if let Err(error) = write_atomically(&path, granted.as_bytes()) {
            tracing::warn!(path = %path.display(), %error, "the privileges of the binlog server's accounts could not be saved");
            // What it has may be too much.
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
                kept.complain(ArchiveTask::Listening, None);
                server.serve(listener).await;
            }
            Err(error) => {
                let why = format!(
                    "the binlog server cannot listen on {address}: {error}. Free the port, or set another \
                     address in the instance's binlog.listen"
                );
                kept.complain(ArchiveTask::Listening, Some(StopCode::BinlogServerClosed.because(why)));
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}
