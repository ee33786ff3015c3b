//! Tests that statements which delete no rows run without an operator, while the other site keeps writing.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use weft_core::common::stop::StopCode;

use super::support::{
    TABLES, TWO_WAYS, assert_goes_on, both, logged, next_second, pass, take, wait_alike, wait_hold,
    wait_settled,
};
use super::tools::gh_ost;
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_rows};

on_both_flavours! {
    rows_in_flight_follow_renames_and_new_keys_and_the_last_write_wins
    only_a_statement_that_blocks_writes_to_a_large_table_is_held
}

/// A table, the migration in which `@` stands for it, and the table that has its rows afterwards.
const MIGRATIONS: [(&str, &str, &str); 9] = [
    ("moved", "RENAME TABLE @ TO moved_on", "moved_on"),
    (
        "twice",
        "ALTER TABLE @ RENAME COLUMN part TO piece; ALTER TABLE @ RENAME TO x; RENAME TABLE x TO y",
        "y",
    ),
    ("reused", "RENAME TABLE @ TO reused_old; CREATE TABLE @ LIKE reused_old", "reused_old"),
    ("converted", "ALTER TABLE @ CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci", "converted"),
    ("bytes", "ALTER TABLE @ MODIFY id VARBINARY(9) NOT NULL", "bytes"),
    ("numbered", "ALTER TABLE @ MODIFY id BIGINT NOT NULL", "numbered"),
    ("widened", "ALTER TABLE @ DROP PRIMARY KEY, ADD PRIMARY KEY (id, part)", "widened"),
    ("in_steps", "ALTER TABLE @ DROP PRIMARY KEY; ALTER TABLE @ ADD PRIMARY KEY (part, id)", "in_steps"),
    ("retyped", "ALTER TABLE @ MODIFY v BIGINT NOT NULL, ROW_FORMAT = DYNAMIC", "retyped"),
];

/// One statement for each table, by its name before the migrations or after them.
fn for_each_table(is_migrated: bool, statement: &str) -> String {
    let each =
        MIGRATIONS.map(|(before, _, after)| statement.replace('@', if is_migrated { after } else { before }));
    format!("USE shop; {}", each.join("; "))
}

