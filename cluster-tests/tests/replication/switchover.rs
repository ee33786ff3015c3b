//! Tests `weft switchover`: its checks, the fence, aborting and forcing. It also covers a source that was
//! made read-only by hand.

mod load;
mod servers;

use cluster_tests::nodes::{Deployment, PATIENCE, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Opts, OptsBuilder};
use serde_json::{Value, json};
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;

use crate::copy::edit;
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_rows};
use crate::switch::accounts;

on_both_flavours! {
    a_switchover_is_refused_or_aborted_without_harm_and_its_fence_stops_only_applications
    a_read_only_source_is_delivered_by_a_node_that_starts_beside_it
}

const TABLES: &str = "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY); \
                      CREATE TABLE shop.counter (writer INT PRIMARY KEY, n INT NOT NULL); \
                      CREATE TABLE shop.log (writer INT, n INT, token BIGINT NOT NULL, PRIMARY KEY (writer, n))";
const IDS: &str = "SELECT id FROM shop.t ORDER BY id";
/// Far longer than a busy machine needs.
const TO_BJ: &str = "switchover orders --from sh.main --to bj.main --timeout 5m";
const TO_SH: &str = "switchover orders --from bj.main --to sh.main --timeout 5m";
const ER_OPTION_PREVENTS_STATEMENT: u16 = 1290;

fn switchover_grant(flavour: Flavour) -> &'static str {
    match flavour.is_mariadb() {
        true => "GRANT READ_ONLY ADMIN, PROCESS ON *.* TO 'weft'@'%'",
        false => {
            "GRANT CONNECTION_ADMIN, SYSTEM_VARIABLES_ADMIN, PROCESS, XA_RECOVER_ADMIN ON *.* TO 'weft'@'%'"
        }
    }
}

/// Two sites whose accounts have only the privileges of the quick start, and what `more` grants.
async fn sites(flavour: Flavour, more: &str) -> Pair {
    let mut pair = Pair::bare([flavour; 2], BOTH_WAYS).await;
    for server in [&pair.sh, &pair.bj] {
        server.execute(&format!("{TABLES}; {}; {more}", accounts(flavour))).await;
    }
    edit(&pair.deployment, "mysql://root@", "mysql://weft@");
    pair.deployment.start_all().await;
    pair
}

/// Runs a command at a node. It must end with this status. Returns what it printed.
async fn weft_at(deployment: &Deployment, node: usize, words: &str, status: i32) -> String {
    let line = match words {
        "check" => format!("check --config {}", deployment.config().display()),
        _ => format!("{words} --admin {}", deployment.admin_url(node)),
    };
    let ran = tokio::task::spawn_blocking(move || run_program(&line.split(' ').collect::<Vec<_>>()));
    let (ended, out, err) = ran.await.expect("it ran");
    assert_eq!(ended, Some(status), "{words}: {out}{err}");
    out + &err
}

fn app(server: &Server) -> Opts {
    OptsBuilder::from_opts(server.opts()).user(Some("app")).into()
}

/// Whether an application can insert this row. Any error but that of a read-only server fails the test.
async fn accepts(server: &Server, id: u32) -> bool {
    let mut conn = Conn::new(app(server)).await.expect("the account exists");
    match conn.query_drop(format!("INSERT INTO shop.t VALUES ({id})")).await {
        Ok(()) => true,
        Err(mysql_async::Error::Server(error)) if error.code == ER_OPTION_PREVENTS_STATEMENT => false,
        Err(error) => panic!("row {id}: {error}"),
    }
}

fn instance_of(deployment: &Deployment, node: usize) -> String {
    format!("{}.main", deployment.sites[node].name)
}

/// Waits until the node's instance is in a state.
async fn wait_writes(deployment: &Deployment, node: usize, what: &str, is: impl Fn(&Value) -> bool) -> Value {
    let url =
        format!("{}/v1/instances/{}/switchover", deployment.admin_url(node), instance_of(deployment, node));
    wait_until(PATIENCE, what, async || {
        let answer = deployment.client.get(&url).send().await.map_err(|error| error.to_string())?;
        let now: Value = answer.json().await.map_err(|error| error.to_string())?;
        if is(&now) { Ok(now) } else { Err(now.to_string()) }
    })
    .await
}

