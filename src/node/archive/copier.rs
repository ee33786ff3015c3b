//! A node's archive as a copy of another's. Each question says where the copy ends, so that one may arrive twice.
//!
//! An answer is its head as JSON, a newline, and bytes of a file.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};
use weft_actors::ports::Clock;
use weft_actors::ports::archive::Archive;
use weft_core::archive::copy::ArchiveStep;
use weft_core::archive::file::{ArchiveFile, ArchivePlace};
use weft_core::archive::listing::Listing;
use weft_core::site::Member;
use weft_core::stop::{Reason, StopCode};

use super::kept::{ArchiveTask, KeptArchive};
use crate::node::rpc::{NodeRequest, Payload, RequestKind, Rpc};
use crate::node::wall_clock::WallClock;

/// A question waits so long for more.
const MORE_WITHIN: Duration = Duration::from_secs(1);
const PART_BYTES: u64 = 1 << 20;
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Who serves the instance changes within so many tries: nothing is said of those.
const QUIET_TRIES: u32 = 25;

#[derive(Debug, Serialize, Deserialize)]
pub struct ArchiveRequest {
    pub(super) instance: String,
    node: String,
    /// Its newest file, and how many bytes it has of it.
    newest: Option<(ArchiveFile, u64)>,
    /// Where its whole transactions end; None: it has none, or cannot write.
    end: Option<ArchivePlace>,
    parted: Option<ArchivePlace>,
    /// It keeps up with this node, and waits for more.
    follows: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct PartHead {
    /// The node serves the instance: its history is the site's.
    serves: bool,
    end: Option<ArchivePlace>,
    parted: Option<ArchivePlace>,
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

#[derive(Debug, Default)]
pub struct ArchivePart(PartHead, Vec<u8>);

impl Payload for ArchivePart {
    fn encode(&self) -> Vec<u8> {
        [&self.0.encode()[..], b"\n", &self.1].concat()
    }

    fn decode(bytes: &[u8]) -> Result<ArchivePart, String> {
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or("it has no header")?;
        Ok(ArchivePart(PartHead::decode(&bytes[..end])?, bytes[end + 1..].to_vec()))
    }
}

impl NodeRequest for ArchiveRequest {
    const KIND: RequestKind = RequestKind::Archives;
    type Answer = ArchivePart;
}

pub(super) async fn answer(kept: &KeptArchive, request: ArchiveRequest) -> ArchivePart {
    let (archive, newest) = (kept.archive(), request.newest.as_ref().map(|(file, bytes)| (file, *bytes)));
    let serves = kept.duty.borrow().serves;
    if request.follows && serves {
        note_copy(kept, &request, newest);
        share(kept);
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

fn note_copy(kept: &KeptArchive, request: &ArchiveRequest, newest: Option<(&ArchiveFile, u64)>) {
    let listing = kept.archive().listing();
    let Some(end) = request.end.filter(|_| listing.step_for(newest) != ArchiveStep::Drop) else { return };
    let gets_all = listing
        .end()
        .is_some_and(|own| own.number == end.number && own.position <= end.position + PART_BYTES);
    kept.copies.update(|copies| copies.asked(&request.node, end, gets_all, WallClock.now()));
}

/// Lets clients by position go as far as a second node is.
pub(super) fn share(kept: &KeptArchive) {
    let (mut shared, serves) = (None, kept.duty.borrow().serves);
    kept.copies.update(|copies| shared = copies.shared(WallClock.now()));
    kept.archive().share(shared.filter(|_| serves));
}

/// What came of one question.
enum Copied {
    More,
    /// With whether the other serves the instance.
    All(bool),
}

async fn copy_from(kept: &KeptArchive, rpc: &Rpc, other: &Member, follows: bool) -> Result<Copied, Reason> {
    let archive = kept.archive();
    let (end, parted) = (archive.listing().end(), archive.listing().parted);
    let (instance, node) = (kept.plan.instance.clone(), kept.plan.node.clone());
    // Clients by position wait for a node that says where it ends, and one that cannot write never gets further.
    let keeps_up_from = end.filter(|_| !archive.is_failing());
    let request =
        ArchiveRequest { instance, node, newest: archive.written(), end: keeps_up_from, parted, follows };
    let asked = rpc.ask(other, &request).await.map_err(|error| {
        StopCode::NodeUnreachable
            .because(format!("the archive cannot be copied from node {}: {error}", other.name))
    });
    let ArchivePart(PartHead { serves, end: theirs, parted, order }, bytes) = asked?;
    let is_master = serves && follows;
    // Also a node that is about to serve gives way to a history that has gone on into later files.
    let is_further = theirs.map(|end| end.number) > end.map(|end| end.number);
    if is_master {
        archive.part(parted);
    }
    let done = match order {
        PartOrder::Append => archive.append(&bytes),
        PartOrder::Begin(file) => block_in_place(|| archive.begin(*file, &bytes)),
        PartOrder::Drop if is_master || is_further => block_in_place(|| archive.drop_newest()),
        PartOrder::Drop | PartOrder::Rest => return Ok(Copied::All(serves)),
    };
    done.map(|()| Copied::More).map_err(|error| StopCode::NodeStorage.because(error.to_string()))
}

/// Copies from who serves the instance, for ever.
pub(super) async fn follow(kept: &KeptArchive, rpc: &Rpc) {
    let mut failures = 0;
    loop {
        let other = kept.duty.borrow().others.first().cloned();
        let copied = match other {
            Some(other) => copy_from(kept, rpc, &other, true).await,
            None => Ok(Copied::All(false)),
        };
        let failure = match copied {
            Ok(Copied::More | Copied::All(true)) => None,
            Ok(Copied::All(false)) => Some(StopCode::NodeUnreachable.because(format!(
                "the archive cannot be copied, because no reachable node serves {}. Run weft status to see \
                 why",
                kept.plan.instance
            ))),
            Err(why) => Some(why),
        };
        failures = if failure.is_some() { failures + 1 } else { 0 };
        kept.complain(ArchiveTask::Filling, failure.filter(|_| failures > QUIET_TRIES));
        if failures > 0 {
            sleep(AGAIN_AFTER).await;
        }
    }
}

/// Takes all that the others have more. Clients may have read it, and the server that wrote it may be gone.
pub(super) async fn catch_up(kept: &KeptArchive, rpc: &Rpc) {
    let others = kept.duty.borrow().others.clone();
    for other in &others {
        while let Ok(Copied::More) = copy_from(kept, rpc, other, false).await {}
        kept.archive().rewind();
    }
}
