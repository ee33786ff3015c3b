//! Tests `conflict = "merge"` on real servers, with their generated columns, constraints and types.

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions, has_mysql};
use cluster_tests::types::{columns, unknown_types};
use cluster_tests::wait::wait_until;
use weft_mysql::dialect::Dialect;

use crate::pair::{self, insert_many, wait_metric, wait_rows};
use crate::repair::assert_says;
use crate::rules::support::{BJ, Pair, SH, channel};
use crate::types::run_all;

on_both_flavours! {
    both_writes_count_and_what_is_lost_is_on_record
    tables_that_are_altered_at_one_site_first_are_merged_by_name_and_value
    a_value_that_has_another_type_at_the_other_site_is_no_conflict
    a_time_is_not_taken_for_one_that_reads_the_same_in_another_zone
    a_key_that_is_computed_from_a_sum_is_contested_by_its_merged_value
    only_the_columns_that_a_key_is_computed_from_are_one_value
    what_a_generated_column_would_not_hold_is_left_out_and_on_record
    a_large_transaction_evicts_a_row_though_another_breaks_a_check
    a_large_transaction_is_merged_into_a_column_of_another_type
    values_of_every_type_are_taken_and_kept_exactly
}

const TABLES: &str = "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(20), phone VARCHAR(20), low INT DEFAULT 1, \
     high INT DEFAULT 9, stock INT UNSIGNED NOT NULL DEFAULT 10, balance DECIMAL(40, 2) NOT NULL DEFAULT 0, \
     code INT UNIQUE, span INT AS (high - low) STORED, \
     touched TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6), CHECK (low <= high)); \
     CREATE TABLE plain (id INT PRIMARY KEY, a INT, b INT); INSERT INTO plain VALUES (1, 0, 0); \
     INSERT INTO t (id, touched) VALUES (1, '2020-01-01'), (2, '2020-01-01'), (3, '2020-01-01'), (4, '2020-01-01'), \
     (5, '2020-01-01'), (6, '2020-01-01'), (7, '2020-01-01'), (8, '2020-01-01')";
const RULE: &str =
    "conflict = \"merge\"\nsums = [\"shop.t.stock\", \"shop.T.Balance\"]\nalert_losses = [\"shop.t\"]";

async fn both_writes_count_and_what_is_lost_is_on_record(flavour: Flavour) {
    let mut pair = Pair::of(flavour, TABLES, &["shop.t", "shop.plain"], RULE).await;
    let at_sh = [
        (
            1,
            "UPDATE t SET phone = '110', stock = stock - 3, balance = 99999999999999999999999999999999999.99 WHERE id = 1",
        ),
        (1, "UPDATE t SET name = 'earlier', high = 20 WHERE id = 2"),
        (1, "UPDATE t SET high = 4 WHERE id = 3"),
        (1, "UPDATE t SET stock = stock - 8 WHERE id = 4"),
        (1, "UPDATE t SET name = 'gone' WHERE id = 5"),
        (5, "UPDATE t SET name = 'stays' WHERE id = 6"),
        (1, "UPDATE t SET code = 1 WHERE id = 7; UPDATE t SET phone = '8' WHERE id = 8"),
        (1, "INSERT INTO t (id, stock) VALUES (9, 1) ON DUPLICATE KEY UPDATE stock = stock + 1"),
        (1, "UPDATE plain SET a = 1, b = 1"),
    ];
    let at_bj = [
        (3, "UPDATE t SET name = 'Li', stock = 50, balance = balance + 0.02 WHERE id = 1"),
        (3, "UPDATE t SET name = 'later', low = 2 WHERE id = 2"),
        (3, "UPDATE t SET low = 5, stock = stock + 1 WHERE id = 3"),
        (3, "UPDATE t SET stock = stock - 5 WHERE id = 4"),
        (3, "UPDATE t SET stock = 1 WHERE id = 5; DELETE FROM t WHERE id IN (5, 6)"),
        (3, "UPDATE t SET code = 1 WHERE id = 8"),
        (3, "INSERT INTO t (id, stock) VALUES (9, 1) ON DUPLICATE KEY UPDATE stock = stock + 1"),
        (3, "UPDATE plain SET a = 1"),
    ];
    // On MariaDB sh goes first, so that it evicts row 7 itself, for row 8.
    let admin = pair.deployment.admin_url(BJ);
    let order = |verb: &str| {
        if flavour.is_mariadb() {
            let (status, out, err) =
                run_program(&["channel", verb, "orders", "--to", "bj.main", "--admin", &admin]);
            assert_eq!(status, Some(0), "{out}{err}");
        }
    };
    order("pause");
    pair.apart(&at_sh, &at_bj).await;
    let touched = "SELECT touched FROM shop.t WHERE id = 1";
    let last_touched = pair.bj.text(touched).await;
    pair.deployment.start_all().await;
    wait_rows(&pair.sh, "SELECT COUNT(*) FROM shop.t WHERE id = 7", &["0"]).await;
    order("resume");
    for server in [&pair.sh, &pair.bj] {
        let rows = [
            "1|Li|110|1|9|47|100000000000000000000000000000000000.01|NULL|8",
            "2|later|NULL|2|20|10|0.00|NULL|18",
            "3|NULL|NULL|1|4|11|0.00|NULL|3",
            "4|NULL|NULL|1|9|0|0.00|NULL|8",
            "6|stays|NULL|1|9|10|0.00|NULL|8",
            "8|NULL|8|1|9|10|0.00|1|8",
            "9|NULL|NULL|1|9|2|0.00|NULL|8",
        ];
        let sql = "SELECT id, name, phone, low, high, stock, balance, code, span FROM shop.t ORDER BY id";
        wait_rows(server, sql, &rows).await;
        wait_rows(server, "SELECT * FROM shop.plain", &["1|1|1"]).await;
        assert_eq!(server.text(touched).await, last_touched, "the merge is no write of its own");
    }
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_told(&pair).await;
}

