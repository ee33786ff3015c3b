//! Tests that followers copy the serving node's history exactly, and can take over from it. They run on
//! paused time.

mod in_turn;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame;
use weft_core::capture::ledger::LedgerView;
use weft_core::capture::mark::Epoch;
use weft_core::capture::mark::gtids::{GtidSeries, PulledGtid};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::channel::recovery::StoredWatermark;

use crate::binlog::checkpoint::Checkpoints;
use crate::ports::{CaptureStore, FrameRef, WatermarkStore};
use crate::testing::buffer::ModelBuffer;
use crate::testing::captured::{Logged, capture, capture_one};
use crate::testing::site::{SiteNode, SitePipes};
use crate::testing::store::ModelStore;
use crate::testing::transactions::{scn, table_entry};
use crate::upgrade::UpgradeGate;

/// Transactions `from..=to`, of which some are heartbeats, some have parts, and most follow another change
/// of the same key within the same second.
fn log(numbers: std::ops::RangeInclusive<u64>) -> Vec<Logged> {
    let logged = numbers.map(|number| Logged {
        number,
        keys: (0..number * 7 % 5).map(|row| (number * 13 % 6 + row) as u8).collect(),
        second: 500 + number / 6,
        part_rows: if number % 4 == 0 { 1 } else { 10 },
        table: (number / 9 % 5) as u8,
    });
    logged.collect()
}

fn node(name: &str) -> SiteNode {
    SiteNode::start(name, Arc::new(ModelBuffer::default()), ModelStore::default())
}

/// The history of a node that has captured the whole binlog without interruption.
fn undisturbed(log: &[Logged]) -> SiteNode {
    let node = node("alone");
    capture(&node.args, log);
    node
}

fn frames(node: &SiteNode) -> Vec<FrameRef> {
    let buffer = &node.args.buffer;
    let Some(oldest) = buffer.oldest() else { return Vec::new() };
    let mut reader = buffer.reader(oldest).expect("it begins there");
    std::iter::from_fn(|| reader.next().expect("sound frames")).collect()
}

fn versions(node: &SiteNode) -> Vec<Option<Version>> {
    let ledger = node.args.ledger.read();
    (0..20).map(|key| ledger.newest(&KeyHash(key))).collect()
}

/// Compares the node's bytes, versions, stamps and GTIDs with those of a node that captured the same binlog
/// alone.
fn check(node: &SiteNode, alone: &SiteNode) {
    let (here, there) = (frames(node), frames(alone));
    assert!(there.ends_with(&here), "{} holds {} frames, and others", node.name, here.len());
    let end = |node: &SiteNode| node.args.buffer.newest().and_then(|newest| node.args.buffer.digest(newest));
    assert_eq!(end(node), end(alone));
    assert_eq!(versions(node), versions(alone), "{}", node.name);
    let stamps = |node: &SiteNode| node.store.stamps_after(Scn::ZERO, usize::MAX);
    assert_eq!(stamps(node), stamps(alone));
    assert_eq!(node.args.reached.get(), alone.args.reached.get());
    let entries: Vec<_> = node.args.buffer.catalog();
    assert_eq!(entries, alone.args.buffer.catalog());
}

