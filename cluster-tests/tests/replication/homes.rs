//! Tests home maps on real servers: moves, the guard, misrouted writes and the conflict rule `home`.

mod sites;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::json;
use weft_actors::status::ChannelState;

use crate::copy::{edit, weft};
use crate::pair::{wait_metric, wait_rows};
use sites::{BJ, GZ, NAMES, SH, Sites, guard};

const COUNTERS: &str = "SELECT n FROM shop.users ORDER BY id";
const WRITABLE: &str = "SELECT writable FROM weft.home ORDER BY bucket";

on_both_flavours! {
    open_and_prepared_guarded_transactions_delay_the_close
}

async fn open_and_prepared_guarded_transactions_delay_the_close(flavour: Flavour) {
    let sites = Sites::start(flavour, 2, "").await;
    let (sh, bj) = (&sites.servers[SH], &sites.servers[BJ]);
    let mut open = sites.begin_guarded(SH, 0, "START TRANSACTION").await;
    let version = sites.get(SH, "").await.expect("the map")["version"].clone();
    let watching = format!("?after={version}&wait=10m");
    let (seen, _) = tokio::join!(sites.get(SH, &watching), sites.stays_unfinished(BJ, "0", "2s"));
    let moving = json!({"first": 0, "last": 0, "home": "bj", "state": "moving"});
    assert_eq!(seen.expect("the map")["ranges"][0], moving, "a router hears of the move before the close");
    assert_eq!(
        [sh.text(WRITABLE).await, bj.text(WRITABLE).await],
        [["1", "1", "0", "0"], ["0", "0", "1", "1"]]
    );
    // The close must not block the applications of other buckets.
    sites.begin_guarded(SH, 1, "START TRANSACTION").await.query_drop("COMMIT").await.expect("it commits");
    open.query_drop("COMMIT").await.expect("it commits");
    sites.finish(BJ, "0").await;
    assert_eq!(bj.text(COUNTERS).await, ["1", "1", "0", "0"]);

    let mut prepared = sites.begin_guarded(SH, 1, "XA START 'order'").await;
    for statement in ["XA END 'order'", "XA PREPARE 'order'"] {
        prepared.query_drop(statement).await.expect(statement);
    }
    sites.stays_unfinished(BJ, "1", "2s").await;
    prepared.query_drop("XA COMMIT 'order'").await.expect("it commits");
    sites.finish(BJ, "1").await;
    assert_eq!(bj.text(COUNTERS).await, ["1", "2", "0", "0"]);
    assert_eq!([sh.text(WRITABLE).await, bj.text(WRITABLE).await], [["0"; 4], ["1"; 4]]);
    sh.execute("UPDATE shop.users SET n = 9 WHERE id = 1").await;
    sites.assert_listed(&["sh.main shop.users id = 1 misrouted"]).await;
}

