//! Tests the replication of views, triggers, stored routines and events, and of tables that are created after
//! a channel has started.

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, has_mysql};
use cluster_tests::wait::wait_until;

use super::sites::sites_of;
use super::support::{
    ONE_WAY, TABLES, TWO_WAYS, assert_goes_on, both, held, logged, take, wait_held, wait_settled,
};
use crate::copy::{ended, weft};
use crate::pair::{BJ, Pair, wait_rows};
use crate::relay::chain;
use crate::repair::assert_says;

on_both_flavours! {
    two_ways_objects_are_copied_changed_and_dropped_once
}

const WITH_OBJECTS: &str = "stored_objects = true\n";
const DAILY: &str = "ON SCHEDULE EVERY 1 DAY STARTS NOW() + INTERVAL 1 DAY";

/// Every object of `shop` with its definer, settings and text.
async fn objects(server: &Server) -> Vec<String> {
    let settings = "DEFINER, CHARACTER_SET_CLIENT, COLLATION_CONNECTION";
    let mut all = Vec::new();
    for (table, prefix, parts) in [
        ("VIEWS", "TABLE", "VIEW_DEFINITION"),
        ("ROUTINES", "ROUTINE", "SQL_MODE, ROUTINE_COMMENT, ROUTINE_DEFINITION"),
        ("TRIGGERS", "TRIGGER", "SQL_MODE, ACTION_ORDER, ACTION_STATEMENT"),
        ("EVENTS", "EVENT", "SQL_MODE, TIME_ZONE, STARTS, EVENT_COMMENT, EVENT_DEFINITION"),
    ] {
        let select = format!(
            "SELECT {prefix}_NAME, {settings}, {parts} FROM information_schema.{table} WHERE {prefix}_SCHEMA = 'shop'"
        );
        // MySQL keeps the semicolon that ends a statement only if another statement follows.
        all.extend(server.text(&select).await.iter().map(|row| row.trim_end_matches(';').to_owned()));
    }
    all.sort();
    all
}

/// Waits until nothing is held, and all servers have the same objects, which are so many.
async fn wait_objects(deployment: &Deployment, servers: &[&Server], count: usize) {
    wait_until(PATIENCE, "equal stored objects", async || {
        let mut all = Vec::new();
        for server in servers {
            all.push(objects(server).await);
        }
        let held = held(deployment).await?;
        let is_alike = held.is_empty() && all.iter().all(|one| one.len() == count && *one == all[0]);
        is_alike.then_some(()).ok_or(format!("{all:#?}, held: {held:?}"))
    })
    .await;
}

async fn wait_enabled(server: &Server, events: &[&str]) {
    wait_rows(
        server,
        "SELECT EVENT_NAME FROM information_schema.EVENTS WHERE STATUS = 'ENABLED' ORDER BY 1",
        events,
    )
    .await;
}

