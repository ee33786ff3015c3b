//! Tests schema changes in a channel that does not replicate DDL.

use cluster_tests::nodes::{run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft::admin::insights::{ChannelTables, InstanceTables};
use weft::admin::instances::SchemaView;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};

on_both_flavours! {
    rows_flow_on_by_name_while_columns_come_and_go_on_one_side_and_then_the_other
    statements_that_take_rows_away_stop_the_channel_until_it_is_resumed_or_they_are_skipped
}

async fn rows_flow_on_by_name_while_columns_come_and_go_on_one_side_and_then_the_other(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], "CREATE TABLE t (id INT PRIMARY KEY, a VARCHAR(20))", BOTH_WAYS).await;
    let (sh, bj) = (&pair.sh, &pair.bj);
    sh.execute("INSERT INTO shop.t VALUES (1, 'one')").await;
    wait_equal(&[sh, bj], &["shop.t"]).await;
    let first = newest(&pair).await;

    // A column that only the source has: its default may stay away, a value may not.
    sh.execute("ALTER TABLE shop.t ADD COLUMN b INT DEFAULT 5; INSERT INTO shop.t (id, a) VALUES (2, 'two')")
        .await;
    wait_rows(bj, "SELECT * FROM shop.t ORDER BY id", &["1|one", "2|two"]).await;
    bj.execute("INSERT INTO shop.t VALUES (3, 'three')").await;
    wait_rows(sh, "SELECT * FROM shop.t WHERE id = 3", &["3|three|5"]).await;
    sh.execute("UPDATE shop.t SET b = 7 WHERE id = 1").await;
    pair.stop(StopCode::ColumnMissing, &["ALTER TABLE `shop`.`t` ADD COLUMN `b` int"]).await;

    // Nobody resumes it: that the target fits now is seen.
    bj.execute("ALTER TABLE shop.t ADD COLUMN b INT DEFAULT 5").await;
    pair.state(ChannelState::Running).await;
    wait_equal(&[sh, bj], &["shop.t"]).await;

    let second = newest(&pair).await;

    // A column that only the target has gets its default there.
    sh.execute("ALTER TABLE shop.t DROP COLUMN a; INSERT INTO shop.t VALUES (4, 8)").await;
    wait_rows(bj, "SELECT * FROM shop.t WHERE id IN (1, 4) ORDER BY id", &["1|one|7", "4|NULL|8"]).await;
    bj.execute("ALTER TABLE shop.t DROP COLUMN a; UPDATE shop.t SET b = b + 1").await;
    wait_rows(sh, "SELECT * FROM shop.t ORDER BY id", &["1|8", "2|6", "3|6", "4|9"]).await;
    wait_equal(&[sh, bj], &["shop.t"]).await;

    // Asked at the other site.
    let admin = pair.deployment.admin_url(BJ);
    let schema = ["instance", "schema", "sh.main", "--table", "t", "--json", "--admin", &admin];
    for (at, columns) in
        [(Some(&first), &["id", "a"][..]), (Some(&second), &["id", "a", "b"]), (None, &["id", "b"])]
    {
        let at = at.iter().flat_map(|at| ["--at", at.as_str()]);
        let (status, out, err) = run_program(&schema.into_iter().chain(at).collect::<Vec<_>>());
        assert_eq!(status, Some(0), "{err}");
        let schema: SchemaView = serde_json::from_str(&out).expect("JSON");
        let names: Vec<&str> = schema.tables[0].columns.iter().map(|column| column.name.as_str()).collect();
        assert_eq!(names, columns, "{out}");
    }

    let listed = pair.deployment.client.get(format!("{admin}/v1/channels/orders/tables")).send().await;
    let listed: ChannelTables = listed.expect("the node answers").json().await.expect("JSON");
    let has_it =
        |at: &&InstanceTables| at.tables.iter().any(|one| one.table == "shop.t" && one.changed_ms.is_some());
    assert_eq!(listed.instances.iter().filter(has_it).count(), 2, "{listed:?}");
}

/// The newest change of sh.
async fn newest(pair: &Pair) -> String {
    let report = pair.deployment.status(SH).await.expect("the node answers");
    let source = report.sources.into_iter().find(|source| source.instance == "sh.main");
    source.and_then(|source| source.scn).expect("something was changed")
}

async fn statements_that_take_rows_away_stop_the_channel_until_it_is_resumed_or_they_are_skipped(
    flavour: Flavour,
) {
    let tables = "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE gone (id INT PRIMARY KEY); \
                  CREATE TABLE old (id INT PRIMARY KEY); CREATE TABLE single (id INT PRIMARY KEY); \
                  CREATE TABLE parts (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN \
                  (10), PARTITION p1 VALUES LESS THAN MAXVALUE)";
    let pair = Pair::of([flavour; 2], tables, ONE_WAY).await;
    let (sh, bj) = (&pair.sh, &pair.bj);
    sh.execute("INSERT INTO shop.t VALUES (1), (2); INSERT INTO shop.parts VALUES (1), (20); INSERT INTO shop.single VALUES (3)").await;
    wait_equal(&[sh, bj], &["shop.t", "shop.parts", "shop.single"]).await;

    // What is behind the statement waits; what is before it is applied.
    sh.execute("INSERT INTO shop.t VALUES (3); TRUNCATE TABLE shop.t; INSERT INTO shop.t VALUES (4)").await;
    pair.stop(StopCode::DdlNotReplicated, &["TRUNCATE", "shop.t"]).await;
    wait_rows(bj, "SELECT * FROM shop.t ORDER BY id", &["1", "2", "3"]).await;
    // Nobody resumes it: that there is nothing left to take away is seen.
    bj.execute("TRUNCATE TABLE shop.t").await;
    wait_rows(bj, "SELECT * FROM shop.t", &["4"]).await;

    sh.execute("DROP TABLE shop.gone; INSERT INTO shop.t VALUES (5)").await;
    pair.stop(StopCode::DdlNotReplicated, &["DROP TABLE", "`gone`"]).await;
    pair.channel("skip");
    wait_rows(bj, "SELECT COUNT(*) FROM shop.t WHERE id = 5", &["1"]).await;
    wait_rows(bj, "SELECT COUNT(*) FROM shop.gone", &["0"]).await;

    sh.execute("RENAME TABLE shop.old TO shop.new; INSERT INTO shop.new VALUES (6)").await;
    pair.stop(StopCode::DdlNotReplicated, &["RENAME", "shop.old"]).await;
    bj.execute("RENAME TABLE shop.old TO shop.new").await;
    pair.channel("resume");
    wait_rows(bj, "SELECT * FROM shop.new", &["6"]).await;

    let exchange = "ALTER TABLE shop.parts EXCHANGE PARTITION p0 WITH TABLE shop.single";
    sh.execute(&format!("{exchange}; INSERT INTO shop.parts VALUES (7)")).await;
    pair.stop(StopCode::DdlNotReplicated, &["EXCHANGE PARTITION", "shop.parts"]).await;
    bj.execute(exchange).await;
    pair.channel("resume");
    wait_equal(&[sh, bj], &["shop.parts", "shop.single", "shop.t", "shop.new"]).await;
    pair.state(ChannelState::Running).await;
    let skips = bj.text("SELECT verdict FROM weft.conflict ORDER BY id").await;
    assert_eq!(skips, ["skipped"; 3]);
}