/// Increments the counters of the buckets that are open at its site, and returns how often for each.
async fn write_guarded(mut conn: Conn, is_done: Arc<AtomicBool>) -> [u64; 4] {
    let mut written = [0; 4];
    while !is_done.load(Ordering::Relaxed) {
        for (bucket, count) in written.iter_mut().enumerate() {
            conn.query_drop("START TRANSACTION").await.expect("it begins");
            if guard(&mut conn, bucket).await {
                let update = format!("UPDATE shop.users SET n = n + 1 WHERE id = {bucket}");
                conn.query_drop(update).await.expect("it writes");
                *count += 1;
            }
            conn.query_drop("COMMIT").await.expect("it commits");
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    written
}

#[tokio::test]
async fn guarded_counters_stay_exact_through_twenty_moves_and_five_kills() {
    let mut sites = Sites::start(Flavour::MariaDb, 2, "").await;
    let (is_done, mut writers) = (Arc::new(AtomicBool::new(false)), Vec::new());
    for server in &sites.servers {
        writers.push(tokio::spawn(write_guarded(server.conn().await, is_done.clone())));
    }
    for number in 0..20_usize {
        let to = [BJ, SH][number % 2];
        if number % 4 == 1 {
            // An open transaction keeps the move unfinished until the node of the old or the new home is dead.
            let mut open = sites.servers[BJ].conn().await;
            open.query_drop("START TRANSACTION").await.expect("it begins");
            assert!(guard(&mut open, 0).await);
            sites.stays_unfinished(to, "0-3", "0s").await;
            let victim = number / 4 % 2;
            sites.deployment.kill9(victim);
            open.query_drop("COMMIT").await.expect("it commits");
            sites.deployment.start(victim);
            sites.wait_home(to, 0, "sh open").await;
        }
        sites.finish(to, "0-3").await;
        let before = sites.servers[to].text(COUNTERS).await;
        wait_until(PATIENCE, "the new home takes writes", async || {
            let now = sites.servers[to].text(COUNTERS).await;
            if now == before { Err(format!("{now:?}")) } else { Ok(()) }
        })
        .await;
    }
    is_done.store(true, Ordering::Relaxed);
    let mut totals = [0; 4];
    for writer in writers {
        let written = writer.await.expect("no statement failed");
        totals.iter_mut().zip(written).for_each(|(total, count)| *total += count);
    }
    let totals = totals.map(|total: u64| total.to_string());
    for server in &sites.servers {
        wait_rows(server, COUNTERS, &totals.each_ref().map(String::as_str)).await;
        assert_eq!(server.text("SELECT COUNT(*) FROM weft.conflict").await, ["0"]);
    }
    sites.assert_listed(&[]).await;
}

#[tokio::test]
async fn exactly_the_misrouted_writes_are_listed_despite_a_restart() {
    let mut sites = Sites::start(Flavour::MariaDb, 2, "").await;
    let mut expected = Vec::new();
    for batch in 1..=100 {
        let (first, wrong) = (batch * 1_000, batch * 1_000 + 2);
        let insert = format!(
            "INSERT INTO shop.users SELECT {first} + 4 * seq, 0 FROM shop.seq_1_to_99; \
             INSERT INTO shop.users VALUES ({wrong}, 0)"
        );
        sites.servers[SH].execute(&insert).await;
        expected.push(format!("sh.main shop.users id = {wrong} misrouted"));
        match batch {
            30 => sites.wait_listed(&expected).await,
            50 => sites.deployment.kill9(SH),
            70 => sites.deployment.start(SH),
            _ => {}
        }
    }
    // A change of the key needs both buckets, whichever of them is the other site's. Key -1 is in bucket 3.
    let changes = "INSERT INTO shop.orders VALUES (1, 2), (2, 3), (3, 0), (4, -1); \
                   UPDATE shop.orders SET user_id = 3 WHERE id = 1; UPDATE shop.orders SET user_id = 0 WHERE id = 2; \
                   UPDATE shop.orders SET user_id = 2 WHERE id = 3; DELETE FROM shop.users WHERE id = 1";
    sites.servers[BJ].execute(changes).await;
    expected.extend([2, 3, 3].map(|id| format!("bj.main shop.orders id = {id} misrouted")));
    expected.push("bj.main shop.users id = 1 misrouted".to_owned());
    sites.assert_listed(&Vec::from_iter(expected.iter().map(String::as_str))).await;
    let metric = "weft_home_misrouted_rows_total{database=\"bj.main\",map=\"users\",kind=\"misrouted\"}";
    wait_metric(&sites.deployment, BJ, metric, |rows| rows == 4.0).await;
    assert!(weft(&sites.deployment, "home misrouted users --limit 1000", 0).await.contains("id = 100002"));

    edit(&sites.deployment, "\"user_id\"", "\"owner\"");
    assert!(weft(&sites.deployment, "check", 1).await.contains("[home-column-missing]"));
}

#[tokio::test]
async fn a_move_waits_for_the_directions_of_all_sites_and_competing_moves_leave_one_home() {
    let sites = Sites::start(Flavour::MariaDb, 3, "").await;
    let deployment = &sites.deployment;
    for (bucket, channel, from) in [(0, "sh-bj", SH), (1, "bj-gz", GZ)] {
        let mut open = sites.begin_guarded(SH, bucket, "START TRANSACTION").await;
        let buckets = bucket.to_string();
        sites.stays_unfinished(BJ, &buckets, "0s").await;
        weft(deployment, &format!("channel pause {channel} --to bj.main"), 0).await;
        deployment.wait_state(BJ, channel, &format!("{}.main", NAMES[from]), ChannelState::Paused).await;
        sites.servers[from].execute(&format!("INSERT INTO shop.orders VALUES ({bucket}, {bucket})")).await;
        open.query_drop("COMMIT").await.expect("it commits");
        wait_until(PATIENCE, "the move names the paused channel", async || {
            let body = sites.stays_unfinished(BJ, &buckets, "1s").await.to_string();
            if body.contains(channel) { Ok(()) } else { Err(body) }
        })
        .await;
        let refused = sites.order(GZ, json!({"buckets": "3"})).await.expect("it replies");
        assert_eq!(refused.0, 409, "no move starts while a direction is paused: {refused:?}");
        weft(deployment, &format!("channel resume {channel} --to bj.main"), 0).await;
        sites.finish(BJ, &buckets).await;
        let rows =
            sites.servers[BJ].text("SELECT COUNT(*), (SELECT SUM(n) FROM shop.users) FROM shop.orders").await;
        assert_eq!(rows, [format!("{0}|{0}", bucket + 1)]);
    }

    let mut open = sites.begin_guarded(BJ, 2, "START TRANSACTION").await;
    sites.stays_unfinished(SH, "2", "0s").await;
    sites.stays_unfinished(GZ, "2", "0s").await;
    open.query_drop("COMMIT").await.expect("it commits");
    for site in [SH, BJ, GZ] {
        sites.wait_home(site, 2, "gz open").await;
    }
    // Whichever of these wins, each request ends and one site is left.
    let body = json!({"buckets": "2", "timeout": "80s"});
    let replies = tokio::join!(sites.order(SH, body.clone()), sites.order(BJ, body));
    let statuses = [&replies.0, &replies.1].map(|reply| reply.as_ref().map_or(0, |(status, _)| *status));
    assert!(statuses.contains(&200) && statuses.iter().all(|one| [200, 409].contains(one)), "{replies:?}");
    wait_until(PATIENCE, "all sites agree on one open home", async || {
        let (mut homes, mut writable) = (Vec::new(), Vec::new());
        for (site, server) in sites.servers.iter().enumerate() {
            homes.push(sites.home(site, 2).await?);
            writable.extend((server.text(WRITABLE).await[2] == "1").then(|| format!("{} open", NAMES[site])));
        }
        let agree = writable.len() == 1 && homes.iter().all(|home| *home == writable[0]);
        if agree { Ok(()) } else { Err(format!("{homes:?}, writable: {writable:?}")) }
    })
    .await;
}

#[tokio::test]
async fn the_home_wins_conflicts_and_after_a_forced_move_the_old_homes_writes_are_late() {
    let mut sites = Sites::start(Flavour::MariaDb, 2, "conflict = 'home'").await;
    let later = |id: u8, n: u8| {
        format!("SET timestamp = UNIX_TIMESTAMP() + 5; UPDATE shop.users SET n = {n} WHERE id = {id}")
    };
    // Each site writes a row of its own, and then one of the other site. sh decides, and its verdict on row 2 is not listed.
    [SH, BJ].into_iter().for_each(|site| sites.deployment.kill9(site));
    sites.servers[SH].execute("UPDATE shop.users SET n = 10 WHERE id = 0").await;
    sites.servers[BJ].execute("UPDATE shop.users SET n = 20 WHERE id = 2").await;
    sites.servers[SH].execute(&later(2, 11)).await;
    sites.servers[BJ].execute(&later(0, 21)).await;
    sites.deployment.start_all().await;
    for server in &sites.servers {
        wait_rows(server, COUNTERS, &["10", "0", "20", "0"]).await;
    }
    assert_eq!(sites.servers[SH].text("SELECT ruled_by FROM weft.conflict").await, ["home", "home"]);

    // The node of sh dies while bucket 3 is moving there, which leaves the bucket closed everywhere.
    let mut open = sites.begin_guarded(BJ, 3, "START TRANSACTION").await;
    sites.stays_unfinished(SH, "3", "0s").await;
    sites.wait_home(BJ, 3, "sh moving").await;
    sites.deployment.kill9(SH);
    open.query_drop("COMMIT").await.expect("it commits");
    wait_rows(&sites.servers[BJ], WRITABLE, &["0", "0", "1", "0"]).await;
    let planned = sites.order(BJ, json!({"buckets": "1,3"})).await.expect("it replies");
    assert_eq!(planned.0, 409, "{planned:?}");
    let (_, forced) = sites.order_until(BJ, json!({"buckets": "1,3", "without": ["sh"]}), &[200]).await;
    let risk = &forced["at_risk"][0];
    assert!(forced["proven"] == false && risk["site"] == "sh" && risk["scn"].is_string(), "{forced}");

    // sh has not heard of the move, so its guard still lets applications write.
    sites.begin_guarded(BJ, 1, "START TRANSACTION").await.query_drop("COMMIT").await.expect("it commits");
    assert_eq!(sites.servers[SH].text(WRITABLE).await, ["1", "1", "0", "0"]);
    sites.servers[SH].execute(&later(1, 12)).await;
    sites.deployment.start(SH);
    sites.finish(SH, "1").await;
    for server in &sites.servers {
        assert_eq!(server.text(COUNTERS).await, ["10", "1", "20", "1"], "at server {}", server.server_id());
    }
    sites.wait_home(SH, 3, "bj open").await;
    let listed = [
        "sh.main shop.users id = 2 misrouted",
        "bj.main shop.users id = 0 misrouted",
        "sh.main shop.users id = 1 late",
    ];
    sites.assert_listed(&listed).await;
}