async fn assert_told(pair: &Pair) {
    let recorded = "SELECT JSON_UNQUOTE(JSON_EXTRACT(local, '$.id')) k, verdict, kind FROM weft.conflict WHERE table_name = 't' \
                    AND verdict NOT LIKE '%evicted' AND NOT (verdict = 'merged' AND local LIKE '%gone%') ORDER BY k";
    let verdicts = [
        "1|merged|NULL",
        "2|merged|loss",
        "3|merged|loss",
        "4|merged|loss",
        "5|incoming-won|NULL",
        "6|local-won|NULL",
        "8|merged|NULL",
        "9|merged|NULL",
    ];
    assert_eq!(pair.sh.text(recorded).await, verdicts);
    assert_eq!(
        pair.bj.text("SELECT verdict FROM weft.conflict WHERE verdict NOT LIKE '%evicted'").await,
        [""; 0]
    );
    // Rows 2 to 7; with more where the eviction came back.
    wait_metric(&pair.deployment, SH, "weft_shard_losses_total{", |count| count >= 6.0).await;
    wait_metric(&pair.deployment, SH, "weft_shard_merges_unfit_total{", |count| count == 2.0).await;
    wait_metric(&pair.deployment, SH, "weft_shard_inserts_met_total{", |count| count == 0.0).await;
    let log = pair.deployment.log(SH);
    let lost: Vec<&str> = log.lines().filter(|line| line.contains("was lost in a conflict")).collect();
    let is_told =
        |id: u32| lost.iter().any(|line| line.replace('\\', "").contains(&format!("{{\"id\":\"{id}\"}}")));
    assert_eq!((1..10).filter(|id| is_told(*id)).collect::<Vec<u32>>(), [2, 3, 4, 5, 6, 7], "{lost:#?}");
    let admin = pair.deployment.admin_url(BJ);
    let conflicts = async |verb: &str, key: u32| {
        let of_key = format!(
            "SELECT id FROM weft.conflict WHERE table_name = 't' AND JSON_EXTRACT(local, '$.id') = '{key}'"
        );
        let id = pair.sh.text(&of_key).await.remove(0);
        let (_, out, err) = run_program(&["conflicts", verb, "sh.main", &id, "--admin", &admin]);
        out + &err
    };
    let both =
        ["id = 1, merged", "Li (incoming)", "110 (local)", "47 (incoming added 40)", "nothing was lost"];
    assert_says(&conflicts("show", 1).await, &both);
    assert_says(
        &conflicts("show", 2).await,
        &["lost: earlier in name (local): the other site changed the column later"],
    );
    assert_says(
        &conflicts("show", 3).await,
        &["lost: 5 in low (incoming): the merged row would have violated a CHECK"],
    );
    assert_says(
        &conflicts("show", 4).await,
        &["lost: -3 in stock (incoming): the sum would have been out of range"],
    );
    assert_says(&conflicts("replay", 2).await, &["they were merged"]);
}

