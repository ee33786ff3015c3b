//! Tests where a feed reader resumes after its instance has failed over to another server, and when it is
//! refused.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use weft_core::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use weft_core::common::gtid::{Gtid, MariaDbGtid};
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableFilter;
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Transaction, TransactionHeader};
use weft_core::outputs::feed::captured::{CapturedFeed, CapturedFeeds};
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::existing::ExistingChunk;
use weft_core::outputs::feed::position::{CopyCursor, FeedPosition, FeedStart};
use weft_core::outputs::feed::select::FeedView;

use super::frames::FeedFrames;
use super::reader::{ExistingRows, FeedReader};
use crate::testing::buffer::ModelBuffer;
use crate::testing::site::SiteNode;
use crate::testing::store::ModelStore;

struct NoRows;

impl ExistingRows for NoRows {
    fn read<'a>(
        &'a mut self,
        _: &'a FeedView,
        _: (CopyCursor, &'a FeedPosition),
        _: bool,
    ) -> BoxFuture<'a, Result<ExistingChunk, FeedError>> {
        unreachable!("nobody copies")
    }
}

fn scn(epoch: u32, at: u64) -> Scn {
    Scn::of_transaction(epoch, 1, at)
}

fn add(node: &SiteNode, began: Scn, what: CatalogItem) {
    let id = CatalogId(node.args.buffer.catalog().len() as u32);
    node.args.buffer.add_catalog(CatalogEntry { id, began, what }).expect("it has room");
}

fn capture_for(node: &SiteNode, began: Scn, globs: &[&str]) {
    let feed = CapturedFeed { tables: TableFilter::new(globs.iter().copied()), is_sent: false };
    add(
        node,
        began,
        CapturedFeeds([("a".to_owned(), feed)].into()).note(&node.args.buffer.catalog()).expect("news"),
    );
}

fn append(node: &SiteNode, scn: Scn, gtid: &str) {
    let gtid: MariaDbGtid = gtid.parse().expect("a GTID");
    let (server_id, gtid, body) =
        (gtid.server_id, Some(Gtid::MariaDb(gtid)), Body::Heartbeat { written: Micros(1) });
    let header =
        TransactionHeader { scn, server_id, gtid, commit_time: Micros(1), format: CatalogId(0), body };
    node.args.buffer.append(&Transaction { header, raw: Bytes::new() }).expect("they rise");
    node.args.newest.send_replace(scn);
}

/// A node that had captured up to 0-11-2 when server 12, which had 0-11-4, was promoted.
fn node() -> SiteNode {
    let node = SiteNode::start("a", Arc::new(ModelBuffer::default()), ModelStore::default());
    node.args.buffer.begin(scn(1, 4)).expect("it is empty");
    capture_for(&node, scn(1, 4), &["d.*"]);
    add(
        &node,
        Scn::of_transaction(2, 0, 0),
        CatalogItem::Server { server_id: 12, log_base: "binlog".into() },
    );
    for (at, gtid) in
        [(scn(1, 10), "0-11-1"), (scn(1, 20), "0-11-2"), (scn(2, 7), "0-11-3"), (scn(2, 8), "0-11-4")]
    {
        append(&node, at, gtid);
    }
    node.args.status_cell.update(|health| (health.running, health.captures) = (true, true));
    node
}

async fn open(node: &SiteNode, scn: Scn, gtid: &str) -> Result<FeedReader, FeedErrorKind> {
    let gtid = Some(Gtid::MariaDb(gtid.parse().expect("a GTID")));
    let after = FeedStart::After(FeedPosition::new(node.args.id, scn, gtid));
    let (name, instance, transforms, narrowed, origins) = Default::default();
    let view = FeedView { name, instance, tables: TableFilter::new(["d.*"]), transforms, narrowed, origins };
    FeedReader::open(node.args.clone(), view, after, Box::new(NoRows)).await.map_err(|error| error.kind)
}

