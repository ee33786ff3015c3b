//! The order and atomicity of XA transactions in the log.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::shards::{
    ACCOUNTS_TABLE, GLOBAL, GlobalReplica, Shards, ShardsOptions, SumWatch, Transfers,
};
use cluster_tests::wait::wait_until;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;

cluster_tests::on_both_flavours! {
    the_log_is_correct_with_opposite_commit_orders_rollbacks_row_moves_and_wrong_clocks
    an_undecided_branch_is_named_and_committing_it_resumes_the_log
    slow_an_xa_transaction_of_one_gib_passes_in_bounded_memory
}

/// A prepared branch of an XA transaction.
pub struct Branch {
    conn: Conn,
    xid: String,
}

impl Branch {
    pub async fn prepare(server: &Server, id: &str, sql: &str) -> Branch {
        let (mut conn, xid) = (server.conn().await, format!("'{id}', 's{}'", server.server_id()));
        let all = format!("XA START {xid}; {sql}; XA END {xid}; XA PREPARE {xid}");
        for statement in all.split("; ") {
            conn.query_drop(statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
        }
        Branch { conn, xid }
    }

    pub async fn commit(mut self) {
        self.conn.query_drop(format!("XA COMMIT {}", self.xid)).await.expect("the branch is prepared");
    }

    pub async fn roll_back(mut self) {
        self.conn.query_drop(format!("XA ROLLBACK {}", self.xid)).await.expect("the branch is prepared");
    }
}

pub fn add(id: u32, amount: i64) -> String {
    format!("UPDATE {ACCOUNTS_TABLE} SET balance = balance + {amount} WHERE id = {id}")
}

/// Waits until `weft instance show` reports a wait with this code, and returns it.
pub async fn wait_for_code(shards: &Shards, code: &str) -> Value {
    wait_until(PATIENCE, &format!("the log waits with the code {code}"), async || {
        let shown = shards.show().await?;
        if shown["wait"]["code"] == code { Ok(shown["wait"].clone()) } else { Err(shown.to_string()) }
    })
    .await
}

async fn the_log_is_correct_with_opposite_commit_orders_rollbacks_row_moves_and_wrong_clocks(
    flavour: Flavour,
) {
    let mut options = ShardsOptions::of(flavour).nodes(3);
    // MySQL's own loader cannot load the library that fakes clocks, so its sessions set their time instead.
    if flavour.is_mariadb() {
        options.servers[1] = options.servers[1].clone().an_hour_behind();
    }
    let shards = Shards::start(options).await;
    let (mut homes, [a, b, c]) =
        (shards.open_accounts().await, [0, 1, 2].map(|shard| &shards.servers[shard]));
    let busy = homes.clone();
    // The background transfers leave these accounts alone.
    for (server, first) in [(a, 501), (b, 1_501), (c, 2_501)] {
        homes.open(server, ACCOUNTS_TABLE, first..first + 60).await;
    }
    let replica = GlobalReplica::of(&shards).await;
    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await;
    let transfers = Transfers::start(busy, 1);
    let late = |sql: String| format!("SET timestamp = UNIX_TIMESTAMP() - 3600; {sql}");
    for round in 0..15 {
        let (x, y) = (format!("x{round}"), format!("y{round}"));
        let [xa, xb] =
            [Branch::prepare(a, &x, &add(501, 7)).await, Branch::prepare(b, &x, &late(add(1_501, -7))).await];
        let [ya, yb] =
            [Branch::prepare(a, &y, &add(502, -9)).await, Branch::prepare(b, &y, &late(add(1_502, 9))).await];
        xa.commit().await;
        // A local transaction that follows the first branch's row, and precedes the other branch's commit.
        a.execute(&format!("BEGIN; {}; {}; COMMIT", add(501, -1), add(503, 1))).await;
        for branch in [yb, ya, xb] {
            branch.commit().await;
        }

        let id = format!("r{round}");
        for branch in
            [Branch::prepare(a, &id, &add(501, 1_000)).await, Branch::prepare(c, &id, &add(2_501, 5)).await]
        {
            branch.roll_back().await;
        }

        // Two rows change places. Each branch inserts before it deletes, and one row is updated before it moves.
        let (id, from_a, from_c) = (format!("m{round}"), 510 + round, 2_510 + round);
        let swap = |gets: u32, gives: u32| {
            format!(
                "INSERT INTO {ACCOUNTS_TABLE} VALUES ({gets}, 1000); DELETE FROM {ACCOUNTS_TABLE} WHERE id = {gives}"
            )
        };
        for branch in [
            Branch::prepare(a, &id, &swap(from_c, from_a)).await,
            Branch::prepare(c, &id, &swap(from_a, from_c)).await,
        ] {
            branch.commit().await;
        }
        let (id, moved) = (format!("u{round}"), 1_530 + round);
        let insert =
            Branch::prepare(c, &id, &format!("INSERT INTO {ACCOUNTS_TABLE} VALUES ({moved}, 1000)")).await;
        let delete = format!("{}; DELETE FROM {ACCOUNTS_TABLE} WHERE id = {moved}", add(moved, 3));
        for branch in [insert, Branch::prepare(b, &id, &delete).await] {
            branch.commit().await;
        }
    }
    a.execute(&format!(
        "XA START 'one'; {}; {}; XA END 'one'; XA COMMIT 'one' ONE PHASE",
        add(504, 2),
        add(505, -2)
    ))
    .await;
    transfers.wait_for(100).await;
    let counts = transfers.finish().await;
    shards.assert_equal_accounts(&replica).await;
    println!("{counts:?}, {} reads of the sum", watch.finish().await);
    let counted = wait_until(PATIENCE, "the status counts each XA transaction once", async || {
        let counters = shards.show().await?["counters"].clone();
        if counters["xa_transactions"] == counts.xa + 60 { Ok(counters) } else { Err(counters.to_string()) }
    });
    assert_eq!(counted.await["partial_xa"], 0);
}

async fn an_undecided_branch_is_named_and_committing_it_resumes_the_log(flavour: Flavour) {
    let shards = Shards::start(ShardsOptions::of(flavour).nodes(3)).await;
    let (mut homes, [a, _, c]) =
        (shards.open_accounts().await, [0, 1, 2].map(|shard| &shards.servers[shard]));
    let busy = homes.clone();
    homes.open(a, ACCOUNTS_TABLE, 501..502).await;
    homes.open(c, ACCOUNTS_TABLE, 2_501..2_502).await;
    let replica = GlobalReplica::of(&shards).await;
    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await;
    let transfers = Transfers::start(busy, 3);
    let (status, out, err) = shards.weft(&["instance", "skip", GLOBAL]).await;
    assert!(status != Some(0) && err.contains("does not wait"), "{out}{err}");

    let (first, second) = (
        Branch::prepare(a, "pay-17", &add(501, 5)).await,
        Branch::prepare(c, "pay-17", &add(2_501, -5)).await,
    );
    first.commit().await;
    let began = Instant::now();
    let wait = wait_for_code(&shards, "xa-undecided").await;
    println!("the branch was named after {:?}", began.elapsed());
    assert!(began.elapsed() < Duration::from_secs(10));
    assert_eq!((wait["member"].as_str(), wait["xid"].as_str()), (Some("sh.s3"), Some("'pay-17'")), "{wait}");
    transfers.wait_for(100).await;
    second.commit().await;
    transfers.wait_for(50).await;
    transfers.finish().await;
    shards.assert_equal_accounts(&replica).await;
    watch.finish().await;
}

async fn slow_an_xa_transaction_of_one_gib_passes_in_bounded_memory(flavour: Flavour) {
    const ROWS_PER_BRANCH: u32 = 512 * 128;
    let mut options = ShardsOptions::of(flavour).nodes(3);
    options.schema += "; CREATE TABLE shop.blobs (id INT PRIMARY KEY, body BLOB NOT NULL)";
    let shards = Shards::start(options).await;
    let homes = shards.open_accounts().await;
    let replica = GlobalReplica::of(&shards).await;
    let watch = SumWatch::start(&replica.server, ACCOUNTS_TABLE, homes.total()).await;
    let memory = [0, 1, 2].map(|node| shards.nodes.process(node).watch_memory());
    let sixteen = (0..16).map(|digit| format!("SELECT {digit} AS n")).collect::<Vec<_>>().join(" UNION ALL ");
    let fill = |shard: u32, amount: i64| {
        format!(
            "{}; INSERT INTO shop.blobs SELECT {} + a.n * 4096 + b.n * 256 + c.n * 16 + d.n, REPEAT('x', 8192) \
             FROM ({sixteen}) a, ({sixteen}) b, ({sixteen}) c, ({sixteen}) d ORDER BY 1",
            add(shard * 1_000 + 1, amount),
            shard * ROWS_PER_BRANCH
        )
    };
    let (first, second) = (fill(0, 5), fill(1, -5));
    let (first, second) = tokio::join!(
        Branch::prepare(&shards.servers[0], "big", &first),
        Branch::prepare(&shards.servers[1], "big", &second)
    );
    println!("both branches are prepared");
    let began = Instant::now();
    first.commit().await;
    second.commit().await;
    let (counting, mut counts) = ("SELECT COUNT(*) FROM shop.blobs", BTreeSet::new());
    wait_until(PATIENCE * 4, "the replica has all rows", async || {
        let count = replica.server.query::<u32>(counting).await[0];
        counts.insert(count);
        if count == 2 * ROWS_PER_BRANCH { Ok(()) } else { Err(replica.status("Last_SQL_Error").await) }
    })
    .await;
    assert!(
        counts.iter().all(|count| count.is_multiple_of(2 * ROWS_PER_BRANCH)),
        "a part was visible: {counts:?}"
    );
    println!("the replica had the transaction {:?} after its commit", began.elapsed());
    shards.assert_equal_accounts(&replica).await;
    watch.finish().await;
    let most_mib = memory.map(|memory| memory.most_mib());
    println!("the nodes used at most {most_mib:?} MiB");
    assert!(most_mib.iter().all(|mib| *mib < 512), "{most_mib:?}");
}
