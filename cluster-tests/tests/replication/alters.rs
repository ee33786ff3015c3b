//! Tests tables that the sites alter at different times, or while no node is running.

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_metric, wait_rows};

on_both_flavours! {
    what_one_site_says_of_a_column_that_the_other_adds_later_ends_alike_at_both
    a_new_value_outlives_a_write_of_a_dropped_column_and_nobody_answers_for_ever
    null_arrives_though_the_column_that_the_target_gets_later_has_a_default
    a_value_for_a_column_that_the_target_has_dropped_is_passed_over_and_counted
    rows_are_found_whose_key_has_another_type_at_the_target
}

/// Flavours and channels to try one after the other.
fn pairs(test: &str) -> Vec<([Flavour; 2], &'static str)> {
    let all = [
        ([Flavour::MariaDb; 2], BOTH_WAYS),
        ([Flavour::MySql; 2], ONE_WAY),
        ([Flavour::MySql, Flavour::MariaDb], BOTH_WAYS),
    ];
    all.into_iter().filter(|(flavours, _)| flavours.iter().all(|flavour| flavour.is_there(test))).collect()
}

async fn at_both(pair: &Pair, sql: &str) {
    for server in [&pair.sh, &pair.bj] {
        server.execute(&format!("USE shop; {sql}")).await;
    }
}

async fn wait_both(pair: &Pair, sql: &str, rows: &[&str]) {
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, sql, rows).await;
    }
}

/// Regression test: a new first ENUM label shifted all numbers, so that an old row's `open` arrived as `new`.
#[tokio::test]
async fn rows_from_before_an_alter_arrive_as_they_were_though_no_node_ran_meanwhile() {
    let tables = "CREATE TABLE label (id INT PRIMARY KEY, state ENUM('open','done'), days SET('mo','tu')); \
                  CREATE TABLE number (id INT PRIMARY KEY, n INT, d DECIMAL(8,2)); \
                  CREATE TABLE moment (id INT PRIMARY KEY, at TIMESTAMP NULL)";
    for (flavours, channels) in pairs("rows_from_before_an_alter") {
        let mut pair = Pair::of(flavours, tables, channels).await;
        // The binlog has a UUID as bytes; that it is one, only the statement says.
        let addresses = flavours == [Flavour::MariaDb; 2];
        if addresses {
            at_both(&pair, "CREATE TABLE address (id INT PRIMARY KEY, u UUID)").await;
        }
        for index in [SH, BJ] {
            pair.deployment.terminate(index);
        }
        let address = "00000000-0000-0000-0000-000000000001";
        if addresses {
            pair.sh.execute(&format!("INSERT INTO shop.address VALUES (1, '{address}')")).await;
            at_both(&pair, "ALTER TABLE address MODIFY u CHAR(36)").await;
        }
        let rows = "INSERT INTO label VALUES (1, 'open', 'mo,tu'); INSERT INTO number VALUES (1, 7, 1.25); \
                    SET time_zone = '+00:00'; INSERT INTO moment VALUES (1, '2026-01-02 03:04:05')";
        pair.sh.execute(&format!("USE shop; {rows}")).await;
        at_both(
            &pair,
            "ALTER TABLE label MODIFY state ENUM('new','open','done'), MODIFY days SET('su','mo','tu'), ADD z INT DEFAULT 4; \
             ALTER TABLE number MODIFY n BIGINT, MODIFY d DECIMAL(12,4); ALTER TABLE moment MODIFY at DATETIME",
        )
        .await;
        pair.deployment.start_all().await;
        wait_both(&pair, "SELECT * FROM shop.label", &["1|open|mo,tu|4"]).await;
        wait_both(&pair, "SELECT * FROM shop.number", &["1|7|1.2500"]).await;
        if addresses {
            wait_both(&pair, "SELECT * FROM shop.address", &[&format!("1|{address}")]).await;
        }
        let at = pair.sh.text("SELECT * FROM shop.moment").await;
        wait_rows(&pair.bj, "SELECT * FROM shop.moment", &[&at[0]]).await;
    }
}

/// MariaDB's types that the binlog calls BINARY, each with a value whose bytes are a text too, or none at all.
const ADDRESSES: [(&str, &str); 3] =
    [("UUID", "00000000-0000-0000-0000-000000000000"), ("INET6", "4142:4344::"), ("INET4", "65.66.67.68")];

