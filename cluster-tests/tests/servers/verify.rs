//! Tests the table comparison of `weft verify` on real servers.

use std::time::{Duration, Instant};

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use mysql_async::prelude::Queryable;
use weft::verify::report::Report;
use weft::verify::session::SideServer;
use weft::verify::survey::{Survey, TableCopy};
use weft::verify::{PairToCompare, Verdict, compare};
use weft_actors::repair::rows::RowDelta;
use weft_core::apply::verify::recheck::RecheckLimits;
use weft_core::apply::verify::{ComparisonCursor, RowKey};
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::transport::filter::transform::Transforms;
use weft_mysql::connect::Endpoint;

const PATIENCE: RecheckLimits =
    RecheckLimits { quiet_us: 1_500_000, busy_us: 3_000_000, give_up_us: 20_000_000 };

const TABLES: &str = "CREATE DATABASE s; USE s; \
    CREATE TABLE n (id INT PRIMARY KEY, v VARCHAR(40), f FLOAT, b VARBINARY(9)); \
    INSERT INTO n SELECT seq, CONCAT('v', seq), seq / 3, UNHEX(HEX(seq)) FROM seq_1_to_3500; \
    CREATE TABLE c (a VARCHAR(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci, at DATETIME(3), e ENUM('x','y'), v \
    TEXT, w BLOB, PRIMARY KEY (a, at, e)); \
    INSERT INTO c SELECT CONCAT('ä', seq MOD 700), '2024-01-01' + INTERVAL seq SECOND, 1 + seq MOD 2, NULL, seq FROM \
    seq_1_to_2500; \
    CREATE TABLE `empty` (id BINARY(4) PRIMARY KEY); CREATE TABLE left_out (id INT)";

on_both_flavours! {
    values_that_print_alike_are_told_apart
    every_kind_of_planted_difference_is_named_and_nothing_else
    tables_and_columns_of_one_side_are_differences_and_keyless_tables_are_compared_whole
}

/// MySQL has no tables of numbers.
const NUMBERS: &str = "CREATE DATABASE s; USE s; SET cte_max_recursion_depth = 4000; \
    CREATE TABLE seq_1_to_3500 (seq INT PRIMARY KEY) AS WITH RECURSIVE n (seq) AS (SELECT 1 UNION ALL SELECT seq + 1 \
    FROM n WHERE seq < 3500) SELECT seq FROM n; \
    CREATE TABLE seq_1_to_2500 (seq INT PRIMARY KEY) AS SELECT seq FROM seq_1_to_3500 WHERE seq <= 2500";

fn tables(flavour: Flavour) -> String {
    match flavour {
        Flavour::MariaDb | Flavour::MariaDb11 => TABLES.to_owned(),
        Flavour::MySql => {
            let rest = TABLES.trim_start_matches("CREATE DATABASE s; USE s; ");
            format!("{NUMBERS}; {rest}; DROP TABLE seq_1_to_3500, seq_1_to_2500")
        }
    }
}

fn endpoint(server: &Server) -> Endpoint {
    server.endpoint()
}

fn pair(left: &Server, right: &Server) -> PairToCompare {
    PairToCompare {
        channel: "orders".into(),
        left: ("sh.main".into(), SideServer::Here(endpoint(left))),
        right: ("bj.main".into(), SideServer::Here(endpoint(right))),
        left_tables: TableFilter::new(["s.*", "!s.left_out"]),
        right_tables: TableFilter::new(["s.*", "!s.left_out"]),
        transforms: Transforms::default(),
        stored_objects: false,
    }
}

async fn two_servers(flavour: Flavour) -> (Server, Server) {
    let start = |id| Server::start(ServerOptions::of(flavour, id));
    let (left, right) = tokio::join!(start(1), start(2));
    let tables = tables(flavour);
    tokio::join!(left.execute(&tables), right.execute(&tables));
    (left, right)
}

async fn verify(left: &Server, right: &Server) -> (Report, Vec<String>) {
    let mut lines = Vec::new();
    let report = compare(vec![pair(left, right)], PATIENCE, &mut |line| lines.push(line)).await;
    (report, lines)
}

