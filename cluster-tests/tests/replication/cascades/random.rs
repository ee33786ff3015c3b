//! Tests random writes to tables with foreign keys at all sites, while links are cut and nodes are killed. No
//! orphan may stay unreported.

use std::cell::Cell;
use std::time::{Duration, Instant};

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, has_mysql};
use futures::future::join_all;
use mysql_async::prelude::Queryable;
use mysql_async::{Error, Opts};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::linked::Engine::{LoggingMySql, MariaDb, SilentMySql};
use super::linked::{CHILDREN, Engine, Layout, LinkedSites};
use crate::copy::ended;
use crate::pair::insert_many;

on_both_flavours! {
    a_two_way_copy_ends_equal_while_parents_are_deleted_and_rekeyed
}

const BRIEFLY: Duration = Duration::from_secs(8);
const TEN_MINUTES: Duration = Duration::from_secs(600);
/// All sites write so many ids at one time. They move on by two each second, so that no later write hides what went wrong.
const IDS: u64 = 8;
/// A duplicate key, a lock timeout, a deadlock, and the ways in which a foreign key refuses.
const REFUSALS: [u16; 11] = [1062, 1205, 1213, 1216, 1217, 1296, 1451, 1452, 1761, 1762, 3008];

fn seed() -> u64 {
    let seed = match std::env::var("WEFT_SEED") {
        Ok(seed) => seed.parse().expect("WEFT_SEED is a number"),
        Err(_) => rand::random_range(0..1_000_000),
    };
    eprintln!("repeat these writes with WEFT_SEED={seed}");
    seed
}

fn statement(rng: &mut StdRng, first_id: u64) -> String {
    let [id, other] = [(); 2].map(|()| first_id + rng.random_range(0..IDS));
    let (child, _) = CHILDREN[rng.random_range(0..CHILDREN.len())];
    let table = if rng.random_bool(0.5) { "parent" } else { child };
    let v = rng.random_range(1..1_000_000);
    match rng.random_range(0..22) {
        0..3 => format!("INSERT INTO parent (id, v) VALUES ({id}, {v})"),
        3..11 => format!("INSERT INTO {child} (id, v, up) VALUES ({id}, {v}, {other})"),
        11..14 => format!("DELETE FROM {table} WHERE id = {id}"),
        14..17 => format!("UPDATE {table} SET v = {v} WHERE id = {id}"),
        17..19 => format!("UPDATE {child} SET up = {other} WHERE id = {id}"),
        19..21 => format!("UPDATE {table} SET id = {other} WHERE id = {id}"),
        _ => format!("REPLACE INTO parent (id, v) VALUES ({id}, {v})"),
    }
}

