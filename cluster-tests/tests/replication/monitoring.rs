//! Runs every dashboard query and alert against a real Prometheus that scrapes real nodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

use cluster_tests::gateway::GatewayPlan;
use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::ports::Port;
use cluster_tests::process::Process;
use cluster_tests::wait::wait_until;
use serde_json::Value;

use crate::dashboards::{dashboards, grafana, installed, list};
use crate::pair::{BJ, BOTH_WAYS, Pair, SH};

/// A feed has all its metrics from the start, without a sink or a reader.
const FEED: &str =
    "[feeds.changes]\nfrom = \"sh.main\"\ntables = [\"shop.*\"]\n[sites.sh.instances.main.binlog]\n";

/// An application with a writable table also has all its metrics from the start.
const APP_TABLE: &str =
    "[apps.shop.tables.'shop.t']\ncolumns = ['id', 'site']\nread = 'public'\nwrite = 'site = $site'\n";

/// A global binlog with one member has all the metrics of one with many.
const GLOBAL: &str = "[sites.sh.instances.all]\nbinlog = {}\nglobal = { members = ['sh.main'], tables = ['shop.*'], server_id = 7700 }\n";

/// A second channel with a cascading foreign key and a home map, which each have an alert.
const FAMILY: &str = "[channels.family]\nbetween = ['sh.main', 'bj.main']\ntables = ['family.*']\n\
    [homes.parents]\nchannel = 'family'\ntables = { 'family.parent' = 'id' }\nby = 'modulo'\nbuckets = 2\n\
    initial = { sh = '0-0', bj = '1-1' }\n";
const TABLES: &str = "CREATE DATABASE shop; USE shop; CREATE TABLE t (id INT PRIMARY KEY, site INT); CREATE TABLE u LIKE t; \
    CREATE DATABASE family; USE family; CREATE TABLE parent (id INT PRIMARY KEY); \
    CREATE TABLE child (id INT PRIMARY KEY, parent INT, FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE CASCADE)";

/// A Prometheus with the project's scrape configuration and alert rules, over the nodes of a test.
struct Prometheus {
    port: Port,
    client: reqwest::Client,
    _process: Process,
}

impl Prometheus {
    /// None: it is not installed, and `test` is skipped.
    fn start(test: &str, pair: &Pair) -> Option<Prometheus> {
        let started =
            Command::new("prometheus").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
        installed("prometheus", test, started)?;
        let directory = pair.deployment.directory.path().join("prometheus");
        std::fs::create_dir(&directory).expect("writable");
        let mut config = std::fs::read_to_string(grafana().join("prometheus.yml")).expect("text");
        for (index, example) in [(SH, "127.0.0.1:7481"), (BJ, "127.0.0.1:7482")] {
            let address = pair.deployment.admin_url(index).replace("http://", "");
            assert!(config.contains(example), "{example} is in {config}");
            config = config.replace(example, &address);
        }
        // A rate needs two scrapes, and nobody wants to wait for them.
        std::fs::write(directory.join("prometheus.yml"), config.replace("interval: 5s", "interval: 1s"))
            .expect("writable");
        std::fs::copy(grafana().join("alerts.yml"), directory.join("alerts.yml")).expect("writable");
        let port = Port::take();
        let process = Process::spawn(command(&directory, port.number()));
        Some(Prometheus { port, client: pair.deployment.client.clone(), _process: process })
    }

    /// The series of the query's answer; none while Prometheus starts. Not by `promtool`: on a busy machine a process for each
    /// of a hundred queries takes longer than a rate looks back.
    async fn ask(&self, query: &str) -> Vec<Value> {
        let url = format!("http://127.0.0.1:{}/api/v1/query", self.port.number());
        let Ok(answer) = self.client.get(url).query(&[("query", query)]).send().await else {
            return Vec::new();
        };
        let answer: Value = answer.json().await.unwrap_or_default();
        assert_ne!(answer["errorType"], "bad_data", "{query}: {answer}");
        answer["data"]["result"].as_array().cloned().unwrap_or_default()
    }

    /// Whether the answer has a number in it.
    async fn answers(&self, query: &str) -> bool {
        self.ask(query)
            .await
            .iter()
            .any(|series| series["value"][1].as_str().is_some_and(|value| value != "NaN"))
    }
}

fn command(directory: &Path, port: u16) -> Command {
    let mut command = Command::new("prometheus");
    command
        .arg(format!("--config.file={}", directory.join("prometheus.yml").display()))
        .arg(format!("--storage.tsdb.path={}", directory.join("data").display()))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"))
        .stdout(Stdio::null())
        .stderr(std::fs::File::create(directory.join("log")).expect("writable"));
    command
}

