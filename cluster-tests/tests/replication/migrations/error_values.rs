//! Tests rows with an ENUM's error value, which non-strict sessions can write, while the sites' tables
//! differ.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::types::{columns, unknown_types};
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use super::{at_bj, at_sh, next_second};
use crate::pair::{BOTH_WAYS, ONE_WAY, Pair, wait_rows};
use crate::types::run_all;

on_both_flavours! {
    a_value_of_any_type_arrives_as_it_is_beside_an_error_value
    an_error_value_lets_no_other_value_of_its_row_or_of_the_next_be_cut
    error_values_are_kept_in_a_column_that_the_other_site_lacks
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, e ENUM('a', 'b') NOT NULL, v INT, word VARCHAR(9))";

/// MySQL warns of old character sets in a statement, though it bends nothing.
async fn a_value_of_any_type_arrives_as_it_is_beside_an_error_value(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], ONE_WAY).await;
    let unknown = unknown_types(&pair.sh).await;
    let is_known = |definition: &str| !unknown.iter().any(|kind| definition.starts_with(kind));
    let tried = Vec::from_iter(columns([flavour; 2]).filter(|(_, column)| is_known(column.definition)));
    let settings = "USE shop; SET NAMES utf8mb4; SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'";
    for (server, first) in [(&pair.sh, "id INT PRIMARY KEY, n INT"), (&pair.bj, "n INT, id INT PRIMARY KEY")]
    {
        server.execute("CREATE DATABASE shop CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci").await;
        let create = tried.iter().map(|(at, column)| {
            format!("CREATE TABLE t{at} ({first}, e ENUM('a'), v {})", column.definition)
        });
        run_all(server, settings, create).await;
    }
    pair.deployment.start_all().await;
    let fill = tried.iter().map(|(at, column)| {
        let rows =
            column.values.iter().enumerate().map(|(id, value)| format!("({id}, {id}, 'none', {value})"));
        format!(
            "INSERT INTO t{at} (id, n, e, v) VALUES {}; UPDATE t{at} SET n = n + 100",
            Vec::from_iter(rows).join(",")
        )
    });
    run_all(&pair.sh, settings, fill).await;
    for (at, column) in tried {
        let select = format!("SELECT id, n, e + 0, {} FROM shop.t{at} ORDER BY id", column.shown("v"));
        let written = pair.sh.text(&select).await;
        wait_rows(&pair.bj, &select, &Vec::from_iter(written.iter().map(String::as_str))).await;
    }
}

async fn an_error_value_lets_no_other_value_of_its_row_or_of_the_next_be_cut(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLE, ONE_WAY).await;
    let select = "SELECT id, e + 0, v, word FROM shop.t ORDER BY id";
    for (narrow, change, column) in [
        (
            "v TINYINT",
            "INSERT INTO t VALUES (1, 'a', 1, ''), (2, 'none', 300, ''), (3, 'none', 3, '')",
            "'v'",
        ),
        ("word VARCHAR(3)", "UPDATE t SET e = 'none', word = 'longer' WHERE id = 1", "'word'"),
        ("v SMALLINT", "INSERT INTO t VALUES (4, 'none', 4, ''), (5, 'b', 70000, '')", "'v'"),
    ] {
        at_bj(&pair, &format!("ALTER TABLE t MODIFY {narrow}")).await;
        let before = pair.bj.text(select).await;
        at_sh(&pair, &format!("SET sql_mode = ''; {change}")).await;
        pair.stop(StopCode::ValueDoesNotFit, &[column]).await;
        assert_eq!(pair.bj.text(select).await, before);
        at_bj(&pair, "ALTER TABLE t MODIFY v INT, MODIFY word VARCHAR(9)").await;
        let written = pair.sh.text(select).await;
        wait_rows(&pair.bj, select, &Vec::from_iter(written.iter().map(String::as_str))).await;
        pair.state(ChannelState::Running).await;
    }
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t WHERE e = 0", &["4"]).await;
}

async fn error_values_are_kept_in_a_column_that_the_other_site_lacks(flavour: Flavour) {
    let rows = "INSERT INTO t (id, e) VALUES (1, 'none'), (2, 'a'), (3, 'b')";
    let pair = Pair::of([flavour; 2], &format!("{TABLE}; SET sql_mode = ''; {rows}"), BOTH_WAYS).await;
    let add = "ALTER TABLE t ADD mood ENUM('sad', 'glad')";
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    at_bj(&pair, &format!("{add}; SET sql_mode = ''; UPDATE t SET mood = IF(id = 2, 'none', 'glad')")).await;
    next_second(&pair).await;
    at_sh(&pair, "UPDATE t SET v = id").await;
    pair.channel("resume");
    let (select, rows) =
        ("SELECT id, e + 0, v, mood + 0 FROM shop.t ORDER BY id", ["1|0|1|2", "2|1|2|0", "3|2|3|2"]);
    wait_rows(&pair.bj, select, &rows).await;
    at_sh(&pair, add).await;
    wait_rows(&pair.sh, select, &rows).await;
}
