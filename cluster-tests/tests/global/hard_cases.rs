//! Coordinators that fail or misuse XA, members that are down or lose changes, and backlogs.

use std::time::Duration;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::Flavour;
use cluster_tests::shards::{
    ACCOUNTS_TABLE, GLOBAL, GlobalReplica, Shards, ShardsOptions, SumWatch, Transfers,
};
use cluster_tests::wait::wait_until;

use crate::order::{Branch, add, wait_for_code};

cluster_tests::on_both_flavours! {
    skip_separates_branches_that_are_undecided_or_wait_for_each_other
    local_transactions_continue_while_a_member_is_down_and_xa_waits
    slow_a_backlog_without_barriers_is_merged_and_lost_changes_stop_the_log
}

/// MySQL logs cascades since 9.6, so only MariaDB can miss one.
#[tokio::test]
async fn a_cascade_that_is_added_later_and_is_not_logged_stops_the_log() {
    let mut options = ShardsOptions::of(Flavour::MariaDb);
    options.schema += "; CREATE TABLE shop.cards (id INT PRIMARY KEY, account INT, KEY owner (account))";
    let shards = Shards::start(options).await;
    shards.open_accounts().await;
    let (replica, server) = (GlobalReplica::of(&shards).await, &shards.servers[0]);
    let key = "ADD CONSTRAINT owner FOREIGN KEY (account) REFERENCES shop.accounts (id) ON DELETE CASCADE";
    server
        .execute(&format!(
            "ALTER TABLE shop.cards {key}; INSERT INTO shop.cards VALUES (1, 1); {}",
            add(1, 5)
        ))
        .await;
    wait_for_balance(&replica, 1, 1_005).await;
    server.execute(&format!("DELETE FROM {ACCOUNTS_TABLE} WHERE id = 1")).await;
    let wait = wait_for_code(&shards, "cascade-not-logged").await;
    assert!(wait["reason"].as_str().is_some_and(|reason| reason.contains("shop.cards at sh.s1")), "{wait}");
    skip(&shards, GLOBAL).await;
    shards.assert_equal_accounts(&replica).await;
}

async fn skip(shards: &Shards, instance: &str) -> String {
    let (status, out, err) = shards.weft(&["instance", "skip", instance]).await;
    assert_eq!(status, Some(0), "{out}{err}");
    out
}

