//! Tests which kinds of DDL run by themselves and which are held, one way and two ways, while applications
//! write.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;

use super::support::{
    Application, ONE_WAY, TABLES, TWO_WAYS, assert_goes_on, holding, logged, pass, take, wait_alike,
    wait_held, wait_settled, weft,
};
use crate::pair::{BJ, Pair, wait_metric, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    what_is_safe_runs_at_the_other_site_once_and_does_not_come_back
    the_rest_is_held_two_ways_while_other_tables_go_on
    one_way_more_runs_by_itself
}

async fn what_is_safe_runs_at_the_other_site_once_and_does_not_come_back(flavour: Flavour) {
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    let applications = [sh, bj].map(|server| Application::start(server, &["t", "free"]));
    let safe = [
        "CREATE TABLE made (id INT PRIMARY KEY, t INT, name VARCHAR(9))",
        "CREATE TABLE liked LIKE made",
        "ALTER TABLE t ADD COLUMN a INT NOT NULL DEFAULT 7, ADD b TEXT",
        "CREATE INDEX by_a ON t (a)",
        "ALTER TABLE made ADD UNIQUE KEY (name), ALGORITHM = COPY, LOCK = EXCLUSIVE",
        "ALTER TABLE made ADD CONSTRAINT of_t FOREIGN KEY (t) REFERENCES t (id)",
        "ALTER TABLE t ALTER a SET DEFAULT 8, COMMENT 'altered'",
        "DROP INDEX by_a ON t",
        "ALTER TABLE t DROP COLUMN b",
    ];
    for statement in safe {
        sh.execute(&format!("USE shop; {statement}")).await;
    }
    sh.execute(
        "USE shop; CREATE TABLE selected (PRIMARY KEY (id)) SELECT id, v FROM t WHERE id < 0; \
         CREATE TABLE empty_one (PRIMARY KEY (id)) SELECT id FROM t WHERE 0; CREATE VIEW only_here AS SELECT 1 AS one; \
         CREATE TRIGGER only_here BEFORE DELETE ON t FOR EACH ROW SET @gone = 1; CREATE USER only_here; \
         OPTIMIZE TABLE made; DROP TABLE IF EXISTS never_there",
    )
    .await;
    wait_settled(bj, "never_there", "needless").await;
    // A statement that is slow is overtaken by those of other tables.
    wait_settled(bj, "liked LIKE", "ran").await;
    bj.execute("ALTER TABLE shop.liked ADD COLUMN from_bj INT").await;
    wait_settled(bj, "from_bj", "echo").await;
    for application in applications {
        application.finish(&[sh, bj]).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
    for words in [
        "TABLE made (",
        "liked LIKE",
        "ADD COLUMN a",
        "CREATE INDEX",
        "of_t",
        "selected",
        "empty_one",
        "from_bj",
    ] {
        assert_eq!([logged(sh, words).await, logged(bj, words).await], [1, 1], "{words}");
    }
    for words in ["only_here", "OPTIMIZE", "never_there"] {
        assert_eq!(logged(bj, words).await, 0, "{words}");
    }
    assert_eq!(bj.text("SELECT COUNT(*) FROM weft.conflict WHERE verdict = 'skipped'").await, ["0"]);
}

async fn the_rest_is_held_two_ways_while_other_tables_go_on(flavour: Flavour) {
    let more = ["emptied", "dropped", "kept", "renamed", "keyed"]
        .map(|name| format!("CREATE TABLE {name} (PRIMARY KEY (id)) SELECT * FROM t"));
    let parts = "CREATE TABLE parts (id INT PRIMARY KEY) PARTITION BY RANGE (id) (PARTITION a VALUES LESS THAN (5), \
                 PARTITION b VALUES LESS THAN MAXVALUE); INSERT INTO parts VALUES (1), (9)";
    let Pair { sh, bj, deployment } =
        &Pair::of([flavour; 2], &format!("{TABLES}; {}; {parts}", more.join("; ")), &holding(TWO_WAYS)).await;
    let applications = [sh, bj].map(|server| Application::start(server, &["t", "free"]));
    sh.execute(
        "USE shop; ALTER TABLE t MODIFY v BIGINT; TRUNCATE emptied; INSERT INTO emptied VALUES (5, 5); DROP TABLE dropped; \
         DROP TABLE kept; RENAME TABLE renamed TO new_name; INSERT INTO new_name VALUES (5, 5); \
         ALTER TABLE keyed MODIFY id BIGINT; ALTER TABLE parts DROP PARTITION a",
    )
    .await;
    let truncate = wait_held(deployment, "bj.main", "TRUNCATE").await;
    assert_eq!(
        (truncate.rows, truncate.destroys, &truncate.tables[..]),
        (Some(2), true, &["shop.emptied".to_owned()][..])
    );
    wait_metric(deployment, BJ, "weft_channel_held_tables", |tables| tables == 6.0).await;
    assert_goes_on(sh, bj).await;
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.emptied").await, ["2"]);
    let number = truncate.number.expect("it waits");
    let ways = [
        format!("weft held pass {number}: runs the statement at bj.main"),
        format!("weft held skip {number}: continues"),
    ];
    assert_says(
        &weft(deployment, "held list", 0).await,
        &["TRUNCATE emptied", "would delete 2 rows at bj.main", &ways[0], &ways[1]],
    );
    assert_says(&weft(deployment, "status", 0).await, &["running", "see weft held list"]);
    assert_says(&weft(deployment, "repair orders --table t", 3).await, &["are held at bj.main"]);

    for words in ["MODIFY v", "TRUNCATE", "dropped", "keyed", "DROP PARTITION"] {
        pass(deployment, words).await;
    }
    take(deployment, "skip", &wait_held(deployment, "bj.main", "kept").await).await;
    wait_settled(bj, "kept", "skipped").await;
    assert_eq!(bj.text("SELECT COUNT(*) FROM shop.kept").await, ["2"]);
    bj.execute("DROP TABLE shop.kept").await;
    for application in applications {
        application.finish(&[sh, bj]).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
    assert_says(&weft(deployment, &format!("held pass {number}"), 1).await, &["no held change"]);
    assert_says(&weft(deployment, "audit", 0).await, &[&format!("pass held {number}"), "TRUNCATE emptied"]);
    for words in ["MODIFY v", "TRUNCATE", "RENAME", "DROP PARTITION"] {
        assert_eq!([logged(sh, words).await, logged(bj, words).await], [1, 1], "{words}");
    }
    wait_settled(sh, "dropped", "echo").await;
    assert_eq!([logged(sh, "`dropped`,").await, logged(bj, "`dropped`,").await], [0, 1]);

    sh.execute("DROP DATABASE shop").await;
    assert_eq!(pass(deployment, "DROP DATABASE").await.tables, ["shop.*"]);
    sh.execute("CREATE DATABASE shop COLLATE utf8mb4_bin; CREATE TABLE shop.t (id CHAR(1) PRIMARY KEY); INSERT INTO shop.t VALUES ('a'), ('A')").await;
    wait_settled(bj, "id CHAR(1)", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
    wait_rows(bj, "SELECT COUNT(*) FROM weft.mark WHERE channel <> 'orders' OR body = ''", &["0"]).await;
}

async fn one_way_more_runs_by_itself(flavour: Flavour) {
    let create = format!(
        "{TABLES}; CREATE TABLE a LIKE t; CREATE TABLE b LIKE t; INSERT INTO a VALUES (1, 1); CREATE DATABASE other; CREATE TABLE other.t LIKE t"
    );
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], &create, ONE_WAY).await;
    let application = Application::start(sh, &["t", "free"]);
    sh.execute(
        "USE shop; ALTER TABLE t MODIFY v BIGINT; TRUNCATE a; INSERT INTO a VALUES (2, 2); DROP TABLE b, other.t; \
         ALTER TABLE a ADD u SERIAL",
    )
    .await;
    wait_settled(bj, "ADD u", "ran").await;
    application.finish(&[bj]).await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text("SHOW TABLES IN other").await, ["t"], "it is not the channel's");
}
