//! Tests DDL that depends on the time zone. The binlog records a statement's time zone only if a row needed
//! it, but other sites may have other rows.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};

use super::sites::sites_of;
use super::support::{ONE_WAY, TWO_WAYS, both, wait_alike, wait_settled, weft};
use super::tools::pt_online_schema_change;
use crate::mesh::mesh;
use crate::pair::{Pair, wait_rows};

on_both_flavours! {
    rows_under_way_are_converted_in_one_zone_at_both_sites
    what_a_tool_did_in_the_zone_of_the_source_is_done_in_that_at_the_target
    a_row_under_way_gets_the_default_that_a_tool_gave_to_the_others
    a_site_without_rows_fills_a_new_column_with_the_time_that_the_others_did
}

const TABLES: &str = "CREATE TABLE plain (id INT PRIMARY KEY, at DATETIME); CREATE TABLE zoned (id INT PRIMARY KEY, at TIMESTAMP NULL)";

async fn in_two_zones(flavour: Flavour, channel: &str) -> Pair {
    let pair = Pair::of([flavour; 2], TABLES, channel).await;
    set_zone(&pair.sh, "+05:00").await;
    set_zone(&pair.bj, "-03:30").await;
    pair
}

async fn set_zone(server: &Server, zone: &str) {
    server.execute(&format!("SET GLOBAL time_zone = '{zone}'")).await;
}

/// The statement was run in UTC, and the rows that met its result were converted in the server's zone.
async fn rows_under_way_are_converted_in_one_zone_at_both_sites(flavour: Flavour) {
    let pair = in_two_zones(flavour, TWO_WAYS).await;
    both(&pair, "pause").await;
    pair.sh
        .execute("USE shop; ALTER TABLE plain MODIFY at TIMESTAMP NULL; ALTER TABLE zoned MODIFY at DATETIME")
        .await;
    for table in ["plain", "zoned"] {
        pair.bj
            .execute(&format!(
                "SET time_zone = '+00:00'; INSERT INTO shop.{table} VALUES (1, '2024-02-03 12:00')"
            ))
            .await;
    }
    both(&pair, "resume").await;
    for table in ["plain", "zoned"] {
        wait_settled(&pair.bj, &format!("{table} MODIFY"), "ran").await;
    }
    let both_times =
        "SELECT CONVERT_TZ(plain.at, @@time_zone, '+00:00'), zoned.at FROM shop.plain, shop.zoned";
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, both_times, &["2024-02-03 07:00:00|2024-02-03 17:00:00"]).await;
    }
}

/// Its last statement is a `RENAME`, which uses no zone however many rows there are.
async fn what_a_tool_did_in_the_zone_of_the_source_is_done_in_that_at_the_target(flavour: Flavour) {
    let pair = in_two_zones(flavour, ONE_WAY).await;
    pair.sh
        .execute("CREATE TABLE shop.t LIKE shop.plain; INSERT INTO shop.t VALUES (1, '2024-02-03 12:00')")
        .await;
    for alter in ["MODIFY at TIMESTAMP NULL", "ADD since TIMESTAMP NULL DEFAULT '2024-02-03 13:00'"] {
        pt_online_schema_change(&pair.sh, alter).await;
    }
    wait_settled(&pair.bj, "ADD since", "ran").await;
    let in_utc =
        "SELECT CONVERT_TZ(at, @@time_zone, '+00:00'), CONVERT_TZ(since, @@time_zone, '+00:00') FROM shop.t";
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, in_utc, &["2024-02-03 07:00:00|2024-02-03 08:00:00"]).await;
    }
}

async fn a_row_under_way_gets_the_default_that_a_tool_gave_to_the_others(flavour: Flavour) {
    let pair = in_two_zones(flavour, TWO_WAYS).await;
    pair.sh.execute("CREATE TABLE shop.t (id INT PRIMARY KEY); INSERT INTO shop.t VALUES (1)").await;
    wait_settled(&pair.bj, "CREATE TABLE", "ran").await;
    both(&pair, "pause").await;
    pt_online_schema_change(&pair.sh, "ADD since TIMESTAMP NULL DEFAULT '2024-02-03 13:00'").await;
    pair.bj.execute("INSERT INTO shop.t VALUES (2)").await;
    both(&pair, "resume").await;
    wait_settled(&pair.bj, "ADD since", "ran").await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(
            server,
            "SELECT CONVERT_TZ(since, @@time_zone, '+00:00') FROM shop.t",
            &["2024-02-03 08:00:00"; 2],
        )
        .await;
    }
}

/// bj has no row when it runs the statement, and then gets one of the old shape: this statement logs its zone all the same.
async fn a_site_without_rows_fills_a_new_column_with_the_time_that_the_others_did(flavour: Flavour) {
    let (servers, deployment) = sites_of(flavour, &mesh()).await;
    let [sh, bj, gz] = &servers;
    let tables = ["instant", "rebuilt", "empty_instant", "empty_rebuilt"];
    for table in tables {
        sh.execute(&format!("CREATE TABLE shop.{table} (id INT PRIMARY KEY)")).await;
    }
    wait_alike(&deployment, &servers.each_ref()).await;
    let from_gz = async |verb: &str| {
        for (channel, to) in [("sh-gz", "sh.main"), ("bj-gz", "bj.main")] {
            weft(&deployment, &format!("channel {verb} {channel} --to {to}"), 0).await;
        }
    };
    from_gz("pause").await;
    for table in tables {
        gz.execute(&format!("INSERT INTO shop.{table} VALUES (1)")).await;
        let own = format!("SET sql_log_bin = 0; INSERT INTO shop.{table} VALUES (2)");
        if !table.starts_with("empty") {
            sh.execute(&own).await;
        }
        let how = if table.ends_with("rebuilt") { ", ALGORITHM = COPY" } else { "" };
        let add = format!("ALTER TABLE shop.{table} ADD at DATETIME(6) NOT NULL DEFAULT NOW(6){how}");
        sh.execute(&format!("SET time_zone = '+05:00'; {add}")).await;
        for server in [bj, gz] {
            wait_settled(server, &format!(".{table} ADD"), "ran").await;
        }
        sh.execute(&format!("SET sql_log_bin = 0; DELETE FROM shop.{table} WHERE id = 2")).await;
    }
    from_gz("resume").await;
    wait_alike(&deployment, &servers.each_ref()).await;
}
