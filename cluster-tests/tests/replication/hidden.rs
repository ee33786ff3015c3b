//! Tests tables whose binlog rows differ from their visible definition, such as those with hash keys, system
//! versioning, functional indexes or an invisible primary key.

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::servers::{Flavour, Server, has_mysql};
use cluster_tests::wait::wait_until;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

/// The error and warning lines of `weft check`.
fn check(pair: &Pair) -> String {
    let config = pair.deployment.config();
    let (_, out, err) = run_program(&["check", "--config", &config.display().to_string()]);
    out + &err
}

/// Whether a line with this level and code names the object.
fn has_finding(said: &str, level_and_code: &str, object: &str) -> bool {
    said.lines().any(|line| line.starts_with(level_and_code) && line.contains(object))
}

/// The exit status of `weft verify`, and what it says.
fn verify(pair: &Pair) -> (Option<i32>, String) {
    let config = pair.deployment.config();
    let (status, out, err) = run_program(&["verify", "--config", &config.display().to_string()]);
    (status, out + &err)
}

/// In a table of MariaDB a unique key over a TEXT is one over a hash that no statement can name.
#[tokio::test]
async fn unique_keys_over_long_values_are_fought_over_and_arrive() {
    let create = "CREATE TABLE l (id INT PRIMARY KEY, link TEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci, b BLOB, \
                  UNIQUE (link), UNIQUE both_long (b, id))";
    let mut pair = Pair::of([Flavour::MariaDb; 2], create, BOTH_WAYS).await;
    let rows = "SELECT id, link FROM shop.l ORDER BY id";
    pair.sh.execute("INSERT INTO shop.l VALUES (1, 'one', 'b'), (2, NULL, NULL)").await;
    wait_rows(&pair.bj, rows, &["1|one", "2|NULL"]).await;
    pair.bj.execute("UPDATE shop.l SET link = 'two' WHERE id = 2; DELETE FROM shop.l WHERE id = 1").await;
    wait_rows(&pair.sh, rows, &["2|two"]).await;
    // The server knows each of the rows by the hash of its own.
    let twice = "INSERT IGNORE INTO shop.l VALUES (9, 'TWO', 'b')";
    pair.sh.execute(twice).await;
    pair.bj.execute(twice).await;
    pair.deployment.kill9(SH);
    pair.deployment.kill9(BJ);
    pair.sh.execute("INSERT INTO shop.l VALUES (10, 'same', 'x')").await;
    // Versions have whole seconds, so the next write must be in a later second.
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
    pair.bj.execute("INSERT INTO shop.l VALUES (20, 'Same', 'x')").await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, rows, &["2|two", "20|Same"]).await;
    }
    // Behind the eviction both binlogs are read on.
    pair.sh.execute("INSERT INTO shop.l VALUES (30, 'sh', NULL)").await;
    pair.bj.execute("INSERT INTO shop.l VALUES (40, 'bj', NULL)").await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, rows, &["2|two", "20|Same", "30|sh", "40|bj"]).await;
    }
}

const PERIOD: &str = "PERIOD FOR SYSTEM_TIME (since, until)) WITH SYSTEM VERSIONING";

/// Tables that keep what their rows were: with a period of the server's own, one that is shown, one that is not, and
/// one beside a period of the application's.
fn versioned() -> String {
    let columns = |kind: &str| {
        format!(
            "since TIMESTAMP(6) GENERATED ALWAYS AS ROW START {kind}, until TIMESTAMP(6) GENERATED ALWAYS AS ROW END {kind}"
        )
    };
    let mail = "mail VARCHAR(40) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci UNIQUE";
    format!(
        "CREATE TABLE own (id INT PRIMARY KEY, v INT, {mail}) WITH SYSTEM VERSIONING; \
         CREATE TABLE shown (id INT PRIMARY KEY, v INT, {mail}, {}, {PERIOD}; \
         CREATE TABLE concealed (id INT PRIMARY KEY, v INT, {mail}, {}, {PERIOD}; \
         CREATE TABLE both_times (id INT PRIMARY KEY, v INT, {mail}, a DATE DEFAULT '2020-01-01', b DATE DEFAULT \
         '2030-01-01', PERIOD FOR valid (a, b)) WITH SYSTEM VERSIONING",
        columns(""),
        columns("INVISIBLE")
    )
}