/// Once any statement had named the table, what its rows had shown of the other columns was forgotten: the next values waited for
/// ever, or arrived as their bytes.
#[tokio::test]
async fn an_address_arrives_as_its_text_though_its_table_was_altered_twice_since_its_last_row() {
    let [(a, of_a), (b, of_b), (c, of_c)] = ADDRESSES;
    let table =
        format!("CREATE TABLE t (id INT PRIMARY KEY, other INT, a {a}, old {b}, c {c}, bytes BINARY(4))");
    let mut pair = Pair::start(&table, BOTH_WAYS).await;
    pair.sh.execute("INSERT INTO shop.t (id) VALUES (1)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
    for index in [SH, BJ] {
        pair.deployment.terminate(index);
    }
    at_both(&pair, "ALTER TABLE t DROP other, RENAME COLUMN old TO b").await;
    pair.sh.execute(&format!("INSERT INTO shop.t VALUES (2, '{of_a}', '{of_b}', '{of_c}', 'a\tbc')")).await;
    let texts = "MODIFY a CHAR(36), MODIFY b VARCHAR(39), MODIFY c TINYTEXT, MODIFY bytes VARCHAR(4)";
    at_both(&pair, &format!("ALTER TABLE t {texts}")).await;
    pair.deployment.start_all().await;
    wait_both(&pair, "SELECT * FROM shop.t WHERE id = 2", &[&format!("2|{of_a}|{of_b}|{of_c}|a\tbc")]).await;
}

/// Bytes that could be read as a text arrived as that: the nil UUID as the empty one.
#[tokio::test]
async fn what_may_be_an_address_waits_where_nothing_tells_its_type_until_the_target_has_that() {
    let test = "what_may_be_an_address_waits";
    let bytes = Flavour::MySql.is_there(test).then_some((Flavour::MySql, ("BINARY(4)", "ABCD")));
    for (flavour, (kind, value)) in ADDRESSES.map(|one| (Flavour::MariaDb, one)).into_iter().chain(bytes) {
        let table = format!("CREATE TABLE t (id INT PRIMARY KEY, a {kind})");
        let mut pair = Pair::of([flavour; 2], &table, ONE_WAY).await;
        pair.deployment.terminate(SH);
        pair.sh.execute(&format!("INSERT INTO shop.t VALUES (1, '{value}')")).await;
        at_both(&pair, "ALTER TABLE t MODIFY a VARCHAR(39)").await;
        pair.deployment.start(SH);
        pair.stop(StopCode::ValueDoesNotFit, &["shop.t", "may be a UUID or an IP address"]).await;
        pair.bj.execute(&format!("ALTER TABLE shop.t MODIFY a {kind}")).await;
        wait_rows(&pair.bj, "SELECT * FROM shop.t", &[&format!("1|{value}")]).await;
        pair.bj.execute("ALTER TABLE shop.t MODIFY a VARCHAR(39)").await;
        pair.sh.execute("INSERT INTO shop.t VALUES (2, 'no address')").await;
        wait_both(&pair, "SELECT * FROM shop.t ORDER BY id", &[&format!("1|{value}"), "2|no address"]).await;
    }
}

async fn what_one_site_says_of_a_column_that_the_other_adds_later_ends_alike_at_both(flavour: Flavour) {
    let tables = "CREATE TABLE customer (Id INT PRIMARY KEY, v INT); CREATE TABLE other (id INT PRIMARY KEY)";
    let pair = Pair::of([flavour; 2], tables, BOTH_WAYS).await;
    let (sh, bj) = (&pair.sh, &pair.bj);
    sh.execute("ALTER TABLE shop.customer CHANGE Id id INT").await;
    sh.execute("INSERT INTO shop.customer VALUES (1, 1), (2, 2), (3, 3)").await;
    wait_both(&pair, "SELECT id, v FROM shop.customer ORDER BY id", &["1|1", "2|2", "3|3"]).await;

    let add = "ALTER TABLE shop.customer ADD phone VARCHAR(20), ADD plan VARCHAR(10) NULL DEFAULT 'free'";
    sh.execute(add).await;
    sh.execute("UPDATE shop.customer SET phone = '123' WHERE id = 1").await;
    pair.stop(StopCode::ColumnMissing, &["ADD COLUMN `phone` varchar(20)"]).await;
    // It knows nothing of phones, and takes none away.
    bj.execute("UPDATE shop.customer SET v = 10 WHERE id = 1; UPDATE shop.customer SET v = 20 WHERE id = 2")
        .await;
    wait_rows(sh, "SELECT * FROM shop.customer WHERE id < 3", &["1|10|123|free", "2|20|NULL|free"]).await;
    sh.execute("UPDATE shop.customer SET plan = NULL WHERE id = 3").await;

    bj.execute(add).await;
    let rows = ["1|10|123|free", "2|20|NULL|free", "3|3|NULL|NULL"];
    wait_both(&pair, "SELECT * FROM shop.customer ORDER BY id", &rows).await;
    pair.state(ChannelState::Running).await;
}

/// The later write changes only a column that is dropped here, and so nothing; but it wins against the one that brought the value.
async fn a_new_value_outlives_a_write_of_a_dropped_column_and_nobody_answers_for_ever(flavour: Flavour) {
    let mut columns = vec![
        ("VARCHAR(9)", "'x'"),
        ("ENUM('a', 'b') NOT NULL", "'b'"),
        ("SET('a', 'b') NOT NULL", "'b'"),
        ("JSON NOT NULL DEFAULT ('{}')", "'[1]'"),
        ("DECIMAL(2, 2) NOT NULL DEFAULT 0.5", "0"),
        ("BINARY(2) NOT NULL DEFAULT 'ab'", "''"),
        // MySQL adds no shape that takes no NULL to a table with rows.
        ("POINT DEFAULT (POINT(5, 5)); ALTER TABLE @ MODIFY new POINT NOT NULL", "POINT(0, 0)"),
        (
            "GEOMETRY DEFAULT (POINT(5, 5)); ALTER TABLE @ MODIFY new GEOMETRY NOT NULL",
            "ST_GeomFromText('POINT(2 3)', 4326)",
        ),
    ];
    columns.extend_from_slice(match flavour {
        Flavour::MySql => &[("VECTOR(2) NOT NULL DEFAULT (X'0000004000000040')", "X'0000000000000000'")],
        Flavour::MariaDb | Flavour::MariaDb11 => &[
            ("UUID NOT NULL", "'00000000-0000-0000-0000-000000000007'"),
            ("INET4 NOT NULL", "'10.0.0.7'"),
            ("INET6 NOT NULL", "'::7'"),
            ("LINESTRING NOT NULL", "ST_GeomFromText('LINESTRING(0 0,1 1)')"),
            ("POLYGON NOT NULL", "ST_GeomFromText('POLYGON((0 0,0 7,7 7,0 0))')"),
            ("MULTIPOINT NOT NULL", "ST_GeomFromText('MULTIPOINT(7 7)')"),
            ("MULTILINESTRING NOT NULL", "ST_GeomFromText('MULTILINESTRING((0 0,7 7))')"),
            ("MULTIPOLYGON NOT NULL", "ST_GeomFromText('MULTIPOLYGON(((0 0,0 7,7 7,0 0)))')"),
            ("GEOMETRYCOLLECTION NOT NULL", "ST_GeomFromText('GEOMETRYCOLLECTION(POINT(7 7))')"),
        ],
    });
    let each = |sql: &dyn Fn(usize, &str, &str) -> String| {
        columns
            .iter()
            .enumerate()
            .map(|(at, (kind, value))| sql(at, kind, value))
            .collect::<Vec<_>>()
            .join("; ")
    };
    let tables = each(&|at, _, _| format!("CREATE TABLE t{at} (id INT PRIMARY KEY, old INT)"));
    let mut pair = Pair::of([flavour; 2], &tables, BOTH_WAYS).await;
    pair.sh.execute(&each(&|at, _, _| format!("INSERT INTO shop.t{at} VALUES (1, 1)"))).await;
    let select = |at: usize| format!("SELECT HEX(CAST(new AS BINARY)) FROM shop.t{at}");
    for at in 0..columns.len() {
        wait_rows(&pair.bj, &format!("SELECT * FROM shop.t{at}"), &["1|1"]).await;
    }
    let alter = each(&|at, kind, _| {
        format!("ALTER TABLE @ DROP old, ADD new {kind}").replace('@', &format!("shop.t{at}"))
    });
    pair.deployment.kill9(BJ);
    pair.sh
        .execute(&format!(
            "{alter}; {}",
            each(&|at, _, value| format!("UPDATE shop.t{at} SET new = {value}"))
        ))
        .await;
    let later = each(&|at, _, _| format!("UPDATE shop.t{at} SET old = 2"));
    pair.bj
        .execute(&format!("SET timestamp = UNIX_TIMESTAMP() + 2; {later}; SET timestamp = DEFAULT; {alter}"))
        .await;
    let written =
        futures::future::join_all((0..columns.len()).map(async |at| pair.sh.text(&select(at)).await)).await;
    pair.deployment.start(BJ);
    for (at, value) in written.iter().enumerate() {
        wait_both(&pair, &select(at), &[&value[0]]).await;
    }

    // Each site has a column that the other has dropped.
    let (sh, bj) = (&pair.sh, &pair.bj);
    for server in [sh, bj] {
        server.execute("CREATE TABLE shop.both (id INT PRIMARY KEY, n INT, a INT, b INT)").await;
    }
    sh.execute("INSERT INTO shop.both VALUES (1, 1, 1, 1)").await;
    wait_rows(bj, "SELECT n FROM shop.both", &["1"]).await;
    bj.execute("ALTER TABLE shop.both DROP a").await;
    sh.execute("ALTER TABLE shop.both DROP b; UPDATE shop.both SET n = 2").await;
    // Whatever answers another has gone to and fro by then.
    for (id, (from, to)) in (2..8).zip([(sh, bj), (bj, sh)].into_iter().cycle()) {
        from.execute(&format!("INSERT INTO shop.both (id) VALUES ({id})")).await;
        wait_rows(to, "SELECT MAX(id) FROM shop.both", &[&id.to_string()]).await;
    }
    for server in [sh, bj] {
        let events = server.binlog_events(&server.binlog_position().await.0, 4).await;
        let is_update = |pair: &&[String]| pair[0].contains("(shop.both)") && pair[1].contains("Update_rows");
        let count = events.windows(2).filter(is_update).count();
        assert!((1..=2).contains(&count), "{count}");
    }
}

async fn null_arrives_though_the_column_that_the_target_gets_later_has_a_default(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], "CREATE TABLE t (id INT PRIMARY KEY)", ONE_WAY).await;
    let add = "ALTER TABLE shop.t ADD plan VARCHAR(10) NULL DEFAULT 'free'";
    pair.sh.execute(&format!("{add}; INSERT INTO shop.t VALUES (1, 'free')")).await;
    wait_rows(&pair.bj, "SELECT * FROM shop.t", &["1"]).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (2, NULL)").await;
    pair.stop(StopCode::ColumnMissing, &["NULL", "ADD COLUMN `plan` varchar(10)"]).await;
    pair.bj.execute(add).await;
    wait_both(&pair, "SELECT * FROM shop.t ORDER BY id", &["1|free", "2|NULL"]).await;
}

