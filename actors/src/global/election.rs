//! Starts a merger's term by the rules of [`release`](weft_core::outputs::global::release), and recovers the state that
//! the previous merger left in the log.

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::start_position::FIRST_EVENT;
use weft_core::cluster::site::Member;
use weft_core::common::byte_cursor::Malformed;
use weft_core::common::catalog::CatalogItem;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::outputs::archive::splitter::EventSplitter;
use weft_core::outputs::global::checkpoint::{MergeRecovery, RecoveredMerge};
use weft_core::outputs::global::release::{LogCopyStep, MergerTerm, best_copy};

use super::copy::{LogCopy, storage_failure, take_step, taken_over};
use super::message::{LogOrder, LogReply, LogRequest};
use super::term::{GlobalMember, MergerDuty};
use crate::archive::pieces::FilePieces;
use crate::offload::in_place;

/// A member that is down delays the start of a merger by this long.
const MEMBER_PATIENCE: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Waits until a member has been captured, and returns the format of its binlog.
pub(super) async fn member_format(duty: &MergerDuty) -> Format {
    loop {
        if let Some(format) = duty.members.iter().find_map(newest_format) {
            return format;
        }
        sleep(LOOK_EVERY).await;
    }
}

fn newest_format(member: &GlobalMember) -> Option<Format> {
    member.capture.buffer.catalog().iter().rev().find_map(|entry| match &entry.what {
        CatalogItem::Format(event) => Format::parse(event).ok(),
        _ => None,
    })
}

/// The newest term that has written barriers, and whether all members have answered. A merger writes barriers only once
/// its first file is released, so the log has a file of that term.
async fn term_at_members(duty: &MergerDuty) -> (Option<MergerTerm>, Result<(), Reason>) {
    let asked = duty.members.iter().map(|member| timeout(MEMBER_PATIENCE, member.server.barrier()));
    let (mut term, mut answered) = (None, Ok(()));
    for (answer, member) in join_all(asked).await.into_iter().zip(&duty.members) {
        let silent =
            || StopCode::DatabaseUnavailable.because(format!("{} does not answer", member.capture.instance));
        match answer.map_err(|_| silent()).and_then(|answer| answer.map_err(|error| error.reason())) {
            Ok(barrier) => term = term.max(barrier.map(|barrier| barrier.term)),
            Err(reason) => answered = Err(reason),
        }
    }
    (term, answered)
}

/// Takes a new term, and makes this node's copy equal to the best one.
pub(super) async fn elect(instance: &str, copy: &LogCopy, duty: &MergerDuty) -> Result<MergerTerm, Reason> {
    let (at_members, answered) = term_at_members(duty).await;
    let is_new = at_members.is_none() && answered.is_ok();
    let mut term = copy.promised()?.max(at_members.unwrap_or_default());
    let best = loop {
        term = MergerTerm(term.0 + 1);
        match collect_promises(instance, (copy, duty), term, is_new).await? {
            Ok(best) => break best,
            Err(promised) => term = promised,
        }
    };
    if let Some(node) = best {
        adopt(instance, (copy, duty), term, node).await?;
    }
    match (copy.end().map(|end| end.term), at_members) {
        (None, None) => answered.map(|()| term),
        (own, _) if own >= at_members => Ok(term),
        _ => Err(StopCode::GlobalLogLost.because(format!(
            "the members have barriers of a newer part of the log of {instance} than the reachable nodes have. Start the \
             other nodes of the site. If a majority of them has lost its data directory, configure the global instance \
             under a new name and with a new server_id"
        ))),
    }
}

/// Returns the node with the best copy, which is `None` for this one. The inner error is a term that a node has already
/// promised.
async fn collect_promises<'a>(
    instance: &str,
    (copy, duty): (&LogCopy, &'a MergerDuty),
    term: MergerTerm,
    is_new: bool,
) -> Result<Result<Option<&'a Member>, MergerTerm>, Reason> {
    let request = LogRequest::of(instance, term, LogOrder::Promise, Vec::new());
    let mut asked = FuturesUnordered::new();
    for node in &duty.others {
        let asking = duty.peers.ask(node, request.clone());
        asked.push(async move { (Some(node), asking.await) });
    }
    let (mut nodes, mut ends, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    let mut next = Some((None::<&Member>, Ok(in_place(|| copy.answer(&request)))));
    while let Some((node, reply)) = next {
        match (node, reply.and_then(working)) {
            (_, Ok(reply)) if !reply.head.is_done => return Ok(Err(reply.head.promised)),
            (_, Ok(reply)) => {
                nodes.push(node);
                ends.push(reply.head.end);
            }
            (None, Err(why)) => return Err(StopCode::NodeStorage.because(why)),
            (Some(node), Err(why)) => failures.push(format!("; node {}: {why}", node.name)),
        }
        if let Some(best) = best_copy(&ends, duty.others.len() + 1, is_new) {
            return Ok(Ok(nodes[best]));
        }
        next = asked.next().await;
    }
    Err(StopCode::NodeUnreachable.because(format!(
        "the merger of {instance} cannot start until a majority of the site's nodes with a copy of the log answers{}",
        failures.concat()
    )))
}

/// The reply, unless it reports a failure.
pub(super) fn working(reply: LogReply) -> Result<LogReply, String> {
    match reply.head.failure.clone() {
        Some(why) => Err(why),
        None => Ok(reply),
    }
}

async fn adopt(
    instance: &str,
    (copy, duty): (&LogCopy, &MergerDuty),
    term: MergerTerm,
    node: &Member,
) -> Result<(), Reason> {
    loop {
        let request = LogRequest::of(instance, term, LogOrder::Fetch { have: copy.end() }, Vec::new());
        let LogReply { head, bytes } =
            duty.peers.ask(node, request).await.and_then(working).map_err(|why| {
                StopCode::NodeUnreachable
                    .because(format!("the log cannot be copied from node {}: {why}", node.name))
            })?;
        match head.step {
            None => return Err(taken_over(head.promised)),
            Some(LogCopyStep::Rest) => return Ok(()),
            Some(step) => in_place(|| copy.change(term, |store| take_step(store, &step, &bytes)))?,
        }
    }
}

/// Reads the newest file that has a checkpoint.
pub(super) async fn recover(copy: &LogCopy) -> Result<RecoveredMerge, Reason> {
    let listing = copy.store.listing();
    for listed in listing.files.iter().rev() {
        let mut pieces = FilePieces::open(&*copy.store, listed.file.number).map_err(storage_failure)?;
        let (mut splitter, mut recovery) = (EventSplitter::at(FIRST_EVENT), MergeRecovery::default());
        while splitter.fed() < listed.length {
            let piece = pieces.read(splitter.fed(), listed.length).map_err(storage_failure)?;
            splitter.feed(piece, |_, event| recovery.take_event(event)).map_err(unreadable)?;
            tokio::task::yield_now().await;
        }
        if let Some(recovered) = recovery.finish() {
            return Ok(recovered);
        }
    }
    match listing.gtids.position().is_empty() {
        true => Ok(RecoveredMerge::default()),
        false => Err(unreadable(Malformed::Short { what: "checkpoint" })),
    }
}

pub(super) fn unreadable(error: Malformed) -> Reason {
    StopCode::ArchiveUnusable.because(format!(
        "the merger's state in the global binlog cannot be read: {error}. Run the release of Weft that wrote it"
    ))
}
