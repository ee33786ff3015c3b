//! Tests conflicts between rows whose size is near `max_allowed_packet`. Their records in the conflict log
//! are larger still.

use std::time::Duration;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::wait_rows;
use crate::rules::operator::replay;
use crate::rules::support::{BJ, Hook, Pair, Reply, SH};

on_both_flavours! {
    a_rule_writes_a_large_row_again_whole_once_packets_hold_it
    rows_that_a_packet_holds_one_by_one_stop_nothing
    a_program_is_asked_with_the_whole_row_once_packets_hold_it
    a_replay_that_no_packet_holds_names_the_size_that_does
}

const PRIORITY: &str = "conflict = 'site-priority'\nsite_priority = ['sh', 'bj']";
const LENGTHS: &str = "SELECT v, LENGTH(a), LENGTH(b), LENGTH(c) FROM shop.t";

async fn pair(flavour: Flavour, packet_mib: u32, rule: &str) -> Pair {
    let create = format!(
        "SET GLOBAL max_allowed_packet = {packet_mib} << 20; \
         CREATE TABLE t (id INT PRIMARY KEY, v INT, a LONGBLOB NOT NULL, b MEDIUMBLOB, c LONGTEXT); \
         INSERT INTO t (id, v, a) VALUES (1, 0, '')"
    );
    Pair::of(flavour, &create, &["shop.t"], rule).await
}

/// A node whose direction stops at once is never ready.
fn start_to_stop(pair: &mut Pair) {
    for at in [SH, BJ] {
        pair.deployment.start(at);
    }
}

/// Waits until the direction into a site stands, and does there what it says.
async fn follow_advice(pair: &Pair, at: usize) {
    follow_advice_for(pair, at, "conflicting row of shop.t", 16).await;
}

async fn follow_advice_for(pair: &Pair, at: usize, cause: &str, packet_mib: u32) {
    let (server, from) = if at == SH { (&pair.sh, "bj.main") } else { (&pair.bj, "sh.main") };
    let advice = &format!("SET GLOBAL max_allowed_packet = {}", packet_mib << 20);
    pair.deployment.wait_stop((at, "orders", from), StopCode::ServerLimit, &[cause, advice]).await;
    server.execute(advice).await;
}

/// The server gave NULL for one value or for the row, and the rule wrote that: it emptied the column, or deleted the row.
async fn a_rule_writes_a_large_row_again_whole_once_packets_hold_it(flavour: Flavour) {
    for (set, waits_at, row) in [
        ("a = REPEAT('x', 2200000)", &[SH, BJ][..], "1|2200000|NULL|NULL"),
        ("a = REPEAT('x', 1100000), b = a", &[SH, BJ], "1|1100000|1100000|NULL"),
        ("c = REPEAT('x', 2200000)", &[SH], "1|0|NULL|2200000"),
    ] {
        let mut pair = pair(flavour, 4, PRIORITY).await;
        pair.apart(&[(10, &format!("UPDATE t SET v = 1, {set}"))], &[(20, "UPDATE t SET v = 2")]).await;
        start_to_stop(&mut pair);
        for at in waits_at {
            follow_advice(&pair, *at).await;
        }
        pair.settled().await;
        wait_rows(&pair.bj, LENGTHS, &[row]).await;
        assert_eq!(pair.rulings().await, ["incoming-won | overturned | site-priority"]);
    }
}

/// Both rows and the one that lost are more than a packet together: the connection broke, again and again.
async fn rows_that_a_packet_holds_one_by_one_stop_nothing(flavour: Flavour) {
    let mut pair = pair(flavour, 16, PRIORITY).await;
    let set = |v: u8| format!("UPDATE t SET v = {v}, a = REPEAT('{v}', 5000000)");
    pair.apart(&[(10, &set(1))], &[(20, &set(2))]).await;
    pair.together().await;
    wait_rows(&pair.bj, LENGTHS, &["1|5000000|NULL|NULL"]).await;
}

