//! Syncs the merger's copy of the log, sends it to the other nodes, and releases what a majority has.
//!
//! The syncs of all nodes run at the same time. Whatever is written during one sync is covered by the next.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt;
use futures::future::select_all;
use tokio::time::sleep;
use weft_core::cluster::site::Member;
use weft_core::common::stop::Reason;
use weft_core::outputs::archive::file::ArchivePosition;
use weft_core::outputs::global::release::{CopyEnd, LogCopyStep};

use super::copy::{storage_failure, taken_over};
use super::election::working;
use super::message::{LogOrder, LogRequest};
use super::term::RunningTerm;
use crate::offload::offload;

const AGAIN_AFTER: Duration = Duration::from_millis(200);

pub(super) async fn run(running: &RunningTerm<'_>) -> Result<Infallible, Reason> {
    let mut all = vec![keep_syncing(running).boxed()];
    for (index, node) in running.duty.others.iter().enumerate() {
        all.push(keep_sending(running, index + 1, node).boxed());
    }
    select_all(all).await.0
}

fn note_synced(running: &RunningTerm<'_>, node: usize, at: ArchivePosition) -> Result<(), Reason> {
    let Some(mark) = running.tracker.update(|tracker| tracker.synced(node, at)) else { return Ok(()) };
    // After a later promise, this node's files may no longer be those of this term.
    running.copy.change(running.term, |_| {
        running.copy.release(&mark);
        Ok(())
    })?;
    running.released.send_replace(Some(mark));
    Ok(())
}

async fn keep_syncing(running: &RunningTerm<'_>) -> Result<Infallible, Reason> {
    let (mut listing, mut synced) = (running.copy.store.watch(), None);
    loop {
        let end = listing.look().end();
        let Some(at) = end.filter(|_| end != synced) else {
            listing.changed().await;
            continue;
        };
        let store = running.copy.store.clone();
        let done = offload(move || store.sync()).await;
        done.map_err(|error| Reason::internal("syncing the global binlog", error))?
            .map_err(storage_failure)?;
        running.copy.change(running.term, |_| Ok(()))?;
        synced = end;
        note_synced(running, 0, at)?;
    }
}

async fn keep_sending(running: &RunningTerm<'_>, index: usize, node: &Member) -> Result<Infallible, Reason> {
    let RunningTerm { instance, copy, term, .. } = *running;
    let (mut listing, mut releases) = (copy.store.watch(), running.released.subscribe());
    // The outer `None` means that the node must first be asked where its copy ends.
    let mut theirs: Option<Option<CopyEnd>> = None;
    // The released end that the node has acknowledged its copy with.
    let mut told = None;
    loop {
        let released = releases.borrow_and_update().clone();
        let released_end = Some(released.as_ref().map(|mark| mark.end));
        let (order, bytes) = match theirs {
            None => (LogOrder::Report, Vec::new()),
            Some(expects) => match copy.step_for(&listing.look(), expects).map_err(storage_failure)? {
                (LogCopyStep::Rest, _) if told == released_end => {
                    tokio::select! {
                        () = listing.changed() => {}
                        _ = releases.changed() => {}
                    }
                    continue;
                }
                (step, bytes) => (LogOrder::Write { expects, step, released }, bytes),
            },
        };
        // The bytes are this term's only if no other merger had changed the files when they were read.
        copy.change(term, |_| Ok(()))?;
        match running
            .duty
            .peers
            .ask(node, LogRequest::of(instance, term, order, bytes))
            .await
            .and_then(working)
        {
            Ok(reply) if reply.head.promised > term => return Err(taken_over(reply.head.promised)),
            Ok(reply) => {
                running.node_troubles.update(|troubles| troubles.remove(&node.name));
                (theirs, told) = (Some(reply.head.end), reply.head.synced.and(released_end));
                if let Some(at) = reply.head.synced {
                    note_synced(running, index, at)?;
                }
            }
            Err(why) => {
                running.node_troubles.update(|troubles| troubles.insert(node.name.clone(), why));
                (theirs, told) = (None, None);
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}