/// With either policy: a table's line waits apart from its direction.
#[tokio::test]
async fn a_text_that_a_number_would_not_give_back_waits_until_the_later_site_has_altered_its_column() {
    for policy in ["stop", "ignore"] {
        let channel = format!("{ONE_WAY}ddl = '{policy}'\n");
        let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY, zip INT)", &channel).await;
        for (first, later, kind, zip) in
            [(&pair.sh, &pair.bj, "VARCHAR(9)", "01067"), (&pair.bj, &pair.sh, "INT", "1067")]
        {
            let alter = format!("ALTER TABLE shop.t MODIFY zip {kind}");
            first.execute(&alter).await;
            pair.sh.execute("DELETE FROM shop.t; INSERT INTO shop.t VALUES (1, '10115')").await;
            wait_both(&pair, "SELECT zip FROM shop.t", &["10115"]).await;
            pair.sh.execute("UPDATE shop.t SET zip = '01067'").await;
            wait_until(PATIENCE, "the text waits", async || {
                let status = format!("{:?}", pair.deployment.direction(BJ, "orders", "sh.main").await?);
                if status.contains("would store in another form") { Ok(()) } else { Err(status) }
            })
            .await;
            later.execute(&alter).await;
            wait_both(&pair, "SELECT zip FROM shop.t", &[zip]).await;
        }
    }
}

