//! Tests that a row keeps its values in columns that only the target has, when the source changes the row's
//! key.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use super::{at_bj, at_sh, next_second, wait_both};
use crate::pair::{BOTH_WAYS, ONE_WAY, Pair, wait_rows};

on_both_flavours! {
    one_way_a_row_takes_its_values_to_its_new_key
    a_value_that_is_too_large_to_be_written_again_waits_for_a_larger_packet
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT); \
                     INSERT INTO t VALUES (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6), (7, 7)";

/// They got the defaults, or stayed under the old key for whichever row came there in the same batch.
async fn one_way_a_row_takes_its_values_to_its_new_key(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLE, ONE_WAY).await;
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    at_bj(
        &pair,
        "ALTER TABLE t ADD note VARCHAR(9) DEFAULT 'new', ADD serial INT AUTO_INCREMENT, ADD KEY (serial), \
                       ADD touched DATETIME(3) ON UPDATE NOW(3); \
         UPDATE t SET note = IF(id = 2, NULL, CONCAT('it''s ', id)), serial = id + 50, touched = '2001-01-01'; \
         DELETE FROM t WHERE id = 7",
    )
    .await;
    at_sh(
        &pair,
        "UPDATE t SET id = id + 10 WHERE id IN (1, 7); \
         UPDATE t SET id = 12 WHERE id = 2; UPDATE t SET id = 22 WHERE id = 12; UPDATE t SET v = -2 WHERE id = 22; \
         UPDATE t SET id = 0 WHERE id = 3; UPDATE t SET id = 3 WHERE id = 4; UPDATE t SET id = 4 WHERE id = 0; \
         UPDATE t SET id = 15 WHERE id = 5; INSERT INTO t VALUES (5, 55), (8, 8)",
    )
    .await;
    pair.channel("resume");
    let select =
        "SELECT id, v, note, IF(serial > 57, 'next', serial), touched > '2002-01-01' FROM shop.t ORDER BY 1";
    let rows = [
        "3|4|it's 4|54|1",
        "4|3|it's 3|53|1",
        "5|55|new|next|NULL",
        "6|6|it's 6|56|0",
        "8|8|new|next|NULL",
        "11|1|it's 1|51|1",
        "15|5|it's 5|55|1",
        "17|7|new|next|NULL",
        "22|-2|NULL|52|1",
    ];
    wait_rows(&pair.bj, select, &rows).await;
}

/// The server gives NULL for its literal, and no error.
async fn a_value_that_is_too_large_to_be_written_again_waits_for_a_larger_packet(flavour: Flavour) {
    for (channel, change, row) in
        [(ONE_WAY, "id = 11", "11|1|9000000"), (BOTH_WAYS, "v = 11", "1|11|9000000")]
    {
        let mut pair = Pair::servers_of([flavour; 2], TABLE, "", channel).await;
        at_bj(
            &pair,
            "ALTER TABLE t ADD scan MEDIUMBLOB; UPDATE t SET scan = REPEAT('x', 9000000) WHERE id = 1; \
             SET GLOBAL max_allowed_packet = 16777216",
        )
        .await;
        pair.deployment.accept(&["max-allowed-packet"]);
        pair.deployment.start_all().await;
        pair.state(ChannelState::Running).await;
        at_sh(&pair, &format!("UPDATE t SET {change} WHERE id = 1")).await;
        pair.stop(StopCode::ServerLimit, &["has in scan", "max_allowed_packet = 67108864"]).await;
        at_bj(&pair, "SET GLOBAL max_allowed_packet = 67108864").await;
        wait_rows(&pair.bj, "SELECT id, v, LENGTH(scan) FROM shop.t WHERE scan IS NOT NULL", &[row]).await;
    }
}

#[tokio::test]
async fn two_ways_a_value_that_had_not_reached_the_source_is_lost_on_record() {
    let pair = Pair::of([Flavour::MariaDb; 2], TABLE, BOTH_WAYS).await;
    let add = "ALTER TABLE t ADD n INT";
    at_bj(&pair, &format!("{add}; DELETE FROM t WHERE id > 2; UPDATE t SET n = 7")).await;
    next_second(&pair).await;
    at_sh(&pair, "UPDATE t SET id = 11 WHERE id = 1").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t ORDER BY 1", &["2", "11"]).await;
    at_sh(&pair, add).await;
    wait_both(&pair, "t", &["2|2|7", "11|1|NULL"]).await;
    assert_eq!(pair.sh.text("SELECT verdict FROM weft.conflict").await, ["local-won"]);
}