async fn wait_for_balance(replica: &GlobalReplica, id: u32, balance: i64) {
    wait_until(PATIENCE, &format!("account {id} has {balance} at the replica"), async || {
        let found = replica
            .server
            .query::<i64>(&format!("SELECT balance FROM {ACCOUNTS_TABLE} WHERE id = {id}"))
            .await;
        if found == [balance] { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
}

async fn skip_separates_branches_that_are_undecided_or_wait_for_each_other(flavour: Flavour) {
    let mut shards = Shards::start(ShardsOptions::of(flavour)).await;
    shards.open_accounts().await;
    let replica = GlobalReplica::of(&shards).await;
    let [a, b] = [0, 1].map(|shard| &shards.servers[shard]);

    let (first, second) =
        (Branch::prepare(a, "late", &add(1, 5)).await, Branch::prepare(b, "late", &add(1_001, -5)).await);
    first.commit().await;
    wait_for_code(&shards, "xa-undecided").await;
    assert!(skip(&shards, GLOBAL).await.contains("'late'"));
    wait_for_balance(&replica, 1, 1_005).await;
    second.commit().await;
    wait_for_balance(&replica, 1_001, 995).await;

    let (first, second) =
        (Branch::prepare(a, "half", &add(2, 5)).await, Branch::prepare(b, "half", &add(1_002, -5)).await);
    first.commit().await;
    second.roll_back().await;
    wait_for_balance(&replica, 2, 1_005).await;
    wait_until(PATIENCE, "the status counts the transaction that was half committed", async || {
        let shown = shards.show().await?;
        if shown["counters"]["partial_xa"] == 1 { Ok(()) } else { Err(shown.to_string()) }
    })
    .await;

    // Each transaction commits at one shard before the other is prepared there. No barrier lies between them.
    shards.nodes.kill9(0);
    for (shard, id, account) in [(0, "p", 3), (1, "q", 1_003), (0, "q", 3), (1, "p", 1_003)] {
        Branch::prepare(&shards.servers[shard], id, &add(account, 1)).await.commit().await;
    }
    shards.nodes.start(0);
    let wait = wait_for_code(&shards, "xa-misused").await;
    assert!(wait["reason"].as_str().is_some_and(|reason| reason.contains("'p' and 'q'")), "{wait}");
    skip(&shards, GLOBAL).await;

    let statement = format!("SET binlog_format = STATEMENT; {}", add(4, 1));
    shards.servers[0].execute(&statement).await;
    wait_for_code(&shards, "rows-not-logged").await;
    skip(&shards, GLOBAL).await;
    shards.sync().await;
    replica.server.execute(&format!("SET sql_log_bin = 0; {}", add(4, 1))).await;
    shards.assert_equal_accounts(&replica).await;
}

async fn local_transactions_continue_while_a_member_is_down_and_xa_waits(flavour: Flavour) {
    let mut shards = Shards::start(ShardsOptions::of(flavour)).await;
    shards.open_accounts().await;
    let replica = GlobalReplica::of(&shards).await;
    shards.servers[2].stop().await;
    shards.servers[0].execute(&add(1, 1)).await;
    wait_for_balance(&replica, 1, 1_001).await;
    // That also holds for a merger that starts meanwhile.
    shards.nodes.kill9(0);
    shards.nodes.start(0);
    shards.servers[1].execute(&add(1_001, 1)).await;
    wait_for_balance(&replica, 1_001, 1_001).await;

    let [a, b] = [0, 1].map(|shard| &shards.servers[shard]);
    for branch in
        [Branch::prepare(a, "waits", &add(2, 5)).await, Branch::prepare(b, "waits", &add(1_002, -5)).await]
    {
        branch.commit().await;
    }
    wait_until(PATIENCE, "the wait names the transaction and the member that is down", async || {
        let wait = shards.show().await?["wait"].clone();
        if wait["xid"] == "'waits'" && wait["member"] == "sh.s3" { Ok(()) } else { Err(wait.to_string()) }
    })
    .await;
    wait_for_balance(&replica, 2, 1_000).await;
    shards.servers[2].restart().await;
    shards.assert_equal_accounts(&replica).await;
}

async fn slow_a_backlog_without_barriers_is_merged_and_lost_changes_stop_the_log(flavour: Flavour) {
    let mut shards = Shards::start(ShardsOptions::of(flavour)).await;
    let homes = shards.open_accounts().await;
    let replica = GlobalReplica::of(&shards).await;
    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await;
    shards.nodes.kill9(0);
    let transfers = Transfers::start_with(homes, 5, 4, Duration::ZERO);
    transfers.wait_for(3_000).await;
    shards.nodes.start(0);
    shards.sync().await;
    transfers.finish().await;
    shards.assert_equal_accounts(&replica).await;
    watch.finish().await;

    shards.nodes.kill9(0);
    let server = &shards.servers[1];
    server.execute(&format!("{}; FLUSH BINARY LOGS", add(1_001, 7))).await;
    wait_until(PATIENCE, "the server has purged the unread change", async || {
        let newest = server.binlog_position().await.0;
        server.execute(&format!("PURGE BINARY LOGS TO '{newest}'")).await;
        Some(server.binlog_files().await)
            .filter(|files| files.len() > 1)
            .map_or(Ok(()), |files| Err(files.join(" ")))
    })
    .await;
    shards.nodes.start(0);
    wait_for_code(&shards, "binlog-purged").await;
    skip(&shards, "sh.s2").await;
    let wait = wait_for_code(&shards, "global-changes-lost").await;
    assert_eq!(wait["member"], "sh.s2", "{wait}");
    skip(&shards, GLOBAL).await;
    replica.catch_up(&shards.sync().await).await;
    replica.server.execute(&format!("SET sql_log_bin = 0; {}", add(1_001, 7))).await;
    shards.servers[1].execute(&add(1_001, 1)).await;
    shards.assert_equal_accounts(&replica).await;
}
