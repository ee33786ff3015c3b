//! Tests difficult cases of DDL replication: statements that cross rows in flight or other statements, or
//! that the target rejects.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use mysql_async::prelude::Queryable;
use weft_core::common::stop::StopCode;

use super::support::{
    Application, ONE_WAY, TABLES, TWO_WAYS, assert_goes_on, both, holding, logged, pass, take, wait_alike,
    wait_held, wait_hold, wait_settled,
};
use crate::pair::{Pair, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    rows_of_the_old_shape_that_were_written_while_the_link_was_cut_end_alike
    a_script_of_twenty_statements_is_run_at_one_site_or_at_both
    a_statement_is_run_as_its_session_had_it
}

async fn rows_of_the_old_shape_that_were_written_while_the_link_was_cut_end_alike(flavour: Flavour) {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v INT, gone INT); CREATE TABLE u (id INT PRIMARY KEY, old INT, e \
                  ENUM('a', 'b')); INSERT INTO t VALUES (1, 1, 1), (2, 2, 2); INSERT INTO u VALUES (1, 1, 'a'); CREATE \
                  TABLE dropped LIKE t";
    let pair = Pair::of([flavour; 2], create, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    sh.execute(
        "USE shop; SET time_zone = '+05:00', timestamp = UNIX_TIMESTAMP() - 3.25; \
         ALTER TABLE t ADD at DATETIME(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), ADD seen TIMESTAMP NOT NULL DEFAULT NOW(); \
         SET timestamp = DEFAULT; ALTER TABLE t ADD touched DATETIME ON UPDATE CURRENT_TIMESTAMP, DROP gone; \
         ALTER TABLE t ADD name VARCHAR(9) DEFAULT 'it''s' NOT NULL, ADD n DECIMAL(4, 1) NOT NULL; \
         ALTER TABLE t ALTER name DROP DEFAULT; UPDATE t SET name = 'one' WHERE id = 1; \
         ALTER TABLE u RENAME COLUMN old TO new, MODIFY e ENUM('first', 'a', 'b'); INSERT INTO u VALUES (2, 2, 'first'); \
         DROP TABLE dropped",
    )
    .await;
    bj.execute("USE shop; INSERT INTO t VALUES (3, 3, 3); UPDATE t SET v = 9; INSERT INTO u VALUES (3, 3, 'b'); INSERT INTO dropped VALUES (1, 1, 1)").await;
    both(&pair, "resume").await;
    assert_eq!(pass(deployment, "dropped").await.rows, Some(1));
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(
        bj.text("SELECT id, v, name, n FROM shop.t ORDER BY id").await,
        ["1|9|one|0.0", "2|9|it's|0.0", "3|9|it's|0.0"]
    );
    assert_eq!(bj.text("SELECT COUNT(DISTINCT at, seen) FROM shop.t").await, ["1"]);
    assert_eq!(bj.text("SELECT id, new, e FROM shop.u ORDER BY id").await, ["1|1|a", "2|2|first", "3|3|b"]);
}

/// With `?` for the script's own name.
const SCRIPT: &str = "USE shop; CREATE TABLE ?a (id INT PRIMARY KEY, v INT); CREATE TABLE ?b LIKE ?a; \
    INSERT INTO ?a VALUES (1, 1), (2, 2); ALTER TABLE ?a ADD x INT; ALTER TABLE ?a ADD INDEX (x); UPDATE ?a SET x = id; \
    ALTER TABLE ?a DROP x; ALTER TABLE ?a ADD x INT; UPDATE ?a SET x = 7; ALTER TABLE ?b ADD a INT; \
    ALTER TABLE ?b ADD FOREIGN KEY (a) REFERENCES ?a (id); INSERT INTO ?b VALUES (1, 1, 1); CREATE INDEX ?v ON ?b (v); \
    ALTER TABLE t ADD ? INT DEFAULT 1; ALTER TABLE t ALTER ? SET DEFAULT 2; CREATE UNIQUE INDEX ?u ON ?a (v); \
    DROP INDEX ?v ON ?b; ALTER TABLE t ADD INDEX (?); ALTER TABLE ?b ADD y TEXT, COMMENT '?'; DROP TABLE IF EXISTS ?c";