async fn tables_that_are_altered_at_one_site_first_are_merged_by_name_and_value(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, n SMALLINT NOT NULL, mood ENUM('sad', 'glad'), name VARCHAR(9), a INT); \
                  INSERT INTO t VALUES (1, 0, 'sad', 'x', 0), (2, 0, 'sad', 'x', 0)";
    let mut pair = Pair::of(
        flavour,
        create,
        &["shop.t"],
        "conflict = \"merge\"\nsums = [\"shop.t.n\"]\nddl = \"ignore\"",
    )
    .await;
    let alter = "ALTER TABLE t MODIFY n BIGINT NOT NULL, MODIFY mood ENUM('new', 'sad', 'glad'), CHANGE name title VARCHAR(9)";
    pair.apart(
        &[(1, alter), (1, "UPDATE t SET a = 1, n = 20000, title = 'kept'")],
        &[
            (3, "UPDATE t SET n = 30000, mood = 'glad' WHERE id = 1"),
            (3, "UPDATE t SET name = 'taken' WHERE id = 2"),
            (4, alter),
            (5, "UPDATE t SET n = n + 5"),
        ],
    )
    .await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT * FROM shop.t", &["1|50005|glad|kept|1", "2|20005|sad|taken|1"]).await;
    }
}

/// The rows are old: without versions, only their values tell that nobody else wrote them.
async fn a_value_that_has_another_type_at_the_other_site_is_no_conflict(flavour: Flavour) {
    let mut types = vec![
        ("SET('a', 'b')", "SET('b', 'c', 'a')", "'a,b'"),
        ("INT", "DOUBLE", "5"),
        ("INT", "VARCHAR(20)", "-5"),
        ("VARCHAR(20)", "DECIMAL(10, 2)", "100"),
        ("DECIMAL(10, 2)", "VARCHAR(20)", "1.5"),
        ("DECIMAL(10, 2)", "FLOAT", "1.5"),
        ("FLOAT", "DOUBLE", "0.1"),
        ("VARCHAR(9) CHARSET latin1", "TEXT CHARSET utf8mb4", "'é'"),
        ("ENUM('a', 'é')", "CHAR(3) CHARSET latin1", "'é'"),
        ("VARBINARY(9)", "VARCHAR(9)", "'abc'"),
        ("DATE", "DATETIME(3)", "'2020-10-10'"),
        ("DATETIME", "VARCHAR(30)", "'2020-10-10 10:00:00'"),
    ];
    if flavour.is_mariadb() {
        types.extend([
            ("UUID", "CHAR(36)", "'123e4567-e89b-12d3-a456-426655440000'"),
            ("CHAR(36)", "UUID", "'123e4567-e89b-12d3-a456-426655440000'"),
            ("INET6", "VARCHAR(40)", "'2001:db8::'"),
            ("VARCHAR(40)", "INET4", "'192.0.2.0'"),
            ("TEXT COMPRESSED CHARSET latin1", "TEXT", "REPEAT('é', 500)"),
        ]);
        let unknown = unknown_types(&Server::start(ServerOptions::of(flavour, 1)).await).await;
        types.retain(|(old, new, _)| !unknown.contains(old) && !unknown.contains(new));
    }
    let columns = types.iter().enumerate();
    let made: String =
        columns.clone().map(|(at, (old, _, value))| format!(", c{at} {old} DEFAULT {value}")).collect();
    let altered: String = columns.clone().map(|(at, (_, new, _))| format!(", MODIFY c{at} {new}")).collect();
    let emptied: String = columns.map(|(at, _)| format!(", c{at} = NULL")).collect();
    let create = format!(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT DEFAULT 0{made}) CHARSET utf8mb4; INSERT INTO t (id) VALUES (1), (2), (3), (4)"
    );
    let mut pair = Pair::of(flavour, &create, &["shop.t"], "conflict = 'merge'\nddl = 'ignore'").await;
    let alter = format!("ALTER TABLE t FORCE{altered}");
    let writes = format!(
        "UPDATE t SET n = 1 WHERE id IN (1, 4); UPDATE t SET n = 2{emptied} WHERE id = 2; DELETE FROM t WHERE id = 3"
    );
    pair.apart(&[(1, &alter), (1, "UPDATE t SET c1 = 5.5 WHERE id = 4")], &[(3, &writes), (4, &alter)]).await;
    pair.deployment.start_all().await;
    wait_rows(&pair.sh, "SELECT id, n, c1 FROM shop.t", &["1|1|5", "2|2|NULL", "4|1|5.5"]).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    let recorded = "SELECT JSON_UNQUOTE(JSON_EXTRACT(local, '$.id')), verdict, kind FROM weft.conflict";
    let accounts = pair.sh.text("SELECT merged FROM weft.conflict").await;
    assert_eq!(pair.sh.text(recorded).await, ["4|merged|NULL"], "{accounts:?}");
}