const VERSIONED: [&str; 4] = ["own", "shown", "concealed", "both_times"];

async fn wait_in(servers: [&Server; 2], table: &str, rows: &[&str]) {
    for server in servers {
        wait_rows(server, &format!("SELECT id, v, mail FROM shop.{table} ORDER BY id"), rows).await;
    }
}

async fn rows_go_both_ways(pair: &mut Pair) {
    let each = |statement: &str| {
        let of = |table: &&str| statement.replace("TABLE", &format!("shop.{table}"));
        VERSIONED.iter().map(of).collect::<Vec<_>>().join(";")
    };
    let (sh, bj) = (&pair.sh, &pair.bj);
    sh.execute(&each("INSERT INTO TABLE (id, v, mail) VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 3, 'c')")).await;
    for table in VERSIONED {
        wait_in([sh, bj], table, &["1|1|a", "2|2|b", "3|3|c"]).await;
    }
    let changes = "UPDATE TABLE SET v = 10 WHERE id = 1; DELETE FROM TABLE WHERE id = 2; UPDATE TABLE SET id = 4 WHERE id = 3; \
                   REPLACE INTO TABLE (id, v, mail) VALUES (1, 11, 'a')";
    bj.execute(&each(changes)).await;
    for table in VERSIONED {
        wait_in([sh, bj], table, &["1|11|a", "4|3|c"]).await;
    }
    sh.execute(&each(
        "INSERT INTO TABLE (id, v, mail) VALUES (2, 22, 'b'); UPDATE TABLE SET v = 12 WHERE id = 1",
    ))
    .await;
    for table in VERSIONED {
        wait_in([sh, bj], table, &["1|12|a", "2|22|b", "4|3|c"]).await;
    }
    // Neither side sees the other's change before it makes its own.
    pair.deployment.kill9(SH);
    pair.deployment.kill9(BJ);
    pair.sh.execute(&each("UPDATE TABLE SET v = 100 WHERE id = 1; DELETE FROM TABLE WHERE id = 2; INSERT INTO TABLE (id, v, mail) VALUES (5, 5, 'same')")).await;
    // Versions have whole seconds, so the next write must be in a later second.
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
    pair.bj.execute(&each("DELETE FROM TABLE WHERE id = 1; UPDATE TABLE SET v = 200 WHERE id = 2; INSERT INTO TABLE (id, v, mail) VALUES (6, 6, 'SAME')")).await;
    pair.deployment.start_all().await;
    for table in VERSIONED {
        wait_in([&pair.sh, &pair.bj], table, &["2|200|b", "4|3|c", "6|6|SAME"]).await;
    }
    pair.sh.execute(&each("UPDATE TABLE SET v = 0")).await;
    for table in VERSIONED {
        wait_in([&pair.sh, &pair.bj], table, &["2|0|b", "4|0|c", "6|0|SAME"]).await;
    }
}

