//! Tests that the applier notices changes to target tables, even in batches with so many tables that it does
//! not reread their definitions each time.

use cluster_tests::servers::{Flavour, has_mysql};
use mysql_async::Error;
use mysql_async::prelude::Queryable;
use weft_actors::ports::Session;
use weft_core::apply::applier::step::{Outcome, Step};

use crate::sessions::support::{Pair, Way, apply, assert_noticed, begin, execute, mark, ok, writes};

const TABLES: usize = 24;

/// What happens to table `t7` at the target, and then the new row `(id, 'é')` there, or the code or words of the stop.
const CHANGES: [(&str, Result<&str, &str>); 12] = [
    ("ALTER TABLE t7 MODIFY v VARCHAR(20) CHARACTER SET latin1 FIRST", Ok("é|0")),
    ("ALTER TABLE t7 ADD COLUMN z INT DEFAULT 7", Ok("é|1|7")),
    ("ALTER TABLE t7 DROP COLUMN v", Err("ADD COLUMN `v`")),
    ("ALTER TABLE t7 ADD COLUMN v VARCHAR(20) CHARACTER SET utf8mb4", Ok("3|7|é")),
    ("ALTER TABLE t7 ALTER COLUMN z SET DEFAULT 8", Ok("4|8|é")),
    ("ALTER TABLE t7 RENAME COLUMN v TO w", Err("ADD COLUMN `v`")),
    ("DROP TABLE t7", Err("table-missing")),
    ("CREATE TABLE t7 (v VARCHAR(20) CHARACTER SET utf8mb4, id INT PRIMARY KEY)", Ok("é|7")),
    (
        "CREATE TABLE other (id INT PRIMARY KEY, n INT DEFAULT 9, v VARCHAR(20) CHARACTER SET utf8mb4); \
         RENAME TABLE t7 TO old, other TO t7",
        Ok("8|9|é"),
    ),
    ("TRUNCATE TABLE t7", Ok("9|9|é")),
    ("RENAME TABLE t7 TO other, old TO t7", Ok("é|10")),
    ("FLUSH STATUS; ALTER TABLE t7 ADD COLUMN z INT DEFAULT 7", Ok("é|11|7")),
];

async fn every_change_is_noticed(flavour: Flavour) {
    let tables: Vec<String> = (0..TABLES)
        .map(|at| {
            format!(
                "CREATE TABLE t{at} (id INT PRIMARY KEY, v VARCHAR(20) CHARACTER SET utf8mb4 DEFAULT 'a')"
            )
        })
        .collect();
    let pair = Pair::start_on(flavour, &tables.join("; ")).await;
    // The same session all along: what it knows may only be older than the tables.
    let mut session = pair.session(Way::Replay).await;
    for (id, (change, expected)) in CHANGES.into_iter().enumerate() {
        let rows: Vec<String> =
            (0..TABLES).map(|at| format!("INSERT INTO t{at} VALUES ({id}, 'é')")).collect();
        let delivery = pair.capture(&rows.join("; ")).await;
        pair.target.execute(&format!("USE s; {change}")).await;
        let select = format!("SELECT * FROM s.t7 WHERE id = {id}");
        assert_noticed(&pair, &mut session, &delivery, (change, "s.t7", &select), expected).await;
    }

    // While nothing changes no text is read.
    let texts_read = async || pair.target.text("SHOW GLOBAL STATUS LIKE 'Com_show_create_table'").await;
    let mut read_before = Vec::new();
    for id in 100..103 {
        let rows: Vec<String> =
            (0..TABLES).map(|at| format!("INSERT INTO t{at} VALUES ({id}, 'é')")).collect();
        let delivery = pair.capture(&rows.join("; ")).await;
        assert!(matches!(apply(&mut session, &delivery).await, Outcome::Ok));
        if id == 101 {
            read_before = texts_read().await;
        }
    }
    assert_eq!(texts_read().await, read_before);
    assert_eq!(pair.target.text("SELECT COUNT(*) FROM s.t23").await, [(CHANGES.len() - 3 + 3).to_string()]);
    stay_as_they_are_until_the_commit(&pair, &mut session).await;
}

/// What a batch wrote is looked at right before its commit: nobody may alter a table behind the write of its rows.
async fn stay_as_they_are_until_the_commit(pair: &Pair, session: &mut Box<dyn Session>) {
    let rows: Vec<String> = (0..TABLES).map(|at| format!("INSERT INTO t{at} VALUES (200, 'é')")).collect();
    let delivery = pair.capture(&rows.join("; ")).await;
    begin(session).await;
    ok(session, Step::WriteMark(Box::new(mark(7)))).await;
    ok(session, Step::Write(writes(&delivery))).await;
    let mut other = pair.target.conn().await;
    execute(&mut other, "SET SESSION lock_wait_timeout = 1").await;
    let altered = other.query_drop("ALTER TABLE s.t23 DROP COLUMN v").await;
    assert!(matches!(&altered, Err(Error::Server(error)) if error.code == 1205), "{altered:?}");
    ok(session, Step::Commit).await;
    execute(&mut other, "ALTER TABLE s.t23 DROP COLUMN v").await;
}

#[tokio::test]
async fn every_change_of_one_of_many_tables_is_noticed() {
    every_change_is_noticed(Flavour::MariaDb).await;
}

#[tokio::test]
async fn every_change_of_one_of_many_tables_is_noticed_on_mysql() {
    if has_mysql("every_change_of_one_of_many_tables_is_noticed_on_mysql") {
        every_change_is_noticed(Flavour::MySql).await;
    }
}