/// Whoever makes a DATETIME of a TIMESTAMP may well move its values to UTC next, which is how the binlog has the TIMESTAMP.
async fn a_time_is_not_taken_for_one_that_reads_the_same_in_another_zone(flavour: Flavour) {
    let create = "SET GLOBAL time_zone = '+08:00'; SET time_zone = '+08:00'; \
                  CREATE TABLE t (id INT PRIMARY KEY, n INT, at TIMESTAMP NULL); INSERT INTO t VALUES \
                  (1, 0, '2020-10-10 10:00:00'), (2, 0, '2020-10-10 10:00:00')";
    let mut pair = Pair::of(flavour, create, &["shop.t"], "conflict = 'merge'\nddl = 'ignore'").await;
    let alter = "SET time_zone = '+08:00'; ALTER TABLE t MODIFY at DATETIME";
    let at_sh = [(1, alter), (1, "UPDATE t SET at = at - INTERVAL 8 HOUR WHERE id = 1")];
    pair.apart(&at_sh, &[(3, "UPDATE t SET n = 1"), (4, alter)]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT * FROM shop.t", &["1|1|2020-10-10 02:00:00", "2|1|2020-10-10 10:00:00"])
            .await;
    }
    let recorded = "SELECT JSON_UNQUOTE(JSON_EXTRACT(local, '$.id')) FROM weft.conflict";
    assert_eq!(pair.sh.text(recorded).await, ["1"], "one site alone wrote the other row");
}

/// Else tables with a key over a generated column go one way only.
pub async fn logs_generated(flavour: Flavour) -> bool {
    let version = Server::start(ServerOptions::of(flavour, 1)).await.text("SELECT VERSION()").await;
    !Dialect::from(version[0].as_str()).leaves_generated_out()
}

/// Merged apart, the names of row 1 would be those of row 2.
async fn only_the_columns_that_a_key_is_computed_from_are_one_value(flavour: Flavour) {
    if !logs_generated(flavour).await {
        return;
    }
    let create = "CREATE TABLE t (id INT PRIMARY KEY, given VARCHAR(9), family VARCHAR(9), phone INT, room INT, \
                  whole VARCHAR(20) AS (CONCAT(given, family)) VIRTUAL, login VARCHAR(20) AS (LOWER(whole)) STORED UNIQUE); \
                  INSERT INTO t (id, given, family) VALUES (1, 'A', 'A'), (2, 'B', 'B')";
    let mut pair = Pair::of(flavour, create, &["shop.t"], "conflict = 'merge'").await;
    let at_sh = [(1, "UPDATE t SET given = 'B', phone = 110 WHERE id = 1")];
    pair.apart(&at_sh, &[(3, "UPDATE t SET family = 'B', room = 7 WHERE id = 1")]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT login, phone, room FROM shop.t ORDER BY id", &["ab|110|7", "bb|NULL|NULL"])
            .await;
    }
}

