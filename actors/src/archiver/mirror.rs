//! Copies an archive from another node of the site, and answers the nodes that copy this node's archive.
//!
//! Each request says where the copy ends, so it does no harm if a request arrives twice.

use std::time::Duration;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use weft_core::cluster::site::Member;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::archive::copy::ArchiveStep;
use weft_core::outputs::archive::file::{ArchiveFile, ArchivePosition};
use weft_core::outputs::archive::listing::Listing;

use super::{ArchiveTask, Archiver};
use crate::offload::in_place;

/// A request waits this long for the archive to grow.
const MORE_WITHIN: Duration = Duration::from_secs(1);
const PART_BYTES: u64 = 1 << 20;
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Another node takes over the instance within this many tries, so those failures are not reported.
const QUIET_TRIES: u32 = 25;

/// The other nodes of the site.
pub trait ArchivePeers: Send + Sync {
    /// Returns what that node's [`Archiver::answer`] returns, or why it could not be asked.
    fn ask<'a>(
        &'a self,
        node: &'a Member,
        request: ArchiveRequest,
    ) -> BoxFuture<'a, Result<ArchivePart, String>>;
}

/// Asks for the next part of an archive. It is sent as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct ArchiveRequest {
    pub instance: String,
    node: String,
    /// The asking node's newest file, and how many bytes of it the node has.
    newest: Option<(ArchiveFile, u64)>,
    /// Where its complete transactions end. It is None if the node has none, or cannot write.
    end: Option<ArchivePosition>,
    parted: Option<ArchivePosition>,
    /// The node mirrors this archive continuously, so the reply may wait for more.
    follows: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct PartHead {
    /// The replying node serves the instance, so its history is the site's history.
    serves: bool,
    end: Option<ArchivePosition>,
    parted: Option<ArchivePosition>,
    order: PartOrder,
}

/// See [`ArchiveStep`].
#[derive(Debug, Default, Serialize, Deserialize)]
enum PartOrder {
    Append,
    Begin(Box<ArchiveFile>),
    Drop,
    #[default]
    Rest,
}

/// The reply to an [`ArchiveRequest`]. The default says that the node has nothing.
#[derive(Debug, Default)]
pub struct ArchivePart(PartHead, Vec<u8>);

impl ArchivePart {
    /// The header as JSON, a newline, and then the bytes of a file.
    pub fn encode(&self) -> Vec<u8> {
        let head = serde_json::to_vec(&self.0).expect("plain data is always JSON");
        [&head[..], b"\n", &self.1].concat()
    }

    /// # Errors
    /// The bytes do not start with a valid header.
    pub fn decode(bytes: &[u8]) -> Result<ArchivePart, String> {
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or("it has no header")?;
        let head = serde_json::from_slice(&bytes[..end]).map_err(|error| error.to_string())?;
        Ok(ArchivePart(head, bytes[end + 1..].to_vec()))
    }
}

pub(super) async fn answer(archiver: &Archiver, request: ArchiveRequest) -> ArchivePart {
    let (archive, newest) = (archiver.archive(), request.newest.as_ref().map(|(file, bytes)| (file, *bytes)));
    let serves = archiver.duty.borrow().serves;
    if request.follows && serves {
        note_copy(archiver, &request, newest);
        share(archiver);
        let has_news = |listing: &Listing| {
            listing.parted != request.parted || listing.step_for(newest) != ArchiveStep::Rest
        };
        drop(timeout(MORE_WITHIN, archive.watch().wait_for(has_news)).await);
    }
    let (order, bytes, end, parted) = {
        let listing = archive.listing();
        let (order, bytes) = match listing.step_for(newest) {
            ArchiveStep::Append(bytes) => (PartOrder::Append, newest.map(|(file, _)| (file.number, bytes))),
            ArchiveStep::Begin(file, length) => {
                (PartOrder::Begin(Box::new(file.clone())), Some((file.number, 0..length)))
            }
            ArchiveStep::Drop => (PartOrder::Drop, None),
            ArchiveStep::Rest => (PartOrder::Rest, None),
        };
        (order, bytes, listing.end(), listing.parted)
    };
    let read = |(number, bytes): (u32, std::ops::Range<u64>)| {
        let mut part = vec![0; (bytes.end - bytes.start).min(PART_BYTES) as usize];
        archive.open(number)?.read(bytes.start, &mut part).map(|()| part)
    };
    match bytes.map(read).transpose() {
        Ok(part) => ArchivePart(PartHead { serves, end, parted, order }, part.unwrap_or_default()),
        Err(error) => {
            tracing::error!(instance = request.instance, %error, "the binlog archive could not be read for another node that copies it");
            ArchivePart::default()
        }
    }
}

