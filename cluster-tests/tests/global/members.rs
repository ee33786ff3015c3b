//! Shards that join, split and leave by `weft apply`.

use std::time::Instant;

use cluster_tests::servers::{Flavour, ServerOptions};
use cluster_tests::shards::{
    ACCOUNTS_TABLE, GlobalReplica, LogEnd, Shards, ShardsOptions, SumWatch, Transfers,
};
use mysql_async::prelude::Queryable;

cluster_tests::on_both_flavours! {
    slow_the_log_is_correct_through_a_split_and_the_departure_of_a_member
    a_member_that_is_down_leaves_only_if_its_unread_changes_are_abandoned
}

/// The accounts of the third shard that move to its clone.
const MOVING: &str = "id BETWEEN 2021 AND 2040";

async fn slow_the_log_is_correct_through_a_split_and_the_departure_of_a_member(flavour: Flavour) {
    let mut options = ShardsOptions::of(flavour).nodes(3);
    options.servers.push(ServerOptions::of(flavour, 4));
    options.schema =
        options.schema.replace("DATABASE", "DATABASE IF NOT EXISTS").replace("TABLE", "TABLE IF NOT EXISTS");
    let mut shards = Shards::start(options).await;
    let homes = shards.open_accounts().await;
    let replica = GlobalReplica::of(&shards).await;
    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await;
    let transfers = Transfers::start(homes, 8);

    let clone = GlobalReplica { server: shards.servers.pop().expect("the fourth server") };
    clone.attach(shards.servers[2].port(), None).await;
    transfers.wait_for(200).await;
    let mut homes = transfers.pause().await;
    let variable = if flavour.is_mariadb() { "gtid_binlog_pos" } else { "gtid_executed" };
    let gtid = shards.servers[2].text(&format!("SELECT @@GLOBAL.{variable}")).await.concat();
    clone.catch_up(&LogEnd { file: String::new(), position: 0, gtid }).await;
    shards.servers.push(clone.server);
    let refusal = shards.set_members(&[0, 1, 2, 3], &[]).await.expect_err("the clone still replicates");
    assert!(refusal.contains("global-replica"), "{refusal}");
    shards.servers[3]
        .execute(if flavour.is_mariadb() {
            "STOP SLAVE; RESET SLAVE ALL"
        } else {
            "STOP REPLICA; RESET REPLICA ALL"
        })
        .await;
    let began = Instant::now();
    shards.set_members(&[0, 1, 2, 3], &[]).await.expect("the clone joins");
    println!("weft apply added a member in {:?}", began.elapsed());
    homes.redirect(&shards.servers[3], |id| (2021..=2040).contains(&id));
    drop(homes);
    transfers.wait_for(100).await;
    for (shard, leftovers) in [(2, MOVING.to_owned()), (3, format!("NOT ({MOVING})"))] {
        let delete = format!(
            "BEGIN; INSERT INTO weft.omit () VALUES (); DELETE FROM {ACCOUNTS_TABLE} WHERE {leftovers}; COMMIT"
        );
        shards.servers[shard].execute(&delete).await;
    }
    transfers.wait_for(200).await;

    // The second shard gives its accounts to the first in one XA transaction, and leaves.
    let mut homes = transfers.pause().await;
    let rows: Vec<(u32, i64)> =
        shards.servers[1].query(&format!("SELECT id, balance FROM {ACCOUNTS_TABLE}")).await;
    let rows = Vec::from_iter(rows.iter().map(|(id, balance)| format!("({id}, {balance})"))).join(", ");
    let mut branches = Vec::new();
    for (shard, sql) in [
        (0, format!("INSERT INTO {ACCOUNTS_TABLE} VALUES {rows}")),
        (1, format!("DELETE FROM {ACCOUNTS_TABLE}")),
    ] {
        let mut conn = shards.servers[shard].conn().await;
        for sql in ["XA START 'leaving'", sql.as_str(), "XA END 'leaving'", "XA PREPARE 'leaving'"] {
            conn.query_drop(sql).await.expect("it is prepared");
        }
        branches.push(conn);
    }
    for conn in &mut branches {
        conn.query_drop("XA COMMIT 'leaving'").await.expect("it commits");
    }
    homes.redirect(&shards.servers[0], |id| (1001..2000).contains(&id));
    drop(homes);
    shards.set_members(&[0, 2, 3], &[]).await.expect("the second shard leaves");
    shards.servers[1].kill9();
    transfers.wait_for(200).await;

    assert!(transfers.finish().await.xa > 50);
    shards.assert_equal_accounts(&replica).await;
    watch.finish().await;
}

async fn a_member_that_is_down_leaves_only_if_its_unread_changes_are_abandoned(flavour: Flavour) {
    let mut shards = Shards::start(ShardsOptions::of(flavour)).await;
    let replica = GlobalReplica::of(&shards).await;
    shards.servers[2].kill9();
    let refusal = shards.set_members(&[0, 1], &[]).await.expect_err("the log may lack its changes");
    assert!(refusal.contains("sh.s3") && refusal.contains("--accept global-unread"), "{refusal}");
    shards.set_members(&[0, 1], &["--accept", "global-unread"]).await.expect("the operator has decided");
    let transfers = Transfers::start(shards.open_accounts().await, 9);
    transfers.wait_for(50).await;
    transfers.finish().await;
    shards.assert_equal_accounts(&replica).await;
}