#[tokio::test(start_paused = true)]
async fn a_follower_begins_behind_the_masters_buffer_and_can_take_over_at_once() {
    assert_follower_takes_over(UpgradeGate::default()).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_gets_whole_watermarks_while_a_node_may_run_the_previous_release() {
    let unheard = [("c".to_owned(), "sh".to_owned())].into();
    assert_follower_takes_over(UpgradeGate::new(watch::channel(Arc::default()).1, unheard)).await;
}

async fn assert_follower_takes_over(upgrade: UpgradeGate) {
    let (log, site) = (log(1..=90), Arc::new(SitePipes::default()));
    let buffer = ModelBuffer::default();
    let mut a = SiteNode::start("a", Arc::new(buffer.clone()), ModelStore::default());
    Arc::get_mut(&mut a.args).expect("nothing runs yet").upgrade = upgrade;
    a.capture().await;
    capture(&a.args, &log[..60]);
    buffer.forget_up_to(scn(50));
    let mut watermark = StoredWatermark::new(scn(7), Micros(7), Epoch(3), vec![scn(6)]);
    watermark.gtids.add_up_to(&PulledGtid {
        epoch: 1,
        series: GtidSeries(1),
        number: 7,
        commit_time: Micros(7),
        last_change: 7,
    });
    a.store.save("orders/bj.main/sh.main", watermark.clone());
    a.listen(&site, []);

    let mut b = node("b");
    b.follow(&site, "a").await;
    b.reaches(scn(60)).await;
    assert_eq!(b.args.buffer.size().1, 0, "nothing of the buffer was copied");
    check(&b, &undisturbed(&log[..60]));
    for _ in 0..200 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(b.store.load("orders/bj.main/sh.main"), Some(watermark));

    a.stop().await;
    b.capture().await;
    capture(&b.args, &log);
    check(&b, &undisturbed(&log));
    b.listen(&site, []);
    let mut c = node("c");
    c.follow(&site, "b").await;
    a.follow(&site, "b").await;
    c.reaches(scn(90)).await;
    a.reaches(scn(90)).await;
    check(&c, &undisturbed(&log));
    check(&a, &undisturbed(&log));
    assert_eq!(a.store.resets(), 0, "it went on with what it had");
}

/// The follower once replaced the lost versions with a horizon. After taking over, it stamped by that and
/// rejected older changes.
#[tokio::test(start_paused = true)]
async fn a_follower_that_has_lost_versions_takes_those_of_its_master() {
    for has_checkpoint in [true, false] {
        let (log, site) = (log(1..=60), Arc::new(SitePipes::default()));
        let (buffer, store) = (ModelBuffer::default(), ModelStore::default());
        let process = || SiteNode::start("b", Arc::new(buffer.clone()), store.clone());
        let (mut a, before) = (node("a"), process());
        a.capture().await;
        a.listen(&site, []);
        capture(&a.args, &log[..45]);
        capture(&before.args, &log[..40]);
        if has_checkpoint {
            Checkpoints::of(&before.args).write().expect("memory takes it");
            buffer.forget_syncs(5);
            buffer.lose_power(|_| 0);
        }
        buffer.forget_up_to(scn(20));

        let mut b = process();
        b.follow(&site, "a").await;
        b.reaches(scn(45)).await;
        b.capture().await;
        capture(&b.args, &log);
        assert_eq!(b.args.ledger.read().horizon(), Micros::ZERO);
        check(&b, &undisturbed(&log));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_waits_for_a_master_which_stands_still_tells_its_readers_why() {
    let (site, a, mut b) = (Arc::new(SitePipes::default()), node("a"), node("b"));
    let purged = StopCode::BinlogPurged.because("it is purged");
    a.args.status_cell.update(|status| (status.captures, status.stop_reason) = (true, Some(purged.clone())));
    a.listen(&site, []);
    b.follow(&site, "a").await;
    tokio::time::sleep(Duration::from_secs(15)).await;
    let stop_reason = b.args.status_cell.get().stop_reason;
    assert!(
        stop_reason.as_ref().is_some_and(|why| why.code == purged.code && why.text.ends_with(&purged.text)),
        "{stop_reason:?}"
    );
}

/// The serving node keeps sending, but that must not keep the follower's readers waiting for frames that it
/// cannot store.
#[tokio::test(start_paused = true)]
async fn a_follower_whose_disk_is_full_sends_its_readers_elsewhere_until_it_has_room() {
    let (log, site) = (log(1..=20), Arc::new(SitePipes::default()));
    let (mut a, mut b) = (node("a"), node("b"));
    a.capture().await;
    a.listen(&site, []);
    capture(&a.args, &log);
    b.follow(&site, "a").await;
    b.reaches(scn(20)).await;
    b.store.fill(true);
    let mut files = a.store.log_files().expect("it is in memory");
    files.lose(1);
    a.store.save_log_files(&files).expect("it has room");
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = b.args.status_cell.get();
        assert!(status.fails_here && status.stop_reason.is_some(), "{status:?}");
    }
    b.store.fill(false);
    tokio::time::sleep(Duration::from_secs(30)).await;
    let status = b.args.status_cell.get();
    assert!(!status.fails_here && status.stop_reason.is_none(), "{status:?}");
}

/// The follower once got versions without their frame. It then captured that transaction itself, and gave its
/// rows higher versions.
#[tokio::test(start_paused = true)]
async fn a_master_whose_last_frame_waits_for_the_disk_gives_no_ledger_that_has_it() {
    let (log, site, buffer) = (log(1..=30), Arc::new(SitePipes::default()), ModelBuffer::default());
    let (mut a, mut b) = (SiteNode::start("a", Arc::new(buffer.clone()), ModelStore::default()), node("b"));
    a.capture().await;
    a.listen(&site, []);
    capture(&a.args, &log[..20]);
    let told = a.args.reached.get();
    buffer.set_disk_full(true);
    capture(&a.args, &log[..21]);
    a.args.reached.set(told);
    b.follow(&site, "a").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    b.capture().await;
    capture(&b.args, &log);
    check(&b, &undisturbed(&log));
}

/// Node a captured one more transaction than the others got, and described its table before an ALTER that b
/// saw.
#[tokio::test(start_paused = true)]
async fn a_former_master_with_another_history_begins_anew() {
    let (log, site) = (log(1..=40), Arc::new(SitePipes::default()));
    let (mut a, mut b) = (node("a"), node("b"));
    a.capture().await;
    a.listen(&site, []);
    capture(&a.args, &log[..30]);
    b.follow(&site, "a").await;
    b.reaches(scn(30)).await;
    b.capture().await;
    b.listen(&site, []);
    capture_one(&a.args, &Logged { table: 77, keys: vec![1], ..log[30].clone() }, true);
    a.follow(&site, "b").await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(a.store.resets(), 0, "nobody can tell yet");
    capture(&b.args, &log);
    a.reaches(scn(40)).await;
    check(&a, &undisturbed(&log));
    assert_eq!(a.store.resets(), 1);
}

/// The instance was restored and resynchronized, with empty data directories on all nodes but one.
#[tokio::test(start_paused = true)]
async fn a_follower_from_before_an_instance_began_anew_begins_anew_too() {
    let (log, site) = (log(1..=60), Arc::new(SitePipes::default()));
    let (mut a, mut b) = (node("a"), node("b"));
    capture(&b.args, &log);
    a.capture().await;
    a.listen(&site, []);
    capture(&a.args, &log[..20]);
    b.follow(&site, "a").await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(b.store.resets(), 0, "the master may only be late");
    // The serving node has captured a heartbeat that is newer than anything the follower can have.
    let heartbeat = Micros::from_secs(1020);
    a.args.status_cell.update(|status| status.heartbeat = Some((heartbeat, heartbeat)));
    b.reaches(scn(20)).await;
    check(&b, &undisturbed(&log[..20]));
}

/// The follower gets a catalog entry that the serving node lacks, while they are connected.
#[tokio::test(start_paused = true)]
async fn a_copy_that_does_not_fit_any_more_stays_until_there_is_a_better_one() {
    let (log, site) = (log(1..=60), Arc::new(SitePipes::default()));
    let (mut a, mut b) = (node("a"), node("b"));
    a.capture().await;
    a.listen(&site, []);
    capture(&a.args, &log[..17]);
    b.follow(&site, "a").await;
    b.reaches(scn(17)).await;
    let next = b.args.buffer.catalog().len() as u32;
    b.args.buffer.add_catalog(table_entry(next, "shop", "stray")).expect("the next id");
    // The next table is new, and its entry does not fit. Then the master does not answer for a while.
    capture(&a.args, &log[..20]);
    a.args.status_cell.update(|status| status.captures = false);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(b.args.buffer.newest() >= Some(scn(17)) && b.store.resets() == 1);
    a.args.status_cell.update(|status| status.captures = true);
    capture(&a.args, &log);
    b.reaches(scn(60)).await;
    check(&b, &undisturbed(&log));
    assert_eq!(b.store.resets(), 2);
}

/// Node b was down for longer than the serving node's buffer reaches back. The serving node dies before b has
/// the new ledger, and no other node is left.
#[tokio::test(start_paused = true)]
async fn a_copy_that_was_not_finished_leaves_the_old_one_to_go_on_with() {
    let (log, site) = (log(1..=40), Arc::new(SitePipes::default()));
    let of_master = ModelBuffer::default();
    let mut a = SiteNode::start("a", Arc::new(of_master.clone()), ModelStore::default());
    let (buffer, store) = (ModelBuffer::default(), ModelStore::default());
    let mut b = SiteNode::start("b", Arc::new(buffer.clone()), store.clone());
    capture(&b.args, &log[..20]);
    a.capture().await;
    capture(&a.args, &log);
    of_master.forget_up_to(scn(30));
    a.listen(&site, [3000; 100]);
    b.follow(&site, "a").await;
    for _ in 0..1000 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let status = b.args.status_cell.get();
    assert!(status.is_superseded && status.stop_reason.is_some(), "{status:?}");
    assert_eq!((b.args.buffer.newest(), b.args.ledger.read().scn()), (Some(scn(20)), scn(20)));
    b.stop().await;
    let mut b = SiteNode::start("b", Arc::new(buffer), store);
    b.capture().await;
    capture(&b.args, &log);
    check(&b, &undisturbed(&log));
    assert_eq!(b.store.resets(), 0);
}

/// The copy is complete, and b dies after each step of the replacement in turn.
#[tokio::test(start_paused = true)]
async fn a_process_that_dies_while_a_copy_takes_its_place_has_the_old_one_or_the_new_one() {
    let (log, site) = (log(1..=40), Arc::new(SitePipes::default()));
    let of_master = ModelBuffer::default();
    let mut a = SiteNode::start("a", Arc::new(of_master.clone()), ModelStore::default());
    a.capture().await;
    capture(&a.args, &log[..35]);
    of_master.forget_up_to(scn(30));
    a.listen(&site, []);
    let (mut old, mut new) = (0, 0);
    for steps in 0.. {
        let (buffer, store) = (ModelBuffer::default(), ModelStore::default());
        let mut b = SiteNode::start("b", Arc::new(buffer.clone()), store.clone());
        capture(&b.args, &log[..20]);
        store.dies_after(Some(steps));
        b.follow(&site, "a").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        let is_done = b.args.buffer.newest() == Some(scn(35)) && store.is_void() == Ok(false);
        b.stop().await;
        store.dies_after(None);
        let mut b = SiteNode::start("b", Arc::new(buffer), store);
        b.capture().await;
        match b.args.buffer.newest() {
            Some(newest) if newest == scn(20) => old += 1,
            Some(newest) if newest == scn(35) => new += 1,
            other => panic!("{other:?} is left after {steps} steps"),
        }
        capture(&b.args, &log);
        check(&b, &undisturbed(&log));
        if is_done {
            break;
        }
    }
    assert!(old == 1 && new > 5, "{old} times the old one was left, {new} times the new one");
}

/// The machine lost its power before the stamps were on disk, and kept the frames.
#[tokio::test(start_paused = true)]
async fn stamps_that_were_lost_are_found_in_the_frames() {
    let (log, buffer) = (log(1..=60), ModelBuffer::default());
    let process = || SiteNode::start("a", Arc::new(buffer.clone()), ModelStore::default());
    capture(&process().args, &log);
    let mut again = process();
    again.capture().await;
    let alone = undisturbed(&log);
    assert!(alone.store.stamps_after(Scn::ZERO, 99).expect("memory").len() > 10);
    check(&again, &alone);
}

/// A table was added to a channel: transactions that had passed without a frame were read again from where the
/// buffer ended, and got one. Then the process was killed.
#[tokio::test(start_paused = true)]
async fn versions_of_a_table_that_was_added_are_in_the_ledger_after_a_kill() {
    let (log, buffer, store) = (log(1..=60), ModelBuffer::default(), ModelStore::default());
    let process = || SiteNode::start("a", Arc::new(buffer.clone()), store.clone());
    let before = process();
    capture(&before.args, &log[..20]);
    before.args.ledger.write(|ledger| ledger.advance(scn(50)));
    Checkpoints::of(&before.args).write().expect("memory takes it").expect("between two transactions");
    let mut added = process();
    added.capture().await;
    capture(&added.args, &log[..40]);
    let mut killed = process();
    killed.capture().await;
    assert_eq!(versions(&killed), versions(&undisturbed(&log[..40])));
}

#[test]
fn a_model_buffer_has_the_digest_of_every_transaction_that_it_holds() {
    let node = undisturbed(&log(1..=12));
    let mut digest = HistoryDigest::BEGINNING;
    for bytes in frames(&node) {
        digest = digest.then(&bytes);
        let prefix = frame::peek(&bytes).expect("a sound frame");
        if let Some(completed) = prefix.completes() {
            assert_eq!(node.args.buffer.digest(completed), Some(digest));
        }
    }
}