/// Row 1 is merged to the value of row 2, which is older. Row 3 is merged to one that is free.
async fn a_key_that_is_computed_from_a_sum_is_contested_by_its_merged_value(flavour: Flavour) {
    if !logs_generated(flavour).await {
        return;
    }
    let tables =
        [("t", "INT AS (2 * n) VIRTUAL"), ("u", "VARCHAR(9) CHARSET latin1 AS (CONCAT(2 * n)) STORED")];
    let create = tables.map(|(name, twice)| {
        format!(
            "CREATE TABLE {name} (id INT PRIMARY KEY, n INT NOT NULL, twice {twice} UNIQUE); \
         INSERT INTO {name} (id, n) VALUES (1, 0), (2, 3), (3, 10), (4, 20)"
        )
    });
    let mut pair =
        Pair::of(flavour, &create.join(";"), &["shop.*"], "conflict = 'merge'\nsums = ['shop.*.n']").await;
    let add = |amount| {
        tables.map(|(name, _)| format!("UPDATE {name} SET n = n + {amount} WHERE id IN (1, 3)")).join(";")
    };
    pair.apart(&[(1, &add(1))], &[(3, &add(2))]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        for (name, _) in tables {
            wait_rows(
                server,
                &format!("SELECT * FROM shop.{name} ORDER BY id"),
                &["1|3|6", "3|13|26", "4|20|40"],
            )
            .await;
        }
    }
    let evicted =
        "SELECT JSON_UNQUOTE(JSON_EXTRACT(local, '$.id')) FROM weft.conflict WHERE verdict = 'local-evicted'";
    assert_eq!(pair.sh.text(evicted).await, ["2", "2"]);
}

/// An expression that leaves its range, a number and a text that leave their columns.
async fn what_a_generated_column_would_not_hold_is_left_out_and_on_record(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, stock INT UNSIGNED NOT NULL DEFAULT 10, \
                  reserved INT UNSIGNED NOT NULL DEFAULT 0, \
                  free TINYINT AS (CAST(stock AS SIGNED) - CAST(reserved AS SIGNED)) STORED, \
                  a VARCHAR(9) DEFAULT '', b VARCHAR(9) DEFAULT '', ab VARCHAR(5) AS (CONCAT(a, b)) STORED, \
                  CHECK (stock - reserved >= 0)); INSERT INTO t (id) VALUES (1), (2), (3)";
    let rule = "conflict = 'merge'\nsums = ['shop.t.stock', 'shop.t.reserved']";
    let mut pair = Pair::of(flavour, create, &["shop.t"], rule).await;
    let writes = |column| {
        format!(
            "UPDATE t SET reserved = 6 WHERE id = 1; UPDATE t SET stock = 110 WHERE id = 2; \
         UPDATE t SET {column} = '{column}bc', reserved = 1 WHERE id = 3"
        )
    };
    pair.apart(&[(1, &writes("a"))], &[(3, &writes("b"))]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT id, free, ab FROM shop.t", &["1|4|", "2|110|", "3|8|abc"]).await;
    }
    let lost =
        "SELECT JSON_UNQUOTE(JSON_EXTRACT(merged, '$.lost[0].value')) FROM weft.conflict WHERE kind = 'loss'";
    let mut lost = pair.sh.text(lost).await;
    lost.sort();
    assert_eq!(lost, ["100", "6", "bbc"]);
}

async fn a_large_transaction_evicts_a_row_though_another_breaks_a_check(flavour: Flavour) {
    let rows = insert_many(flavour, "t", "seq, seq, 1, 9, REPEAT('x', 900)", 4_000);
    let create = format!(
        "CREATE TABLE t (id INT PRIMARY KEY, code INT UNIQUE, low INT, high INT, pad TEXT, CHECK (low <= high)); {rows}"
    );
    let mut pair = Pair::of(flavour, &create, &["shop.t"], "conflict = 'merge'").await;
    let at_sh = "UPDATE t SET code = 0 WHERE id = 2; UPDATE t SET high = 4 WHERE id = 3";
    pair.apart(&[(3, at_sh)], &[(1, "UPDATE t SET code = IF(id = 1, 0, code), low = 5 WHERE id <> 2")]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        let sql = "SELECT id, code, low, high FROM shop.t WHERE id < 5";
        wait_rows(server, sql, &["2|0|1|9", "3|3|1|4", "4|4|5|9"]).await;
    }
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
}

