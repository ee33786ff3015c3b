//! Tests that the merge rule keeps exact sums while ten clients at each site write the same twenty rows, and
//! nodes, databases and links fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts};

use crate::support::{Cluster, NODES, Places};

on_both_flavours! {
    two_sites_end_with_exact_sums_and_every_column
    three_sites_end_with_exact_sums_and_every_column
}

const CLIENTS: usize = 10;
const ROWS: u64 = 20;
const RULE: &str =
    "conflict = \"merge\"\ndecides = \"sh\"\nsums = [\"shop.stock.quantity\", \"shop.counters.hits\"]\n";
/// So long all clients count in one row, which nobody has inserted before.
const COUNTER_S: u64 = 2;

async fn two_sites_end_with_exact_sums_and_every_column(flavour: Flavour) {
    run(flavour, 2).await;
}

async fn three_sites_end_with_exact_sums_and_every_column(flavour: Flavour) {
    run(flavour, 3).await;
}

/// Each client has a column of its own. What it does goes into `done` too, in the same transaction: so it is known
/// what counts, though a commit is not answered.
fn tables(clients: usize) -> String {
    let own: String = (0..clients).map(|client| format!(", c{client} INT NOT NULL DEFAULT 0")).collect();
    let rows: Vec<String> = (0..ROWS).map(|id| format!("({id}, 1000)")).collect();
    format!(
        "CREATE TABLE shop.stock (id INT PRIMARY KEY, quantity DECIMAL(14, 2) NOT NULL{own}); \
         CREATE TABLE shop.counters (id INT PRIMARY KEY, hits BIGINT UNSIGNED NOT NULL); \
         CREATE TABLE shop.done (client INT, step INT, stock INT, added DECIMAL(14, 2), counter INT, PRIMARY KEY (client, step)); \
         INSERT INTO shop.stock (id, quantity) VALUES {}",
        rows.join(",")
    )
}

async fn client(opts: Opts, number: usize, began: Instant, ends: Arc<AtomicBool>) {
    let (mut conn, mut step) = (None, 0);
    while !ends.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(rand::random_range(0..400))).await;
        if conn.is_none() {
            conn = Conn::new(opts.clone()).await.ok();
        }
        let Some(open) = &mut conn else { continue };
        step += 1;
        let (id, cents) = (rand::random_range(0..ROWS), rand::random_range(-999..1_000));
        let counter = began.elapsed().as_secs() / COUNTER_S;
        let statements = [
            "BEGIN".to_owned(),
            format!(
                "UPDATE shop.stock SET quantity = quantity + {cents} / 100, c{number} = {step} WHERE id = {id}"
            ),
            format!(
                "INSERT INTO shop.counters VALUES ({counter}, 1) ON DUPLICATE KEY UPDATE hits = hits + 1"
            ),
            format!("INSERT INTO shop.done VALUES ({number}, {step}, {id}, {cents} / 100, {counter})"),
            "COMMIT".to_owned(),
        ];
        for statement in statements {
            if open.query_drop(statement).await.is_err() {
                conn = None;
                break;
            }
        }
    }
}

async fn run(flavour: Flavour, sites: usize) {
    let Some(places) = Places::lay("merging under faults", sites) else { return };
    let clients = sites * CLIENTS;
    let mut cluster = Cluster::start_with(&places, flavour, &tables(clients), RULE).await;
    let (began, ends) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let start = |number: usize| {
        tokio::spawn(client(cluster.servers[number % sites].opts(), number, began, ends.clone()))
    };
    let running: Vec<_> = (0..clients).map(start).collect();
    let time = Duration::from_secs(if is_quick_profile() { 0 } else { 120 });
    // The site that merges first.
    for site in (0..sites).cycle() {
        strike(&mut cluster, &places, site).await;
        if began.elapsed() > time {
            break;
        }
    }
    ends.store(true, Ordering::Relaxed);
    for client in running {
        client.await.expect("no panic");
    }
    cluster.arrival().await;
    assert_exact(&cluster, clients).await;
}

/// The site's serving node is killed, then it is cut off from all others, then its database is killed.
async fn strike(cluster: &mut Cluster, places: &Places, site: usize) {
    cluster.slowest_arrival(Duration::from_secs(2)).await;
    let victim = cluster.serving(site * NODES, site).await;
    cluster.deployment.kill9(victim);
    cluster.arrival().await;
    cluster.deployment.start(victim);
    let others: Vec<_> = (0..cluster.servers.len())
        .filter(|other| *other != site)
        .flat_map(|other| places.site(other))
        .collect();
    places.network.part(&places.site(site), &others);
    tokio::time::sleep(Duration::from_secs(2 * COUNTER_S + 1)).await;
    places.network.heal();
    cluster.arrival().await;
    cluster.servers[site].kill9();
    cluster.servers[site].restart().await;
    cluster.arrival().await;
    cluster.deployment.wait_ready(victim).await;
}

async fn assert_exact(cluster: &Cluster, clients: usize) {
    let servers: Vec<_> = cluster.servers.iter().collect();
    wait_equal(&servers, &["shop.done"]).await;
    let own = |each: fn(usize) -> String| (0..clients).map(each).collect::<String>();
    let stock =
        format!("SELECT id, quantity{} FROM shop.stock ORDER BY id", own(|client| format!(", c{client}")));
    let done = format!(
        "SELECT stock, 1000 + SUM(added){} FROM shop.done GROUP BY stock ORDER BY stock",
        own(|client| format!(", MAX(IF(client = {client}, step, 0))"))
    );
    let counters = "SELECT id, hits FROM shop.counters ORDER BY id";
    let counted = "SELECT counter, COUNT(*) FROM shop.done GROUP BY counter ORDER BY counter";
    for server in &servers {
        for (held, wanted) in [(stock.as_str(), done.as_str()), (counters, counted)] {
            wait_until(PATIENCE, "all that was done counts, once", async || {
                let (held, wanted) = (server.text(held).await, server.text(wanted).await);
                if held == wanted {
                    Ok(())
                } else {
                    Err(format!("{held:#?} instead of {wanted:#?}\n{}", cluster.logs()))
                }
            })
            .await;
        }
    }
    let recorded = "SELECT DISTINCT verdict, table_name, kind FROM weft.conflict ORDER BY table_name";
    assert_eq!(
        servers[0].text(recorded).await,
        ["merged|counters|NULL", "merged|stock|NULL"],
        "nothing counts as lost"
    );
    for server in &servers[1..] {
        assert_eq!(server.text(recorded).await, [""; 0]);
    }
    let counts = "SELECT (SELECT COUNT(*) FROM shop.done), (SELECT COUNT(*) FROM weft.conflict)";
    println!("transactions, and recorded merges: {:?}", servers[0].text(counts).await);
}