/// Regression test: the resolver kept a session with the old packet size, in which it read only the start of
/// each value.
async fn a_program_is_asked_with_the_whole_row_once_packets_hold_it(flavour: Flavour) {
    let hook = Hook::start(|_, _| Reply::With(200, r#"{"winner": "local"}"#.into())).await;
    let rule =
        format!("conflict = 'webhook'\nwebhook = {{ url = 'http://127.0.0.1:{}/conflict' }}", hook.port);
    let mut pair = pair(flavour, 4, &rule).await;
    pair.apart(&[(20, "UPDATE t SET v = 1, a = REPEAT('x', 2200000)")], &[(10, "UPDATE t SET v = 2")]).await;
    start_to_stop(&mut pair);
    pair.deployment.wait_state(SH, "orders", "bj.main", ChannelState::Stopped).await;
    // Nothing shows when the resolver has looked for conflicts and so has opened its session.
    tokio::time::sleep(Duration::from_secs(1)).await;
    follow_advice(&pair, SH).await;
    hook.wait_asked(1).await;
    assert_eq!(hook.questions()[0]["local"]["row"]["a"].as_str().map(str::len), Some("0x".len() + 4_400_000));
}

/// The size that held the record was in no option file. The connection broke, and nothing said why.
async fn a_replay_that_no_packet_holds_names_the_size_that_does(flavour: Flavour) {
    let mut pair = pair(flavour, 16, PRIORITY).await;
    pair.apart(&[(20, "UPDATE t SET v = 2")], &[(10, "UPDATE t SET v = 1, a = REPEAT('x', 2200000)")]).await;
    pair.together().await;
    pair.sh.execute("SET GLOBAL max_allowed_packet = 4 << 20").await;
    let (_, refusal) = replay(&pair, 1).await;
    let advice = format!("SET GLOBAL max_allowed_packet = {}", 8 << 20);
    assert!(refusal.contains(&advice), "{refusal}");
    pair.sh.execute(&advice).await;
    let (status, answer) = replay(&pair, 1).await;
    assert!(status < 300, "{status}: {answer}");
    wait_rows(&pair.bj, LENGTHS, &["1|2200000|NULL|NULL"]).await;
}

#[tokio::test]
async fn many_conflicts_that_are_more_than_a_packet_together_are_all_on_record() {
    let mut pair = pair(Flavour::MariaDb, 4, "").await;
    let insert =
        |v: u8| format!("INSERT INTO t (id, v, a) SELECT seq, {v}, REPEAT('{v}', 20000) FROM seq_2_to_101");
    pair.apart(&[(10, &insert(1))], &[(20, &insert(2))]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT COUNT(*), MIN(LENGTH(loser)) > 40000 FROM weft.conflict", &["100|1"]).await;
    }
}

/// It was recorded as deleted, and an operator who wanted it back deleted the other one.
#[tokio::test]
async fn a_large_row_that_loses_to_the_last_write_is_on_record_whole() {
    let mut pair = pair(Flavour::MariaDb, 4, "").await;
    let large = "UPDATE t SET v = 1, a = REPEAT('x', 1100000), b = a";
    pair.apart(&[(10, large)], &[(20, "UPDATE t SET v = 2")]).await;
    start_to_stop(&mut pair);
    follow_advice(&pair, SH).await;
    wait_rows(&pair.sh, "SELECT LENGTH(JSON_VALUE(local, '$.b')) FROM weft.conflict", &["2200002"]).await;
}

/// The mark carries a row that never got here, for the other site to delete. The connection broke, again and again.
#[tokio::test]
async fn a_large_row_that_loses_its_unique_value_waits_for_a_packet_that_holds_its_mark() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, w INT UNIQUE, a LONGTEXT)";
    let mut pair = Pair::start(create, &["shop.t"], "").await;
    let large = "INSERT INTO t VALUES (1, 7, REPEAT('x', 2200000))";
    pair.bj.execute("SET GLOBAL max_allowed_packet = 4 << 20").await;
    pair.apart(&[(10, large)], &[(20, "INSERT INTO t VALUES (2, 7, '')")]).await;
    start_to_stop(&mut pair);
    follow_advice_for(&pair, BJ, "writing the mark", 8).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (3, 8, '')").await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT id, w FROM shop.t ORDER BY id", &["2|7", "3|8"]).await;
    }
}

/// Long values are cut before they are printed, and servers do not cut every type.
#[tokio::test]
async fn rows_are_judged_whatever_their_long_columns_are() {
    let columns = "j JSON, g GEOMETRY, l MULTILINESTRING, m MEDIUMTEXT CHARSET latin1";
    let values = "j = '[1]', g = POINT(1, 2), l = ST_GeomFromText('MULTILINESTRING((0 0,1 1))'), m = 'é'";
    for (flavour, vector) in
        [(Flavour::MariaDb, "BINARY(4)"), (Flavour::MariaDb11, "VECTOR(1)"), (Flavour::MySql, "VECTOR(1)")]
    {
        let create = format!(
            "CREATE TABLE t (id INT PRIMARY KEY, {columns}, e {vector}); INSERT INTO t (id) VALUES (1)"
        );
        let mut pair = Pair::of(flavour, &create, &["shop.t"], PRIORITY).await;
        let set = |float: &str| format!("UPDATE t SET {values}, e = X'{float}'");
        pair.apart(&[(10, &set("0000803F"))], &[(20, &set("00000040"))]).await;
        pair.together().await;
        wait_rows(&pair.bj, "SELECT HEX(e), j, ST_AsText(g), m FROM shop.t", &["0000803F|[1]|POINT(1 2)|é"])
            .await;
    }
}