async fn two_ways_objects_are_copied_changed_and_dropped_once(flavour: Flavour) {
    let mut pair = Pair::bare([flavour; 2], &format!("{TWO_WAYS}{WITH_OBJECTS}start = 'copy'\n")).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute("CREATE USER app; GRANT ALL ON shop.* TO app").await;
    }
    // The view `a` needs one that sorts after it.
    let copied = format!(
        "CREATE DATABASE shop; USE shop; {TABLES}; CREATE TABLE audit LIKE t; \
         CREATE FUNCTION twice(v INT) RETURNS INT DETERMINISTIC RETURN v * 2; \
         CREATE DEFINER = app VIEW z AS SELECT id, twice(v) AS v FROM t; CREATE VIEW a AS SELECT * FROM z; \
         CREATE TRIGGER audited AFTER INSERT ON t FOR EACH ROW INSERT INTO audit VALUES (NEW.id, @@server_id); \
         SET time_zone = '+08:00'; CREATE EVENT copied {DAILY} DO DELETE FROM audit; \
         SET NAMES latin1; SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES'; \
         CREATE PROCEDURE \"p`; DROP TABLE t; --\"() BEGIN SELECT '\\'; SELECT 2; END"
    );
    pair.sh.execute(&copied).await;
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    ended(deployment).await;
    wait_objects(deployment, &[sh, bj], 6).await;
    assert_eq!(bj.text("SELECT v FROM shop.a ORDER BY v").await, ["2", "4"]);

    bj.execute(&format!(
        "USE shop; CREATE OR REPLACE VIEW a AS SELECT id AS changed_at_bj FROM z; \
         CREATE TRIGGER earlier AFTER INSERT ON t FOR EACH ROW PRECEDES audited SET @seen = 'é'; \
         CREATE EVENT made {DAILY} DO DELETE FROM audit; ALTER EVENT copied ENABLE; DROP FUNCTION twice; \
         SET sql_mode = 'PIPES_AS_CONCAT'; CREATE FUNCTION twice(v INT) RETURNS INT DETERMINISTIC RETURN v || v; \
         ALTER FUNCTION twice COMMENT 'altered_once'; CREATE DATABASE other; CREATE VIEW other.v AS SELECT 1 AS only_bj; \
         INSERT INTO t VALUES (1, 1)"
    ))
    .await;
    wait_objects(deployment, &[sh, bj], 8).await;
    wait_enabled(sh, &[]).await;
    wait_enabled(bj, &["copied", "made"]).await;
    wait_settled(bj, "altered_once", "echo").await;
    assert_goes_on(bj, sh).await;
    for server in [sh, bj] {
        wait_rows(server, "SELECT id, v FROM shop.audit", &["1|12"]).await;
        assert_eq!([logged(server, "changed_at_bj").await, logged(server, "altered_once").await], [1, 1]);
    }
    assert_eq!(logged(sh, "only_bj").await, 0);

    both(&pair, "pause").await;
    for (server, body) in [(sh, "'from_sh'"), (bj, "'from_bj'")] {
        server
            .execute(&format!(
                "USE shop; CREATE VIEW same AS SELECT 1 AS one; CREATE PROCEDURE clash() SELECT {body}"
            ))
            .await;
    }
    both(&pair, "resume").await;
    wait_held(deployment, "sh.main", "from_bj").await;
    let from_sh = wait_held(deployment, "bj.main", "from_sh").await;
    // Passing both would only exchange the two definitions.
    weft(deployment, "held pass --all", 1).await;
    wait_held(deployment, "sh.main", "from_bj").await;
    take(deployment, "pass", &from_sh).await;
    wait_objects(deployment, &[sh, bj], 10).await;
    assert!(objects(sh).await.iter().any(|object| object.contains("from_sh")));
    weft(deployment, "verify", 0).await;

    bj.execute("SET sql_log_bin = 0; DROP VIEW shop.same; ALTER FUNCTION shop.twice COMMENT 'drifted'").await;
    let found = weft(deployment, "verify", 1).await;
    assert_says(&found, &["view shop.same is missing at bj.main", "function shop.twice differs in comment"]);
    sh.execute(
        "USE shop; DROP VIEW a, z, same; DROP TRIGGER audited; DROP TRIGGER earlier; DROP EVENT copied; DROP EVENT made; \
         DROP FUNCTION twice; DROP PROCEDURE clash; DROP PROCEDURE `p``; DROP TABLE t; --`",
    )
    .await;
    wait_objects(deployment, &[sh, bj], 0).await;
    weft(deployment, "verify", 0).await;

    // Without the privilege, a server lists no events and reports no error.
    for server in [sh, bj] {
        server.execute("SET sql_log_bin = 0; REVOKE EVENT ON *.* FROM CURRENT_USER()").await;
    }
    assert_says(&weft(deployment, "verify", 3).await, &["sh.main", "bj.main", "GRANT EVENT ON `shop`.*"]);
}

#[tokio::test]
async fn in_a_chain_statements_on_objects_reach_the_far_end_and_never_come_back() {
    let channels = chain().replace("tables =", &format!("{WITH_OBJECTS}tables ="));
    let (servers, deployment) = sites_of(Flavour::MariaDb, &channels).await;
    let [sh, bj, gz] = &servers;
    sh.execute(&format!("USE shop; CREATE VIEW v AS SELECT 1 AS first_one; CREATE EVENT e {DAILY} DO DO 1"))
        .await;
    wait_objects(&deployment, &[sh, bj, gz], 2).await;
    gz.execute("USE shop; ALTER EVENT e ENABLE; ALTER VIEW v AS SELECT 2 AS second_one").await;
    wait_settled(sh, "second_one", "ran").await;
    wait_settled(bj, "second_one", "echo").await;
    wait_objects(&deployment, &[sh, bj, gz], 2).await;
    for (server, enabled) in [(sh, &[][..]), (bj, &[][..]), (gz, &["e"][..])] {
        wait_enabled(server, enabled).await;
        assert_eq!([logged(server, "first_one").await, logged(server, "second_one").await], [1, 1]);
    }
}

