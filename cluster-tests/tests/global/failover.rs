//! The log through failures of nodes and of a shard's primary.

use std::collections::BTreeMap;
use std::fs;
use std::time::Instant;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::{Flavour, ServerOptions};
use cluster_tests::shards::{
    ACCOUNTS_TABLE, GLOBAL, GlobalReplica, LogEnd, Shards, ShardsOptions, SumWatch, Transfers,
    create_replica_account,
};
use cluster_tests::wait::wait_until;
use serde_json::Value;

use crate::order::{Branch, add, wait_for_code};

cluster_tests::on_both_flavours! {
    slow_the_log_is_correct_through_ten_kills_a_suspended_merger_and_a_promotion
    slow_nothing_is_released_without_a_majority_and_an_empty_node_catches_up
}

/// One replica that reads by GTID, and one that reads by file and position.
struct Readers {
    by_gtid: GlobalReplica,
    by_position: GlobalReplica,
}

impl Readers {
    async fn start(shards: &Shards) -> Readers {
        let (by_gtid, by_position) =
            tokio::join!(GlobalReplica::of(shards), GlobalReplica::start(shards.flavour, 91));
        by_position.attach(shards.binlog_port(0), Some(("global.000001", 4))).await;
        let readers = Readers { by_gtid, by_position };
        readers.catch_up(&shards.sync().await).await;
        readers
    }

    /// Moves both to another node. Neither position is adjusted.
    async fn move_to(&self, port: u16) {
        self.by_gtid.attach(port, None).await;
        self.by_position.detach().await;
        let (file, position) = self.by_position.applied_position().await;
        self.by_position.attach(port, Some((&file, position))).await;
    }

    async fn catch_up(&self, end: &LogEnd) {
        self.by_gtid.catch_up(end).await;
        wait_until(PATIENCE, "the replica that reads by position catches up", async || {
            let (replica, wanted) = (&self.by_position, (end.file.clone(), end.position));
            let (applied, error) = (replica.applied_position().await, replica.status("Last_SQL_Error").await);
            assert!(error.is_empty(), "the replica failed: {error}");
            if applied >= wanted {
                Ok(())
            } else {
                Err(format!("{applied:?} {}", replica.status("Last_IO_Error").await))
            }
        })
        .await;
    }
}

async fn get(shards: &Shards, node: usize, path: &str) -> Result<Vec<u8>, String> {
    let url = format!("{}/v1/instances/{GLOBAL}/{path}", shards.nodes.admin_url(node));
    let reply = shards.nodes.client.get(url).send().await.and_then(reqwest::Response::error_for_status);
    Ok(reply.map_err(|error| error.to_string())?.bytes().await.map_err(|error| error.to_string())?.to_vec())
}

/// The names and contents of the node's files before the one with this name.
async fn files_before(shards: &Shards, node: usize, newest: &str) -> BTreeMap<String, Vec<u8>> {
    let names = wait_until(PATIENCE, "the node has the newest file", async || {
        let listed: Value = serde_json::from_slice(&get(shards, node, "binlogs").await?).expect("it is JSON");
        let names = listed
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|file| file["name"].as_str().map(str::to_owned));
        Some(names.collect::<Vec<_>>())
            .filter(|names| names.iter().any(|name| name == newest))
            .ok_or(listed.to_string())
    });
    let mut files = BTreeMap::new();
    for name in names.await.into_iter().filter(|name| name.as_str() < newest) {
        let bytes = get(shards, node, &format!("binlogs/{name}")).await.expect("the file is listed");
        files.insert(name, bytes);
    }
    files
}

async fn assert_identical_files(shards: &Shards, at_least: usize) {
    let newest = shards.sync().await.file;
    let first = files_before(shards, 0, &newest).await;
    assert!(first.len() >= at_least, "{:?}", first.keys());
    for node in [1, 2] {
        assert!(
            files_before(shards, node, &newest).await == first,
            "the files of the nodes 0 and {node} differ"
        );
    }
}

