//! Tests that a pull is refused if the source's database and its nodes have lost commits that the reader has
//! already received.

use weft_core::capture::mark::receipts::{Receipt, Receipts};
use weft_core::common::flavour::Flavour;
use weft_core::common::gtid::Gtid;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::transaction::Transaction;

use super::*;
use crate::link::puller::spawn;
use crate::testing::peers::PipePeers;
use crate::testing::transactions::heartbeat;

fn change(at: Scn, server_id: u32, number: u64) -> Transaction {
    let mut change = inserts(at, &[(1, TableName::new("shop", "a"), LOCAL)], 10);
    (change.header.server_id, change.header.gtid) = (server_id, Some(Gtid::mariadb(0, server_id, number)));
    change
}

fn source_with(history: &[Transaction]) -> Fixture {
    let fixture = Fixture::new();
    history.iter().for_each(|transaction| fixture.buffer.append(transaction).expect("rising"));
    fixture
}

/// The first delivery to a reader that has received these transactions, or why it is refused.
async fn continues(fixture: &Fixture, received: &[Transaction]) -> Result<Scn, Reason> {
    let mut receipts = Receipts::default();
    received.iter().for_each(|transaction| receipts.note(Receipt::of(&transaction.header)));
    let config = PullerConfig { receipts: Some(receipts.clone()), ..config(receipts.newest(), 1 << 20) };
    let mut pull = spawn(PipePeers::new(fixture.server.clone(), 4096, []), config);
    loop {
        match pull.pulled.recv().await.expect("a pull never ends") {
            Pulled::Delivery(delivery, _) => return Ok(delivery.transaction.header.scn),
            Pulled::Refused { reason, .. } => return Err(reason),
            Pulled::OutOfCredit => panic!("the reader has granted credit"),
            _ => {}
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_continues_only_if_the_binlog_has_the_same_transaction_at_its_position() {
    let received = [change(scn(1), 1, 1), change(scn(2), 1, 2)];
    let same = source_with(&[change(scn(1), 1, 1), change(scn(2), 1, 2), change(scn(3), 1, 3)]);
    assert_eq!(continues(&same, &received).await, Ok(scn(3)));

    let mut written_later = change(scn(2), 1, 2);
    written_later.header.commit_time = Micros::from_secs(9_000);
    let restored = source_with(&[change(scn(1), 1, 1), written_later, change(scn(3), 1, 3)]);
    let reason = continues(&restored, &received).await.expect_err("it would skip a transaction");
    assert!(
        reason.code == StopCode::TransactionsLost && reason.text.contains(&scn(2).to_string()),
        "{reason}"
    );
}

#[tokio::test(start_paused = true)]
async fn after_a_promotion_a_reader_continues_only_if_the_new_primary_has_its_changes() {
    let promoted = Scn::of_transaction(2, 1, 100);
    let fixture = source_with(&[change(scn(1), 1, 1), change(promoted, 2, 9)]);
    let only_a_heartbeat_more = [change(scn(1), 1, 1), heartbeat(scn(2), Micros(5))];
    assert_eq!(continues(&fixture, &only_a_heartbeat_more).await, Ok(promoted), "no server is asked");

    let received = [change(scn(2), 1, 2)];
    assert!(
        continues(&fixture, &received).await.is_err_and(|why| why.text.contains("down") && !why.is_gap())
    );
    for (replicated, is_lost) in [(2, false), (1, true)] {
        fixture.history.primary.set(Some(Candidate {
            address: "db2:3306".into(),
            server_id: 2,
            flavour: Flavour::MariaDb,
            writable: true,
            replicates_from: Vec::new(),
            gtids: "0-2-9".parse().expect("a position"),
            written: vec![Gtid::mariadb(0, 1, replicated), Gtid::mariadb(0, 2, 9)],
        }));
        let outcome = continues(&fixture, &received).await.map_err(|why| why.is_gap());
        assert_eq!(outcome, if is_lost { Err(true) } else { Ok(promoted) });
    }
}
