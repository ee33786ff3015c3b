//! Tests the advice for stops that are caused by a node's stored data, or by the release that wrote it.

use std::fs::File;
use std::os::unix::fs::FileExt;

use cluster_tests::nodes::{Deployment, PATIENCE, first_release, program};
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;

use super::tables::copy_again;
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, Pair, SH, wait_rows};
use crate::refill::{purge, wait_captured};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))";
const ROWS: &str = "SELECT * FROM shop.t ORDER BY id";

/// Regression test: the frame was resent for ever, and the message blamed the network.
#[tokio::test]
async fn a_frame_that_is_damaged_under_a_node_is_read_from_the_source_again() {
    let mut pair = Pair::start(TABLE, ONE_WAY).await;
    assert_eq!(pair.deployment.terminate(BJ), Some(0));
    pair.sh
        .execute("INSERT INTO shop.t VALUES (1, 'precious'); INSERT INTO shop.t VALUES (2, 'behind it')")
        .await;
    let buffer = pair.deployment.sites[SH].data.join("buffer/sh.main");
    let (segment, at) = wait_until(PATIENCE, "the row is captured", async || {
        let mut files = std::fs::read_dir(&buffer).expect("the node's own").flatten().map(|file| file.path());
        let found = files.find_map(|path| {
            let mut head = vec![0; 1 << 16];
            File::open(&path).ok()?.read_at(&mut head, 0).ok()?;
            Some((path, head.windows(8).position(|bytes| bytes == b"precious")?))
        });
        found.ok_or("no file has it".to_owned())
    })
    .await;
    File::options()
        .write(true)
        .open(segment)
        .and_then(|file| file.write_all_at(b"P", at as u64))
        .expect("writable");
    pair.deployment.start(BJ);
    wait_rows(&pair.bj, ROWS, &["1|precious", "2|behind it"]).await;
    assert!(pair.deployment.log(SH).contains("a transaction in the event buffer is damaged"));

    assert_eq!(pair.deployment.terminate(SH), Some(0));
    pair.deployment.start(SH);
    pair.sh.execute("DELETE FROM shop.t WHERE id = 2").await;
    wait_rows(&pair.bj, ROWS, &["1|precious"]).await;
}

#[tokio::test]
async fn what_is_purged_is_not_missed_once_a_node_runs_that_had_come_further() {
    let Pair { sh, bj, .. } = Pair::servers(TABLE, "", ONE_WAY).await;
    let mut nodes = Deployment::clustered(&["sh", "bj"], 3, &[&sh, &bj], "", ONE_WAY);
    nodes.start_all().await;
    let (behind, empty, further, asked) = (0, 1, 2, 3);
    assert_eq!(nodes.terminate(behind), Some(0));
    sh.execute("INSERT INTO shop.t VALUES (1, 'purged'); FLUSH BINARY LOGS").await;
    wait_rows(&bj, ROWS, &["1|purged"]).await;
    let files = sh.binlog_files().await.len() as u32;
    wait_until(PATIENCE, "the node has come into the new file", async || {
        let sources = nodes.status(further).await?.sources;
        let own = sources.iter().find(|source| source.node == nodes.sites[further].node);
        let scn = own.and_then(|own| own.scn.as_ref()?.parse::<Scn>().ok());
        scn.filter(|scn| scn.log_index >= files).ok_or(format!("{sources:?}"))
    })
    .await;
    [empty, further].into_iter().for_each(|node| nodes.kill9(node));
    std::fs::remove_dir_all(nodes.sites[empty].data.join("buffer")).expect("the node is down");
    purge(&sh).await;
    sh.execute("INSERT INTO shop.t VALUES (2, 'waits')").await;
    [behind, empty].into_iter().for_each(|node| nodes.start(node));
    wait_until(PATIENCE, "the direction says what to do", async || {
        let said = format!("{:?}", nodes.status(asked).await?.channels);
        if said.contains("has read further, start that node") { Ok(()) } else { Err(said) }
    })
    .await;
    nodes.start(further);
    wait_rows(&bj, ROWS, &["1|purged", "2|waits"]).await;
}

#[tokio::test]
async fn a_change_that_the_first_release_buffered_with_another_key_hash_is_skipped_and_copied() {
    let test = "a_change_that_the_first_release_buffered";
    let Some(released) = first_release(test).filter(|_| Flavour::MariaDb11.is_there(test)) else { return };
    let table = "CREATE TABLE t (id VARCHAR(9) PRIMARY KEY) COLLATE utf8mb4_uca1400_ai_ci";
    let mut pair = Pair::servers_of([Flavour::MariaDb11; 2], table, "", BOTH_WAYS).await;
    pair.deployment.sites.iter_mut().for_each(|site| site.program.clone_from(&released));
    pair.deployment.start_all().await;
    assert_eq!(pair.deployment.terminate(BJ), Some(0));
    pair.sh.execute("INSERT INTO shop.t VALUES ('a')").await;
    wait_captured(&pair.deployment, &pair.sh).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    for site in [SH, BJ] {
        pair.deployment.sites[site].program = program();
        pair.deployment.start(site);
    }
    pair.stop(StopCode::UnusableKey, &["shop.t", "earlier release"]).await;
    pair.channel("skip");
    copy_again(&pair, "shop.t").await;
    pair.sh.execute("INSERT INTO shop.t VALUES ('b')").await;
    pair.bj.execute("INSERT INTO shop.t VALUES ('c')").await;
    for server in [&pair.sh, &pair.bj] {
        wait_rows(server, ROWS, &["a", "b", "c"]).await;
    }
}