#[tokio::test]
async fn tables_with_system_versioning_go_both_ways_and_each_site_keeps_their_past() {
    for flavours in [[Flavour::MariaDb; 2], [Flavour::MariaDb11, Flavour::MariaDb]] {
        if !flavours[0].is_there("tables_with_system_versioning_go_both_ways_and_each_site_keeps_their_past")
        {
            continue;
        }
        let mut pair = Pair::of(flavours, &versioned(), BOTH_WAYS).await;
        let said = check(&pair);
        assert!(has_finding(&said, "note     [own-history]", "shop.concealed"), "{said}");
        rows_go_both_ways(&mut pair).await;
        for server in [&pair.sh, &pair.bj] {
            let past = "SELECT DISTINCT v FROM shop.own FOR SYSTEM_TIME ALL WHERE id = 1 ORDER BY v LIMIT 4";
            assert_eq!(server.text(past).await, ["1", "10", "11", "12"]);
            server.execute("DELETE HISTORY FROM shop.own").await;
        }
        pair.sh.execute("DELETE FROM shop.own WHERE id = 4").await;
        wait_in([&pair.sh, &pair.bj], "own", &["2|0|b", "6|0|SAME"]).await;
        assert_eq!(verify(&pair).0, Some(0), "{}", verify(&pair).1);
        // What only one site has is named.
        pair.sh.execute("SET SESSION sql_log_bin = 0; INSERT INTO shop.own (id, v) VALUES (77, 7)").await;
        let (status, said) = verify(&pair);
        assert_eq!(status, Some(1), "{said}");
        assert!(said.contains("shop.own: key (id = 77) is missing at bj.main"), "{said}");
    }
}

/// The changes arrive in one batch, which kept only the last state of each row.
#[tokio::test]
async fn one_way_the_history_has_every_state_with_the_times_of_the_source() {
    let plain = "CREATE TABLE audited (id INT PRIMARY KEY, v INT)";
    let mut pair = Pair::servers(&format!("{}; {plain}", versioned()), "", ONE_WAY).await;
    pair.bj.execute("ALTER TABLE shop.audited ADD SYSTEM VERSIONING").await;
    pair.deployment.start_all().await;
    pair.untroubled(BJ, "sh.main").await;
    pair.deployment.terminate(SH);
    pair.deployment.terminate(BJ);
    let changes = "INSERT INTO TABLE (id, v) VALUES (1, 1), (2, 2), (3, 3); UPDATE TABLE SET v = 10 WHERE id = 1; \
                   BEGIN; UPDATE TABLE SET v = v + 1; UPDATE TABLE SET v = v + 1; DELETE FROM TABLE WHERE id = 2; COMMIT; \
                   UPDATE TABLE SET id = 4 WHERE id = 3; REPLACE INTO TABLE (id, v) VALUES (1, 20); \
                   INSERT INTO TABLE (id, v) VALUES (2, 30); DELETE FROM TABLE WHERE id > 1";
    for table in ["own", "shown"] {
        pair.sh.execute(&changes.replace("TABLE", &format!("shop.{table}"))).await;
    }
    pair.sh.execute("INSERT INTO shop.audited VALUES (1, 1); UPDATE shop.audited SET v = 2; UPDATE shop.audited SET v = 3").await;
    pair.deployment.start_all().await;
    for (table, period) in [("own", "row_start, row_end"), ("shown", "since, until")] {
        let history = format!("SELECT id, v, {period} FROM shop.{table} FOR SYSTEM_TIME ALL ORDER BY 1, 3");
        let states = pair.sh.text(&history).await;
        assert_eq!(states.len(), 13, "{states:#?}");
        wait_rows(&pair.bj, &history, &Vec::from_iter(states.iter().map(String::as_str))).await;
    }
    wait_rows(&pair.bj, "SELECT v FROM shop.audited FOR SYSTEM_TIME ALL ORDER BY v", &["1", "2", "3"]).await;
}

