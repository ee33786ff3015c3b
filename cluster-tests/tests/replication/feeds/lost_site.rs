//! Tests that feed readers can resume at another site with their saved position, and end with that site's
//! tables.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::process::Process;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use serde_json::Value;
use weft_actors::status::ChannelState;

use super::failover::sqlite;
use super::site::{PYTHON, ask_until_served, position, python_client, read, wait_feed};
use crate::mesh::SITES;
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, insert_many, wait_rows};
use crate::relay::{FAR, chain, channel, servers};

on_both_flavours! {
    both_clients_keep_their_tables_equal_across_the_loss_of_their_site
}

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT)";
const ROWS: &str = "SELECT id, v FROM shop.t ORDER BY id";

/// A feed for each site, with the site's name.
fn feeds(sites: &[&str]) -> String {
    let feed = |site: &&str| format!("[feeds.{site}]\nfrom = '{site}.main'\ntables = ['shop.*']\n");
    sites.iter().map(feed).collect::<Vec<_>>().concat()
}

fn two_sites() -> String {
    [BOTH_WAYS.to_owned(), feeds(&SITES[..2])].concat()
}

/// Pauses or resumes the direction of a channel between two sites.
async fn direct(nodes: &Deployment, verb: &str, channel: &str, (from, to): (usize, usize)) {
    let (target, admin) = (format!("{}.main", SITES[to]), nodes.admin_url(to));
    let (status, out, err) = run_program(&["channel", verb, channel, "--to", &target, "--admin", &admin]);
    assert_eq!(status, Some(0), "{out}{err}");
    let state = if verb == "pause" { ChannelState::Paused } else { ChannelState::Running };
    nodes.wait_state(to, channel, &format!("{}.main", SITES[from]), state).await;
}

async fn newest(nodes: &Deployment, site: usize) -> String {
    position(&read(nodes, site, &format!("{}/changes?wait=1ms", SITES[site])).await)
}

/// Returns a position of `from` that `to` accepts. Those of the first seconds are from before any report.
async fn accepted(nodes: &Deployment, from: usize, to: usize) -> String {
    wait_until(PATIENCE, "a position is accepted at the other site", async || {
        let after = newest(nodes, from).await;
        let path = format!("{}/changes?failover=true&wait=1ms&after={after}", SITES[to]);
        let (code, text) = ask_until_served(nodes, to, &path).await;
        if code == 200 { Ok(after) } else { Err(text) }
    })
    .await
}

/// The table `shop.t`, made of upserts.
#[derive(Debug, Default)]
struct Upserted {
    rows: BTreeMap<u64, Value>,
    copied: usize,
    position: String,
    changes: Vec<Value>,
    notices: Vec<Value>,
}

impl Upserted {
    fn after(position: &str) -> Upserted {
        Upserted { position: position.to_owned(), ..Upserted::default() }
    }

    fn apply(&mut self, line: &Value) {
        self.notices.extend(line.get("failover").cloned());
        let Some(id) = line["key"]["id"].as_u64().filter(|_| line["source"]["table"] == "t") else { return };
        match &line["after"] {
            Value::Null => self.rows.remove(&id),
            after => self.rows.insert(id, after["v"].clone()),
        };
        self.copied += usize::from(line["op"] == "r");
        self.changes.push(line.clone());
    }

    fn text(&self) -> Vec<String> {
        self.rows.iter().map(|(id, v)| format!("{id}|{v}")).collect()
    }

    async fn poll(&mut self, nodes: &Deployment, site: usize, query: &str) {
        let path = format!("{}/changes?failover=true&{query}&after={}", SITES[site], self.position);
        let lines = read(nodes, site, &path).await;
        lines.iter().for_each(|line| self.apply(line));
        self.position = position(&lines);
    }

    /// Reads a site until it has that site's table, and then some heartbeats.
    async fn catch_up(&mut self, nodes: &Deployment, site: usize, server: &Server) {
        wait_until(PATIENCE, "the reader has the table", async || {
            self.poll(nodes, site, "wait=1s").await;
            same(&self.text(), server).await
        })
        .await;
        self.poll(nodes, site, "wait=2500ms").await;
        same(&self.text(), server).await.expect("it stays so");
    }

