//! Tests that Weft copies rows which enter a channel without row events, through a rename, a partition
//! exchange or an imported tablespace.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_core::common::stop::StopCode;

use super::support::{ONE_WAY, TWO_WAYS, pass, wait_alike};
use crate::pair::{Pair, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    tables_and_partitions_from_a_schema_that_the_target_lacks_are_copied_two_ways
}

const PRICE: &str = "CREATE TABLE price (id INT PRIMARY KEY, v INT); INSERT INTO price VALUES (1, 1), (9, 9)";
const WORK: &str = "CREATE DATABASE work; CREATE TABLE work.price LIKE shop.price";
const SWAP: &str = "INSERT INTO work.price VALUES (1, 10), (2, 20); RENAME TABLE shop.price TO work.old, work.price TO shop.price";
const ROWS: &str = "SELECT id, v FROM shop.price ORDER BY id";
const PARTS: &str = "CREATE TABLE parts (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (5), \
                     PARTITION b VALUES LESS THAN (10)); INSERT INTO parts VALUES (1), (7)";

#[tokio::test]
async fn a_table_that_is_swapped_in_is_copied_after_the_rename_has_run() {
    let Pair { sh, bj, deployment } = &Pair::start(&format!("{PRICE}; {WORK}"), ONE_WAY).await;
    sh.execute(&format!("{SWAP}; UPDATE shop.price SET v = 21 WHERE id = 2")).await;
    assert_says(&pass(deployment, "RENAME").await.why, &["rows into shop.price", "copies them to bj.main"]);
    wait_rows(bj, ROWS, &["1|10", "2|21"]).await;
    assert_eq!(bj.text("SELECT COUNT(*) FROM work.old").await, ["2"]);
}

async fn tables_and_partitions_from_a_schema_that_the_target_lacks_are_copied_two_ways(flavour: Flavour) {
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], &format!("{PRICE}; {PARTS}"), TWO_WAYS).await;
    sh.execute(&format!(
        "{WORK}; ALTER TABLE work.price ADD note INT DEFAULT 5 INVISIBLE; {SWAP}; UPDATE shop.price SET v = 21 WHERE id = 2; \
         CREATE TABLE work.part (id INT PRIMARY KEY); INSERT INTO work.part VALUES (2), (3); \
         ALTER TABLE shop.parts EXCHANGE PARTITION a WITH TABLE work.part"
    ))
    .await;
    pass(deployment, "RENAME").await;
    pass(deployment, "EXCHANGE").await;
    wait_alike(deployment, &[sh, bj]).await;
    for server in [sh, bj] {
        assert_eq!(server.text(ROWS).await, ["1|10", "2|21"]);
        assert_eq!(server.text("SELECT id FROM shop.parts ORDER BY id").await, ["2", "3", "7"]);
    }
    assert_eq!(bj.text("SHOW TABLES IN weft LIKE 'old%price'").await.len(), 1);
}

#[tokio::test]
async fn a_table_that_becomes_a_partition_and_an_imported_tablespace_are_copied() {
    let Pair { sh, bj, deployment } = &Pair::start(&format!("{PRICE}; {PARTS}"), ONE_WAY).await;
    sh.execute(&format!(
        "{WORK}; INSERT INTO work.price VALUES (3, 3); CREATE TABLE work.part (id INT PRIMARY KEY); INSERT INTO work.part \
         VALUES (12); ALTER TABLE shop.parts CONVERT TABLE work.part TO PARTITION c VALUES LESS THAN (20); \
         ALTER TABLE shop.price DISCARD TABLESPACE"
    ))
    .await;
    let directory = std::path::PathBuf::from(&sh.text("SELECT @@datadir").await[0]);
    let mut exporting = sh.conn().await;
    mysql_async::prelude::Queryable::query_drop(&mut exporting, "FLUSH TABLES work.price FOR EXPORT")
        .await
        .expect("it is exported");
    for file in ["price.ibd", "price.cfg"] {
        std::fs::copy(directory.join("work").join(file), directory.join("shop").join(file))
            .expect("it is copied");
    }
    exporting.disconnect().await.expect("it ends");
    sh.execute("ALTER TABLE shop.price IMPORT TABLESPACE").await;
    for words in ["CONVERT", "DISCARD", "IMPORT"] {
        pass(deployment, words).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text(ROWS).await, ["3|3"]);
}

#[tokio::test]
async fn a_channel_that_ignores_ddl_copies_a_table_that_is_renamed_into_it() {
    let Pair { sh, bj, deployment } = &Pair::start(PRICE, &ONE_WAY.replace("replicate", "ignore")).await;
    sh.execute(&format!(
        "{WORK}; INSERT INTO work.price VALUES (3, 3); ALTER TABLE work.price RENAME TO shop.new"
    ))
    .await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text("SELECT id FROM shop.new").await, ["3"]);
}

#[tokio::test]
async fn a_stopped_channel_copies_the_table_after_its_advice_is_followed() {
    let pair = Pair::start(PRICE, &ONE_WAY.replace("replicate", "stop")).await;
    pair.sh.execute(&format!("{WORK}; {SWAP}")).await;
    let reason = pair.stop(StopCode::DdlNotReplicated, &[]).await;
    let advice =
        reason.split_once("run this at bj.main: ").and_then(|(_, rest)| rest.split_once("; then run "));
    pair.bj.execute(advice.expect("it says what to run").0).await;
    pair.channel("resume");
    wait_alike(&pair.deployment, &[&pair.sh, &pair.bj]).await;
    assert_eq!(pair.bj.text(ROWS).await, ["1|10", "2|20"]);
}