/// Each site writes last to one of the rows 1 and 2. Row 4 is written at bj.main on both sides of its statement.
async fn rows_in_flight_follow_renames_and_new_keys_and_the_last_write_wins(flavour: Flavour) {
    let create = "CREATE TABLE @ (id VARCHAR(9) PRIMARY KEY, part INT NOT NULL DEFAULT 0, v INT) CHARSET latin1; \
                  INSERT INTO @ (id, v) VALUES ('1', 0), ('2', 0), ('4', 0)";
    let pair = Pair::of([flavour; 2], &for_each_table(false, create), TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    bj.execute(&for_each_table(false, "UPDATE @ SET v = -1 WHERE id = '2'")).await;
    for (table, migration, _) in MIGRATIONS {
        sh.execute(&format!("USE shop; {}", migration.replace('@', table))).await;
    }
    sh.execute(&for_each_table(true, "UPDATE @ SET v = -1 WHERE id = '1'")).await;
    next_second(&pair).await;
    sh.execute(&for_each_table(true, "UPDATE @ SET v = 20 WHERE id = '2'")).await;
    let writes = "UPDATE @ SET v = 10 WHERE id = '1'; INSERT INTO @ (id, v) VALUES ('3', 30); \
                  UPDATE @ SET v = 39 WHERE id = '4'";
    bj.execute(&for_each_table(false, writes)).await;
    both(&pair, "resume").await;
    wait_alike(deployment, &[sh, bj]).await;
    bj.execute(&for_each_table(true, "UPDATE @ SET v = v + 1 WHERE id = '4'")).await;
    for (server, (.., table)) in [sh, bj].into_iter().flat_map(|server| MIGRATIONS.map(|one| (server, one))) {
        wait_rows(server, &format!("SELECT v FROM shop.{table} ORDER BY v"), &["10", "20", "30", "40"]).await;
    }

    // The old name is now that of the new table at both sites.
    bj.execute("INSERT INTO shop.reused (id, v) VALUES ('5', 50)").await;
    wait_rows(sh, "SELECT v FROM shop.reused", &["50"]).await;
    wait_alike(deployment, &[sh, bj]).await;
}

async fn only_a_statement_that_blocks_writes_to_a_large_table_is_held(flavour: Flavour) {
    let create =
        format!("{TABLES}; CREATE TABLE large LIKE t; INSERT INTO large VALUES (1, 1), (2, 2), (3, 3)");
    let channel = TWO_WAYS.replace("shop.*", "shop*.*") + "ddl_rows_max = 2\n";
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], &create, &channel).await;
    sh.execute(
        "USE shop; DROP SCHEMA IF EXISTS shop_of_nobody; ALTER TABLE t MODIFY v BIGINT; \
         /*!40000 ALTER TABLE large DISABLE KEYS */; /*!40000 ALTER TABLE large ENABLE KEYS */; \
         ALTER TABLE large ENGINE = InnoDB; ALTER TABLE large MODIFY v INT NULL DEFAULT 5 COMMENT 'x'; \
         ALTER TABLE large RENAME TO big; \
         CREATE TABLE s (id VARCHAR(100) NOT NULL); ALTER TABLE s ADD PRIMARY KEY (id); INSERT INTO s VALUES ('a'); \
         CREATE TABLE unused LIKE t; DROP TABLE unused",
    )
    .await;
    wait_settled(bj, "shop_of_nobody", "needless").await;
    // An application at bj.main could write to the empty table just before it is dropped.
    assert_eq!(pass(deployment, "DROP TABLE").await.rows, Some(0));
    wait_alike(deployment, &[sh, bj]).await;

    sh.execute("ALTER TABLE shop.big MODIFY v BIGINT").await;
    let held = wait_hold(deployment, "bj.main", StopCode::DdlNeedsApproval, "ddl_rows_max").await;
    assert_eq!((&held.tables[..], held.destroys), (&["shop.big".to_owned()][..], false));
    assert_goes_on(sh, bj).await;
    take(deployment, "pass", &held).await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn columns_that_each_server_fills_by_itself_end_with_the_same_values() {
    let create = format!("{TABLES}; CREATE TABLE u LIKE t; INSERT INTO u SELECT seq, seq FROM seq_1_to_20");
    let pair = Pair::start(&create, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    sh.execute(
        "USE shop; ALTER TABLE t ADD token CHAR(36) DEFAULT (UUID()); \
         ALTER TABLE u DROP PRIMARY KEY, ADD UNIQUE (id), ADD number BIGINT AUTO_INCREMENT PRIMARY KEY",
    )
    .await;
    let tokens = sh.text("SELECT token FROM shop.t ORDER BY id").await;
    bj.execute("USE shop; INSERT INTO u VALUES (21, 21); UPDATE u SET v = 100 WHERE id = 1").await;
    both(&pair, "resume").await;
    wait_rows(sh, "SELECT COUNT(*), MAX(v) FROM shop.u", &["21|100"]).await;
    // Until bj.main's rows have reached sh.main, the sites could give one number to different rows.
    let held = wait_hold(deployment, "bj.main", StopCode::DdlNeedsApproval, "no primary key").await;
    assert_eq!(held.tables, ["shop.u"]);
    take(deployment, "pass", &held).await;
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!(bj.text("SELECT token FROM shop.t ORDER BY id").await, tokens);
    assert_eq!(bj.text("SELECT COUNT(*), MAX(v) FROM shop.u").await, ["21|100"]);

    // Rows without a key can only be replaced as a whole, which would discard those that bj.main is writing.
    sh.execute(
        "USE shop; CREATE TABLE log (v INT); INSERT INTO log VALUES (1); ALTER TABLE log ADD id SERIAL",
    )
    .await;
    let held = wait_hold(deployment, "bj.main", StopCode::DdlNeedsApproval, "no primary key").await;
    take(deployment, "pass", &held).await;
    wait_alike(deployment, &[sh, bj]).await;
}

#[tokio::test]
async fn without_ddl_replication_neither_gh_ost_nor_a_drop_of_nothing_stops_a_direction() {
    let pair = Pair::start(TABLES, BOTH_WAYS).await;
    let Pair { sh, bj, .. } = &pair;
    both(&pair, "pause").await;
    for (server, id) in [(sh, 1), (bj, 2)] {
        // The table that gh-ost leaves behind at one site is dropped, if it exists, by the run at the other.
        server.execute("DROP TABLE IF EXISTS shop._t_del").await;
        gh_ost(server, "ADD w INT", "id, v").await;
        server
            .execute(&format!(
                "USE shop; CREATE TABLE _t_ghc (id INT PRIMARY KEY, hint VARCHAR(64)); INSERT INTO _t_ghc VALUES \
                 ({id}, 'state'); DROP TABLE IF EXISTS c; CREATE TABLE c (id INT PRIMARY KEY); INSERT INTO c VALUES ({id})"
            ))
            .await;
    }
    both(&pair, "resume").await;
    for (server, id) in [(sh, "1"), (bj, "2")] {
        wait_rows(server, "SELECT id FROM shop.c ORDER BY id", &["1", "2"]).await;
        assert_eq!(server.text("SELECT id FROM shop._t_ghc").await, [id]);
        assert_eq!(logged(server, "ADD w").await, 1);
    }
    tokio::join!(pair.untroubled(BJ, "sh.main"), pair.untroubled(SH, "bj.main"));

    sh.execute("DROP TABLE IF EXISTS shop.c").await;
    pair.stop(StopCode::DdlNotReplicated, &["DROP TABLE"]).await;
}