    /// The keys of the changes that the last notice says its site may lack.
    fn unreceived(&self) -> Vec<u64> {
        let notice = self.notices.last().expect("the reader was told of its failover");
        let is_named = |line: &&Value| {
            let source = &line["source"];
            let covers = |range: &Value| {
                range["origin"] == source["origin"]
                    && (range["first"].as_str()..=range["last"].as_str()).contains(&source["scn"].as_str())
            };
            source["instance"] == notice["from"]
                && notice["unreceived"].as_array().expect("a list").iter().any(covers)
        };
        self.changes.iter().filter(is_named).filter_map(|line| line["key"]["id"].as_u64()).collect()
    }
}

async fn same(rows: &[String], server: &Server) -> Result<(), String> {
    let table = server.text(ROWS).await;
    let first = rows.iter().zip(&table).find(|(got, is)| got != is);
    if rows == table { Ok(()) } else { Err(format!("{} rows of {}, and {first:?}", rows.len(), table.len())) }
}

async fn by_rust(urls: [String; 2], table: Arc<Mutex<Upserted>>) {
    let feed = weft_client::Feed::new([&urls[SH]], "sh").failover([&urls[BJ]], "bj");
    let mut feed = feed.failover_after(Duration::from_secs(5)).after("copy");
    loop {
        let transaction = feed.next().await.expect("the position is accepted");
        let mut table = table.lock().expect("it held so far");
        table.notices.extend(feed.failed_over().map(|failover| Value::from(failover.to.as_str())));
        transaction.changes.iter().for_each(|change| table.apply(&change.envelope));
    }
}

async fn both_clients_keep_their_tables_equal_across_the_loss_of_their_site(flavour: Flavour) {
    let mut pair = Pair::of([flavour; 2], TABLE, &two_sites()).await;
    pair.sh.execute(&format!("USE shop; {}", insert_many(flavour, "t", "seq, 0", 100))).await;
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["100"]).await;
    accepted(&pair.deployment, SH, BJ).await;
    let urls = [SH, BJ].map(|site| pair.deployment.admin_url(site));
    let (file, table) = (pair.deployment.config().with_extension("db"), Arc::new(Mutex::default()));
    let rust = tokio::spawn(by_rust(urls.clone(), table.clone()));
    let mut python = Command::new(PYTHON);
    python.arg("-B").arg(python_client().join("examples/sqlite_copy.py"));
    python.args([urls[SH].as_str(), "sh"]).arg(&file).args([urls[BJ].as_str(), "bj"]);
    python.env("PYTHONPATH", python_client().join("src"));
    let _python = Process::spawn(python);
    let both_have = async |server: &Server| {
        wait_until(PATIENCE, "both readers have the table", async || {
            assert!(!rust.is_finished(), "the Rust reader has failed");
            let rows = table.lock().expect("it held so far").text();
            same(&rows, server).await.map_err(|why| format!("Rust: {why}"))?;
            let rows = sqlite(&file, "SELECT id, v FROM \"shop.t\" ORDER BY id")?;
            same(&rows, server).await.map_err(|why| format!("Python: {why}"))
        })
        .await;
    };
    both_have(&pair.sh).await;

    // sh never gets what bj writes from here on. Rows 1 and 3 are won by bj, and rows 2 and 4 by sh.
    direct(&pair.deployment, "pause", "orders", (BJ, SH)).await;
    direct(&pair.deployment, "pause", "orders", (SH, BJ)).await;
    let write = |update: u32, delete: u32, v: u32| {
        format!("UPDATE shop.t SET v = {v} WHERE id = {update}; DELETE FROM shop.t WHERE id = {delete}")
    };
    pair.sh.execute(&format!("{}; UPDATE shop.t SET v = 1 WHERE id = 3", write(1, 5, 1))).await;
    pair.bj.execute(&format!("{}; UPDATE shop.t SET v = 2 WHERE id = 4", write(2, 6, 2))).await;
    pair.bj.execute("INSERT INTO shop.t VALUES (201, 2); DO SLEEP(1.1)").await;
    pair.bj.execute(&write(1, 3, 3)).await;
    pair.sh.execute(&format!("{}; INSERT INTO shop.t VALUES (200, 4)", write(2, 4, 4))).await;
    direct(&pair.deployment, "resume", "orders", (SH, BJ)).await;
    let decided = "SELECT id, v FROM shop.t WHERE id <= 6 OR id >= 200 ORDER BY id";
    wait_rows(&pair.bj, decided, &["1|3", "2|4", "200|4", "201|2"]).await;
    both_have(&pair.sh).await;

    pair.deployment.kill9(SH);
    pair.sh.kill9();
    pair.bj.execute("UPDATE shop.t SET v = 9 WHERE id > 90; UPDATE shop.t SET id = 300 WHERE id = 50").await;
    both_have(&pair.bj).await;
    assert_eq!(sqlite(&file, "SELECT * FROM weft_unreceived"), Ok(Vec::new()));
    let copied_at_bj = "SELECT * FROM weft_recent WHERE op = 'r' AND instance = 'bj.main'";
    assert_eq!(sqlite(&file, copied_at_bj), Ok(Vec::new()));
    rust.abort();
    let table = table.lock().expect("it held so far");
    assert_eq!((table.copied, table.notices.last()), (100, Some(&Value::from("bj.main"))));
}

