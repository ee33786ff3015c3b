//! Tests that the target of a one-way channel performs the cascades that its source does not log.

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, has_mysql};
use cluster_tests::wait::wait_until;
use serde_json::{Value, json};
use weft_core::common::stop::StopCode;

use super::SILENT;
use crate::copy::{edit, ended, weft};
use crate::ddl::support::{self, wait_alike, wait_hold};
use crate::feeds::site::read;
use crate::mesh::SITES;
use crate::pair::{BJ, ONE_WAY, Pair, SH, insert_many, wait_rows};
use crate::relay;

on_both_flavours! {
    replayed_cascades_fire_no_trigger_and_change_no_timestamp
    without_the_replay_privilege_cascades_are_written_by_sql
    a_copy_ends_equal_while_parents_are_deleted_and_rekeyed
}

/// Three levels, a composite key, a text key, a generated column, a table without a key and a tree.
const TABLES: &str = "CREATE DATABASE own; CREATE TABLE own.fired (v INT); CREATE DATABASE shop; USE shop; \
    CREATE TABLE parent (id INT PRIMARY KEY, code VARCHAR(9) CHARACTER SET latin1, UNIQUE (code)); \
    CREATE TABLE child (p INT, n INT, seen TIMESTAMP NOT NULL DEFAULT '2001-01-01 00:00:00' ON UPDATE CURRENT_TIMESTAMP, \
      PRIMARY KEY (p, n), FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE); \
    CREATE TABLE grandchild (id INT PRIMARY KEY, p INT, n INT, \
      FOREIGN KEY (p, n) REFERENCES child (p, n) ON DELETE CASCADE ON UPDATE CASCADE); \
    CREATE TABLE loose (id INT PRIMARY KEY, code VARCHAR(20) CHARACTER SET latin1, \
      FOREIGN KEY (code) REFERENCES parent (code) ON DELETE SET NULL ON UPDATE CASCADE); \
    CREATE TABLE doubled (id INT PRIMARY KEY, p INT, twice INT AS (p * 2) VIRTUAL, KEY (twice), \
      FOREIGN KEY (p) REFERENCES parent (id) ON DELETE SET NULL ON UPDATE CASCADE); \
    CREATE TABLE tags (p INT, tag INT, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE); \
    CREATE TABLE tree (id INT PRIMARY KEY, up INT, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE)";
const TRIGGERS: &str = "CREATE TRIGGER shop.updated AFTER UPDATE ON shop.child FOR EACH ROW INSERT INTO own.fired VALUES (1); \
    CREATE TRIGGER shop.deleted AFTER DELETE ON shop.child FOR EACH ROW INSERT INTO own.fired VALUES (2)";
const CHANGES: &str = "USE shop; INSERT INTO parent VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'), (5, 'g'), (6, 'f'); \
    INSERT INTO child (p, n) SELECT a.id, b.id FROM parent a, parent b WHERE b.id < 3; \
    INSERT INTO grandchild SELECT 10 * p + n, p, n FROM child; INSERT INTO tags SELECT p, 0 FROM child; \
    INSERT INTO loose SELECT id, code FROM parent; INSERT INTO doubled (id, p) SELECT id, id FROM parent; \
    INSERT INTO tree VALUES (1, NULL), (2, 1), (3, 2), (4, 3), (5, NULL), (6, 5); \
    DELETE FROM parent WHERE id = 1; UPDATE parent SET id = 20, code = _latin1 X'E9' WHERE id = 2; \
    UPDATE parent SET code = 'C' WHERE id = 3; REPLACE INTO parent VALUES (4, 'd'); INSERT INTO child (p, n) VALUES (4, 9); \
    SET foreign_key_checks = 0; DELETE FROM parent WHERE id = 5; SET foreign_key_checks = 1; DELETE FROM tree WHERE id = 1";

/// Waits until the target has the source's rows in all of [`TABLES`], and in the index on the generated column.
async fn wait_same(source: &Server, target: &Server) {
    let tables = ["parent", "child", "grandchild", "loose", "doubled", "tags", "tree"];
    let indexed = "SELECT twice FROM shop.doubled FORCE INDEX (twice) WHERE twice > 0".to_owned();
    for sql in tables.map(|table| format!("SELECT * FROM shop.{table}")).into_iter().chain([indexed]) {
        wait_until(PATIENCE, &sql, async || {
            let (mut wanted, mut found) = tokio::join!(source.text(&sql), target.text(&sql));
            wanted.sort();
            found.sort();
            let difference = wanted.iter().zip(&found).find(|(wanted, found)| wanted != found);
            if wanted == found {
                Ok(())
            } else {
                Err(format!("{} and {} rows: {difference:?}", wanted.len(), found.len()))
            }
        })
        .await;
    }
}

