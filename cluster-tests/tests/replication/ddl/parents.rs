//! Tests that an `ALTER TABLE` which succeeded at the source also runs at a target that lacks the parents of
//! some rows.

use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, has_mysql};
use mysql_async::prelude::Queryable;

use super::support::{ONE_WAY, TWO_WAYS, both, wait_alike};
use crate::pair::{Pair, wait_rows};

on_both_flavours! {
    a_child_is_altered_whose_parents_the_channel_does_not_bring
}

async fn a_child_is_altered_whose_parents_the_channel_does_not_bring(flavour: Flavour) {
    let create = "CREATE DATABASE other; CREATE TABLE other.parent (id INT PRIMARY KEY); \
                  CREATE TABLE child (id INT PRIMARY KEY, v INT, a INT, b INT, FOREIGN KEY (a) REFERENCES other.parent (id))";
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], create, ONE_WAY).await;
    sh.execute(
        "USE shop; INSERT INTO other.parent VALUES (1); INSERT INTO child VALUES (1, 1, 1, 1); \
         ALTER TABLE child MODIFY v BIGINT; ALTER TABLE child ADD FOREIGN KEY (b) REFERENCES other.parent (id); \
         UPDATE child SET v = 1 << 40",
    )
    .await;
    wait_alike(deployment, &[sh, bj]).await;

    let orphan = "INSERT INTO shop.child (id, b) VALUES (2, 1)";
    let refused = bj.conn().await.query_drop(orphan).await.expect_err("the new key holds for applications");
    assert!(refused.to_string().contains("1452"), "{refused}");
}

/// MySQL copies the table for this type, and looks for each row's parent; MariaDB does not look.
#[tokio::test]
async fn a_child_is_altered_whose_parent_another_site_deleted_meanwhile() {
    if !has_mysql("statements between flavours") {
        return;
    }
    let create = "CREATE TABLE tree (id INT PRIMARY KEY, v INT, up INT, FOREIGN KEY (up) REFERENCES tree (id)); \
                  INSERT INTO tree VALUES (1, 1, NULL)";
    let pair = Pair::of([Flavour::MariaDb, Flavour::MySql], create, TWO_WAYS).await;
    let Pair { sh, bj, deployment } = &pair;
    both(&pair, "pause").await;
    sh.execute("INSERT INTO shop.tree VALUES (2, 2, 1)").await;
    // With checks, the parent would return.
    bj.execute("SET foreign_key_checks = 0; DELETE FROM shop.tree; SET foreign_key_checks = 1").await;
    both(&pair, "resume").await;
    for server in [sh, bj] {
        wait_rows(server, "SELECT id, up FROM shop.tree", &["2|1"]).await;
    }

    sh.execute("ALTER TABLE shop.tree MODIFY v BIGINT; UPDATE shop.tree SET v = 1 << 40").await;
    wait_alike(deployment, &[sh, bj]).await;
}