/// Nobody reads the target's binlog, so only the definitions tell what has run.
#[tokio::test]
async fn one_way_each_statement_on_an_object_runs_once_though_the_node_is_killed() {
    let mut pair = Pair::start(TABLES, &format!("{ONE_WAY}{WITH_OBJECTS}")).await;
    let rounds = 3;
    for round in 0..rounds {
        let create = |at| format!("CREATE PROCEDURE shop.p{round}x{at}x() DO 1");
        pair.sh.execute(&(0..10).map(create).collect::<Vec<_>>().join("; ")).await;
        wait_settled(&pair.bj, &format!("p{round}x0x"), "ran").await;
        pair.deployment.kill9(BJ);
        pair.deployment.start(BJ);
    }
    wait_objects(&pair.deployment, &[&pair.sh, &pair.bj], rounds * 10).await;
    assert_eq!(logged(&pair.bj, "x`()").await, rounds * 10);

    // A column that only the target has makes rows go by SQL. Only the table with a trigger is marked.
    let Pair { sh, bj, .. } = &pair;
    sh.execute("CREATE TRIGGER shop.noted AFTER INSERT ON shop.t FOR EACH ROW SET @seen = NEW.id").await;
    wait_settled(bj, "noted", "ran").await;
    bj.execute("ALTER TABLE shop.t ADD w INT; ALTER TABLE shop.free ADD w INT").await;
    sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(bj, "SELECT v FROM shop.t WHERE id = 1", &["1"]).await;
    assert_goes_on(sh, bj).await;
    assert_eq!(bj.text("SELECT table_name FROM weft.unverified WHERE cause = 'trigger_fired'").await, ["t"]);
}

#[tokio::test]
async fn a_trigger_is_held_between_mariadb_and_mysql_and_the_other_objects_arrive() {
    if !has_mysql("a_trigger_is_held_between_mariadb_and_mysql_and_the_other_objects_arrive") {
        return;
    }
    let pair =
        Pair::of([Flavour::MariaDb, Flavour::MySql], TABLES, &format!("{ONE_WAY}{WITH_OBJECTS}")).await;
    let Pair { sh, bj, deployment } = &pair;
    // A view can be read only where its definer exists, and MySQL has no root@127.0.0.1.
    sh.execute(
        "USE shop; CREATE TRIGGER twice BEFORE INSERT ON t FOR EACH ROW SET NEW.v = NEW.v * 2; INSERT INTO t VALUES (1, 1); \
         CREATE DEFINER = root@localhost VIEW v AS SELECT id FROM t; CREATE PROCEDURE last_one() DO 1",
    )
    .await;
    let trigger = wait_held(deployment, "bj.main", "TRIGGER twice").await;
    assert_goes_on(sh, bj).await;
    take(deployment, "skip", &trigger).await;
    wait_settled(bj, "last_one", "ran").await;
    wait_rows(bj, "SELECT t.v FROM shop.t JOIN shop.v USING (id) WHERE id = 1", &["2"]).await;
    assert_eq!(objects(bj).await.len(), 2);
}

#[tokio::test]
async fn a_new_table_is_copied_unaided_and_a_dropped_one_does_not_come_back() {
    let channel = TWO_WAYS.replace("'replicate'", "'ignore'") + "start = 'copy'\n";
    let pair = Pair::start(TABLES, &channel).await;
    let Pair { sh, bj, deployment } = &pair;
    ended(deployment).await;
    sh.execute(
        "USE shop; CREATE TABLE fresh LIKE t; INSERT INTO fresh VALUES (1, 1); SET sql_log_bin = 0; \
         CREATE TABLE unlogged LIKE t; INSERT INTO unlogged VALUES (1, 1); SET sql_log_bin = 1; \
         INSERT INTO unlogged VALUES (2, 2)",
    )
    .await;
    bj.execute("CREATE TABLE shop.bare LIKE shop.t").await;
    for server in [sh, bj] {
        wait_rows(
            server,
            "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop'",
            &["5"],
        )
        .await;
        wait_rows(
            server,
            "SELECT id FROM shop.fresh UNION ALL SELECT id FROM shop.unlogged ORDER BY 1",
            &["1", "1", "2"],
        )
        .await;
    }
    ended(deployment).await;

    bj.execute("DROP TABLE shop.fresh").await;
    sh.execute("INSERT INTO shop.fresh VALUES (2, 2)").await;
    wait_held(deployment, "bj.main", "shop.fresh was dropped").await;
    assert_goes_on(sh, bj).await;
    assert_eq!(bj.text("SHOW TABLES IN shop LIKE 'fresh'").await, [] as [String; 0]);
}
