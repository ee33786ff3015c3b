//! Tests deployments with several channels: a mesh of three sites, and two sites with two channels.

use std::time::Duration;

use cluster_tests::nodes::{Deployment, run_program, wait_equal};
use cluster_tests::oracle;
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::workload::{TABLES, TABLES_SQL, WorkloadWriter, WriterJournal};

use crate::pair::{BJ, Pair, wait_rows};
use crate::support::finish;

pub const SITES: [&str; 3] = ["sh", "bj", "gz"];

/// A channel for each two of the sites.
pub fn mesh() -> String {
    let channel = |a: &str, b: &str| {
        format!("[channels.{a}-{b}]\nbetween = [\"{a}.main\", \"{b}.main\"]\ntables = [\"shop.*\"]\n")
    };
    [channel("sh", "bj"), channel("bj", "gz"), channel("sh", "gz")].concat()
}

pub async fn assert_alike(deployment: &Deployment, servers: &[&Server], journals: &[WriterJournal]) {
    let written: usize = journals.iter().map(|journal| journal.logged.len()).sum();
    assert!(written > cluster_tests::workload::WRITTEN_MIN, "too little was written to show anything");
    wait_equal(servers, &TABLES).await;
    for server in servers {
        oracle::assert_holds(server, journals).await;
    }
    let config = deployment.config();
    let (status, out, err) = run_program(&["verify", "--config", &config.display().to_string()]);
    assert_eq!(status, Some(0), "{out}{err}");
}

#[tokio::test]
async fn three_sites_in_a_mesh_end_identical_though_their_nodes_are_killed() {
    let (sh, bj, gz) = tokio::join!(
        Server::start(ServerOptions::new(11)),
        Server::start(ServerOptions::new(12)),
        Server::start(ServerOptions::new(13))
    );
    let servers = [&sh, &bj, &gz];
    for server in servers {
        server.execute(TABLES_SQL).await;
    }
    let mut deployment = Deployment::new(&SITES, &servers, "", &mesh());
    deployment.start_all().await;
    let writers =
        servers.iter().zip(1..).map(|(server, n)| WorkloadWriter::start(server, n, u64::from(n))).collect();
    for victim in [0, 1, 2, 1] {
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        deployment.kill9(victim);
        tokio::time::sleep(Duration::from_millis(200)).await;
        deployment.start(victim);
    }
    let journals = finish(writers).await;
    assert_alike(&deployment, &servers, &journals).await;
    // All three wrote the same keys.
    let sql = "SELECT COUNT(*) > 0 FROM weft.conflict";
    for server in servers {
        assert_eq!(server.text(sql).await, ["1"], "no conflict was met");
    }
}

/// One channel takes the orders both ways, the other the journal one way: what one of them leaves alone
/// is not touched for the other's sake.
#[tokio::test]
async fn two_channels_between_the_same_instances_each_take_their_own_tables() {
    let create = "CREATE TABLE orders (id INT PRIMARY KEY, v INT); \
                  CREATE TABLE journal (id INT PRIMARY KEY, v INT)";
    let channels = "[channels.orders]\nbetween = [\"sh.main\", \"bj.main\"]\ntables = [\"shop.orders\"]\n\
                    [channels.journal]\nfrom = \"sh.main\"\nto = \"bj.main\"\ntables = [\"shop.journal\"]\n";
    let pair = Pair::start(create, channels).await;
    // A transaction of both tables goes in two halves.
    let both = "USE shop; BEGIN; INSERT INTO orders VALUES (1, 1); INSERT INTO journal VALUES (1, 1); COMMIT";
    pair.sh.execute(both).await;
    wait_rows(&pair.bj, "SELECT * FROM shop.orders", &["1|1"]).await;
    wait_rows(&pair.bj, "SELECT * FROM shop.journal", &["1|1"]).await;
    // Back, the journal's rows stay where they are, and the orders' go.
    let back = "USE shop; BEGIN; UPDATE journal SET v = 9; UPDATE orders SET v = 2; COMMIT";
    pair.bj.execute(back).await;
    wait_rows(&pair.sh, "SELECT * FROM shop.orders", &["1|2"]).await;
    assert_eq!(pair.sh.text("SELECT * FROM shop.journal").await, ["1|1"]);
    // Without a rule the source's row counts, whatever was written at the target.
    pair.sh.execute("UPDATE shop.journal SET v = 3").await;
    wait_rows(&pair.bj, "SELECT * FROM shop.journal", &["1|3"]).await;
    for channel in ["orders", "journal"] {
        pair.counted(BJ, channel, |now| now.transactions_applied > 0).await;
    }
}

/// The node that serves both has nobody to call but itself.
#[tokio::test]
async fn two_instances_of_one_site_have_a_channel_with_each_other() {
    let (main, archive) =
        tokio::join!(Server::start(ServerOptions::new(21)), Server::start(ServerOptions::new(22)));
    for server in [&main, &archive] {
        server.execute("CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v INT)").await;
    }
    let channels = format!(
        "[sites.sh.instances.archive]\nurl = \"{}\"\n\
         [channels.copy]\nbetween = [\"sh.main\", \"sh.archive\"]\ntables = [\"shop.*\"]\n",
        archive.url()
    );
    let mut deployment = Deployment::new(&["sh"], &[&main], "", &channels);
    deployment.start_all().await;
    main.execute("INSERT INTO shop.t VALUES (1, 1), (2, 2)").await;
    wait_rows(&archive, "SELECT * FROM shop.t ORDER BY id", &["1|1", "2|2"]).await;
    archive.execute("UPDATE shop.t SET v = 3 WHERE id = 2").await;
    wait_rows(&main, "SELECT * FROM shop.t ORDER BY id", &["1|1", "2|3"]).await;
}