async fn slow_the_log_is_correct_through_ten_kills_a_suspended_merger_and_a_promotion(flavour: Flavour) {
    let mut shards = Shards::prepare(ShardsOptions::of(flavour).nodes(3)).await;
    let standby =
        GlobalReplica { server: cluster_tests::servers::Server::start(ServerOptions::of(flavour, 12)).await };
    create_replica_account(&standby.server).await;
    standby.attach(shards.servers[1].port(), None).await;
    standby.server.execute("SET GLOBAL read_only = ON").await;
    let (old, config) =
        (shards.servers[1].url(), fs::read_to_string(shards.nodes.config()).expect("readable"));
    let both = format!("urls = [\"{old}\", \"{}\"]", standby.server.url());
    fs::write(shards.nodes.config(), config.replace(&format!("url = \"{old}\""), &both)).expect("writable");
    shards.nodes.start_all().await;
    shards.sync().await;
    let mut homes = shards.open_accounts().await;
    let busy = homes.clone();
    homes.open(&shards.servers[0], ACCOUNTS_TABLE, 501..502).await;
    homes.open(&shards.servers[1], ACCOUNTS_TABLE, 1_501..1_502).await;
    let readers = Readers::start(&shards).await;
    let mut watches = Vec::new();
    for replica in [&readers.by_gtid, &readers.by_position] {
        watches.push(SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await);
    }
    let transfers = Transfers::start(busy, 2);

    for kill in 0..10 {
        // The replicas read at the merger when it is killed, where they can be furthest ahead.
        let merging = shards.merging_node().await;
        readers.move_to(shards.binlog_port(merging)).await;
        transfers.wait_for(40).await;
        shards.nodes.kill9(merging);
        let began = Instant::now();
        readers.move_to(shards.binlog_port((merging + 1 + kill % 2) % 3)).await;
        let end = shards.sync().await;
        println!("the log continued {:?} after kill {kill}", began.elapsed());
        readers.catch_up(&end).await;
        shards.nodes.start(merging);
        shards.nodes.wait_ready(merging).await;
    }

    let merging = shards.merging_node().await;
    readers.move_to(shards.binlog_port(merging)).await;
    transfers.wait_for(40).await;
    shards.nodes.process(merging).freeze();
    shards.sync().await;
    transfers.wait_for(40).await;
    shards.nodes.process(merging).thaw();
    transfers.wait_for(40).await;
    readers.catch_up(&shards.sync().await).await;

    // One transaction is prepared on the old primary, and committed on the new one.
    let mut paused = transfers.pause().await;
    let first = Branch::prepare(&shards.servers[0], "across", &add(501, 5)).await;
    drop(Branch::prepare(&shards.servers[1], "across", &add(1_501, -5)).await);
    first.commit().await;
    shards.servers[1].execute("SET GLOBAL read_only = ON").await;
    let variable = if flavour.is_mariadb() { "gtid_binlog_pos" } else { "gtid_executed" };
    let gtid = shards.servers[1].text(&format!("SELECT @@GLOBAL.{variable}")).await.concat();
    standby.catch_up(&LogEnd { file: String::new(), position: 0, gtid }).await;
    shards.servers[1].kill9();
    standby.server.execute("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = OFF").await;
    standby.server.execute("XA COMMIT 'across', 's2'").await;
    paused.redirect(&standby.server, |id| id / 1_000 == 1);
    shards.servers[1] = standby.server;
    drop(paused);
    transfers.wait_for(200).await;

    let counts = transfers.finish().await;
    readers.catch_up(&shards.sync().await).await;
    let sql = format!("SELECT * FROM {ACCOUNTS_TABLE}");
    for (replica, watch) in [&readers.by_gtid, &readers.by_position].into_iter().zip(watches) {
        assert_eq!(replica.rows(&sql).await, shards.rows(&sql).await);
        println!("{counts:?}, {} reads of the sum", watch.finish().await);
    }
    assert_identical_files(&shards, 11).await;
}

async fn slow_nothing_is_released_without_a_majority_and_an_empty_node_catches_up(flavour: Flavour) {
    let mut shards = Shards::start(ShardsOptions::of(flavour).nodes(3)).await;
    let homes = shards.open_accounts().await;
    let (replica, merging) = (GlobalReplica::of(&shards).await, shards.merging_node().await);
    replica.attach(shards.binlog_port(merging), None).await;
    replica.catch_up(&shards.sync().await).await;
    let others = [1, 2].map(|step| (merging + step) % 3);
    others.iter().for_each(|node| shards.nodes.process(*node).freeze());
    for (shard, server) in (0..).zip(&shards.servers) {
        server
            .execute(&format!("BEGIN; {}; {}; COMMIT", add(shard * 1_000 + 1, 5), add(shard * 1_000 + 2, -5)))
            .await;
    }
    // The merger has had two checkpoints' time to write the transfers.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    let changed = format!("SELECT id FROM {ACCOUNTS_TABLE} WHERE balance <> 1000");
    assert_eq!(replica.rows(&changed).await, [""; 0], "a client got what only one node has");
    others.iter().for_each(|node| shards.nodes.process(*node).thaw());
    shards.assert_equal_accounts(&replica).await;

    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await;
    let transfers = Transfers::start(homes, 4);
    let merging = shards.merging_node().await;
    replica.attach(shards.binlog_port((merging + 1) % 3), None).await;
    shards.nodes.kill9(merging);
    fs::remove_dir_all(&shards.nodes.sites[merging].data).expect("the node is down");
    shards.sync().await;
    shards.nodes.start(merging);
    shards.nodes.wait_ready(merging).await;
    replica.attach(shards.binlog_port(merging), None).await;
    transfers.wait_for(100).await;
    transfers.finish().await;
    shards.assert_equal_accounts(&replica).await;
    watch.finish().await;
    assert_identical_files(&shards, 1).await;

    // A log that all nodes have lost must not start again under the same name.
    for node in 0..3 {
        shards.nodes.kill9(node);
        fs::remove_dir_all(&shards.nodes.sites[node].data).expect("the node is down");
    }
    (0..3).for_each(|node| shards.nodes.start(node));
    wait_for_code(&shards, "global-log-lost").await;
}