#[tokio::test]
async fn a_reader_ahead_of_the_surviving_site_is_told_which_changes_it_lacks_and_can_fail_back() {
    let mut pair = Pair::start(TABLE, &two_sites()).await;
    let mut reader = Upserted::after(&accepted(&pair.deployment, SH, BJ).await);
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 1)").await;
    wait_rows(&pair.bj, ROWS, &["1|1"]).await;
    // It is accepted without a warning only once bj has reported that it has everything.
    reader.catch_up(&pair.deployment, SH, &pair.sh).await;
    wait_until(PATIENCE, "nothing is unreceived", async || {
        let mut level = Upserted::after(&reader.position);
        level.poll(&pair.deployment, BJ, "wait=1ms").await;
        let notice = level.notices.pop().expect("it is reported");
        let is_level = notice["unreceived"].as_array().is_some_and(Vec::is_empty);
        if is_level && notice["repeats"] == true { Ok(()) } else { Err(notice.to_string()) }
    })
    .await;

    direct(&pair.deployment, "pause", "orders", (SH, BJ)).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (2, 2)").await;
    pair.bj.execute("INSERT INTO shop.t VALUES (3, 3)").await;
    wait_rows(&pair.sh, ROWS, &["1|1", "2|2", "3|3"]).await;
    reader.catch_up(&pair.deployment, SH, &pair.sh).await;
    pair.deployment.kill9(SH);
    // What bj has heard of sh survives a restart of its node.
    pair.deployment.kill9(BJ);
    pair.deployment.start(BJ);
    pair.bj.execute("INSERT INTO shop.t VALUES (4, 4)").await;
    wait_feed(&pair.deployment, BJ, "bj", ChannelState::Running).await;
    wait_until(PATIENCE, "the reader has the row of bj", async || {
        reader.poll(&pair.deployment, BJ, "wait=1s").await;
        if reader.rows.contains_key(&4) { Ok(()) } else { Err(format!("{reader:?}")) }
    })
    .await;
    assert_eq!(reader.unreceived(), [2], "{:?}", reader.notices);
    assert_eq!(reader.text(), ["1|1", "2|2", "3|3", "4|4"]);

    pair.sh.execute("UPDATE shop.t SET v = 5 WHERE id = 1").await;
    pair.deployment.start(SH);
    wait_rows(&pair.sh, ROWS, &["1|5", "2|2", "3|3", "4|4"]).await;
    wait_feed(&pair.deployment, SH, "sh", ChannelState::Running).await;
    reader.catch_up(&pair.deployment, SH, &pair.sh).await;
    assert_eq!(reader.notices.len(), 2, "{:?}", reader.notices);
}

