//! Tests conflicts in which the losing row is compared or restored while the table has other column types
//! than the row had.

use cluster_tests::nodes::wait_equal;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::types::unknown_types;

use crate::pair::wait_rows;
use crate::rules::operator::replay;
use crate::rules::support::{Pair, wait_closed};

on_both_flavours! {
    the_later_moment_wins_while_one_site_has_it_with_a_zone_and_the_other_without
    a_row_that_a_rule_wants_is_converted_for_the_deciding_site_and_never_rounded
    a_row_is_replayed_into_columns_that_were_widened_and_not_into_those_that_read_it_otherwise
}

const UUID: &str = "00000000-0000-0000-0000-000000000001";

/// The newest conflict of the table.
async fn conflict_of(pair: &Pair, table: &str) -> u64 {
    pair.sh.query(&format!("SELECT MAX(id) FROM weft.conflict WHERE table_name = '{table}'")).await[0]
}

/// A TIMESTAMP was compared in UTC with a DATETIME in the server's zone: an older row won, at all sites.
async fn the_later_moment_wins_while_one_site_has_it_with_a_zone_and_the_other_without(flavour: Flavour) {
    let tables =
        [("plain", "DATETIME(3)", "TIMESTAMP(3) NULL"), ("zoned", "TIMESTAMP(3) NULL", "DATETIME(3)")];
    let create = tables.map(|(table, kind, _)| {
        format!(
            "CREATE TABLE {table} (id INT PRIMARY KEY, at {kind}); INSERT INTO {table} (id) VALUES (1), (2)"
        )
    });
    let create = format!("{}; SET GLOBAL time_zone = '+05:00'", create.join(";"));
    let mut pair = Pair::of(flavour, &create, &[], "conflict = 'column'\ncolumn = 'at'").await;
    let retype = tables.map(|(table, _, kind)| format!("ALTER TABLE {table} MODIFY at {kind}")).join(";");
    let set = |first: &str, second: &str| {
        let at = format!("IF(id = 1, '2026-01-02 {first}', '2026-01-02 {second}')");
        format!("SET time_zone = '+05:00'; UPDATE plain SET at = {at}; UPDATE zoned SET at = {at}")
    };
    pair.apart(
        &[(50, &set("12:00:00", "12:00:00"))],
        &[(5, &retype), (10, &set("12:00:00.001", "11:59:59.999"))],
    )
    .await;
    pair.deployment.start_all().await;
    wait_rows(&pair.sh, "SELECT COUNT(*) FROM weft.conflict", &["4"]).await;
    wait_closed(&pair.sh).await;
    for (table, ..) in tables {
        let times = format!("SELECT TIME_FORMAT(at, '%T.%f') FROM shop.{table} ORDER BY id");
        for server in [&pair.sh, &pair.bj] {
            wait_rows(server, &times, &["12:00:00.001000", "12:00:00.000000"]).await;
        }
    }
}

/// A UUID was written as its bytes, a moment in another zone, a price rounded: at all sites.
async fn a_row_that_a_rule_wants_is_converted_for_the_deciding_site_and_never_rounded(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, u CHAR(36), at DATETIME, price DECIMAL(10,2)); \
                  INSERT INTO t (id) VALUES (1), (2); SET GLOBAL time_zone = '+05:00'";
    let rule = "conflict = 'site-priority'\nsite_priority = ['bj', 'sh']";
    let mut pair = Pair::of(flavour, create, &["shop.t"], rule).await;
    let uuid = if unknown_types(&pair.bj).await.contains(&"UUID") { "CHAR(36)" } else { "UUID" };
    let retype =
        format!("ALTER TABLE shop.t MODIFY u {uuid}, MODIFY at TIMESTAMP NULL, MODIFY price DECIMAL(12,4)");
    let fits = format!(
        "SET time_zone = '+05:00'; UPDATE t SET u = '{UUID}', at = '2026-01-02 12:00', price = 1.5 WHERE id = 1"
    );
    pair.apart(
        &[(50, "UPDATE t SET price = 7")],
        &[(5, &retype), (10, &fits), (11, "UPDATE t SET price = 1.2345 WHERE id = 2")],
    )
    .await;
    pair.deployment.start_all().await;
    wait_rows(&pair.sh, "SELECT COUNT(*) FROM weft.conflict", &["2"]).await;
    wait_closed(&pair.sh).await;
    let rows =
        "SELECT CONCAT_WS(' ', id, u, CONVERT_TZ(at, @@time_zone, '+05:00'), price) FROM shop.t ORDER BY id";
    let at_sh = "SELECT CONCAT_WS(' ', id, u, at, price) FROM shop.t ORDER BY id";
    assert_eq!(pair.sh.text(at_sh).await, [&format!("1 {UUID} 2026-01-02 12:00:00 1.50"), "2 7.00"]);
    assert_eq!(
        pair.rulings().await,
        [
            "local-won | overturned | site-priority",
            "local-won | abandoned | the row does not fit the table any more"
        ]
    );

    pair.sh.execute(&format!("SET time_zone = '+05:00'; {retype}")).await;
    let (status, text) = replay(&pair, conflict_of(&pair, "t").await).await;
    assert_eq!(status, 200, "{text}");
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, rows, &[&format!("1 {UUID} 2026-01-02 12:00:00 1.5000"), "2 1.2345"]).await;
    }
}

/// The row came back with the label that had got its number, with a value of the column that had had a name before, or with the
/// winner's in one that was renamed.
async fn a_row_is_replayed_into_columns_that_were_widened_and_not_into_those_that_read_it_otherwise(
    flavour: Flavour,
) {
    let tables = [
        ("widened", "MODIFY n BIGINT, MODIFY state ENUM('open','done','new'), ADD note TEXT", 200, "1|open"),
        ("relabelled", "MODIFY state ENUM('new','open','done')", 409, "2|done"),
        ("replaced", "DROP n, ADD n INT DEFAULT 3", 409, "3|done"),
        ("renamed", "RENAME COLUMN state TO stage", 409, "2|done"),
    ];
    let each = |sql: &str| tables.map(|(table, ..)| sql.replace("TABLE_NAME", table)).join(";");
    let create = each(
        "CREATE TABLE TABLE_NAME (id INT PRIMARY KEY, n INT, state ENUM('open','done')); \
         INSERT INTO TABLE_NAME (id) VALUES (1)",
    );
    let mut pair = Pair::of(flavour, &create, &[], "").await;
    let set = |values: &str| each(&format!("UPDATE TABLE_NAME SET {values}"));
    pair.apart(&[(10, &set("n = 1, state = 'open'"))], &[(50, &set("n = 2, state = 'done'"))]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT COUNT(*) FROM weft.conflict", &["4"]).await;
    }
    for (table, alter, answer, row) in tables {
        for server in [&pair.sh, &pair.bj] {
            server.execute(&format!("ALTER TABLE shop.{table} {alter}")).await;
        }
        let (status, text) = replay(&pair, conflict_of(&pair, table).await).await;
        wait_equal(&[&pair.sh, &pair.bj], &[&format!("shop.{table}")]).await;
        let label = if table == "renamed" { "stage" } else { "state" };
        assert_eq!(pair.bj.text(&format!("SELECT CONCAT(n, '|', {label}) FROM shop.{table}")).await, [row]);
        assert_eq!((status, text.contains("does not fit the table")), (answer, answer == 409), "{text}");
    }
}
