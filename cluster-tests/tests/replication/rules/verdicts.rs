//! Tests conflict rules on rows that an earlier ruling wrote, or that were changed again after the conflict.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;

use crate::copy::weft;
use crate::pair::wait_rows;
use crate::rules::support::{BJ, Pair, SH, wait_closed};

on_both_flavours! {
    the_first_site_wins_again_with_a_row_that_a_verdict_gave_it_before
    a_change_upon_the_row_that_a_verdict_chose_stays_however_that_is_printed
    a_transaction_that_wins_leaves_its_rows_as_it_committed_them
}

/// The application's write was taken for the verdict of long ago, which the other site had seen: so that one won.
async fn the_first_site_wins_again_with_a_row_that_a_verdict_gave_it_before(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, state VARCHAR(20))";
    let rule = "conflict = 'site-priority'\nsite_priority = ['sh', 'bj']";
    let mut pair = Pair::of(flavour, create, &["shop.t"], rule).await;
    let rows = "SELECT CONCAT(id, ' ', state) FROM shop.t ORDER BY id";
    for ruled in ["2", "4"] {
        pair.sh.execute("REPLACE INTO shop.t VALUES (1, 'open'), (2, 'open')").await;
        wait_rows(&pair.bj, rows, &["1 open", "2 open"]).await;
        let at_sh = "UPDATE t SET state = 'blocked' WHERE id = 1; DELETE FROM t WHERE id = 2";
        pair.apart(&[(110, at_sh)], &[(120, "UPDATE t SET state = 'paid'")]).await;
        pair.deployment.start_all().await;
        wait_rows(&pair.sh, "SELECT COUNT(ruled_by) FROM weft.conflict", &[ruled]).await;
        pair.settled().await;
        assert_eq!(pair.bj.text(rows).await, ["1 blocked"], "{:?}", pair.rulings().await);
    }
}

/// The record has all digits of a FLOAT, and the server prints six. The verdict was taken for an application's write then, and
/// beat what bj had made of that very row: a deleted row came back, a paid one was open again.
async fn a_change_upon_the_row_that_a_verdict_chose_stays_however_that_is_printed(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, n INT, state VARCHAR(20), latitude FLOAT, note LONGBLOB); \
                  INSERT INTO t (id) VALUES (1), (2), (3)";
    let mut pair = Pair::of(flavour, create, &["shop.t"], "conflict = 'column'\ncolumn = 'n'").await;
    weft(&pair.deployment, "channel pause orders --to bj.main", 0).await;
    // The verdict of the last row is captured in parts.
    let first = "UPDATE t SET n = 9, state = 'open', latitude = 31.230416, note = IF(id = 3, REPEAT('x', 2 << 20), NULL)";
    pair.apart(&[(50, "UPDATE t SET n = 5")], &[(10, first)]).await;
    [SH, BJ].into_iter().for_each(|site| pair.deployment.start(site));
    let ruled = "SELECT COUNT(ruled_by) FROM weft.conflict";
    wait_rows(&pair.sh, ruled, &["3"]).await;
    pair.bj
        .execute("UPDATE shop.t SET n = 8, state = 'paid' WHERE id = 1; DELETE FROM shop.t WHERE id > 1")
        .await;
    wait_rows(&pair.sh, ruled, &["6"]).await;
    weft(&pair.deployment, "channel resume orders --to bj.main", 0).await;
    pair.settled().await;
    let rows = pair.sh.text("SELECT CONCAT(id, ' ', state) FROM shop.t ORDER BY id").await;
    assert_eq!(rows, ["1 paid"], "{:?}", pair.rulings().await);
}

/// The verdict wrote the first state that the transaction gave a row: an order was open, and a row that was replaced was gone.
async fn a_transaction_that_wins_leaves_its_rows_as_it_committed_them(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, state VARCHAR(20), note LONGBLOB); INSERT INTO t (id) VALUES (1), (2), (3)";
    let rule = "conflict = 'site-priority'\nsite_priority = ['bj', 'sh']";
    let mut pair = Pair::of(flavour, create, &["shop.t"], rule).await;
    let small = "BEGIN; UPDATE t SET state = 'open' WHERE id = 1; UPDATE t SET state = 'paid' WHERE id = 1; \
                 DELETE FROM t WHERE id = 2; INSERT INTO t (id, state) VALUES (2, 'new'); COMMIT";
    let in_parts = "BEGIN; UPDATE t SET state = 'open', note = REPEAT('x', 2 << 20) WHERE id = 3; \
                    UPDATE t SET state = 'sent', note = NULL WHERE id = 3; COMMIT";
    pair.apart(&[(50, "UPDATE t SET state = 'blocked'")], &[(10, small), (11, in_parts)]).await;
    pair.deployment.start_all().await;
    wait_rows(&pair.sh, "SELECT COUNT(ruled_by) FROM weft.conflict", &["6"]).await;
    pair.settled().await;
    let rows = pair.bj.text("SELECT CONCAT(id, ' ', state) FROM shop.t ORDER BY id").await;
    assert_eq!(rows, ["1 paid", "2 new", "3 sent"], "{:?}", pair.rulings().await);
}

/// After a cut many conflicts wait. Both sites went on with a row meanwhile, each upon the other's write, and the verdict undid that.
#[tokio::test]
async fn a_late_hearing_leaves_a_row_that_both_sites_have_changed_in_turn_since() {
    let create =
        "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20)); INSERT INTO t SELECT seq, '' FROM seq_1_to_1000";
    let mut pair =
        Pair::start(create, &["shop.t"], "conflict = 'site-priority'\nsite_priority = ['sh', 'bj']").await;
    pair.apart(&[(10, "UPDATE t SET v = 'sh'")], &[(50, "UPDATE t SET v = 'bj'")]).await;
    pair.deployment.start_all().await;
    wait_rows(&pair.sh, "SELECT COUNT(*) FROM weft.conflict", &["1000"]).await;
    let last = "SELECT v FROM shop.t WHERE id = 1000";
    for (at, to, state) in [(&pair.sh, &pair.bj, "paid"), (&pair.bj, &pair.sh, "sent")] {
        at.execute(&format!("UPDATE shop.t SET v = '{state}' WHERE id = 1000")).await;
        wait_rows(to, last, &[state]).await;
    }
    wait_closed(&pair.sh).await;
    pair.settled().await;
    assert_eq!(pair.bj.text("SELECT v FROM shop.t WHERE id >= 999 ORDER BY id").await, ["sh", "sent"]);
}