async fn wait_fenced(deployment: &Deployment, node: usize) {
    let is_fenced = |now: &Value| now["writes"] == "fenced" && now["fence"]["state"] == "standing";
    wait_writes(deployment, node, "it is fenced", is_fenced).await;
}

fn waits_for(now: &Value, phase: &str, words: &str) -> bool {
    now["switchover"]["phase"] == phase && now["waits_for"].as_str().is_some_and(|why| why.contains(words))
}

/// Starts a switchover and keeps it in the phase `closing` by a transaction at the old site, which is returned.
async fn hold_closing(deployment: &Deployment, old: &Server, (from, to): (usize, usize)) -> Conn {
    let (from_name, to_name) = (instance_of(deployment, from), instance_of(deployment, to));
    // The pause holds it after its first wait for open transactions.
    weft_at(deployment, to, &format!("channel pause orders --to {to_name}"), 0).await;
    deployment.wait_state(to, "orders", &from_name, ChannelState::Paused).await;
    let body =
        json!({"channel": "orders", "from": from_name, "to": to_name, "timeout": "5m", "whole_server": true});
    let request = deployment.client.post(format!("{}/v1/switchovers", deployment.admin_url(to))).json(&body);
    let answer = request.send().await.expect("the node answers");
    let (status, text) = (answer.status().as_u16(), answer.text().await);
    assert_eq!(status, 202, "{text:?}");
    wait_writes(deployment, to, "it waits for the channel", |now| waits_for(now, "preparing", "orders"))
        .await;
    let mut open = Conn::new(app(old)).await.expect("the account exists");
    open.query_drop("BEGIN").await.expect("the server answers");
    open.query_drop("INSERT INTO shop.t VALUES (-1)").await.expect("writes are not closed yet");
    weft_at(deployment, to, &format!("channel resume orders --to {to_name}"), 0).await;
    let connection = format!("connection {} ", open.id());
    wait_writes(deployment, to, "it waits for the transaction", |now| waits_for(now, "closing", &connection))
        .await;
    open
}