/// Makes the changes at sh, and returns how often triggers have fired at bj.
async fn cascade_between(flavours: [Flavour; 2], may_replay: bool) -> usize {
    let mut pair = Pair::with_of(flavours, &[SILENT], "", &format!("{ONE_WAY}shards = 8\n")).await;
    for server in [&pair.sh, &pair.bj] {
        let reading = if server.flavour().is_mariadb() {
            "BINLOG MONITOR, SLAVE MONITOR"
        } else {
            "REPLICATION CLIENT"
        };
        let account = format!(
            "CREATE USER weft@'%' IDENTIFIED BY 'p'; GRANT REPLICATION SLAVE, {reading} ON *.* TO weft@'%'; \
             GRANT ALL ON weft.* TO weft@'%'; GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO weft@'%'"
        );
        server.execute(&format!("{TABLES}; {account}")).await;
    }
    pair.bj.execute(TRIGGERS).await;
    if !may_replay {
        edit(&pair.deployment, "//root@", "//weft:p@");
        pair.deployment.accept(&["grant-replay"]);
    }
    pair.deployment.start_all().await;
    pair.sh.execute(CHANGES).await;
    wait_same(&pair.sh, &pair.bj).await;
    let left = "SELECT GROUP_CONCAT(id ORDER BY id) FROM shop.grandchild";
    assert_eq!(pair.bj.text(left).await, ["21,22,31,32,51,52,61,62"]);
    weft(&pair.deployment, "verify", 0).await;
    pair.bj.text("SELECT v FROM own.fired").await.len()
}

async fn replayed_cascades_fire_no_trigger_and_change_no_timestamp(flavour: Flavour) {
    assert_eq!(cascade_between([flavour; 2], true).await, 0);
}

async fn without_the_replay_privilege_cascades_are_written_by_sql(flavour: Flavour) {
    assert_eq!(
        cascade_between([flavour; 2], false).await,
        6,
        "four children are deleted, and two follow a key"
    );
}

#[tokio::test]
async fn between_the_flavours_cascades_are_replayed_too() {
    if has_mysql("between_the_flavours_cascades_are_replayed_too") {
        assert_eq!(cascade_between([Flavour::MariaDb, Flavour::MySql], true).await, 0);
        assert_eq!(cascade_between([Flavour::MySql, Flavour::MariaDb], true).await, 0);
    }
}

#[tokio::test]
async fn a_relay_and_its_feed_have_every_cascaded_row_and_the_sources_feed_has_the_flag() {
    let servers = relay::servers([Flavour::MariaDb; 3], TABLES).await;
    let feed = |site: &str| format!("[feeds.{site}]\nfrom = '{site}.main'\ntables = ['shop.*']\n");
    let onward = "[channels.onward]\nfrom = 'bj.main'\nto = 'gz.main'\ntables = ['shop.*']\n";
    let sections = format!("{ONE_WAY}shards = 8\n{onward}{}{}", feed("sh"), feed("bj"));
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &sections);
    let [sh, bj, gz] = &servers;
    bj.execute(TRIGGERS).await;
    deployment.start_all().await;
    sh.execute(CHANGES).await;
    wait_same(sh, bj).await;
    wait_same(sh, gz).await;
    assert_eq!(bj.text("SELECT COUNT(*) FROM own.fired").await, ["0"]);

    let flagged = |lines: &[Value]| {
        let flagged = lines.iter().filter(|line| line["unlogged_cascade"] == true);
        Value::from_iter(flagged.map(|line| json!([line["op"], line["source"]["table"], line["key"]["id"]])))
    };
    let at_source = read(&deployment, SH, "sh/changes?after=oldest&wait=1s").await;
    let removals = json!([
        ["d", "parent", 1],
        ["d", "parent", 2],
        ["c", "parent", 20],
        ["u", "parent", 3],
        ["d", "parent", 4],
        ["d", "tree", 1]
    ]);
    assert_eq!(flagged(&at_source), removals);
    let at_target = read(&deployment, BJ, "bj/changes?after=oldest&wait=1s").await;
    assert_eq!(flagged(&at_target), json!([]));
    // The root has no line if it was inserted and deleted in one batch.
    let is_below_root = |line: &&Value| line["source"]["table"] == "tree" && !line["before"]["up"].is_null();
    let deleted = at_target.iter().filter(|line| line["op"] == "d").filter(is_below_root);
    let deleted = Value::from_iter(deleted.map(|line| json!([line["before"], line["source"]["origin"]])));
    let row = |id: u32| json!([{ "id": id, "up": id - 1 }, "sh.main"]);
    assert_eq!(deleted, Value::from_iter((2..=4).map(row)));
}