async fn goes_on(node: &SiteNode, scn: Scn, gtid: &str) -> Result<Scn, FeedErrorKind> {
    open(node, scn, gtid).await.map(|reader| reader.position().scn)
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_had_come_further_at_a_dead_node_goes_on_behind_its_gtid_or_is_told_that_it_is_lost() {
    let node = node();
    assert_eq!(goes_on(&node, scn(1, 20), "0-11-2").await, Ok(scn(1, 20)));
    assert_eq!(goes_on(&node, scn(1, 30), "0-11-3").await, Ok(scn(2, 7)));
    assert_eq!(
        goes_on(&node, scn(1, 50), "0-11-5").await,
        Err(FeedErrorKind::Unavailable),
        "it may still come"
    );
    assert_eq!(goes_on(&node, scn(2, 9), "0-12-5").await, Err(FeedErrorKind::Unavailable));
    append(&node, scn(2, 9), "0-12-5");
    assert_eq!(goes_on(&node, scn(1, 50), "0-11-5").await, Err(FeedErrorKind::Lost));
    assert_eq!(goes_on(&node, scn(2, 9), "0-12-5").await, Ok(scn(2, 9)));
    // The server lost its last transactions, and has written others in their place.
    assert_eq!(goes_on(&node, scn(1, 15), "0-11-2").await, Err(FeedErrorKind::Lost));
    assert_eq!(goes_on(&node, scn(2, 8), "0-11-9").await, Err(FeedErrorKind::Lost));
}

/// The reader had come further at a node that died with the primary. The replica applied the domains in parallel.
#[tokio::test(start_paused = true)]
async fn a_reader_is_stopped_if_the_promoted_server_may_have_reordered_gtid_domains() {
    for (after_the_switch, expected) in [
        (["7-11-1", "0-11-5", "0-12-6"], Err(FeedErrorKind::Lost)),
        (["0-11-5", "7-11-1", "0-12-6"], Err(FeedErrorKind::Lost)),
        (["0-11-5", "0-12-6", "7-12-1"], Ok(scn(2, 9))),
        (["0-11-5", "0-11-6", "12-12-1"], Ok(scn(2, 9))),
    ] {
        let node = node();
        (9..).zip(after_the_switch).for_each(|(at, gtid)| append(&node, scn(2, at), gtid));
        assert_eq!(goes_on(&node, scn(1, 50), "0-11-5").await, expected, "{after_the_switch:?}");
        assert_eq!(
            goes_on(&node, scn(1, 20), "0-11-2").await,
            Ok(scn(1, 20)),
            "this position is in the history"
        );
    }
}

/// The reader may have 7-11-2, which the replica never got.
#[tokio::test(start_paused = true)]
async fn a_reader_is_stopped_if_another_gtid_domain_was_in_use_before_the_switch() {
    let node = SiteNode::start("a", Arc::new(ModelBuffer::default()), ModelStore::default());
    node.args.buffer.begin(scn(1, 4)).expect("it is empty");
    capture_for(&node, scn(1, 4), &["d.*"]);
    append(&node, scn(1, 10), "7-11-1");
    append(&node, scn(2, 7), "0-11-1");
    node.args.status_cell.update(|health| (health.running, health.captures) = (true, true));
    assert_eq!(goes_on(&node, scn(1, 30), "0-11-1").await, Err(FeedErrorKind::Lost));
}

#[tokio::test(start_paused = true)]
async fn a_reader_is_not_kept_at_a_node_that_gets_nothing() {
    let node = node();
    let mut reader = open(&node, scn(2, 8), "0-11-4").await.expect("it is there");
    node.args.status_cell.update(|health| health.running = false);
    assert_eq!(goes_on(&node, scn(2, 7), "0-11-3").await, Ok(scn(2, 7)), "there is still something for it");
    assert_eq!(goes_on(&node, scn(2, 8), "0-11-4").await, Err(FeedErrorKind::Unavailable));
    let mut parts = 0;
    while reader.next(u64::MAX).await.is_ok() {
        parts += 1;
        assert!(parts < 8, "it keeps reporting the same position");
    }
    node.args
        .status_cell
        .update(|health| health.stop_reason = Some(StopCode::BinlogPurged.because("it is purged")));
    assert_eq!(goes_on(&node, scn(2, 8), "0-11-4").await, Err(FeedErrorKind::Lost));
}

/// A poll ends with the last position that it received. Only heartbeats followed that position, so the next
/// poll did not reach the end either, and none learned that capture was stopped.
#[tokio::test(start_paused = true)]
async fn a_reader_that_has_passed_what_gives_no_lines_is_told_its_position_before_it_waits() {
    let node = node();
    let mut reader = open(&node, scn(1, 20), "0-11-2").await.expect("it is there");
    assert!(!reader.next(u64::MAX).await.expect("where it begins").reached.is_current);
    let part = reader.next(u64::MAX).await.expect("the heartbeats are passed");
    assert_eq!((part.reached.is_current, part.reached.position.scn), (true, scn(2, 8)));
    let line = String::from_utf8_lossy(&part.output.bytes);
    assert!(line.contains(&part.reached.position.to_string()), "{line:?}");
}

/// A follower may still have the feed in its configuration.
#[tokio::test(start_paused = true)]
async fn a_position_does_not_move_over_frames_that_lack_the_tables() {
    let node = node();
    let mut reader = open(&node, scn(2, 8), "0-11-4").await.expect("it is there");
    capture_for(&node, scn(2, 8), &["other.*"]);
    append(&node, scn(2, 9), "0-12-5");
    while let Ok(part) = reader.next(u64::MAX).await {
        assert_eq!(part.reached.position.scn, scn(2, 8));
    }
    capture_for(&node, scn(2, 9), &["d.*"]);
    node.args.status_cell.update(|health| health.captures = false);
    assert_eq!(goes_on(&node, scn(2, 8), "0-11-4").await, Err(FeedErrorKind::Elsewhere));
}

/// The reader was served by a refill while the history was replaced, and now returns to the event buffer.
#[tokio::test(start_paused = true)]
async fn a_reader_gets_no_frames_of_a_history_that_took_the_place_of_its_own() {
    let node = node();
    let mut frames = FeedFrames::new(node.args.clone(), TableFilter::new(["d.*"]));
    let oldest = frames.oldest().expect("its tables are captured");
    frames.seek(oldest);

    node.args.buffer.clear().expect("memory forgets");
    node.args.buffer.begin(scn(1, 4)).expect("it is empty");
    capture_for(&node, scn(1, 4), &["d.*"]);
    append(&node, scn(1, 10), "0-11-1");
    assert_eq!(frames.next().await.err().map(|error| error.kind), Some(FeedErrorKind::Elsewhere));
    assert_eq!(goes_on(&node, scn(1, 10), "0-11-1").await, Ok(scn(1, 10)));
}