async fn a_switchover_is_refused_or_aborted_without_harm_and_its_fence_stops_only_applications(
    flavour: Flavour,
) {
    let other =
        "CREATE DATABASE crm; CREATE TABLE crm.leads (id INT PRIMARY KEY); GRANT SELECT ON crm.* TO weft@'%'";
    let pair = sites(flavour, other).await;
    let Pair { sh, bj, deployment } = &pair;
    let grant = switchover_grant(flavour);
    for (command, status) in [("check", 0), (TO_BJ, 1)] {
        let said = weft_at(deployment, SH, command, status).await;
        assert!(said.contains(grant), "{said}");
    }
    sh.execute(grant).await;
    bj.execute(grant).await;
    let said = weft_at(deployment, SH, TO_BJ, 1).await;
    assert!(said.contains("crm.leads") && said.contains("--whole-server"), "{said}");

    sh.execute("XA START 'x'; INSERT INTO shop.t VALUES (1); XA END 'x'; XA PREPARE 'x'").await;
    let hurried = "switchover orders --from sh.main --to bj.main --whole-server --timeout 1s";
    let said = weft_at(deployment, SH, hurried, 1).await;
    assert!(said.contains("aborted") && accepts(sh, 2).await, "{said}");
    let to_bj = format!("{TO_BJ} --whole-server");
    let (said, ()) = tokio::join!(weft_at(deployment, SH, &to_bj, 1), async {
        wait_writes(deployment, BJ, "it waits for XA", |now| waits_for(now, "preparing", "'x'")).await;
        weft_at(deployment, SH, "switchover orders --from sh.main --to bj.main --abort", 0).await;
    });
    assert!(said.contains("aborted"), "{said}");
    sh.execute("XA COMMIT 'x'").await;

    let mut open = hold_closing(deployment, sh, (SH, BJ)).await;
    assert!(!accepts(sh, 3).await);
    weft_at(deployment, SH, "switchover orders --from sh.main --to bj.main --abort", 0).await;
    open.query_drop("ROLLBACK").await.expect("the session is still there");
    assert!(accepts(sh, 3).await, "the abort has opened it again");

    weft_at(deployment, SH, &to_bj, 0).await;
    assert_eq!(bj.text(IDS).await, ["1", "2", "3"]);
    assert!(!accepts(sh, 4).await && accepts(bj, 4).await);
    wait_rows(sh, IDS, &["1", "2", "3", "4"]).await;
    weft_at(deployment, BJ, &to_bj, 0).await;
    weft_at(deployment, SH, "check", 0).await;
    assert!(weft_at(deployment, SH, "status", 0).await.contains("sh.main is fenced"));
    assert!(weft_at(deployment, SH, "audit", 0).await.contains("from sh.main to bj.main"));
    let now = wait_writes(deployment, SH, "it answers", |now| now["writes"] == "fenced").await;
    assert!(now["bypassed_at"].is_null(), "Weft's own writes do not count: {now}");
    sh.execute("INSERT INTO shop.t VALUES (5)").await;
    wait_writes(deployment, SH, "root's write is reported", |now| now["bypassed_at"].is_string()).await;

    // From here on, read_only is the DBA's.
    sh.execute("SET GLOBAL read_only = OFF").await;
    wait_writes(deployment, SH, "the fence is lifted", |now| now["fence"]["state"] == "lifted").await;
    sh.execute("SET GLOBAL read_only = ON").await;
    assert!(accepts(bj, 6).await);
    deployment.wait_stop((SH, "orders", "bj.main"), StopCode::ReadOnly, &["sh.main"]).await;
    assert_eq!(sh.text(IDS).await, ["1", "2", "3", "4", "5"]);
    weft_at(deployment, SH, &format!("{TO_SH} --whole-server"), 1).await;
    sh.execute("SET GLOBAL read_only = OFF").await;
    wait_rows(sh, IDS, &["1", "2", "3", "4", "5", "6"]).await;
}

async fn a_read_only_source_is_delivered_by_a_node_that_starts_beside_it(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], "CREATE TABLE t (id INT PRIMARY KEY)", BOTH_WAYS).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_rows(&pair.bj, IDS, &["1"]).await;
    assert_eq!(pair.deployment.terminate(SH), Some(0));
    let setting = if flavour.is_mariadb() { "read_only" } else { "super_read_only" };
    pair.sh.execute(&format!("INSERT INTO shop.t VALUES (2); SET GLOBAL {setting} = ON")).await;
    let end = pair.sh.binlog_position().await;
    pair.deployment.start(SH);
    wait_rows(&pair.bj, IDS, &["1", "2"]).await;
    pair.deployment.wait_stop((SH, "orders", "bj.main"), StopCode::ReadOnly, &["sh.main"]).await;
    // Longer than a database may be silent before it counts as down.
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    wait_until(PATIENCE, "the outgoing direction runs", async || {
        let now = pair.deployment.direction(BJ, "orders", "sh.main").await?;
        if now.state == ChannelState::Running && now.waits_for.is_none() {
            Ok(())
        } else {
            Err(format!("{now:?}"))
        }
    })
    .await;
    assert_eq!(pair.sh.binlog_position().await, end, "Weft has written nothing, although root could");
}

