//! Tests moving from native replication to Weft without a gap, with the commands in the manual.

use std::time::Duration;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::workload::{TABLES_SQL, WorkloadWriter};

use super::pair::{BOTH_WAYS, ONE_WAY, Pair, wait_rows};
use super::start_over_dump::{all_arrives_once, begin_at, both_hold_all, check};
use super::xa::prepare;

on_both_flavours! {
    native_replication_is_followed_one_way_without_a_gap
    native_replication_is_followed_two_ways_and_nothing_flows_back
    what_native_replication_left_prepared_arrives_with_its_commit
}

async fn replicate(replica: &Server, source: &Server) {
    let port = source.port();
    let sql = match source.flavour() {
        Flavour::MariaDb | Flavour::MariaDb11 => format!(
            "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_USER = 'root', \
             MASTER_USE_GTID = slave_pos; START SLAVE"
        ),
        Flavour::MySql => format!(
            "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = 'root', \
             SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1; START REPLICA"
        ),
    };
    replica.execute(&sql).await;
}

/// What ends native replication, in three steps: the second tells where it was, and where the replica's own
/// binlog ends if that is something else.
pub fn words(flavour: Flavour) -> [&'static str; 3] {
    match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => {
            ["STOP ALL SLAVES", "SELECT @@GLOBAL.gtid_slave_pos, @@GLOBAL.gtid_binlog_pos", "RESET SLAVE ALL"]
        }
        Flavour::MySql => ["STOP REPLICA", "SELECT @@GLOBAL.gtid_executed", "RESET REPLICA ALL"],
    }
}

/// A site that replicates natively from the other, which is written to the whole time, has just ceased.
/// Gives the places of both.
async fn ceased(flavour: Flavour, channels: &str) -> (Pair, WorkloadWriter, [String; 2]) {
    let pair = Pair::bare([flavour; 2], channels).await;
    replicate(&pair.bj, &pair.sh).await;
    pair.sh.execute(TABLES_SQL).await;
    let writer = WorkloadWriter::start(&pair.sh, 1, 1);
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    let places = ended(&pair.bj).await;
    (pair, writer, places)
}

/// Ends native replication into the server; gives where it was, and where the server's own binlog ends.
async fn ended(replica: &Server) -> [String; 2] {
    let [stop, positions, reset] = words(replica.flavour());
    replica.execute(stop).await;
    let said = replica.text(positions).await[0].replace('\n', "");
    let (position, end) = said.split_once('|').unwrap_or((&said, &said));
    let places = [position.to_owned(), end.to_owned()];
    replica.execute(reset).await;
    places
}

async fn native_replication_is_followed_one_way_without_a_gap(flavour: Flavour) {
    let (pair, writer, [position, _]) = ceased(flavour, ONE_WAY).await;
    begin_at(&pair, &format!("{{ \"sh.main\" = \"gtid:{position}\" }}"));
    all_arrives_once(pair, writer).await;
}

async fn native_replication_is_followed_two_ways_and_nothing_flows_back(flavour: Flavour) {
    let (mut pair, here, [position, end]) = ceased(flavour, BOTH_WAYS).await;
    // Before any node runs: what the replica takes now is not lost either.
    let there = WorkloadWriter::start(&pair.bj, 2, 2);
    begin_at(&pair, &format!("{{ \"sh.main\" = \"gtid:{position}\", \"bj.main\" = \"gtid:{end}\" }}"));
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(check(&pair), (Some(0), String::new()));
    pair.deployment.start_all().await;
    both_hold_all(&pair, [here, there]).await;
}

/// The replica has the XA transaction prepared, with its rows locked, and nobody will end it there.
async fn what_native_replication_left_prepared_arrives_with_its_commit(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], BOTH_WAYS).await;
    replicate(&pair.bj, &pair.sh).await;
    pair.sh.execute("CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(20))").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 'first')").await;
    prepare(&pair.sh, "'a'", "UPDATE t SET v = 'prepared' WHERE id = 1; INSERT INTO t VALUES (2, 'new')")
        .await;
    pair.sh.execute("INSERT INTO shop.t VALUES (3, 'behind')").await;
    // Not the table itself: until the replica has it, to ask for its rows is an error.
    let made = "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop'";
    wait_rows(&pair.bj, made, &["1"]).await;
    wait_rows(&pair.bj, "SELECT v FROM shop.t WHERE id = 3", &["behind"]).await;
    let [position, end] = ended(&pair.bj).await;
    assert_eq!(pair.bj.text("XA RECOVER").await.len(), 1, "it is prepared there too");
    pair.bj.execute("XA ROLLBACK 'a'").await;
    begin_at(&pair, &format!("{{ \"sh.main\" = \"gtid:{position}\", \"bj.main\" = \"gtid:{end}\" }}"));
    pair.deployment.start_all().await;
    pair.bj.execute("INSERT INTO shop.t VALUES (4, 'bj')").await;
    wait_rows(&pair.sh, "SELECT v FROM shop.t WHERE id = 4", &["bj"]).await;
    pair.sh.execute("XA COMMIT 'a'").await;
    for server in [&pair.sh, &pair.bj] {
        let rows = ["1|prepared", "2|new", "3|behind", "4|bj"];
        wait_rows(server, "SELECT * FROM shop.t ORDER BY id", &rows).await;
    }
}
