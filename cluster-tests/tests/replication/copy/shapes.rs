//! Tests copies with unusual keys, large rows and many tables. The module `types` tests the copy of every
//! column type.

use cluster_tests::on_both_flavours;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::Flavour;
use weft_core::capture::key::collation::supported;

use super::{COPY, ended, one_side, waits_for, weft};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair};

on_both_flavours! {
    each_row_is_read_once_in_the_order_of_any_key
}

const TEXTS: &str = r"''|' '|'a'|'a '|'a\t'|'A'|'ä'|'ae'|'b'|'ss'|'ß'|'Z'|'_'|'it''s \\'|'ch'|'中'|'😀'";
const KEYS: [(&str, &str); 12] = [
    ("BIGINT", "-9223372036854775808|-1|0|9223372036854775807"),
    ("BIGINT UNSIGNED", "0|9223372036854775808|18446744073709551614|18446744073709551615"),
    ("DECIMAL(30, 10)", "-0.1|0|12345678901234567890.0000000001|12345678901234567890.0000000002"),
    ("FLOAT", "-0.1|0.1|0.10000001|3e38"),
    ("ENUM('z', 'a', '1')", "'z'|'a'|'1'"),
    ("SET('z', 'a')", "''|'z'|'a'|'z,a'"),
    ("BIT(64)", "0|1|9223372036854775808|18446744073709551615"),
    ("DATETIME(6)", "'0000-00-00'|'2020-00-00'|'2020-02-31'|'2020-03-01 00:00:00.000001'"),
    ("TIMESTAMP(3)", "0|'1971-01-01'|'2030-01-01 00:00:00.5'"),
    ("TIME(2)", "'-838:00:00'|'-00:00:00.01'|'9:00:00'|'100:00:00'"),
    ("YEAR", "0|1901|2000|2155"),
    ("VARBINARY(4)", "''|X'00'|X'0000'|X'20'|X'FF'"),
];

/// Each row is a chunk of its own, and so each key a bound.
async fn each_row_is_read_once_in_the_order_of_any_key(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], &format!("{ONE_WAY}{COPY}batch_rows_max = 1\n")).await;
    let applicable =
        "SELECT ID, FULL_COLLATION_NAME FROM information_schema.COLLATION_CHARACTER_SET_APPLICABILITY";
    let lacks_ids =
        !pair.sh.text("SELECT 1 FROM information_schema.COLLATIONS WHERE ID IS NULL").await.is_empty();
    let listed =
        if lacks_ids { applicable } else { "SELECT ID, COLLATION_NAME FROM information_schema.COLLATIONS" };
    let collations =
        pair.sh.query::<(u16, String)>(listed).await.into_iter().filter(|(id, _)| supported(*id));
    let collations = collations.step_by(if is_quick_profile() { 12 } else { 1 });
    let texts = collations
        .flat_map(|(_, name)| ["VARCHAR", "CHAR"].map(|of| (format!("{of}(9) COLLATE `{name}`"), TEXTS)));
    let keys: Vec<(String, &str)> =
        KEYS.map(|(of, values)| (of.to_owned(), values)).into_iter().chain(texts).collect();
    pair.sh.execute("CREATE DATABASE shop").await;
    for (number, (of, values)) in keys.iter().enumerate() {
        let rows: Vec<String> =
            values.split('|').map(|value| format!("(-1, {value}), (1, {value})")).collect();
        let create = format!("CREATE TABLE shop.t{number:04} (n INT, k {of}, PRIMARY KEY (k, n))");
        let insert = format!("INSERT IGNORE INTO shop.t{number:04} VALUES {}", rows.join(", "));
        pair.sh.execute(&format!("SET sql_mode = 'ALLOW_INVALID_DATES'; {create}; {insert}")).await;
    }
    pair.deployment.start_all().await;
    let (copy, mut wrong) = (ended(&pair.deployment).await, Vec::new());
    for (number, (of, _)) in keys.iter().enumerate() {
        let all = format!("SELECT n, HEX(k) FROM shop.t{number:04} ORDER BY 1, 2");
        let (sh, bj, read) =
            (pair.sh.text(&all).await, pair.bj.text(&all).await, &copy["tables"][number]["rows_copied"]);
        wrong.extend(
            (sh != bj || *read != sh.len())
                .then(|| format!("{of}: {read} read, {} of {} there", bj.len(), sh.len())),
        );
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn rows_of_16_mib_follow_small_ones_once_the_targets_packets_have_room() {
    let mut pair = one_side(Flavour::MariaDb, BOTH_WAYS, 6_000).await;
    pair.sh.execute("SET GLOBAL max_allowed_packet = 64 << 20").await;
    pair.bj.execute("SET GLOBAL max_allowed_packet = 4 << 20").await;
    let large = format!("id BETWEEN 5001 AND {}", if is_quick_profile() { 5_002 } else { 5_040 });
    pair.sh.execute(&format!("USE shop; ALTER TABLE users ADD b LONGBLOB; UPDATE users SET b = REPEAT('x', 16 << 20) WHERE {large}")).await;
    pair.deployment.accept(&["max-allowed-packet"]);
    pair.deployment.start_all().await;
    let memory = pair.deployment.process(BJ).watch_memory();
    waits_for(&pair.deployment, "SET GLOBAL max_allowed_packet = 33554432").await;
    pair.bj.execute("SET GLOBAL max_allowed_packet = 33554432").await;
    ended(&pair.deployment).await;
    cluster_tests::nodes::wait_equal(&[&pair.sh, &pair.bj], &["shop.users"]).await;
    assert!(memory.most_mib() < 300, "{} MiB", memory.most_mib());
}

#[tokio::test]
async fn many_tables_with_odd_names_are_made_and_copied() {
    let count = if is_quick_profile() { 110 } else { 2_000 };
    let mut pair = one_side(Flavour::MariaDb, BOTH_WAYS, 1).await;
    let table = |number| {
        format!("CREATE TABLE shop.`it's ``{number}.表?` (`a b` INT PRIMARY KEY) SELECT {number} `a b`")
    };
    pair.sh.execute(&(1..count).map(table).collect::<Vec<_>>().join("; ")).await;
    pair.deployment.start_all().await;
    assert_eq!(ended(&pair.deployment).await["rows"], count);
    weft(&pair.deployment, "verify", 0).await;
}