#[tokio::test]
async fn no_bucket_of_a_home_map_is_left_at_a_fenced_site_or_moved_to_one() {
    let map = "[homes.users]\nchannel = \"orders\"\ntables = { \"shop.t\" = \"id\" }\nby = \"modulo\"\nbuckets = 4\n\
               initial = { sh = \"0-1\", bj = \"2-3\" }\ndrain = \"0s\"\n";
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)", &format!("{BOTH_WAYS}{map}")).await;
    let deployment = &pair.deployment;
    for server in [&pair.sh, &pair.bj] {
        let is_stored = "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'weft' AND TABLE_NAME = 'home'";
        wait_rows(server, is_stored, &["1"]).await;
        wait_rows(server, "SELECT COUNT(*) FROM weft.home WHERE writable", &["2"]).await;
    }
    let advised = "home move users --buckets 0-1 --to bj";
    let said = weft_at(deployment, SH, TO_BJ, 1).await;
    assert!(said.contains(advised), "{said}");
    weft_at(deployment, SH, &format!("{advised} --timeout 5m"), 0).await;
    weft_at(deployment, SH, TO_BJ, 0).await;
    let back = "home move users --buckets 0-1 --to sh --timeout 5m";
    let said = weft_at(deployment, SH, back, 1).await;
    assert!(said.contains("sh.main is fenced"), "{said}");
    pair.sh.execute("SET GLOBAL read_only = OFF").await;
    wait_writes(deployment, SH, "the fence is lifted", |now| now["fence"]["state"] == "lifted").await;
    weft_at(deployment, SH, back, 0).await;
}

#[tokio::test]
async fn a_third_site_is_waited_for_and_a_forced_switchover_fences_the_lost_site_when_it_returns() {
    const GZ: usize = 2;
    let start = |id| Server::start(ServerOptions::new(id));
    let (mut sh, bj, gz) = tokio::join!(start(11), start(12), start(13));
    for server in [&sh, &bj, &gz] {
        server.execute(&format!("{TABLES}; {}", accounts(Flavour::MariaDb))).await;
    }
    let between = |name: &str, site: &str| {
        format!("[channels.{name}]\nbetween = [\"gz.main\", \"{site}.main\"]\ntables = [\"shop.*\"]\n")
    };
    let channels = format!("{BOTH_WAYS}{}{}", between("south", "sh"), between("north", "bj"));
    let mut deployment = Deployment::new(&["sh", "bj", "gz"], &[&sh, &bj, &gz], "", &channels);
    deployment.start_all().await;

    weft_at(&deployment, BJ, "channel pause north --to bj.main", 0).await;
    deployment.wait_state(BJ, "north", "gz.main", ChannelState::Paused).await;
    assert!(accepts(&gz, 1).await);
    tokio::join!(weft_at(&deployment, GZ, TO_BJ, 0), async {
        wait_writes(&deployment, BJ, "it waits for gz", |now| waits_for(now, "preparing", "north")).await;
        weft_at(&deployment, BJ, "channel resume north --to bj.main", 0).await;
    });
    assert_eq!(bj.text(IDS).await, ["1"]);
    let said = weft_at(&deployment, GZ, "switchover orders --from sh.main --to gz.main", 1).await;
    assert!(said.contains("bj.main"), "its writes have moved already: {said}");
    weft_at(&deployment, GZ, TO_SH, 0).await;

    deployment.kill9(SH);
    assert!(accepts(&sh, 2).await);
    sh.stop().await;
    let said = weft_at(&deployment, BJ, TO_BJ, 1).await;
    assert!(said.contains("--force"), "{said}");
    let forced = "switchover orders --from sh.main --to bj.main --force --timeout 1s --json";
    let said = weft_at(&deployment, BJ, &format!("{forced} --dry-run"), 0).await;
    assert!(said.contains(r#""instance":"sh.main""#) && !accepts(&bj, 3).await, "{said}");
    let said = weft_at(&deployment, BJ, forced, 0).await;
    assert!(
        said.contains(r#""instance":"sh.main""#) && said.contains(r#""old_site_fenced":false"#),
        "{said}"
    );
    assert!(accepts(&bj, 3).await);

    sh.restart().await;
    deployment.start(SH);
    wait_fenced(&deployment, SH).await;
    assert!(!accepts(&sh, 4).await);
    for server in [&sh, &bj, &gz] {
        wait_rows(server, IDS, &["1", "2", "3"]).await;
    }
}