async fn a_script_of_twenty_statements_is_run_at_one_site_or_at_both(flavour: Flavour) {
    let pair = Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    let applications = [sh, bj].map(|server| Application::start(server, &["t", "free"]));
    sh.execute(&SCRIPT.replace('?', "once")).await;
    wait_settled(bj, "oncec", "needless").await;
    for last_of_its_table in ["y TEXT", "INDEX onceu", "INDEX (once)"] {
        wait_settled(sh, last_of_its_table, "echo").await;
    }
    both(&pair, "pause").await;
    for server in [sh, bj] {
        let held_elsewhere = "ALTER TABLE twicea MODIFY v BIGINT; CREATE TABLE scratch LIKE t; INSERT INTO scratch (id) \
                              VALUES (1); DROP TABLE scratch";
        server.execute(&format!("{}; {held_elsewhere}", SCRIPT.replace('?', "twice"))).await;
    }
    both(&pair, "resume").await;
    for server in [sh, bj] {
        for last_of_its_table in ["DROP TABLE `scratch`", "twicea MODIFY", "INDEX (twice)"] {
            wait_settled(server, last_of_its_table, "twin").await;
        }
        assert_eq!(
            server
                .text("SELECT COUNT(*) FROM weft.ddl WHERE statement LIKE '%twice%' AND outcome = 'ran'")
                .await,
            ["0"]
        );
    }
    // The same words again are another statement.
    sh.execute(
        "USE shop; ALTER TABLE twicea DROP x; ALTER TABLE twicea ADD x INT; ALTER TABLE twicea ADD last INT",
    )
    .await;
    wait_settled(bj, "ADD last", "ran").await;
    for application in applications {
        application.finish(&[sh, bj]).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
}

async fn a_statement_is_run_as_its_session_had_it(flavour: Flavour) {
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    let mut latin1 = sh.conn().await;
    latin1.query_drop("SET NAMES latin1; USE shop").await.expect("it is set");
    latin1
        .query_drop(&b"CREATE TABLE cl\xe9 (id INT PRIMARY KEY, `pr\xe9nom` CHAR(9) DEFAULT 'Zo\xeb')"[..])
        .await
        .expect("it runs");
    sh.execute(
        "SET NAMES utf8mb4; INSERT INTO shop.clé (id) VALUES (1); SET sql_mode = 'ANSI_QUOTES'; \
         /* first */ CREATE TABLE shop.\"select\" (\"order\" INT PRIMARY KEY, \"❤ a,b\" CHAR(2) CHARSET utf8mb4 COMMENT 'x; 😀') -- last\n; \
         SET sql_mode = ''; ALTER TABLE shop.`select` # why\n ADD `drop` DATE NOT NULL DEFAULT '0000-00-00' /*!50100 , ADD `a``b` INT */; \
         INSERT INTO shop.`select` VALUES (1, '😀', '2001-01-01', 1); SET foreign_key_checks = 0; \
         CREATE TABLE shop.child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES shop.parent (id)); \
         CREATE TABLE shop.parent (id INT PRIMARY KEY)",
    )
    .await;
    wait_settled(bj, "TABLE shop.parent", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text("SELECT prénom FROM shop.clé").await, ["Zoë"]);
}

#[tokio::test]
async fn names_that_are_words_of_the_language_hold_no_statement() {
    if !cluster_tests::servers::has_mysql("statements between flavours") {
        return;
    }
    let Pair { sh, bj, deployment } = &Pair::of([Flavour::MariaDb, Flavour::MySql], TABLES, TWO_WAYS).await;
    sh.execute(
        "USE shop; CREATE TABLE online (id INT PRIMARY KEY); ALTER TABLE online ADD exchange INT; \
         ALTER ONLINE TABLE online ADD partitioning INT; INSERT INTO online VALUES (1, 2, 3)",
    )
    .await;
    wait_settled(bj, "ADD partitioning", "ran").await;
    wait_rows(bj, "SELECT exchange + partitioning FROM shop.online", &["5"]).await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn statements_go_from_mariadb_to_mysql_and_back_and_one_that_the_other_cannot_read_is_held() {
    if !cluster_tests::servers::has_mysql("statements between flavours") {
        return;
    }
    let Pair { sh, bj, deployment } = &Pair::of([Flavour::MariaDb, Flavour::MySql], TABLES, TWO_WAYS).await;
    let applications = [sh, bj].map(|server| Application::start(server, &["t", "free"]));
    for (server, other, name) in [(sh, bj, "of_sh"), (bj, sh, "of_bj")] {
        server
            .execute(&format!(
                "USE shop; CREATE TABLE {name} (PRIMARY KEY (id)) SELECT id, v FROM t WHERE id < 0; \
             ALTER TABLE t ADD {name} DATETIME DEFAULT CURRENT_TIMESTAMP; CREATE INDEX {name} ON t ({name})"
            ))
            .await;
        wait_settled(other, &format!("INDEX {name}"), "ran").await;
        wait_settled(server, &format!("INDEX {name}"), "echo").await;
    }
    sh.execute("ALTER TABLE shop.of_sh ADD COLUMN IF NOT EXISTS w INT; UPDATE shop.of_sh SET w = 1").await;
    let held = wait_hold(deployment, "bj.main", StopCode::DdlFailed, "(1064)").await;
    bj.execute("SET sql_log_bin = 0; ALTER TABLE shop.of_sh ADD w INT").await;
    take(deployment, "skip", &held).await;
    for application in applications {
        application.finish(&[sh, bj]).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn a_column_that_both_sites_change_otherwise_is_held_at_both_with_both_statements() {
    let pair = Pair::start(TABLES, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    sh.execute("ALTER TABLE shop.t MODIFY v BIGINT").await;
    bj.execute("ALTER TABLE shop.t MODIFY v SMALLINT").await;
    both(&pair, "resume").await;
    let at_sh = wait_held(deployment, "sh.main", "MODIFY v SMALLINT").await;
    assert_says(&at_sh.why, &["also altered at sh.main", "MODIFY v BIGINT"]);
    assert_says(&pass(deployment, "MODIFY v BIGINT").await.why, &["MODIFY v SMALLINT"]);
    // Both tables are alike now, which leaves the other statement nothing to do.
    wait_settled(sh, "SMALLINT", "needless").await;
    bj.execute("ALTER TABLE shop.t ADD w INT").await;
    wait_settled(sh, "ADD w", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(logged(sh, "v SMALLINT").await, 0);
}

#[tokio::test]
async fn statements_that_two_sites_ran_in_different_orders_do_not_run_again() {
    let pair = Pair::start(TABLES, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    sh.execute("ALTER TABLE shop.t ADD w INT; ALTER TABLE shop.t ADD INDEX (v)").await;
    bj.execute("ALTER TABLE shop.t ADD INDEX (v); ALTER TABLE shop.t ADD w INT").await;
    both(&pair, "resume").await;
    wait_settled(bj, "ADD INDEX", "needless").await;
    wait_settled(sh, "ADD w", "needless").await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!([logged(sh, "ADD INDEX").await, logged(bj, "ADD INDEX").await], [1, 1]);
}

#[tokio::test]
async fn a_unique_index_that_duplicates_refuse_lets_rows_pass_and_comes_once_one_of_them_is_changed() {
    let pair = Pair::start(TABLES, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    bj.execute("INSERT INTO shop.t VALUES (1, 2)").await;
    sh.execute(
        "ALTER TABLE shop.t ADD UNIQUE (v); INSERT INTO shop.t VALUES (2, 7); ALTER TABLE shop.t ADD w INT",
    )
    .await;
    pair.channel("resume");
    wait_hold(deployment, "bj.main", StopCode::DdlFailed, "Duplicate entry").await;
    wait_rows(bj, "SELECT v FROM shop.t WHERE id = 2", &["7"]).await;
    assert_eq!(logged(bj, "ADD w").await, 0, "statements keep their order");
    both(&pair, "resume").await;
    // Which of the two rows is to give way only a person knows.
    wait_hold(deployment, "sh.main", StopCode::RowRejected, "unique value").await;
    for server in [sh, bj] {
        server.execute("UPDATE shop.t SET v = 3 WHERE id = -2").await;
    }
    wait_settled(bj, "ADD w", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn a_statement_that_fails_at_the_target_alone_waits_and_runs_once_the_cause_is_gone() {
    let create = format!("{TABLES}; CREATE TABLE u LIKE t; CREATE TABLE by_hand LIKE t");
    let Pair { sh, bj, deployment } = &Pair::start(&create, ONE_WAY).await;
    let mut reader = bj.conn().await;
    reader.query_drop("BEGIN; SELECT * FROM shop.t").await.expect("it reads");
    bj.execute("INSERT INTO shop.u VALUES (1, NULL); ALTER TABLE shop.by_hand ADD COLUMN `w` INTEGER").await;
    sh.execute("USE shop; ALTER TABLE t ADD w INT; ALTER TABLE u MODIFY v INT NOT NULL; ALTER TABLE by_hand ADD w INT").await;
    let locked = wait_hold(deployment, "bj.main", StopCode::DdlFailed, "in use at bj.main").await;
    assert_says(&locked.why, &[&format!("session {} has had a transaction open", reader.id())]);
    wait_hold(deployment, "bj.main", StopCode::DdlFailed, "Data truncated").await;
    wait_settled(bj, "by_hand", "needless").await;
    assert_goes_on(sh, bj).await;
    reader.query_drop("COMMIT").await.expect("it ends");
    bj.execute("DELETE FROM shop.u").await;
    take(deployment, "pass", &locked).await;
    wait_settled(bj, "NOT NULL", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn a_statement_for_which_the_target_has_no_room_waits_and_runs_once_it_has() {
    let create = format!(
        "{TABLES}; CREATE TABLE u (id INT PRIMARY KEY, v INT) SELECT seq id, seq v FROM seq_1_to_5000"
    );
    let Pair { sh, bj, deployment } = &Pair::start(&create, ONE_WAY).await;
    // The server says what it says of a full disk.
    bj.execute("SET GLOBAL max_heap_table_size = 16384").await;
    sh.execute("ALTER TABLE shop.u ENGINE = MEMORY; ALTER TABLE shop.u ENGINE = InnoDB; DELETE FROM shop.u WHERE id = 1").await;
    wait_hold(deployment, "bj.main", StopCode::DdlFailed, "is full").await;
    assert_goes_on(sh, bj).await;
    bj.execute("SET GLOBAL max_heap_table_size = DEFAULT").await;
    wait_settled(bj, "InnoDB", "ran").await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn a_column_that_was_narrowed_and_widened_again_is_not_taken_for_unchanged() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v DECIMAL(9, 2)); INSERT INTO t VALUES (1, 1.25)";
    let pair = Pair::start(create, &holding(TWO_WAYS)).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    sh.execute("ALTER TABLE shop.t MODIFY v DECIMAL(9, 0); ALTER TABLE shop.t MODIFY v DECIMAL(9, 2)").await;
    both(&pair, "resume").await;
    pass(deployment, "DECIMAL(9, 0)").await;
    pass(deployment, "DECIMAL(9, 2)").await;
    wait_rows(bj, "SELECT v FROM shop.t", &["1.00"]).await;
    wait_alike(deployment, &[sh, bj]).await;
}