async fn every_kind_of_planted_difference_is_named_and_nothing_else(flavour: Flavour) {
    let (left, right) = two_servers(flavour).await;
    let (report, lines) = verify(&left, &right).await;
    assert_eq!(report.verdict(), Verdict::Identical, "{lines:#?}");
    let rows: Vec<u64> = report.channels[0].tables.iter().map(|table| table.rows).collect();
    assert_eq!(rows, [2500, 0, 3500], "{lines:#?}");

    right
        .execute("DELETE FROM s.n WHERE id = 17; UPDATE s.n SET v = 'V1000', f = 0.3333333 WHERE id = 1000")
        .await;
    right
        .execute(
            "UPDATE s.c SET v = '' WHERE at = '2024-01-01 00:00:05'; UPDATE s.n SET v = NULL WHERE id = 3500",
        )
        .await;
    left.execute("DELETE FROM s.n WHERE id = 3001; DELETE FROM s.c WHERE at = '2024-01-01 00:00:07'").await;
    left.execute("INSERT INTO s.empty VALUES (X'00')").await;
    let (report, lines) = verify(&left, &right).await;
    assert_eq!(report.verdict(), Verdict::Different);
    let mut named: Vec<&String> = lines.iter().filter(|line| line.contains(": key (")).collect();
    named.sort();
    println!(
        "LOG {:#?}",
        right.text("SELECT argument FROM mysql.general_log WHERE argument LIKE '%`c`%'").await
    );
    println!(
        "{lines:#?} {:?} {:?}",
        right.text("SELECT * FROM s.c ORDER BY at LIMIT 8").await,
        left.text("SELECT * FROM s.c ORDER BY at LIMIT 8").await
    );
    assert_eq!(
        named,
        [
            "s.c: key (a = ä5, at = 2024-01-01 00:00:05.000, e = 2) differs in v",
            "s.c: key (a = ä7, at = 2024-01-01 00:00:07.000, e = 2) is missing at sh.main",
            "s.empty: key (id = 00000000) is missing at bj.main",
            "s.n: key (id = 1000) differs in v, f",
            "s.n: key (id = 17) is missing at bj.main",
            "s.n: key (id = 3001) is missing at sh.main",
            "s.n: key (id = 3500) differs in v",
        ]
    );
    let json = report.to_json();
    assert_eq!(json["identical"], false);
    assert_eq!(json["channels"][0]["tables"][1]["differences"][0]["missing_at"], "bj.main");
}

/// A column type, and two values of it that differ.
const LOOK_ALIKES: [(&str, &str, &str); 12] = [
    ("VARCHAR(4) CHARACTER SET cp932", "_cp932 0x8790", "_cp932 0x81E0"),
    ("CHAR(4) CHARACTER SET cp932", "_cp932 0x8790", "_cp932 0x81E0"),
    ("TEXT CHARACTER SET cp1250", "_cp1250 0x81", "_cp1250 0x83"),
    ("VARCHAR(4)", "'a'", "'a '"),
    ("FLOAT", "1234.5677", "1234.5679"),
    ("DOUBLE", "-1.2345678901234567e-300", "-1.2345678901234569e-300"),
    ("DOUBLE", "-0.00012345678901234567e0", "-0.00012345678901234570e0"),
    ("ENUM('', 'a')", "0", "1"),
    ("SET('', 'a')", "0", "1"),
    ("BIT(64)", "0xFFFFFFFFFFFFFFFF", "0xFFFFFFFFFFFFFFFE"),
    ("BIGINT UNSIGNED", "18446744073709551615", "18446744073709551614"),
    ("JSON", "'[0.1]'", "'[0.10000000000000002]'"),
];