/// Each query with its place: those of the panels and their annotations, as Grafana asks them when everything is
/// chosen, what there is to choose from, and every metric that an alert names.
fn queries() -> Vec<(String, String)> {
    let mut queries = Vec::new();
    for (file, dashboard) in dashboards() {
        let mut add = |what: &str, query: &str| queries.push((format!("{file}: {what}"), query.to_owned()));
        let variables = list(&dashboard["templating"]["list"]);
        let names: Vec<&str> = variables.iter().filter_map(|variable| variable["name"].as_str()).collect();
        for panel in list(&dashboard["panels"]) {
            for target in list(&panel["targets"]) {
                let mut query = target["expr"].as_str().expect("a query").replace("$__rate_interval", "10s");
                names.iter().for_each(|name| query = query.replace(&format!("\"${name}\""), "\".*\""));
                assert!(!query.contains('$'), "{file} has no such variable: {query}");
                add(&panel["title"].to_string(), &query);
            }
        }
        for annotation in list(&dashboard["annotations"]["list"]) {
            add(&annotation["name"].to_string(), annotation["expr"].as_str().expect("a query"));
        }
        for choice in variables.iter().filter(|variable| variable["type"] == "query") {
            let query = choice["query"].as_str().expect("a query");
            let inner = query.strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')'));
            let (metric, label) = inner.and_then(|inner| inner.split_once(", ")).expect("values of a label");
            add(&choice["name"].to_string(), &format!("{metric}{{{label}!=\"\"}}"));
        }
    }
    let alerts = std::fs::read_to_string(grafana().join("alerts.yml")).expect("text");
    let watched = alerts.lines().filter(|line| line.trim_start().starts_with("expr:"));
    let words = watched.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
    // These sites have no message broker. The tests of `brokered` read that metric.
    let metrics: BTreeSet<&str> =
        words.filter(|word| word.starts_with("weft_") && *word != "weft_broker_up").collect();
    queries.extend(metrics.into_iter().map(|name| ("alerts.yml".to_owned(), format!("count({name})"))));
    queries
}

/// A row is written past the binlog, so that the sites differ: that is found, told, and shown among what is wrong.
#[tokio::test]
async fn every_panel_has_an_answer_and_sites_that_differ_wake_somebody() {
    // With a rule that asks, so that its metrics are there too; there is nothing to ask about. At the usual load, comparing
    // rests for minutes behind a step that a busy machine has drawn out.
    let asking = format!(
        "{BOTH_WAYS}conflict = \"webhook\"\nwebhook = {{ url = \"http://127.0.0.1:9/\" }}\nverify = {{ every = '20s', load = '50%' }}\n"
    );
    let mut world = GatewayPlan { sites: 2, ..GatewayPlan::new(TABLES, APP_TABLE) }.prepare().await;
    world.edit_config(|text| text.replace(BOTH_WAYS, &format!("{asking}{FAMILY}{FEED}{GLOBAL}")));
    world.start_nodes().await;
    let pair =
        Pair { sh: world.servers.remove(0), bj: world.servers.remove(0), deployment: world.deployment };
    let test = "every_panel_has_an_answer_and_sites_that_differ_wake_somebody";
    let Some(prometheus) = Prometheus::start(test, &pair) else { return };
    pair.sh.execute("SET sql_log_bin = 0; INSERT INTO shop.t VALUES (1000000, 0)").await;
    let config = pair.deployment.config().display().to_string();
    let verify = |admin: &str| run_program(&["verify", "--config", &config, "--admin", admin]);
    let (status, out, err) = verify(&pair.deployment.admin_url(SH));
    assert_eq!((status, err.as_str()), (Some(1), ""), "{out}");
    // What was found counts, whether a node can be told or not.
    let (status, out, err) = verify("127.0.0.1:9");
    assert_eq!((status, err.trim_end().lines().count()), (Some(1), 1), "{out}{err}");

    let mut open = queries();
    assert!(open.len() > 50, "the queries were found: {open:?}");
    let mut written = 0;
    wait_until(PATIENCE, "every query has an answer", async || {
        // Rates are those of changes that go on. The sites' numbers do not meet.
        written += 2;
        pair.sh.execute(&format!("INSERT INTO shop.t VALUES ({written}, 1)")).await;
        pair.bj.execute(&format!("INSERT INTO shop.t VALUES ({}, 2)", written + 1)).await;
        let mut unanswered = Vec::new();
        for asked in &open {
            if !prometheus.answers(&asked.1).await {
                unanswered.push(asked.clone());
            }
        }
        open = unanswered;
        if open.is_empty() { Ok(()) } else { Err(format!("no answer to {open:#?}")) }
    })
    .await;
    wait_until(PATIENCE, "one alert by each who compares", async || {
        let firing = prometheus.ask("ALERTS{alertstate=\"firing\"}").await;
        let mut names: Vec<&str> =
            firing.iter().filter_map(|alert| alert["metric"]["alertname"].as_str()).collect();
        names.sort_unstable();
        if names == ["WeftSitesDiffer", "WeftTableDiffers"] { Ok(()) } else { Err(format!("{firing:?}")) }
    })
    .await;
}
