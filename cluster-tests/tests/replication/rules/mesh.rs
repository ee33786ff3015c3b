//! Tests conflict rules in a mesh of three sites, of which one decides for all.

use cluster_tests::nodes::{Deployment, PATIENCE, wait_equal};
use cluster_tests::servers::{Server, ServerOptions};
use cluster_tests::wait::wait_until;
use weft_actors::status::ChannelState;

use crate::copy::weft;
use crate::pair::wait_rows;
use crate::rules::support::wait_closed;

pub(super) const SITES: [&str; 3] = ["sh", "bj", "gz"];
pub(super) const CHANNELS: [(&str, &str, &str); 3] =
    [("one", "sh", "bj"), ("two", "bj", "gz"), ("three", "gz", "sh")];

pub(super) const SH_LAST: &str = "['gz', 'bj', 'sh']";

/// With rows 1 to 5 in `shop.t`; sh decides.
pub(super) async fn start(site_priority: &str) -> ([Server; 3], Deployment) {
    let rule = format!("decides = \"sh\"\nconflict = \"site-priority\"\nsite_priority = {site_priority}");
    start_by("", &rule).await
}

/// The same with these keys in each instance, and these in each channel.
pub(super) async fn start_by(instance: &str, rule: &str) -> ([Server; 3], Deployment) {
    let start = |id| Server::start(ServerOptions::new(id).gtid_domain(id));
    let servers: [Server; 3] = futures::join!(start(11), start(12), start(13)).into();
    for server in &servers {
        server
            .execute(
                "CREATE DATABASE shop; USE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, v VARCHAR(20)); \
                 INSERT INTO shop.t SELECT seq, 'first' FROM seq_1_to_5",
            )
            .await;
    }
    let channels: String = CHANNELS
        .iter()
        .map(|(name, a, b)| {
            format!(
                "[channels.{name}]\nbetween = [\"{a}.main\", \"{b}.main\"]\ntables = [\"shop.*\"]\n{rule}\n"
            )
        })
        .collect();
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), instance, &channels);
    deployment.start_all().await;
    (servers, deployment)
}

/// bj and gz wrote while gz decides nothing: the verdict between two other sites' rows is written at sh and holds at both.
#[tokio::test]
async fn conflicts_of_two_other_sites_are_decided_at_the_one_that_decides() {
    let (servers, mut deployment) = start(SH_LAST).await;
    let servers = servers.each_ref();
    (0..3).for_each(|index| deployment.kill9(index));
    let now: Vec<u64> = servers[0].query("SELECT UNIX_TIMESTAMP()").await;
    // Rows 1 to 4: gz wrote first, then bj, then sh; row 5 was not touched by gz.
    for (server, (site, second)) in servers.iter().zip([("sh", 30), ("bj", 20), ("gz", 10)]) {
        let ids = if site == "gz" { "id < 5" } else { "id > 1" };
        let at = now[0] - 100 + second;
        server.execute(&format!("SET timestamp = {at}; UPDATE shop.t SET v = '{site}' WHERE {ids}")).await;
    }
    deployment.start_all().await;
    wait_closed(servers[0]).await;
    let rows = "SELECT CONCAT(id, ' ', v) FROM shop.t ORDER BY id";
    let expected = ["1 gz", "2 gz", "3 gz", "4 gz", "5 bj"];
    for server in servers {
        wait_until(PATIENCE, "the verdicts are everywhere", async || {
            let seen = server.text(rows).await;
            if seen == expected { Ok(()) } else { Err(format!("{seen:?}")) }
        })
        .await;
    }
    wait_closed(servers[0]).await;
    wait_equal(&servers, &["shop.t"]).await;
    for server in &servers[1..] {
        let ruled: Vec<u64> = server.query("SELECT COUNT(ruling) FROM weft.conflict").await;
        assert_eq!(ruled, [0], "only one site decides");
    }
}

