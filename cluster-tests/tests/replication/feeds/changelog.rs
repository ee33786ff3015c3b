//! Tests that a feed is an exact changelog even while it copies existing rows. Each change must start from
//! the row that the earlier lines left.

use std::collections::BTreeMap;

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::Value;

use super::site::{FEED, Site, position};
use crate::pair::insert_many;

on_both_flavours! {
    a_copy_is_an_exact_changelog_in_the_order_of_each_kind_of_key
}

const ROWS: u64 = 150;
/// Letters whose order in a collation is not that of their bytes, and a tab, which sorts before the padding.
const TEXT: &str = "CONCAT(ELT(# % 7 + 1, 'a', 'B', 'ä', 'Z', 'c', 'a\\t', '_'), #)";
/// The type of each table's key, and the key of the row with the number `#`.
const KEYS: [(&str, &str); 8] = [
    ("BIGINT", "CAST(# AS SIGNED) * 7 - 500"),
    ("VARCHAR(20) COLLATE utf8mb4_general_ci", TEXT),
    ("CHAR(20) CHARACTER SET utf8mb4", TEXT),
    ("VARCHAR(20) COLLATE utf8mb4_unicode_ci", TEXT),
    ("VARCHAR(20) CHARACTER SET latin1", TEXT),
    ("BINARY(16)", "UNHEX(LEFT(SHA2(#, 256), 32))"),
    ("DECIMAL(9,2)", "# / 4 - 20"),
    ("TIMESTAMP(3)", "TIMESTAMP'2024-01-01 00:00:00' + INTERVAL # * 100000.125 SECOND"),
];

/// Applies the lines to the rows, by table and key.
fn apply(rows: &mut BTreeMap<String, Value>, lines: &[Value]) {
    for line in lines.iter().filter(|line| line["op"].is_string()) {
        let key = format!("{} {}", line["source"]["table"], line["key"]);
        let found = match &line["after"] {
            Value::Null => rows.remove(&key),
            after => rows.insert(key, after.clone()),
        };
        let told = |row: &Value| (row["k"].clone(), row["v"].clone());
        assert_eq!(
            told(&found.unwrap_or_default()),
            told(&line["before"]),
            "{} of {}",
            line["op"],
            line["source"]
        );
    }
}

/// The reader reconnects after each chunk, and finds changes and moved keys on both sides of its cursor.
async fn a_copy_is_an_exact_changelog_in_the_order_of_each_kind_of_key(flavour: Flavour) {
    let (mut create, mut feed) = (Vec::new(), FEED.to_owned());
    for (table, (kind, key)) in KEYS.iter().enumerate() {
        // The long rows make several chunks of each table.
        let rows = format!("{}, seq, 1, REPEAT('x', 10000)", key.replace('#', "seq"));
        create.push(format!("CREATE TABLE t{table} (k {kind} PRIMARY KEY, n INT, v INT, pad TEXT)"));
        create.push(insert_many(flavour, &format!("t{table}"), &rows, ROWS));
        feed += &format!(
            "[[feeds.orders.transform]]\ntable = 'shop.t{table}'\nwhere = 'v <> 2'\nmask = {{ pad = 'null' }}\n"
        );
    }
    let site = Site::start(flavour, &format!("SET NAMES utf8mb4; {}", create.join("; ")), &feed).await;
    let (mut rows, mut random) = (BTreeMap::new(), StdRng::seed_from_u64(3));
    let (mut after, mut fresh, mut rounds) = ("copy".to_owned(), ROWS, 0);
    loop {
        // The last transaction, and the chunk that was read before it was sent.
        let first = site.read(&format!("after={after}&limit=1&wait=3s")).await;
        let limit = first.iter().filter(|line| line["op"].is_string()).count() + 1;
        let lines = site.read(&format!("after={after}&limit={limit}&wait=3s")).await;
        apply(&mut rows, &lines);
        (after, rounds) = (position(&lines), rounds + 1);
        if lines.last().is_some_and(|line| line["copying"] != true) {
            break;
        }
        let mut changes = vec!["SET NAMES utf8mb4; USE shop; BEGIN".to_owned()];
        for (table, (_, key)) in KEYS.iter().enumerate() {
            let mut next_key = || {
                fresh += 1;
                key.replace('#', &fresh.to_string())
            };
            let mut some = || random.random_range(0..ROWS);
            changes.push(format!("UPDATE t{table} SET v = (v + 1) % 3 WHERE n % 25 = {}", some() % 25));
            changes.push(format!("UPDATE t{table} SET k = {} WHERE n = {}", next_key(), some()));
            changes.push(format!("DELETE FROM t{table} WHERE n = {}", some()));
            changes.push(format!("INSERT INTO t{table} VALUES ({}, {ROWS} + 1, 1, '')", next_key()));
        }
        site.server.execute(&format!("{}; COMMIT", changes.join("; "))).await;
    }
    assert!(rounds > 2 * KEYS.len(), "{rounds} rounds are too few to show anything");
    site.server.execute("CREATE TABLE shop.done (id INT)").await;
    let mut lines = Vec::new();
    while !lines.iter().any(|line: &Value| line["ddl"].is_string()) {
        lines = site.read(&format!("after={after}&limit=1")).await;
        apply(&mut rows, &lines);
        after = position(&lines);
    }
    for table in 0..KEYS.len() {
        let own = rows.iter().filter(|(key, _)| key.starts_with(&format!("\"t{table}\"")));
        let (count, sum) =
            own.fold((0, 0), |(count, sum), (_, row)| (count + 1, sum + row["v"].as_u64().expect("v")));
        let sql = format!("SELECT CONCAT(COUNT(*), ' ', SUM(v)) FROM shop.t{table} WHERE v <> 2");
        assert_eq!(site.server.text(&sql).await, [format!("{count} {sum}")], "t{table}");
    }
}