/// Writes until it `is_over`, and until enough statements have changed a row to show something.
async fn write(server: Opts, seed: u64, began: Instant, is_over: &Cell<bool>) {
    let mut conn = mysql_async::Conn::new(server).await.expect("the server runs");
    conn.query_drop("USE shop").await.expect("the schema is there");
    let (mut rng, mut changes) = (StdRng::seed_from_u64(seed), 0);
    while !is_over.get() || changes < 50 {
        let sql = statement(&mut rng, 1 + 2 * began.elapsed().as_secs());
        match conn.query_drop(&sql).await {
            Ok(()) => changes += u32::from(conn.affected_rows() > 0),
            Err(Error::Server(error)) if REFUSALS.contains(&error.code) => {}
            Err(error) => panic!("{sql}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(15)).await;
    }
}

/// In turn, cuts a link in one direction, cuts it in both, and kills a node.
async fn disturb(sites: &mut LinkedSites, seed: u64, end: Instant) {
    let mut rng = StdRng::seed_from_u64(seed);
    for turn in 0_u32.. {
        let (from, to) = sites.directions[rng.random_range(0..sites.directions.len())];
        let lasts = Duration::from_millis(rng.random_range(300..2_000));
        if turn % 3 == 2 {
            sites.deployment.kill9(to);
            tokio::time::sleep(lasts).await;
            sites.deployment.start(to);
        } else {
            let cut = &[(from, to), (to, from)][..1 + turn as usize % 3];
            sites.pause(cut).await;
            tokio::time::sleep(lasts).await;
            sites.resume(cut).await;
        }
        if turn >= 2 && Instant::now() >= end {
            return;
        }
        tokio::time::sleep(lasts / 2).await;
    }
}

async fn no_orphan_stays_unreported(layout: Layout, engines: &[Engine], lasts: Duration) {
    let mut sites = LinkedSites::new(layout, engines).await;
    sites.deployment.start_all().await;
    let (seed, began, is_over) = (seed(), Instant::now(), Cell::new(false));
    let servers = Vec::from_iter(sites.servers.iter().map(Server::opts));
    let writers = servers.into_iter().zip(1..).map(|(server, n)| write(server, seed + n, began, &is_over));
    let faults = async {
        disturb(&mut sites, seed, began + lasts).await;
        is_over.set(true);
    };
    tokio::join!(join_all(writers), faults);
    sites.wait_at_rest(3 * PATIENCE + lasts).await;
    assert!(!sites.recorded().await.is_empty(), "no two writes were concurrent");
}

#[tokio::test]
async fn random_writes_with_cuts_and_kills_leave_no_unreported_orphan_in_a_pair() {
    no_orphan_stays_unreported(Layout::Pair, &[MariaDb; 2], BRIEFLY).await;
}

#[tokio::test]
async fn random_writes_with_cuts_and_kills_leave_no_unreported_orphan_in_a_mesh() {
    no_orphan_stays_unreported(Layout::Mesh, &[MariaDb; 3], BRIEFLY).await;
}

#[tokio::test]
async fn random_writes_with_cuts_and_kills_leave_no_unreported_orphan_in_a_mixed_chain() {
    if has_mysql("random_writes_with_cuts_and_kills_leave_no_unreported_orphan_in_a_mixed_chain") {
        no_orphan_stays_unreported(Layout::Chain, &[SilentMySql, MariaDb, LoggingMySql], BRIEFLY).await;
    }
}

#[tokio::test]
async fn slow_ten_minutes_of_random_writes_leave_no_unreported_orphan_in_a_chain() {
    no_orphan_stays_unreported(Layout::Chain, &[MariaDb; 3], TEN_MINUTES).await;
}

#[tokio::test]
async fn slow_ten_minutes_of_random_writes_leave_no_unreported_orphan_in_a_mixed_mesh() {
    if has_mysql("slow_ten_minutes_of_random_writes_leave_no_unreported_orphan_in_a_mixed_mesh") {
        no_orphan_stays_unreported(Layout::Mesh, &[SilentMySql, MariaDb, LoggingMySql], TEN_MINUTES).await;
    }
}

async fn a_two_way_copy_ends_equal_while_parents_are_deleted_and_rekeyed(flavour: Flavour) {
    const PARENTS: u64 = 2_000;
    let engine = if flavour.is_mariadb() { MariaDb } else { SilentMySql };
    let mut sites = LinkedSites::new(Layout::CopyingPair, &[engine; 2]).await;
    let children = ["child", "grandchild", "loose", "item"]
        .map(|table| format!("; INSERT INTO {table} (id, up) SELECT id, id FROM parent"));
    sites.run(0, &(insert_many(flavour, "parent", "seq, 0, NULL", PARENTS) + &children.concat())).await;
    let LinkedSites { deployment, servers, .. } = &mut sites;
    let is_over = Cell::new(false);
    let application = async {
        // On a busy machine, endless removals would leave the copy too little time.
        for turn in (0_u64..200).take_while(|_| !is_over.get()) {
            let (gone, moved) = (turn * 7_919 % PARENTS, turn * 104_729 % PARENTS);
            let changes = format!(
                "DELETE FROM parent WHERE id = {gone}; UPDATE parent SET id = -id WHERE id = {moved}"
            );
            servers[0].execute(&format!("USE shop; {changes}; DO SLEEP(0.1)")).await;
        }
    };
    let copy = async {
        deployment.start_all().await;
        ended(deployment).await;
        is_over.set(true);
    };
    tokio::join!(application, copy);
    // Only sh has written, so nothing may come back that changes its rows.
    let written = sites.rows(0).await;
    let at_rest = sites.wait_at_rest(PATIENCE).await;
    let changed = Vec::from_iter(written.symmetric_difference(&at_rest));
    assert!(changed.is_empty(), "{changed:?}");
    let count = |table: &str| at_rest.iter().filter(|row| row.table == table).count();
    assert_eq!(["child", "grandchild", "item"].map(count), [count("parent"); 3]);
    assert_eq!(count("loose") as u64, PARENTS);
}