/// Regression test: each of these values was silently changed.
#[tokio::test]
async fn a_value_that_the_target_would_bend_waits_until_it_has_room() {
    let tables = "CREATE TABLE t (id INT PRIMARY KEY, d DECIMAL(10,2), at DATETIME, e ENUM('a','b'), name VARCHAR(20) \
                  CHARACTER SET latin1)";
    for (flavours, channels) in pairs("a_value_that_the_target_would_bend") {
        let pair = Pair::of(flavours, tables, channels).await;
        let alters = [
            ("MODIFY d DECIMAL(12,4)", "d = 1.2345", "4 decimal places", "1.2345|NULL|NULL|NULL"),
            (
                "MODIFY at DATETIME(3)",
                "at = '2026-01-02 03:04:05.678'",
                "fraction",
                "1.2345|2026-01-02 03:04:05.678|NULL|NULL",
            ),
            (
                "MODIFY e ENUM('1','2','a','b')",
                "e = '1'",
                "the label '1'",
                "1.2345|2026-01-02 03:04:05.678|1|NULL",
            ),
            (
                "MODIFY name VARCHAR(20) CHARACTER SET utf8mb4",
                "name = '東'",
                "name",
                "1.2345|2026-01-02 03:04:05.678|1|東",
            ),
        ];
        pair.sh.execute("INSERT INTO shop.t (id) VALUES (1)").await;
        for (alter, set, named, row) in alters {
            pair.sh.execute(&format!("ALTER TABLE shop.t {alter}")).await;
            pair.sh.execute(&format!("SET NAMES utf8mb4; UPDATE shop.t SET {set}")).await;
            pair.stop(StopCode::ValueDoesNotFit, &[named, "shop.t"]).await;
            pair.bj.execute(&format!("ALTER TABLE shop.t {alter}")).await;
            wait_rows(&pair.bj, "SELECT d, at, e, name FROM shop.t", &[row]).await;
            pair.state(ChannelState::Running).await;
        }
    }
}