fn note_copy(archiver: &Archiver, request: &ArchiveRequest, newest: Option<(&ArchiveFile, u64)>) {
    let listing = archiver.archive().listing();
    let Some(end) = request.end.filter(|_| listing.step_for(newest) != ArchiveStep::Drop) else { return };
    let gets_all = listing
        .end()
        .is_some_and(|own| own.number == end.number && own.position <= end.position + PART_BYTES);
    archiver.copies.update(|copies| copies.asked(&request.node, end, gets_all, archiver.args.clock.now()));
}

/// Lets replicas that read by position read as far as a second node has mirrored the archive.
pub(super) fn share(archiver: &Archiver) {
    let (mut shared, serves) = (None, archiver.duty.borrow().serves);
    archiver.copies.update(|copies| shared = copies.shared(archiver.args.clock.now()));
    archiver.archive().share(shared.filter(|_| serves));
}

/// The result of one request.
enum Copied {
    More,
    /// The other node has nothing more. True if it serves the instance.
    All(bool),
}

async fn copy_from(archiver: &Archiver, other: &Member, follows: bool) -> Result<Copied, Reason> {
    let archive = archiver.archive();
    let (end, parted) = (archive.listing().end(), archive.listing().parted);
    let (instance, node) = (archiver.args.instance.clone(), archiver.args.node.clone());
    // Replicas that read by position wait for every node that reports its end, and a failing node never advances.
    let keeps_up_from = end.filter(|_| !archive.is_failing());
    let request =
        ArchiveRequest { instance, node, newest: archive.written(), end: keeps_up_from, parted, follows };
    let asked = archiver.args.peers.ask(other, request).await.map_err(|error| {
        StopCode::NodeUnreachable
            .because(format!("the archive cannot be copied from node {}: {error}", other.name))
    });
    let ArchivePart(PartHead { serves, end: theirs, parted, order }, bytes) = asked?;
    let is_master = serves && follows;
    // Even a node that is about to serve yields to a history that has continued into later files.
    let is_further = theirs.map(|end| end.number) > end.map(|end| end.number);
    if is_master {
        archive.part(parted);
    }
    let done = match order {
        PartOrder::Append => archive.append(&bytes),
        PartOrder::Begin(file) => in_place(|| archive.begin(*file, &bytes)),
        PartOrder::Drop if is_master || is_further => in_place(|| archive.drop_newest()),
        PartOrder::Drop | PartOrder::Rest => return Ok(Copied::All(serves)),
    };
    done.map(|()| Copied::More).map_err(|error| StopCode::NodeStorage.because(error.to_string()))
}

/// Mirrors the node that serves the instance. It never returns.
pub(super) async fn follow(archiver: &Archiver) {
    let mut failures = 0;
    loop {
        let other = archiver.duty.borrow().others.first().cloned();
        let copied = match other {
            Some(other) => copy_from(archiver, &other, true).await,
            None => Ok(Copied::All(false)),
        };
        let failure = match copied {
            Ok(Copied::More | Copied::All(true)) => None,
            Ok(Copied::All(false)) => Some(StopCode::NodeUnreachable.because(format!(
                "the archive cannot be copied, because no reachable node serves {}. Run weft status to see \
                 why",
                archiver.args.instance
            ))),
            Err(why) => Some(why),
        };
        failures = if failure.is_some() { failures + 1 } else { 0 };
        archiver.report(ArchiveTask::Filling, failure.filter(|_| failures > QUIET_TRIES));
        if failures > 0 {
            sleep(AGAIN_AFTER).await;
        }
    }
}

/// Copies whatever the other nodes have beyond this archive. Replicas may have read it, and the server that wrote it
/// may be gone.
pub(super) async fn catch_up(archiver: &Archiver) {
    let others = archiver.duty.borrow().others.clone();
    for other in &others {
        while let Ok(Copied::More) = copy_from(archiver, other, false).await {}
        archiver.archive().rewind();
    }
}
