//! Tests values that look like a column's default, while only one site has that column.

use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, wait_rows};

on_both_flavours! {
    only_the_value_that_a_column_was_added_with_stays_away_and_the_advice_brings_it
    rows_of_the_site_that_migrates_later_end_alike_at_both
    null_waits_for_a_column_that_one_site_has_renamed
    a_default_is_read_as_the_session_of_its_statement_meant_it
}

/// A column's definition, a clause that follows in a statement of its own, and a value that it was not added with.
const MIGRATIONS: [(&str, &str, &str); 10] = [
    ("INT DEFAULT 5", "ALTER c DROP DEFAULT", "NULL"),
    ("BOOL DEFAULT FALSE NOT NULL", "ALTER c DROP DEFAULT", "1"),
    ("DECIMAL(5, 2) DEFAULT 0", "ALTER c SET DEFAULT 1", "1"),
    ("INT", "MODIFY c INT DEFAULT 1", "1"),
    ("INT NOT NULL", "MODIFY c INT", "NULL"),
    ("BIT DEFAULT 0", "ALTER c SET DEFAULT 1", "1"),
    ("TEXT DEFAULT ('a')", "MODIFY c TEXT", "NULL"),
    ("ENUM('0', '1') DEFAULT '1'", "", "'0'"),
    ("VARCHAR(9) DEFAULT 'NULL'", "", "NULL"),
    ("VARCHAR(9) DEFAULT '😀'", "", "'?'"),
];

fn for_each_table(sql: impl Fn(&str, (&str, &str, &str)) -> String) -> String {
    let all =
        MIGRATIONS.into_iter().enumerate().map(|(at, migration)| sql(&format!("shop.t{at}"), migration));
    all.collect::<Vec<_>>().join("; ")
}

/// MariaDB prints the default of `b` as bytes that are no text.
fn tables() -> String {
    for_each_table(|table, _| {
        format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY, v INT, b BINARY DEFAULT X'FF') CHARSET utf8mb4; \
             INSERT INTO {table} (id) VALUES (1)"
        )
    })
}

fn migrate() -> String {
    for_each_table(|table, (definition, then, _)| {
        format!("SET NAMES utf8mb4; ALTER TABLE {table} ADD c {definition}; ALTER TABLE {table} {then}")
    })
}

async fn only_the_value_that_a_column_was_added_with_stays_away_and_the_advice_brings_it(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], &tables(), ONE_WAY).await;
    let Pair { sh, bj, deployment } = &pair;
    sh.execute(&migrate()).await;
    for (at, (definition, _, other)) in MIGRATIONS.into_iter().enumerate() {
        let table = format!("shop.t{at}");
        sh.execute(&format!("UPDATE {table} SET v = 1")).await;
        wait_rows(bj, &format!("SELECT v FROM {table}"), &["1"]).await;
        sh.execute(&format!("INSERT INTO {table} (id, c) VALUES (2, {other})")).await;
        let reason = wait_until(PATIENCE, &format!("{other} waits for {definition}"), async || {
            let reason = deployment.direction(BJ, "orders", "sh.main").await?.reason.unwrap_or_default();
            if reason.contains(&format!("{table} has no column c")) { Ok(reason) } else { Err(reason) }
        })
        .await;
        let advice = reason.split_once("ALTER").and_then(|(_, rest)| rest.split_once("; Weft then"));
        bj.execute(&format!("SET NAMES utf8mb4; ALTER{}", advice.expect("it has a statement").0)).await;
        // By rows, as the advice leaves the tables with different defaults.
        let select = format!("SELECT id, HEX(c) FROM {table} ORDER BY id");
        let rows = sh.text(&select).await;
        wait_rows(bj, &select, &[&rows[0], &rows[1]]).await;
    }
}

/// Its update wins against the one that brought the other value.
async fn rows_of_the_site_that_migrates_later_end_alike_at_both(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], &tables(), BOTH_WAYS).await;
    pair.deployment.kill9(BJ);
    let first = for_each_table(|table, (.., other)| format!("UPDATE {table} SET c = {other}"));
    pair.sh.execute(&format!("{}; {first}", migrate())).await;
    let later = for_each_table(|table, _| {
        format!("UPDATE {table} SET v = 2; INSERT INTO {table} (id, v) VALUES (2, 2)")
    });
    pair.bj
        .execute(&format!(
            "SET timestamp = UNIX_TIMESTAMP() + 2; {later}; SET timestamp = DEFAULT; {}",
            migrate()
        ))
        .await;
    pair.deployment.start(BJ);
    for (at, (.., other)) in MIGRATIONS.into_iter().enumerate() {
        let table = format!("shop.t{at}");
        for server in [&pair.sh, &pair.bj] {
            wait_rows(
                server,
                &format!("SELECT id, v, c <=> {other} FROM {table} ORDER BY id"),
                &["1|2|1", "2|2|0"],
            )
            .await;
        }
        wait_equal(&[&pair.sh, &pair.bj], &[&table]).await;
    }
}

async fn null_waits_for_a_column_that_one_site_has_renamed(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, a INT DEFAULT 4); INSERT INTO t VALUES (1, 5)";
    let pair = Pair::of([flavour; 2], create, ONE_WAY).await;
    let (sh, bj) = (&pair.sh, &pair.bj);
    let rename = "ALTER TABLE shop.t CHANGE a b INT";
    sh.execute(&format!("{rename}; INSERT INTO shop.t VALUES (2, NULL)")).await;
    pair.stop(StopCode::ColumnRenamed, &["no column b", "called a"]).await;
    bj.execute(rename).await;
    wait_rows(bj, "SELECT * FROM shop.t ORDER BY id", &["1|5", "2|NULL"]).await;
    pair.untroubled(BJ, "sh.main").await;

    // No history tells of this one.
    bj.execute("ALTER TABLE shop.t RENAME COLUMN b TO c").await;
    sh.execute("UPDATE shop.t SET b = NULL").await;
    pair.stop(StopCode::ColumnMissing, &["no column b", "renamed to c"]).await;
    bj.execute("ALTER TABLE shop.t RENAME COLUMN c TO b").await;
    wait_rows(bj, "SELECT * FROM shop.t ORDER BY id", &["1|NULL", "2|NULL"]).await;
}

async fn a_default_is_read_as_the_session_of_its_statement_meant_it(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], "CREATE TABLE t (id INT PRIMARY KEY)", BOTH_WAYS).await;
    let migrate = r"USE shop; SET time_zone = '+08:00';
        ALTER TABLE t ADD at TIMESTAMP NULL DEFAULT '2020-01-01 08:00:00', ADD a CHAR(9) DEFAULT 'a\n';
        ALTER TABLE t ALTER at SET DEFAULT NULL, ALTER a SET DEFAULT NULL; SET sql_mode = 'NO_BACKSLASH_ESCAPES';
        ALTER TABLE t ADD b CHAR(9) DEFAULT 'a\n'; SET time_zone = DEFAULT, sql_mode = DEFAULT";
    pair.sh.execute(migrate).await;
    pair.bj.execute(&format!("INSERT INTO shop.t VALUES (1); {migrate}")).await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(
            server,
            "SELECT UNIX_TIMESTAMP(at), HEX(a), HEX(b) FROM shop.t",
            &["1577836800|610A|615C6E"],
        )
        .await;
    }
}