async fn a_copy_ends_equal_while_parents_are_deleted_and_rekeyed(flavour: Flavour) {
    const PARENTS: u64 = 2_000;
    let channel = format!("{ONE_WAY}start = 'copy'\nbatch_rows_max = 200\n");
    let Pair { sh, bj, mut deployment } = Pair::with_of([flavour; 2], &[SILENT], "", &channel).await;
    let parents = insert_many(flavour, "parent", "seq, seq", PARENTS);
    let rows = "INSERT INTO child (p, n) SELECT a.id, b.id FROM parent a, parent b WHERE b.id < 3; \
                INSERT INTO grandchild SELECT 10 * p + n, p, n FROM child; INSERT INTO loose SELECT id, code FROM parent";
    sh.execute(&format!("{TABLES}; {parents}; {rows}")).await;
    let application = async {
        for turn in 0_u64.. {
            let (gone, moved) = (turn * 7_919 % PARENTS, turn * 104_729 % PARENTS);
            let changes = format!(
                "DELETE FROM parent WHERE id = {gone}; UPDATE parent SET id = -id WHERE id = {moved}"
            );
            sh.execute(&format!("USE shop; {changes}; DO SLEEP(0.1)")).await;
        }
    };
    let copy = async {
        deployment.start_all().await;
        ended(&deployment).await;
    };
    tokio::select! {
        () = application => unreachable!("it never ends"),
        () = copy => {}
    }
    wait_same(&sh, &bj).await;
    weft(&deployment, "verify", 0).await;
}

#[tokio::test]
async fn keys_come_and_go_with_statements_a_renamed_parent_cascades_and_a_repair_does_not() {
    let crm = "[channels.crm]\nfrom = 'sh.main'\nto = 'bj.main'\ntables = ['crm.*']\n[[channels.crm.transform]]\n\
               table = 'crm.owner'\nrename_table = 'crm.person'\nrename_columns = { id = 'number' }\n";
    let tables = "CREATE TABLE parent (id INT PRIMARY KEY, v INT); CREATE TABLE child (id INT PRIMARY KEY, p INT); \
                  INSERT INTO parent VALUES (1, 0), (2, 0), (3, 0), (4, 0); INSERT INTO child SELECT id, id FROM parent; \
                  CREATE DATABASE crm; CREATE TABLE crm.pet (id INT PRIMARY KEY, o INT); INSERT INTO crm.pet VALUES (1, 1), (2, 2)";
    let mut pair = Pair::servers(tables, "", &format!("{}{crm}", support::ONE_WAY)).await;
    pair.sh
        .execute("CREATE TABLE crm.owner (id INT PRIMARY KEY); INSERT INTO crm.owner VALUES (1), (2)")
        .await;
    pair.bj
        .execute("CREATE TABLE crm.person (number INT PRIMARY KEY); INSERT INTO crm.person VALUES (1), (2)")
        .await;
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    sh.execute(
        "USE shop; ALTER TABLE child ADD CONSTRAINT up FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE; \
         DELETE FROM parent WHERE id = 1; ALTER TABLE child DROP FOREIGN KEY up; DELETE FROM parent WHERE id = 2; \
         CREATE TABLE late (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE SET NULL); \
         INSERT INTO late VALUES (3, 3), (4, 4); DELETE FROM parent WHERE id = 3",
    )
    .await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text("SELECT id FROM shop.child ORDER BY id").await, ["2", "3", "4"]);

    bj.execute("SET sql_log_bin = 0; UPDATE shop.parent SET v = 9").await;
    weft(deployment, "repair orders --table shop.parent --apply", 0).await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text("SELECT id, p FROM shop.late ORDER BY id").await, ["3|NULL", "4|4"]);

    // This channel does not replicate statements.
    sh.execute(
        "USE crm; ALTER TABLE pet ADD FOREIGN KEY (o) REFERENCES owner (id) ON DELETE CASCADE ON UPDATE CASCADE; \
         DELETE FROM owner WHERE id = 1; UPDATE owner SET id = 20 WHERE id = 2",
    )
    .await;
    let held = wait_hold(deployment, "bj.main", StopCode::TableDiffers, "crm.pet").await;
    assert_eq!(bj.text("SELECT number FROM crm.person ORDER BY number").await, ["1", "2"]);
    let (_, advice) = held.why.split_once("ALTER TABLE").expect("the reason has a statement");
    bj.execute(&format!("ALTER TABLE{}", advice.split(';').next().unwrap_or_default())).await;
    wait_rows(bj, "SELECT id, o FROM crm.pet", &["2|20"]).await;
}