/// Whoever wants to see what was, may have only one site keep it.
#[tokio::test]
async fn a_site_may_keep_the_past_of_tables_that_are_plain_at_the_other() {
    const NAME: &str = "a_site_may_keep_the_past_of_tables_that_are_plain_at_the_other";
    for plain in [Flavour::MariaDb, Flavour::MySql] {
        if !plain.is_there(NAME) {
            continue;
        }
        let mut pair = Pair::bare([Flavour::MariaDb, plain], BOTH_WAYS).await;
        pair.sh.execute(&format!("CREATE DATABASE shop; USE shop; {}", versioned())).await;
        pair.bj.execute("CREATE DATABASE shop").await;
        for table in VERSIONED {
            let times = if table == "both_times" {
                ", a DATE DEFAULT '2020-01-01', b DATE DEFAULT '2030-01-01'"
            } else {
                ""
            };
            let create = format!(
                "CREATE TABLE shop.{table} (id INT PRIMARY KEY, v INT, mail VARCHAR(40) CHARACTER SET utf8mb4 COLLATE \
                 utf8mb4_general_ci UNIQUE{times})"
            );
            pair.bj.execute(&create).await;
        }
        pair.deployment.start_all().await;
        rows_go_both_ways(&mut pair).await;
        assert_eq!(verify(&pair).0, Some(0), "{}", verify(&pair).1);
    }
}

#[tokio::test]
async fn a_sequence_stays_out_and_what_it_numbers_arrives() {
    let create =
        "CREATE SEQUENCE numbers; CREATE TABLE t (id INT PRIMARY KEY DEFAULT NEXTVAL(numbers), v INT)";
    let pair = Pair::of([Flavour::MariaDb; 2], create, ONE_WAY).await;
    let said = check(&pair);
    assert!(has_finding(&said, "warning  [sequence]", "shop.numbers"), "{said}");
    pair.sh.execute("INSERT INTO shop.t (v) VALUES (1), (2); SELECT NEXTVAL(shop.numbers)").await;
    wait_rows(&pair.bj, "SELECT id, v FROM shop.t", &["1|1", "2|2"]).await;
    assert_eq!(pair.bj.text("SELECT next_not_cached_value FROM shop.numbers").await, ["1"]);
}

/// No value of the rows is the other's, and still one is in the other's way.
#[tokio::test]
async fn periods_that_must_not_overlap_arrive_in_order_one_way_and_are_refused_two_ways() {
    let create =
        "CREATE TABLE o (id INT, a DATE, b DATE, PERIOD FOR p (a, b), PRIMARY KEY (id, p WITHOUT OVERLAPS))";
    let pair = Pair::of([Flavour::MariaDb; 2], create, ONE_WAY).await;
    let steps = (1..=300).map(|day| {
        let later = |from: &str| format!("'{from}' + INTERVAL {day} DAY");
        format!(
            "DELETE FROM shop.o; INSERT INTO shop.o VALUES (1, {}, {})",
            later("2020-01-01"),
            later("2030-01-01")
        )
    });
    pair.sh.execute(&steps.collect::<Vec<String>>().join(";")).await;
    wait_rows(&pair.bj, "SELECT a, b FROM shop.o", &["2020-10-27|2030-10-28"]).await;
    let two_ways = Pair::servers_of([Flavour::MariaDb; 2], create, "", BOTH_WAYS).await;
    let said = check(&two_ways);
    assert!(has_finding(&said, "error    [period-key]", "shop.o"), "{said}");
}