#[tokio::test]
async fn a_copy_continues_at_the_other_site_and_a_held_table_misses_nothing() {
    let channel = format!("{BOTH_WAYS}ddl = 'ignore'\n");
    let create = format!("{TABLE}; CREATE TABLE u (id INT PRIMARY KEY)");
    let pair = Pair::start(&create, &[channel, feeds(&SITES[..2])].concat()).await;
    pair.sh.execute(&format!("USE shop; {}", insert_many(Flavour::MariaDb, "t", "seq, 0", 5_000))).await;
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["5000"]).await;
    accepted(&pair.deployment, SH, BJ).await;
    pair.sh.execute("SET sql_log_bin = 0; ALTER TABLE shop.t MODIFY v TINYINT").await;
    pair.bj.execute("UPDATE shop.t SET v = 1000 WHERE id = 1").await;
    pair.bj.execute("DELETE FROM shop.t WHERE id IN (2, 4999)").await;
    pair.bj.execute("INSERT INTO shop.u VALUES (1)").await;
    wait_rows(&pair.sh, "SELECT id FROM shop.u", &["1"]).await;
    // Reports that are written from here on have a main line that is past the held changes.
    read(&pair.deployment, SH, "sh/changes?wait=3s").await;

    let mut reader = Upserted::after("copy");
    reader.poll(&pair.deployment, SH, "limit=1").await;
    assert!((1..5_000).contains(&reader.copied) && reader.rows[&1] == 0, "{}", reader.copied);
    reader.catch_up(&pair.deployment, BJ, &pair.bj).await;
    assert!(reader.copied <= 5_000, "{} rows were copied", reader.copied);
}

/// bj applies each pair of changes together, so its binlog has no row event for them.
#[tokio::test]
async fn a_reader_leaves_a_state_that_the_surviving_site_never_went_through() {
    let mut pair = Pair::start(TABLE, &two_sites()).await;
    let mut reader = Upserted::after(&accepted(&pair.deployment, SH, BJ).await);
    pair.sh.execute("INSERT INTO shop.t VALUES (1, 0)").await;
    wait_rows(&pair.bj, ROWS, &["1|0"]).await;
    reader.catch_up(&pair.deployment, SH, &pair.sh).await;
    direct(&pair.deployment, "pause", "orders", (SH, BJ)).await;
    pair.sh.execute("BEGIN; UPDATE shop.t SET v = 1; INSERT INTO shop.t VALUES (2, 1); COMMIT").await;
    reader.catch_up(&pair.deployment, SH, &pair.sh).await;
    let undo = "UPDATE shop.t SET v = 0; DELETE FROM shop.t WHERE id = 2; INSERT INTO shop.t VALUES (3, 0)";
    pair.sh.execute(&format!("BEGIN; {undo}; COMMIT")).await;
    // Both transactions are captured before the direction fetches them.
    Upserted { rows: reader.rows.clone(), ..Upserted::after(&reader.position) }
        .catch_up(&pair.deployment, SH, &pair.sh)
        .await;
    direct(&pair.deployment, "resume", "orders", (SH, BJ)).await;
    wait_rows(&pair.bj, ROWS, &["1|0", "3|0"]).await;
    pair.deployment.kill9(SH);
    assert_eq!(reader.text(), ["1|1", "2|1"]);
    reader.catch_up(&pair.deployment, BJ, &pair.bj).await;
}

/// `paused` is the direction that keeps a write of gz from sh, with its channel.
async fn third_site(channels: String, new: usize, paused: (&str, (usize, usize))) {
    let servers = servers([Flavour::MariaDb; 3], &format!("CREATE DATABASE shop; USE shop; {TABLE}")).await;
    let mut nodes = Deployment::new(&SITES, &servers.each_ref(), "", &[channels, feeds(&SITES)].concat());
    nodes.start_all().await;
    let mut reader = Upserted::after(&accepted(&nodes, SH, new).await);
    direct(&nodes, "pause", paused.0, paused.1).await;
    servers[FAR].execute("INSERT INTO shop.t VALUES (1, 1)").await;
    servers[SH].execute("INSERT INTO shop.t VALUES (2, 2)").await;
    wait_rows(&servers[new], ROWS, &["1|1", "2|2"]).await;
    reader.catch_up(&nodes, SH, &servers[SH]).await;
    assert_eq!(reader.text(), ["2|2"]);
    nodes.kill9(SH);
    reader.catch_up(&nodes, new, &servers[new]).await;
}

#[tokio::test]
async fn in_a_mesh_a_reader_gets_what_a_third_site_had_sent_only_to_the_surviving_one() {
    third_site([chain(), channel("sh", "gz")].concat(), BJ, ("sh-gz", (FAR, SH))).await;
}

#[tokio::test]
async fn in_a_chain_a_reader_continues_at_the_far_end() {
    third_site(chain(), FAR, ("bj-gz", (FAR, BJ))).await;
}