/// The marks carried the rows as they were before the merge, and the other site got them behind the merged ones.
async fn a_large_transaction_is_merged_into_a_column_of_another_type(flavour: Flavour) {
    let rows = insert_many(flavour, "t", "seq, 0, 0, REPEAT('x', 9000)", 400);
    let create = format!("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, pad TEXT); {rows}");
    let mut pair = Pair::of(flavour, &create, &["shop.t"], "conflict = 'merge'\nddl = 'ignore'").await;
    let alter = "ALTER TABLE t MODIFY b BIGINT";
    pair.apart(&[(1, alter), (1, "UPDATE t SET a = 1")], &[(3, "UPDATE t SET b = 2"), (4, alter)]).await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, "SELECT a, b, COUNT(*) FROM shop.t GROUP BY a, b", &["1|2|400"]).await;
    }
}

/// Both are large transactions, and the second meets its rows in other parts again.
#[tokio::test]
async fn large_transactions_are_merged_part_by_part() {
    let rows = insert_many(Flavour::MariaDb, "t", "seq, 10, 0, REPEAT('x', 900)", 4_000);
    let create = format!(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL, a INT, pad TEXT, CHECK (n < 1000)); {rows}"
    );
    let mut pair = Pair::start(&create, &["shop.t"], "conflict = \"merge\"\nsums = [\"shop.t.n\"]").await;
    let old = [(1, "'loss'"), (1_000_000, "'loss'"), (1_000_001, "NULL"), (1_105_000, "NULL")];
    let old = old.map(|(id, kind)| format!("({id}, '', '', '', 'merged', {kind})")).join(",");
    pair.sh
        .execute(&format!("INSERT INTO weft.conflict (id, channel, source, scn, verdict, kind) VALUES {old}"))
        .await;
    let twice = "BEGIN; UPDATE t SET n = n + 100; UPDATE t SET n = n + 10; COMMIT";
    pair.apart(&[(1, "UPDATE t SET n = n + IF(id = 3000, 980, 1), a = 1 WHERE id % 2 = 0")], &[(3, twice)])
        .await;
    pair.deployment.start_all().await;
    for server in [&pair.sh, &pair.bj] {
        let sql = "SELECT n, a, COUNT(*) FROM shop.t GROUP BY n, a ORDER BY n";
        wait_rows(server, sql, &["120|0|2000", "121|1|1999", "990|1|1"]).await;
    }
    // So many merges have the log trimmed: what was lost stays longer.
    wait_rows(
        &pair.sh,
        "SELECT id FROM weft.conflict WHERE channel = '' ORDER BY id",
        &["1000000", "1105000"],
    )
    .await;
}

async fn values_of_every_type_are_taken_and_kept_exactly(flavour: Flavour) {
    every_type([flavour; 2]).await;
}

#[tokio::test]
async fn values_of_every_type_are_merged_across_flavours() {
    if has_mysql("merging across flavours") {
        every_type([Flavour::MariaDb, Flavour::MySql]).await;
        every_type([Flavour::MySql, Flavour::MariaDb]).await;
    }
}