/// Nobody writes at the same time as another. Only gz's changes come late to sh, which took them for concurrent with what bj had made
/// of them, and brought them back at all sites.
#[tokio::test]
async fn a_change_that_another_site_has_overwritten_does_not_come_back_for_being_late() {
    let (servers, deployment) = start(SH_LAST).await;
    let [sh, bj, gz] = &servers;
    bj.execute("UPDATE shop.t SET v = 'known' WHERE id = 3").await;
    for server in [sh, gz] {
        wait_rows(server, "SELECT v FROM shop.t WHERE id = 3", &["known"]).await;
    }
    weft(&deployment, "channel pause three --to sh.main", 0).await;
    deployment.wait_state(0, "three", "gz.main", ChannelState::Paused).await;
    gz.execute("UPDATE shop.t SET v = 'open'; INSERT INTO shop.t VALUES (6, 'open')").await;
    wait_rows(bj, "SELECT v FROM shop.t", &["open"; 6]).await;
    bj.execute("DELETE FROM shop.t WHERE id = 2; UPDATE shop.t SET v = 'paid' WHERE id <> 5").await;
    wait_rows(sh, "SELECT v FROM shop.t WHERE id <> 5", &["paid"; 4]).await;
    // It has not seen gz's change, and so is in conflict with it.
    sh.execute("SET timestamp = UNIX_TIMESTAMP() + 5; UPDATE shop.t SET v = 'sh' WHERE id = 5").await;
    weft(&deployment, "channel resume three --to sh.main", 0).await;
    wait_rows(sh, "SELECT COUNT(ruled_by) FROM weft.conflict", &["6"]).await;
    wait_equal(&servers.each_ref(), &["shop.t"]).await;
    let rows = sh.text("SELECT CONCAT(id, ' ', v) FROM shop.t ORDER BY id").await;
    assert_eq!(rows, ["1 paid", "3 paid", "4 paid", "5 open", "6 paid"]);
}

/// bj's change comes to sh, and gz's, which it was made upon, stays away. After a minute sh's row came back over both, seen or not.
#[tokio::test]
async fn a_change_whose_base_is_cut_off_stands_until_that_tells_whether_there_was_a_conflict() {
    let (servers, deployment) = start("['sh', 'gz', 'bj']").await;
    let [sh, bj, gz] = &servers;
    let rows = "SELECT v FROM shop.t WHERE id < 3 ORDER BY id";
    sh.execute("UPDATE shop.t SET v = 'seen' WHERE id = 1").await;
    wait_rows(gz, rows, &["seen", "first"]).await;
    for (node, from) in [(0, "gz"), (2, "sh")] {
        weft(&deployment, &format!("channel pause three --to {}.main", SITES[node]), 0).await;
        deployment.wait_state(node, "three", &format!("{from}.main"), ChannelState::Paused).await;
    }
    sh.execute("UPDATE shop.t SET v = 'unseen' WHERE id = 2").await;
    gz.execute("SET timestamp = UNIX_TIMESTAMP() + 5; UPDATE shop.t SET v = 'open' WHERE id < 3").await;
    wait_rows(bj, rows, &["open", "open"]).await;
    bj.execute("UPDATE shop.t SET v = 'paid' WHERE id < 3").await;
    wait_rows(sh, "SELECT COUNT(*) FROM weft.conflict", &["2"]).await;
    sh.execute("UPDATE weft.conflict SET at = at - INTERVAL 1 MINUTE").await;
    wait_closed(sh).await;
    assert_eq!(sh.text(rows).await, ["paid", "paid"]);
    weft(&deployment, "channel resume three", 0).await;
    wait_rows(sh, "SELECT COUNT(ruled_by) FROM weft.conflict", &["4"]).await;
    wait_equal(&servers.each_ref(), &["shop.t"]).await;
    assert_eq!(gz.text(rows).await, ["paid", "unseen"]);
}