async fn values_that_print_alike_are_told_apart(flavour: Flavour) {
    let start = |id| Server::start(ServerOptions::of(flavour, id));
    let (left, right) = tokio::join!(start(1), start(2));
    let mut expected = vec![
        "s.k: key (id = _cp932 0x8790) differs in v".to_owned(),
        "s.k: key (id = _cp932 0x8791) is missing at bj.main".to_owned(),
    ];
    let keyed = "CREATE DATABASE s; CREATE TABLE s.k (id VARCHAR(4) CHARACTER SET cp932 PRIMARY KEY, v INT); \
                 INSERT INTO s.k VALUES (_cp932 0x81E0, 0), (_cp932 0x8790, @@server_id)";
    tokio::join!(left.execute(keyed), right.execute(keyed));
    left.execute("INSERT INTO s.k VALUES (_cp932 0x8791, 0)").await;
    for (number, (kind, one, other)) in LOOK_ALIKES.into_iter().enumerate() {
        for (server, value) in [(&left, one), (&right, other)] {
            let create = format!("CREATE TABLE s.t{number:02} (id INT PRIMARY KEY, v {kind})");
            let insert = format!("INSERT INTO s.t{number:02} VALUES (1, {value}), (2, {one}), (3, NULL)");
            server.execute(&format!("SET sql_mode = ''; {create}; {insert}")).await;
        }
        expected.push(format!("s.t{number:02}: key (id = 1) differs in v"));
    }
    let (_, mut lines) = verify(&left, &right).await;
    lines.retain(|line| line.contains(": key (") || line.contains("could not"));
    lines.sort();
    assert_eq!(lines, expected);
}

#[tokio::test]
async fn equal_numbers_that_mariadb_and_mysql_print_differently_are_identical() {
    let start = |flavour, id| Server::start(ServerOptions::of(flavour, id));
    let (left, right) = tokio::join!(start(Flavour::MariaDb, 1), start(Flavour::MySql, 2));
    let rows = "CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, f FLOAT, d DOUBLE); INSERT INTO s.t VALUES \
                (1, 1.2345678e-15, -1.2345678901234567e-15), (2, 3.4e38, 1e15), (3, -0e0, -0e0), (4, 1e-38, 5e-324)";
    tokio::join!(left.execute(rows), right.execute(rows));
    let (report, lines) = verify(&left, &right).await;
    assert_eq!(report.verdict(), Verdict::Identical, "{lines:#?}");
}