async fn a_value_for_a_column_that_the_target_has_dropped_is_passed_over_and_counted(flavour: Flavour) {
    let pair =
        Pair::of([flavour; 2], "CREATE TABLE t (id INT PRIMARY KEY, v INT, old INT, was INT)", BOTH_WAYS)
            .await;
    let (sh, bj): (&Server, &Server) = (&pair.sh, &pair.bj);
    sh.execute("INSERT INTO shop.t VALUES (1, 1, 1, 1)").await;
    wait_rows(bj, "SELECT * FROM shop.t", &["1|1|1|1"]).await;
    sh.execute("ALTER TABLE shop.t DROP COLUMN old, CHANGE was becomes INT").await;
    bj.execute("INSERT INTO shop.t VALUES (2, 2, 2, 2)").await;
    wait_rows(sh, "SELECT * FROM shop.t ORDER BY id", &["1|1|1", "2|2|2"]).await;
    wait_metric(&pair.deployment, SH, "weft_shard_dropped_values_total{", |count| count == 1.0).await;
    bj.execute("ALTER TABLE shop.t DROP COLUMN old, CHANGE was becomes INT; UPDATE shop.t SET v = 3").await;
    wait_both(&pair, "SELECT * FROM shop.t ORDER BY id", &["1|3|1", "2|3|2"]).await;
}

async fn rows_are_found_whose_key_has_another_type_at_the_target(flavour: Flavour) {
    let create = "SET GLOBAL time_zone = '+08:00'; SET time_zone = '+08:00'; \
                  CREATE TABLE t (id INT(3) ZEROFILL, at TIMESTAMP DEFAULT '2020-01-02', v INT, PRIMARY KEY (id, at)); \
                  INSERT INTO t (id) VALUES (1), (2), (3)";
    let pair = Pair::of([flavour; 2], create, ONE_WAY).await;
    // A row that is missing has the whole batch looked up.
    pair.bj
        .execute("ALTER TABLE shop.t MODIFY id CHAR(3), MODIFY at DATETIME; DELETE FROM shop.t WHERE id = 3")
        .await;
    pair.sh.execute("BEGIN; DELETE FROM shop.t WHERE id = 1; UPDATE shop.t SET v = 7; COMMIT").await;
    wait_both(
        &pair,
        "SELECT * FROM shop.t ORDER BY id",
        &["002|2020-01-02 00:00:00|7", "003|2020-01-02 00:00:00|7"],
    )
    .await;
}
