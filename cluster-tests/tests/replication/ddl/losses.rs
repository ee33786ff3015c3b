//! Tests statements that delete rows although they are neither `DROP` nor `TRUNCATE`.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_core::common::stop::StopCode;

use super::support::{TABLES, TWO_WAYS, assert_goes_on, pass, wait_alike, wait_settled};
use crate::pair::{BOTH_WAYS, Pair};

on_both_flavours! {
    reorganizing_list_partitions_stops_a_channel_that_does_not_replicate_ddl
}

async fn reorganizing_list_partitions_stops_a_channel_that_does_not_replicate_ddl(flavour: Flavour) {
    let create = "CREATE TABLE p (id INT PRIMARY KEY) PARTITION BY LIST (id) (PARTITION a VALUES IN (1, 2), PARTITION b \
                  VALUES IN (3)); INSERT INTO p VALUES (1), (2), (3)";
    let pair = Pair::of([flavour; 2], create, BOTH_WAYS).await;
    pair.sh.execute("ALTER TABLE shop.p REORGANIZE PARTITION a INTO (PARTITION a VALUES IN (1))").await;
    pair.stop(StopCode::DdlNotReplicated, &["REORGANIZE PARTITION"]).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.p").await, ["3"]);
}

#[tokio::test]
async fn a_sequence_that_replaces_a_table_is_held_and_one_that_replaces_a_sequence_is_not() {
    let Pair { sh, bj, deployment } = &Pair::start(&format!("{TABLES}; CREATE SEQUENCE s"), TWO_WAYS).await;
    sh.execute("USE shop; CREATE OR REPLACE SEQUENCE s START WITH 5; CREATE OR REPLACE SEQUENCE t").await;
    wait_settled(bj, "SEQUENCE s", "needless").await;
    assert_goes_on(sh, bj).await;
    let held = pass(deployment, "SEQUENCE t").await;
    assert_eq!((held.rows, held.destroys), (Some(2), true));
    wait_alike(deployment, &[sh, bj]).await;
}
