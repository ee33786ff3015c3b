//! Tests pulls from a follower, which must send the client to another node for anything that it cannot serve.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};
use weft_core::common::stop::StopCode;

use super::*;
use crate::link::puller::{PullHandle, spawn};
use crate::testing::peers::PipePeers;

fn follower() -> Fixture {
    let fixture = Fixture::new();
    fixture.append(1..=9, 10);
    fixture.history.follows.store(true, Ordering::Relaxed);
    fixture
}

fn pull(fixture: &Fixture, after: u64) -> PullHandle {
    spawn(PipePeers::new(fixture.server.clone(), 4096, []), config(Some(scn(after)), 1 << 20))
}

/// SCN of the first delivery, or why there is none.
async fn first(handle: &mut PullHandle) -> Result<Scn, String> {
    loop {
        let pulled = timeout(Duration::from_secs(60), handle.pulled.recv()).await;
        let pulled = pulled.expect("in time").expect("it continues for ever");
        match &pulled {
            Pulled::Refused { reason, retry } => {
                assert!(*retry && reason.code == StopCode::NodeNotReady, "{reason}");
                return Err(reason.text.clone());
            }
            pulled => match delivered(pulled) {
                Some(scn) => return Ok(scn),
                None => continue,
            },
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_within_the_copy_is_served() {
    assert_eq!(first(&mut pull(&follower(), 4)).await, Ok(scn(5)));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_is_a_moment_ahead_is_waited_for_and_one_that_is_further_is_sent_on() {
    let fixture = follower();
    let mut ahead = pull(&fixture, 12);
    sleep(Duration::from_millis(500)).await;
    fixture.append(10..=13, 10);
    assert_eq!(first(&mut ahead).await, Ok(scn(13)));
    let refused = first(&mut pull(&fixture, 20)).await.expect_err("nothing comes");
    assert!(refused.contains("not copied"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_is_older_than_the_copy_is_sent_on_and_the_source_left_alone() {
    let fixture = follower();
    let forgotten = fixture.buffer.forget_up_to(scn(6));
    fixture.history.forgotten.lock().expect("no panic").extend(forgotten);
    let refused = first(&mut pull(&fixture, 2)).await.expect_err("it does not read the source");
    assert!(refused.contains("event buffer"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn what_the_source_passes_on_comes_from_its_master_alone() {
    let fixture = follower();
    fixture.history.passes_on.store(true, Ordering::Relaxed);
    let refused = first(&mut pull(&fixture, 4)).await.expect_err("it cannot say how far others are");
    assert!(refused.contains("relays"), "{refused}");
    fixture.history.follows.store(false, Ordering::Relaxed);
    let mut served = pull(&fixture, 8);
    assert_eq!(first(&mut served).await, Ok(scn(9)));
    fixture.history.follows.store(true, Ordering::Relaxed);
    assert!(first(&mut served).await.is_err(), "the node is not the master any more");
}

/// The node has meanwhile copied a history that numbers its tables differently, and has begun to capture.
#[tokio::test(start_paused = true)]
async fn a_reader_that_stood_while_the_history_was_replaced_gets_its_rows_with_their_own_tables() {
    let fixture = follower();
    let mut handle = spawn(PipePeers::new(fixture.server.clone(), 4096, []), config(Some(scn(4)), 1));
    assert_eq!(first(&mut handle).await, Ok(scn(5)));
    sleep(Duration::from_secs(1)).await;

    fixture.buffer.clear().expect("memory forgets");
    for entry in [format_entry(), table_entry(1, "shop", "b"), table_entry(2, "shop", "a")] {
        fixture.buffer.add_catalog(entry).expect("memory takes it");
    }
    for (n, id, table) in [(6, 1, "b"), (7, 2, "a"), (8, 1, "b")] {
        let row = (id, TableName::new("shop", table), LOCAL);
        fixture.buffer.append(&inserts(scn(n), &[row], 10)).expect("rising");
    }
    fixture.history.forgotten.lock().expect("no panic").extend(fixture.buffer.forget_up_to(scn(7)));
    fixture.history.follows.store(false, Ordering::Relaxed);

    handle.control.credit(1 << 20);
    let (mut tables, deadline) = (Vec::new(), Instant::now() + Duration::from_secs(60));
    while tables.len() < 3 {
        let pulled = timeout_at(deadline, handle.pulled.recv()).await.expect("in time");
        if let Some(Pulled::Delivery(delivery, bytes)) = pulled {
            tables.push(delivery.tables[0].name.to_string());
            handle.control.credit(bytes);
        }
    }
    assert_eq!(tables, ["shop.b", "shop.a", "shop.b"]);
}
