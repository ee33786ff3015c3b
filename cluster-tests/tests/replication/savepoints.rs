//! Tests rollbacks to a savepoint that are in the binlog, after the rows that they undo. MySQL with row
//! logging omits both.

use crate::pair::{BOTH_WAYS, Pair, wait_rows};

/// Each of these ended the capture of its instance for good.
#[tokio::test]
async fn what_is_rolled_back_does_not_arrive_and_all_else_does() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT); CREATE DATABASE logs; \
                  CREATE TABLE logs.t (n INT) ENGINE = MyISAM";
    let pair = Pair::start(create, BOTH_WAYS).await;
    let large =
        String::from_iter((100..106).map(|id| format!("INSERT INTO t VALUES ({id}, REPEAT('x', 900000));")));
    let many = String::from_iter((0..5_000).map(|n| format!("SAVEPOINT s{n}; RELEASE SAVEPOINT s{n};")));
    let cases = [("a", &*large, "a"), ("a", &*many, "a"), ("étape", "", "ÉTAPE")];
    for (id, (set, between, back_to)) in (1..).zip(cases) {
        let (file, position) = pair.sh.binlog_position().await;
        pair.sh
            .execute(&format!(
                "USE shop; SET NAMES utf8mb4; BEGIN; INSERT INTO t VALUES (-{id}, 'before'); \
                 SAVEPOINT {set}; DELETE FROM t; INSERT INTO logs.t VALUES (1); {between} ROLLBACK TO {back_to}; \
                 INSERT INTO t VALUES ({id}, 'behind'); COMMIT"
            ))
            .await;
        let logged = pair.sh.binlog_events(&file, position).await;
        assert!(logged.iter().any(|event| event.contains("ROLLBACK TO")), "the server left it out");
        wait_rows(&pair.bj, "SELECT COUNT(*), MAX(id) FROM shop.t", &[&format!("{}|{id}", 2 * id)]).await;
    }
}