/// The writer met a key without a column name, and panicked at every try.
#[tokio::test]
async fn rows_of_a_table_with_a_unique_key_over_an_expression_arrive() {
    if !has_mysql("rows_of_a_table_with_a_unique_key_over_an_expression_arrive") {
        return;
    }
    let create = "CREATE TABLE f (id INT PRIMARY KEY, phone VARCHAR(20), j JSON, UNIQUE KEY ((RIGHT(phone, 4))), \
                  KEY ((CAST(j->'$.n' AS UNSIGNED ARRAY))))";
    let pair = Pair::of([Flavour::MySql; 2], create, ONE_WAY).await;
    pair.sh.execute("INSERT INTO shop.f VALUES (1, '12345', '{\"n\": [1, 2]}'), (2, '99999', NULL)").await;
    pair.sh.execute("DELETE FROM shop.f WHERE id = 1; UPDATE shop.f SET phone = '02345' WHERE id = 2").await;
    wait_rows(&pair.bj, "SELECT id, phone FROM shop.f", &["2|02345"]).await;
    let two_ways = Pair::servers_of([Flavour::MySql; 2], create, "", BOTH_WAYS).await;
    let said = check(&two_ways);
    assert!(has_finding(&said, "error    [prefix-key]", "functional_index of table shop.f"), "{said}");

    // The remedy, filled in. The application's statements and the key's effect stay as they were.
    let remedy =
        said.lines().find_map(|line| Some(&line[line.find("ALTER TABLE `shop`.`f`")?..])).expect("a remedy");
    let remedy = remedy.replace("TYPE", "VARCHAR(4)").replace("EXPRESSION", "RIGHT(phone, 4)");
    let mut pair = two_ways;
    futures::join!(pair.sh.execute(&remedy), pair.bj.execute(&remedy));
    assert!(!check(&pair).contains("[prefix-key]"));
    pair.deployment.start_all().await;
    pair.sh.execute("INSERT IGNORE INTO shop.f VALUES (1, '12345', NULL), (2, '02345', NULL)").await;
    wait_rows(&pair.bj, "SELECT * FROM shop.f", &["1|12345|NULL"]).await;
}

#[tokio::test]
async fn a_primary_key_that_the_server_made_and_does_not_show_is_one() {
    if !has_mysql("a_primary_key_that_the_server_made_and_does_not_show_is_one") {
        return;
    }
    let hides =
        ["--sql-generate-invisible-primary-key=ON", "--show-gipk-in-create-table-and-information-schema=OFF"];
    let mut pair = Pair::with_of([Flavour::MySql; 2], &hides, "", BOTH_WAYS).await;
    for (server, offset) in [(&pair.sh, 1), (&pair.bj, 2)] {
        let apart =
            format!("SET GLOBAL auto_increment_increment = 2; SET GLOBAL auto_increment_offset = {offset}");
        server.execute(&format!("{apart}; CREATE DATABASE shop; CREATE TABLE shop.n (v INT)")).await;
    }
    let said = check(&pair);
    assert!(!said.contains("[no-primary-key]"), "{said}");
    pair.deployment.start_all().await;
    pair.sh.execute("INSERT INTO shop.n VALUES (1)").await;
    pair.bj.execute("INSERT INTO shop.n VALUES (2)").await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT v FROM shop.n ORDER BY v", &["1", "2"]).await;
    }
    pair.bj.execute("UPDATE shop.n SET v = 11 WHERE v = 1; DELETE FROM shop.n WHERE v = 2").await;
    wait_until(PATIENCE, "both are equal", async || match verify(&pair) {
        (Some(0), _) => Ok(()),
        (_, said) => Err(said),
    })
    .await;
    assert_eq!(pair.sh.text("SELECT v FROM shop.n").await, ["11"]);
}

#[tokio::test]
async fn a_table_that_is_versioned_by_transactions_is_refused_by_name() {
    let create = "CREATE TABLE v (id INT PRIMARY KEY, s BIGINT UNSIGNED AS ROW START, e BIGINT UNSIGNED AS ROW END, \
                  PERIOD FOR SYSTEM_TIME (s, e)) WITH SYSTEM VERSIONING";
    let said = check(&Pair::servers(create, "", BOTH_WAYS).await);
    assert!(has_finding(&said, "error    [versioned-by-transaction]", "shop.v"), "{said}");
}

/// Both were empty then, and so "identical".
#[tokio::test]
async fn versioned_tables_are_compared_as_they_are_at_servers_that_show_their_past() {
    let create = "CREATE TABLE v (id INT PRIMARY KEY) WITH SYSTEM VERSIONING; SET GLOBAL system_versioning_asof = '2020-01-01'";
    let pair = Pair::servers(create, "", BOTH_WAYS).await;
    pair.sh.execute("INSERT INTO shop.v VALUES (4711)").await;
    let said = crate::copy::weft(&pair.deployment, "verify", 1).await;
    assert!(said.contains("4711"), "{said}");
}
