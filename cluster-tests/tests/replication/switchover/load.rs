//! Tests repeated switchovers while applications write to whichever site accepts writes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Opts};

use super::{
    ER_OPTION_PREVENTS_STATEMENT, TO_BJ, TO_SH, accepts, app, hold_closing, sites, switchover_grant,
    wait_writes, weft_at,
};
use crate::pair::{BJ, SH};

on_both_flavours! {
    twenty_switchovers_with_five_killed_nodes_lose_no_write_and_cause_no_conflict
}

const WRITERS: u64 = 3;

#[derive(Default)]
struct SharedLoad {
    acknowledged: AtomicU64,
    has_ended: AtomicBool,
}

/// Raises the writer's counter and logs its new value. At a site that lacked a write, a value would be logged twice.
async fn count(conn: &mut Conn, writer: u64, token: u64) -> Result<(), Error> {
    conn.query_drop("BEGIN").await?;
    conn.query_drop(format!("UPDATE shop.counter SET n = n + 1 WHERE writer = {writer}")).await?;
    let n: Option<u64> =
        conn.query_first(format!("SELECT n FROM shop.counter WHERE writer = {writer}")).await?;
    let n = n.expect("every writer has a counter");
    assert_eq!(n, token, "writer {writer} does not find exactly its acknowledged writes");
    conn.query_drop(format!("INSERT INTO shop.log VALUES ({writer}, {n}, {token})")).await?;
    conn.query_drop("COMMIT").await
}

/// Tries the other site as soon as one refuses. Returns how many transactions were acknowledged.
async fn write(servers: [Opts; 2], writer: u64, load: Arc<SharedLoad>) -> u64 {
    let mut conns = Vec::new();
    for opts in servers {
        conns.push(Conn::new(opts).await.expect("the account exists"));
    }
    let (mut site, mut acknowledged) = (SH, 0);
    while !load.has_ended.load(Ordering::Relaxed) {
        match count(&mut conns[site], writer, acknowledged + 1).await {
            Ok(()) => {
                acknowledged += 1;
                load.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Err(Error::Server(error)) if error.code == ER_OPTION_PREVENTS_STATEMENT => {
                conns[site].query_drop("ROLLBACK").await.expect("the session is still there");
                site = 1 - site;
            }
            Err(error) => panic!("writer {writer}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    acknowledged
}

async fn twenty_switchovers_with_five_killed_nodes_lose_no_write_and_cause_no_conflict(flavour: Flavour) {
    let mut pair = sites(flavour, switchover_grant(flavour)).await;
    pair.bj.execute("INSERT INTO shop.counter VALUES (0, 0), (1, 0), (2, 0)").await;
    // Both sites are writable until the first switchover.
    weft_at(&pair.deployment, SH, TO_SH, 0).await;
    let load = Arc::new(SharedLoad::default());
    let start = |writer| tokio::spawn(write([app(&pair.sh), app(&pair.bj)], writer, load.clone()));
    let writers: Vec<_> = (0..WRITERS).map(start).collect();

    for round in 0..20 {
        let before = load.acknowledged.load(Ordering::Relaxed);
        wait_until(PATIENCE, "the applications write", async || {
            assert!(
                writers.iter().all(|writer| !writer.is_finished()),
                "a writer failed before round {round}"
            );
            let written = load.acknowledged.load(Ordering::Relaxed) - before;
            if written >= 20 { Ok(()) } else { Err(format!("{written} transactions in round {round}")) }
        })
        .await;
        let (from, to, command, old) =
            if round % 2 == 0 { (SH, BJ, TO_BJ, &pair.sh) } else { (BJ, SH, TO_SH, &pair.bj) };
        let killed = match round {
            2 | 9 | 16 => to,
            5 | 12 => from,
            _ => {
                eprintln!("round {round}: {}", weft_at(&pair.deployment, from, command, 0).await);
                assert!(!accepts(old, round).await, "round {round}");
                continue;
            }
        };
        let mut open = hold_closing(&pair.deployment, old, (from, to)).await;
        pair.deployment.kill9(killed);
        open.query_drop("ROLLBACK").await.expect("the session is still there");
        pair.deployment.start(killed);
        wait_writes(&pair.deployment, to, "it has resumed", |now| now["switchover"]["phase"] == "done").await;
        assert!(!accepts(old, round).await, "round {round}");
        pair.deployment.wait_ready(from).await;
        pair.deployment.wait_ready(to).await;
    }

    load.has_ended.store(true, Ordering::Relaxed);
    let mut expected = BTreeSet::new();
    for (writer, task) in writers.into_iter().enumerate() {
        let count = task.await.expect("the writer found all its writes at every site that it wrote to");
        expected.insert(format!("{writer}|{count}|{count}"));
    }
    wait_equal(&[&pair.sh, &pair.bj], &["shop.counter", "shop.log"]).await;
    for server in [&pair.sh, &pair.bj] {
        let logged = server.text("SELECT writer, COUNT(*), MAX(token) FROM shop.log GROUP BY writer").await;
        assert_eq!(BTreeSet::from_iter(logged), expected);
        assert_eq!(server.text("SELECT COUNT(*) FROM weft.conflict").await, ["0"]);
    }
}