/// The types at MariaDB and at MySQL, a value as both receive it, and another value.
const CONVERTED: [(&str, &str, &str, &str); 16] = [
    ("JSON", "JSON", r#"'{"bb":1e2, "a":["é",1.50,0.9999999999999999]}'"#, r#"'{"bb":1e2, "a":["é",1.50]}'"#),
    ("JSON", "JSON", "'[ 0.1 ]'", "'[0.10000000000000002]'"),
    (
        "JSON",
        "JSON",
        r#"CONCAT('[1,"', REPEAT('x', 1100000), '"]')"#,
        r#"CONCAT('[2,"', REPEAT('x', 1100000), '"]')"#,
    ),
    ("VARCHAR(20) CHARACTER SET latin1", "JSON", r#"'[1,"é"]'"#, r#"'["é",1]'"#),
    ("DECIMAL(8,2) ZEROFILL", "DECIMAL(12,4)", "100", "1"),
    ("INT", "DECIMAL(12,4)", "-20", "-20.0001"),
    ("DECIMAL(8,2)", "FLOAT", "0.1", "0.11"),
    ("DATE", "DATETIME(3)", "'2024-01-02'", "'2024-01-02 00:00:00.001'"),
    ("DATETIME(1)", "TIMESTAMP(6) NULL", "'2024-01-02 03:04:05.6'", "'2024-01-01 19:04:05.6'"),
    ("TIMESTAMP NULL", "DATETIME", "'2024-01-02 03:04:05'", "'2024-01-01 19:04:05'"),
    ("TIME", "TIME(2)", "'-100:00:01'", "'-100:00:01.01'"),
    ("SET('a', 'b')", "SET('c', 'b', 'a')", "'a,b'", "'a,c'"),
    ("VARCHAR(4)", "CHAR(4)", "'a '", "' a'"),
    ("VARBINARY(4)", "BINARY(4)", "X'01'", "X'0001'"),
    ("UUID", "CHAR(36)", "'123E4567-e89b-12d3-a456-426655440000'", "'123e4567-e89b-12d3-a456-426655440001'"),
    ("YEAR", "SMALLINT", "0", "2000"),
];

#[tokio::test]
async fn a_value_that_each_type_stores_in_its_own_form_is_identical_and_another_value_is_not() {
    if !cluster_tests::servers::has_mysql("a_value_that_each_type_stores_in_its_own_form") {
        return;
    }
    let start = |flavour, id| Server::start(ServerOptions::of(flavour, id));
    let (mariadb, mysql) = tokio::join!(start(Flavour::MariaDb, 1), start(Flavour::MySql, 2));
    let setup = "CREATE DATABASE s; SET GLOBAL time_zone = '+08:00'";
    tokio::join!(mariadb.execute(setup), mysql.execute(setup));
    let mut expected = Vec::new();
    for (number, (at_mariadb, at_mysql, value, other)) in CONVERTED.into_iter().enumerate() {
        for (server, kind, first) in [(&mariadb, at_mariadb, value), (&mysql, at_mysql, other)] {
            let create = format!("CREATE TABLE s.t{number:02} (id INT PRIMARY KEY, v {kind})");
            let insert = format!("INSERT INTO s.t{number:02} VALUES (1, {first}), (2, {value}), (3, NULL)");
            server.execute(&format!("SET time_zone = '+08:00'; {create}; {insert}")).await;
        }
        expected.push(format!("s.t{number:02}: key (id = 1) differs in v"));
    }
    let patience = RecheckLimits { quiet_us: 0, busy_us: 0, ..PATIENCE };
    let differences = async |left: &Server, right: &Server| {
        let mut lines = Vec::new();
        compare(vec![pair(left, right)], patience, &mut |line| lines.push(line)).await;
        lines.retain(|line: &String| line.contains(": key (") || line.contains("could not"));
        lines
    };
    let (forth, back) = tokio::join!(differences(&mariadb, &mysql), differences(&mysql, &mariadb));
    assert_eq!((&forth, &back), (&expected, &expected));

    // A repair and continuous comparison ask a survey.
    let place =
        |instance: &str| SideServer::Here(endpoint(if instance == "sh.main" { &mariadb } else { &mysql }));
    for number in 0..CONVERTED.len() {
        let table = TableName::new("s", format!("t{number:02}"));
        let copy =
            |instance: &str| TableCopy { instance: instance.into(), table: table.clone(), transform: None };
        let mut survey = Survey::open(&[copy("sh.main"), copy("bj.main")], place).await.expect("both answer");
        let suspects = survey.suspects(&mut ComparisonCursor::default()).await.expect("both answer");
        let keys = ["1", "2"].map(|id| RowKey(vec![id.to_owned()]));
        assert_eq!(suspects.as_deref(), Some(&keys[..1]), "{table}");
        let rows = survey.rows(&keys).await.expect("both answer");
        assert!(
            matches!((&rows[0][1], &rows[1][1]), (RowDelta::Changed(_), RowDelta::Same)),
            "{table}: {rows:?}"
        );
    }
}

const KEYS: [(&str, &str); 12] = [
    ("BIGINT UNSIGNED", "18446744073709551615"),
    ("VARCHAR(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", "'A''ß'"),
    ("CHAR(20) CHARACTER SET latin1", "'é3'"),
    ("VARBINARY(9)", "X'0003'"),
    ("BINARY(9)", "X'0300'"),
    ("DECIMAL(12,3)", "-3.5"),
    ("DATETIME(3)", "'2024-01-01 00:00:03.123'"),
    ("DATE", "'2024-01-03'"),
    ("TIMESTAMP", "'2024-01-01 00:00:03'"),
    ("TIME(2)", "'-00:00:03.5'"),
    ("UUID", "'123e4567-e89b-12d3-a456-426655440000'"),
    ("BIT(9)", "b'101010101'"),
];

/// A key that could be listed but not found again would pass for a row that was deleted meanwhile.
#[tokio::test]
async fn rows_with_keys_of_every_type_are_found_again() {
    let (left, right) = two_servers(Flavour::MariaDb).await;
    let mut expected = 0;
    for (number, (kind, value)) in KEYS.iter().enumerate() {
        let table = format!("CREATE TABLE s.k{number} (k {kind} NOT NULL PRIMARY KEY, v INT)");
        tokio::join!(left.execute(&table), right.execute(&table));
        left.execute(&format!("INSERT INTO s.k{number} VALUES ({value}, 1)")).await;
        expected += 1;
    }
    let (_, lines) = verify(&left, &right).await;
    let named = lines.iter().filter(|line| line.ends_with("is missing at bj.main")).count();
    assert_eq!(named, expected, "{lines:#?}");
}

async fn tables_and_columns_of_one_side_are_differences_and_keyless_tables_are_compared_whole(
    flavour: Flavour,
) {
    let (left, right) = two_servers(flavour).await;
    left.execute("CREATE TABLE s.only_here (id INT PRIMARY KEY); ALTER TABLE s.n ADD COLUMN extra INT").await;
    let (report, lines) = verify(&left, &right).await;
    assert_eq!(report.verdict().exit_status(), 1);
    assert!(lines.contains(&String::from("s.only_here: the table is missing at bj.main")), "{lines:#?}");
    assert!(lines.contains(&String::from("s.n: column extra is missing at bj.main")), "{lines:#?}");

    left.execute("DROP TABLE s.only_here; ALTER TABLE s.n DROP COLUMN extra").await;
    tokio::join!(
        left.execute("CREATE TABLE s.keyless (a INT)"),
        right.execute("CREATE TABLE s.keyless (a INT)")
    );
    let (report, lines) = verify(&left, &right).await;
    assert_eq!(report.verdict().exit_status(), 0, "{lines:#?}");
    tokio::join!(
        left.execute("INSERT INTO s.keyless VALUES (1), (1), (NULL)"),
        right.execute("INSERT INTO s.keyless VALUES (2), (2), (NULL)")
    );
    let (report, lines) = verify(&left, &right).await;
    assert_eq!(report.verdict().exit_status(), 1, "{lines:#?}");
    assert!(lines.iter().any(|line| line.starts_with("s.keyless: the rows differ")), "{lines:#?}");
}

#[tokio::test]
async fn side_that_does_not_answer_cannot_be_compared() {
    let (left, mut right) = two_servers(Flavour::MariaDb).await;
    right.kill9();
    let (report, lines) = verify(&left, &right).await;
    assert_eq!(report.verdict().exit_status(), 3, "{lines:#?}");
    assert_eq!(lines.len(), 2, "{lines:#?}");
}

/// How long a change is in flight in the test below, which copies every write from the left server to the
/// right one. This is well below the time after which a difference is reported.
const IN_FLIGHT: Duration = Duration::from_millis(500);

#[tokio::test]
async fn changes_in_flight_are_tolerated_and_a_lost_one_among_them_is_found() {
    let (left, right) = two_servers(Flavour::MariaDb).await;
    right.execute("UPDATE s.n SET v = 'lost' WHERE id = 2222").await;
    let (mut here, mut there) = (left.conn().await, right.conn().await);
    let writer = tokio::spawn(async move {
        let mut in_flight = std::collections::VecDeque::new();
        for round in 0u32.. {
            let id = round * 37 % 4_000;
            let id = if id == 2222 { 1 } else { id };
            let statement = match round % 3 {
                0 => format!("DELETE FROM s.n WHERE id = {id}"),
                1 => format!("REPLACE INTO s.n VALUES ({id}, 'w{round}', {round}, NULL)"),
                _ => format!(
                    "UPDATE s.n SET v = 'u{round}' WHERE id BETWEEN {id} AND {id} + 20 AND id <> 2222"
                ),
            };
            here.query_drop(&statement).await.expect("the left takes writes");
            in_flight.push_back((Instant::now(), statement));
            // By time, not by number: on a busy machine a number of them may be many seconds.
            while in_flight.front().is_some_and(|(at, _)| at.elapsed() > IN_FLIGHT) {
                let (_, statement) = in_flight.pop_front().expect("just seen");
                there.query_drop(statement).await.expect("the right takes writes");
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let (report, lines) = verify(&left, &right).await;
    writer.abort();
    let named: Vec<&String> = lines.iter().filter(|line| line.contains(": key (")).collect();
    assert_eq!(named, ["s.n: key (id = 2222) differs in v"], "{lines:#?}");
    assert_eq!(report.verdict(), Verdict::Different);
}
