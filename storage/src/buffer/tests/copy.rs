//! Tests event buffers that are copied from another node, and buffers that are cleared and restarted.

use std::sync::Arc;
use std::time::Duration;

use weft_actors::testing::captured::{Logged, capture, capture_one};
use weft_actors::testing::site::{SiteNode, SitePipes};
use weft_actors::testing::store::ModelStore;
use weft_core::capture::buffer::digest::HistoryDigest;

use super::*;

#[test]
fn a_cleared_buffer_begins_anew_and_readers_from_before_do_not_slip_into_it() {
    let directory = tempfile::tempdir().unwrap();
    let (buffer, _) = open(directory.path(), roomy());
    buffer.begin(scn(0)).unwrap();
    (1..=20).for_each(|pos| buffer.append(&sized(pos, 2000)).unwrap());
    buffer.append(&part(21, 5000, Some((0, false)))).unwrap();
    buffer.append(&part(21, 5000, Some((1, false)))).unwrap();
    let mut midway = buffer.reader(scn(5)).unwrap();
    midway.next().unwrap();
    let mut at_the_end = buffer.reader(scn(20)).unwrap();
    assert_eq!(at_the_end.next(), Ok(None));

    buffer.clear().unwrap();
    assert_eq!((buffer.newest(), buffer.oldest(), buffer.catalog().len()), (None, None, 0));
    assert!(segment_files(directory.path()).is_empty());
    let history = HistoryDigest([5; 16]);
    buffer.begin_behind(scn(100), history).unwrap();
    let what = CatalogItem::Format(vec![9]);
    buffer.add_catalog(CatalogEntry { id: CatalogId(0), began: Scn::ZERO, what }).unwrap();
    for reader in [&mut midway, &mut at_the_end] {
        let error = drain(reader.as_mut()).expect_err("what it wants is gone");
        assert!(matches!(error, BufferError::TooOld { .. }), "{error:?}");
    }

    let check = |buffer: &MmapBuffer, newest| {
        assert_eq!((buffer.newest(), buffer.oldest()), (Some(scn(newest)), Some(scn(100))));
        assert_eq!(buffer.digest(scn(100)), Some(history));
        assert!(matches!(buffer.reader(scn(20)).err(), Some(BufferError::TooOld { .. })));
    };
    check(&buffer, 100);
    drop(buffer);
    let (buffer, _) = open(directory.path(), roomy());
    check(&buffer, 100);
    let frame = frame::encode(&sized(101, 2000)).unwrap();
    assert!(buffer.append_frame(&frame[..frame.len() - 1]).is_err());
    assert!(matches!(buffer.append(&sized(99, 9)), Err(BufferError::NotRising { .. })));
    buffer.append_frame(&frame).unwrap();
    buffer.sync().unwrap();
    drop(buffer);
    let (buffer, _) = open(directory.path(), roomy());
    check(&buffer, 101);
    assert_eq!(buffer.digest(scn(101)), Some(history.then(&frame)));
    assert_eq!(read_after(&buffer, scn(100)), Ok(vec![sized(101, 2000)]));
}

fn logged(number: u64) -> Logged {
    let keys = (0..number % 7).map(|row| (number % 5 + row) as u8).collect();
    Logged { number, keys, second: 500 + number / 8, part_rows: 2, table: (number / 50) as u8 }
}

/// Starts a node process on the files that the previous one left.
fn process(name: &str, directory: &Path, store: &ModelStore) -> SiteNode {
    let (buffer, _) = MmapBuffer::open(directory, options(64 << 20, 16 << 10)).unwrap();
    SiteNode::start(name, Arc::new(buffer), store.clone())
}

fn frames(node: &SiteNode) -> Vec<Bytes> {
    let buffer = &node.args.buffer;
    let mut reader = buffer.reader(buffer.oldest().unwrap()).unwrap();
    std::iter::from_fn(|| reader.next().unwrap()).collect()
}

#[tokio::test]
async fn a_follower_that_is_killed_again_and_again_holds_the_masters_bytes_and_takes_over() {
    let (log, site) = ((1..=1200).map(logged).collect::<Vec<_>>(), Arc::new(SitePipes::default()));
    let places = [0, 1].map(|_| tempfile::tempdir().unwrap());
    let stores = [0, 1].map(|_| ModelStore::default());
    let mut a = process("a", places[0].path(), &stores[0]);
    a.capture().await;
    // Capture does this too. Otherwise its first frame could not be read again, and a restart would lack that
    // frame's versions.
    a.args.buffer.begin(logged(0).scn()).unwrap();
    a.listen(&site, []);
    capture(&a.args, &log[..100]);
    let mut resets = None;
    for round in 1..=9 {
        let mut b = process("b", places[1].path(), &stores[1]);
        b.follow(&site, "a").await;
        if round % 3 == 0 {
            b.reaches(a.args.buffer.newest().unwrap()).await;
        }
        capture(&a.args, &log[..100 + round * 100]);
        tokio::time::sleep(Duration::from_millis(round as u64)).await;
        b.stop().await;
        // A kill may have interrupted the first copy. From the third round on, a complete copy exists.
        if round == 3 {
            resets = Some(stores[1].resets());
        }
    }
    // The master dies within a transaction that has parts.
    let large = log[1000..].iter().find(|logged| logged.keys.len() > 4).unwrap();
    capture(&a.args, &log[..large.number as usize - 1]);
    let mut b = process("b", places[1].path(), &stores[1]);
    b.follow(&site, "a").await;
    b.reaches(a.args.buffer.newest().unwrap()).await;
    capture_one(&a.args, large, false);
    assert_eq!(Some(stores[1].resets()), resets, "it continues with what it has");

    b.capture().await;
    b.listen(&site, []);
    a.stop().await;
    let mut a = process("a", places[0].path(), &stores[0]);
    a.follow(&site, "b").await;
    capture(&b.args, &log);
    a.reaches(log[1199].scn()).await;
    assert!(frames(&a).ends_with(&frames(&b)));
    let digest = |node: &SiteNode| node.args.buffer.digest(log[1199].scn()).unwrap();
    assert_eq!(digest(&a), digest(&b));
    assert_eq!(stores[0].resets(), 0);
}
