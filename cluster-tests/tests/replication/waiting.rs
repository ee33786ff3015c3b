//! Tests that `weft wait` succeeds only when the target has the changes.

use cluster_tests::nodes::{Deployment, PATIENCE, run_program};
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft::admin::waits::InstancePosition;
use weft_actors::status::ChannelState;

use crate::mesh::SITES;
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_rows};
use crate::relay::{FAR, chain, servers};

/// For waits that must succeed.
pub const LONG: (&str, &str) = ("timeout", "90s");
/// For waits that must time out.
const SHORT: (&str, &str) = ("timeout", "1500ms");

/// Uses the routes for the changes of sh.main.
pub struct WaitClient {
    http: reqwest::Client,
    admin: String,
}

impl WaitClient {
    pub fn at(deployment: &Deployment, node: usize) -> WaitClient {
        WaitClient { http: reqwest::Client::new(), admin: deployment.admin_url(node) }
    }

    async fn get(&self, path: &str, query: &[(&str, &str)]) -> (u16, String) {
        let request = self.http.get(format!("{}/v1/instances/{path}", self.admin)).query(query);
        let response = request.send().await.expect("the node responds");
        (response.status().as_u16(), response.text().await.expect("text"))
    }

    pub async fn position(&self, instance: &str) -> String {
        wait_until(PATIENCE, "a position", async || {
            let (_, body) = self.get(&format!("{instance}/position"), &[]).await;
            serde_json::from_str::<InstancePosition>(&body)
                .map(|found| found.position)
                .map_err(|_| body.clone())
        })
        .await
    }

    /// Waits for the changes of sh.main at `to`, and requires this status. Returns the body.
    pub async fn wait(&self, to: &str, query: &[(&str, &str)], expected: u16) -> String {
        let query: Vec<(&str, &str)> = query.iter().copied().chain([("from", "sh.main")]).collect();
        let (status, body) = self.get(&format!("{to}/wait"), &query).await;
        assert_eq!(status, expected, "{to} {query:?}: {body}");
        body
    }
}

#[tokio::test]
async fn a_pause_and_a_held_table_delay_a_wait_and_a_read_only_source_does_not() {
    let tables = "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE held (id INT PRIMARY KEY); INSERT INTO held VALUES (1)";
    let pair = Pair::start(tables, &format!("{BOTH_WAYS}ddl = \"replicate\"\n")).await;
    let (client, admin) = (WaitClient::at(&pair.deployment, BJ), pair.deployment.admin_url(SH));
    let wait_command = |timeout: &str| {
        run_program(&[
            "wait",
            "--from",
            "sh.main",
            "--to",
            "bj.main",
            "--timeout",
            timeout,
            "--admin",
            &admin,
        ])
    };
    let ids = async || pair.bj.text("SELECT id FROM shop.t ORDER BY id").await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    let arrived = wait_command("90s");
    assert_eq!(arrived.0, Some(0), "{arrived:?}");
    assert_eq!(ids().await, ["1"]);

    // What the source never had is refused without waiting for the timeout.
    let position = client.position("sh.main").await;
    let parts: Vec<&str> = position.split('.').collect();
    assert_ne!(parts[3], "none", "{position} names its GTID");
    let future = format!("1.{}.00001-0000000099-000000000000004.none", parts[1]);
    let foreign = client.position("bj.main").await;
    for point in [("gtid", "11-11-999999"), ("position", future.as_str()), ("position", foreign.as_str())] {
        client.wait("bj.main", &[point, LONG], 409).await;
    }
    client.wait("sh.main", &[LONG], 409).await;
    client.wait("gz.main", &[LONG], 404).await;
    client.wait("bj.main", &[("channel", "other"), LONG], 404).await;

    pair.sh.execute("TRUNCATE shop.held; INSERT INTO shop.t VALUES (2)").await;
    wait_rows(&pair.bj, "SELECT MAX(id) FROM shop.t", &["2"]).await;
    let number = wait_until(PATIENCE, "the statement is held", async || {
        let direction = pair.deployment.direction(BJ, "orders", "sh.main").await?;
        direction.held.first().and_then(|held| held.number).ok_or(format!("{direction:?}"))
    })
    .await;
    client.wait("bj.main", &[SHORT], 504).await;
    let passed = run_program(&["held", "pass", &number.to_string(), "--admin", &admin]);
    assert_eq!(passed.0, Some(0), "{passed:?}");
    client.wait("bj.main", &[LONG], 200).await;
    assert_eq!(pair.bj.text("SELECT COUNT(*) FROM shop.held").await, ["0"]);

    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (3); SET GLOBAL read_only = ON; FLUSH BINARY LOGS").await;
    client.wait("bj.main", &[SHORT], 504).await;
    let timed_out = wait_command("500ms");
    assert!(timed_out.0 == Some(1) && timed_out.2.contains("bj.main"), "{timed_out:?}");
    pair.channel("resume");
    client.wait("bj.main", &[LONG], 200).await;
    assert_eq!(ids().await, ["1", "2", "3"]);
}

#[tokio::test]
async fn any_node_waits_through_a_relay_and_for_a_delayed_channel() {
    let tables = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY); CREATE DATABASE crm; \
                  CREATE TABLE crm.t (id INT PRIMARY KEY)";
    let servers = servers([Flavour::MariaDb; 3], tables).await;
    let delayed =
        "[channels.late]\nfrom = \"sh.main\"\nto = \"gz.main\"\ntables = [\"crm.*\"]\ndelay = \"1h\"\n";
    let mut deployment = Deployment::new(&SITES, &servers.each_ref(), "", &format!("{}{delayed}", chain()));
    deployment.start_all().await;
    let clients = [0, 1, 2].map(|node| WaitClient::at(&deployment, node));
    let newest = async || servers[FAR].text("SELECT MAX(id) FROM shop.t").await;
    let of_shop = ("channel", "sh-bj");
    servers[SH].execute("INSERT INTO crm.t VALUES (1)").await;
    for (id, client) in (1..=30).zip(clients.iter().cycle()) {
        servers[SH].execute(&format!("INSERT INTO shop.t VALUES ({id})")).await;
        client.wait("gz.main", &[of_shop, LONG], 200).await;
        assert_eq!(newest().await, [id.to_string()]);
    }
    clients[SH].wait("gz.main", &[SHORT], 504).await;
    clients[SH].wait("gz.main", &[("channel", "late"), SHORT], 504).await;

    let second_hop = |verb: &str| {
        let ended = run_program(&[
            "channel",
            verb,
            "bj-gz",
            "--to",
            "gz.main",
            "--admin",
            &deployment.admin_url(FAR),
        ]);
        assert_eq!(ended.0, Some(0), "{ended:?}");
    };
    second_hop("pause");
    deployment.wait_state(FAR, "bj-gz", "bj.main", ChannelState::Paused).await;
    servers[SH].execute("INSERT INTO shop.t VALUES (31)").await;
    let position = clients[FAR].position("sh.main").await;
    let up_to = ("position", position.as_str());
    clients[SH].wait("bj.main", &[up_to, LONG], 200).await;
    clients[SH].wait("gz.main", &[up_to, of_shop, SHORT], 504).await;
    second_hop("resume");
    clients[SH].wait("gz.main", &[up_to, of_shop, LONG], 200).await;
    assert_eq!(newest().await, ["31"]);
}