/// Each value has three rows: bj writes the next value and sh adds; sh writes it and bj adds; bj alone adds, to a row whose
/// version nobody knows. A schema that is not replicated gets all of that at one site.
async fn every_type(flavours: [Flavour; 2]) {
    const SETTINGS: &str = "SET NAMES utf8mb4; SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'";
    let pair::Pair { sh, bj, mut deployment } =
        pair::Pair::bare(flavours, &channel("conflict = \"merge\"\nsums = [\"shop.*.n\"]\nshards = 1")).await;
    let unknown = [unknown_types(&sh).await, unknown_types(&bj).await].concat();
    let is_given = |definition: &str| !unknown.iter().any(|kind| definition.starts_with(kind));
    let all: Vec<_> =
        columns(flavours).filter(|(_, one)| is_given(one.definition) && one.values[0] != "DEFAULT").collect();
    let (mut create, mut at_sh, mut at_bj) = (Vec::new(), Vec::new(), Vec::new());
    for (number, column) in &all {
        create.push(format!(
            "CREATE TABLE t{number} (id INT PRIMARY KEY, n INT NOT NULL, v {})",
            column.definition
        ));
        for ((value, next), id) in
            column.values.iter().zip(column.values.iter().cycle().skip(1)).zip((0..).step_by(3))
        {
            create.push(format!("INSERT INTO t{number} (id, n, v) VALUES ({id}, 0, {value}), ({id} + 1, 0, {value}), ({id} + 2, 0, {value})"));
            at_bj.push(format!("UPDATE t{number} SET v = {next} WHERE id = {id}"));
            at_sh.push(format!("UPDATE t{number} SET v = {next} WHERE id = {id} + 1"));
        }
        at_sh.push(format!("UPDATE t{number} SET n = n + 1 WHERE id % 3 < 2"));
        at_bj.push(format!("UPDATE t{number} SET n = n + 10"));
        // Rows that need not be read are locked with those that are.
        at_bj.push(format!("INSERT INTO t{number} (id, n, v) VALUES (1001, 0, {})", column.values[0]));
    }
    for server in [&sh, &bj] {
        let begin = |schema| {
            format!(
                "CREATE DATABASE {schema} CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci; USE {schema}; {SETTINGS}"
            )
        };
        run_all(server, &begin("shop"), create.iter().cloned()).await;
        run_all(server, &begin("control"), [&create[..], &at_sh, &at_bj].concat().into_iter()).await;
    }
    deployment.start_all().await;
    (0..2).for_each(|node| deployment.kill9(node));
    run_all(&sh, &format!("USE shop; {SETTINGS}"), at_sh.into_iter()).await;
    run_all(&bj, &format!("USE shop; {SETTINGS}"), at_bj.into_iter()).await;
    deployment.start_all().await;
    for (server, (number, column)) in
        [&sh, &bj].into_iter().flat_map(|server| all.iter().map(move |one| (server, one)))
    {
        let rows =
            |schema| format!("SELECT id, n, {} FROM {schema}.t{number} ORDER BY id", column.shown("v"));
        let wanted = server.text(&rows("control")).await;
        // The flavours read some literals differently.
        if sh.text(&rows("control")).await != bj.text(&rows("control")).await {
            println!("{} is left out", column.definition);
            continue;
        }
        wait_until(PATIENCE, column.definition, async || match server.text(&rows("shop")).await {
            held if held == wanted => Ok(()),
            held => Err(format!(
                "{held:.80?} instead of {wanted:.80?}: {:?}",
                deployment.direction(SH, "orders", "bj.main").await
            )),
        })
        .await;
    }
    let needless = "SELECT DISTINCT table_name, merged FROM weft.conflict WHERE kind IS NOT NULL OR \
                    JSON_UNQUOTE(JSON_EXTRACT(row_key, '$[0][1]')) % 3 = 2";
    if flavours[0] == flavours[1] {
        assert_eq!(sh.text(needless).await, [""; 0], "a row that was read is taken for another than it is");
    }
}

#[tokio::test]
async fn under_last_write_wins_each_row_of_a_watched_table_that_loses_a_write_is_told() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9), f FLOAT, d DECIMAL(5, 2), at DATETIME(3)); \
                  INSERT INTO t VALUES (1, '', 0.1, 1.5, '2020-01-01'), (2, '', 1e30, 0, NULL); \
                  CREATE TABLE other (id INT PRIMARY KEY, v VARCHAR(9)); INSERT INTO other VALUES (1, '')";
    let mut pair = Pair::start(create, &["shop.t", "shop.other"], "alert_losses = [\"shop.t\"]").await;
    let write =
        |site| format!("UPDATE t SET v = IF(id = 1, '{site}', 'same'); UPDATE other SET v = '{site}'");
    pair.apart(&[(1, &write("sh"))], &[(3, &write("bj"))]).await;
    pair.deployment.start_all().await;
    for (node, server) in [(SH, &pair.sh), (BJ, &pair.bj)] {
        wait_rows(server, "SELECT COUNT(*) FROM weft.conflict", &["3"]).await;
        wait_metric(&pair.deployment, node, "weft_shard_losses_total{", |count| count == 1.0).await;
    }
}