#[tokio::test]
async fn unsuitable_positions_are_refused_with_the_cause() {
    let more = "[feeds.narrow]\nfrom = 'bj.main'\ntables = ['shop.t']\n\
                [feeds.wide-sh]\nfrom = 'sh.main'\ntables = ['shop.*', 'crm.*']\n\
                [feeds.wide]\nfrom = 'bj.main'\ntables = ['shop.*', 'crm.*']\n";
    let filtered = |site: &str| {
        format!(
            "[feeds.some-{site}]\nfrom = '{site}.main'\ntables = ['shop.t']\n\
             [[feeds.some-{site}.transform]]\ntable = 'shop.t'\nwhere = 'v > 0'\n"
        )
    };
    let more = [more.to_owned(), filtered("sh"), filtered("bj")].concat();
    let create = format!("{TABLE}; CREATE DATABASE crm; CREATE TABLE crm.c (id INT PRIMARY KEY)");
    let pair = Pair::start(&create, &format!("{}{more}", two_sites())).await;
    let nodes = &pair.deployment;
    let good = accepted(nodes, SH, BJ).await;
    let oldest = wait_feed(nodes, SH, "sh", ChannelState::Running).await.oldest.expect("it is captured");
    let unknown = format!("1.0000002a{}", &good["1.0000002a".len()..]);
    for server in [&pair.sh, &pair.bj] {
        server.execute("SET sql_log_bin = 0; CREATE TABLE shop.keyless (v INT)").await;
    }
    pair.bj.execute("INSERT INTO shop.keyless VALUES (1)").await;
    wait_rows(&pair.sh, "SELECT v FROM shop.keyless", &["1"]).await;
    for (path, status, named) in [
        (format!("bj/changes?after={good}"), 400, "failover=true"),
        (format!("bj/changes?failover=true&after={unknown}"), 400, "configuration"),
        (format!("narrow/changes?failover=true&after={good}"), 400, "sh.main"),
        (format!("some-bj/changes?failover=true&after={good}"), 400, "with where"),
        (format!("wide/changes?failover=true&after={good}"), 400, "crm.*"),
        (format!("bj/changes?failover=true&after={oldest}"), 410, "after=copy"),
        (format!("bj/changes?failover=true&after={good}"), 400, "shop.keyless"),
        (format!("bj/changes?failover=true&tables=shop.t&after={good}"), 200, "\"failover\""),
    ] {
        let (code, text) = ask_until_served(nodes, BJ, &format!("{path}&wait=1ms")).await;
        assert!(code == status && text.contains(named), "{path}: {code} {text}");
    }
}

#[tokio::test]
async fn slow_a_position_is_translated_from_the_binlog_once_it_has_left_the_event_buffer() {
    let create =
        format!("{TABLE}; CREATE DATABASE bulk; CREATE TABLE bulk.b (id INT PRIMARY KEY, b LONGBLOB)");
    let config = format!("{}[feeds.bulk]\nfrom = 'bj.main'\ntables = ['bulk.*']\n", two_sites());
    let mut pair = Pair::servers(&create, "buffer = \"256MiB\"\nsegment = \"16MiB\"", &config).await;
    pair.deployment.start_all().await;
    let mut reader = Upserted::after(&accepted(&pair.deployment, SH, BJ).await);
    pair.bj.execute("INSERT INTO shop.t VALUES (1, 1); FLUSH BINARY LOGS").await;
    // The reports that are needed come before this position.
    read(&pair.deployment, BJ, "bj/changes?wait=3s").await;
    let passed = newest(&pair.deployment, BJ).await;
    for id in 0..80 {
        pair.bj.execute(&format!("INSERT INTO bulk.b VALUES ({id}, REPEAT('x', 4 << 20))")).await;
    }
    wait_until(PATIENCE, "the buffer has given up its beginning", async || {
        let oldest = wait_feed(&pair.deployment, BJ, "bj", ChannelState::Running).await.oldest;
        if oldest.as_ref() > Some(&passed) { Ok(()) } else { Err(format!("{oldest:?}")) }
    })
    .await;
    reader.catch_up(&pair.deployment, BJ, &pair.bj).await;
    assert_eq!((reader.text(), reader.notices.len()), (vec!["1|1".to_owned()], 1));
}
