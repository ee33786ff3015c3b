//! Shared setup of the feed tests: one site whose instance is in no channel, and helpers that read its feeds.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster_tests::nodes::{Deployment, PATIENCE, run_program};
use cluster_tests::process::Process;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use serde_json::Value;
use weft_actors::status::ChannelState;
use weft_actors::status::feed::FeedStatus;

pub const FEED: &str = "[feeds.orders]\nfrom = 'sh.main'\ntables = ['shop.*']\n";
/// Debian's, which has the clients of the brokers.
pub const PYTHON: &str = "/usr/bin/python3";

pub struct Site {
    /// This field comes first, so that the nodes are dropped before their servers.
    pub nodes: Deployment,
    pub server: Server,
}

impl Site {
    /// One node, and a schema `shop` with what `create` makes in it.
    pub async fn start(flavour: Flavour, create: &str, feeds: &str) -> Site {
        let server = Server::start(ServerOptions::of(flavour, 11)).await;
        server.execute(&format!("CREATE DATABASE shop; USE shop; {create}")).await;
        let mut nodes = Deployment::new(&["sh"], &[&server], "", feeds);
        nodes.start_all().await;
        Site { nodes, server }
    }

    pub async fn read(&self, query: &str) -> Vec<Value> {
        read(&self.nodes, 0, &format!("orders/changes?{query}")).await
    }

    /// Runs `weft feed`, which must do it.
    pub fn feed(&self, line: &str) -> String {
        let line = format!("feed {line} --admin {}", self.nodes.admin_url(0));
        let (status, out, err) = run_program(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(status, Some(0), "{out}{err}");
        out
    }

    /// Has the nodes run the configuration with one piece of text exchanged.
    pub fn apply(&self, old: &str, new: &str, more: &[&str]) {
        let (config, admin) = (self.nodes.config().display().to_string(), self.nodes.admin_url(0));
        let text = std::fs::read_to_string(&config).expect("it is there");
        assert!(text.contains(old), "{old}");
        std::fs::write(&config, text.replace(old, new)).expect("writable");
        let (status, out, err) =
            run_program(&[&["apply", "--config", &config, "--admin", &admin], more].concat());
        assert_eq!(status, Some(0), "{out}{err}");
    }
}

/// Status and text of what is below `/v1/feeds/`.
pub async fn ask(nodes: &Deployment, node: usize, path: &str) -> (u16, String) {
    let asked = nodes.client.get(format!("{}/v1/feeds/{path}", nodes.admin_url(node))).timeout(PATIENCE);
    let answer = asked.send().await.expect("answered");
    (answer.status().as_u16(), answer.text().await.expect("it ends"))
}

/// The same once it does not say to ask again: as its status, or in its last line where it had begun already.
pub async fn ask_until_served(nodes: &Deployment, node: usize, path: &str) -> (u16, String) {
    let served = async || {
        let (code, text) = ask(nodes, node, path).await;
        let last = text.lines().last().unwrap_or_default().to_owned();
        let is_put_off = code == 503 || last.starts_with(r#"{"status":"ERROR","code":503,"#);
        if is_put_off { Err(last) } else { Ok((code, text)) }
    };
    wait_until(PATIENCE, path, served).await
}

/// The lines of an answer that ends by itself, as soon as the node can give it.
pub async fn read(nodes: &Deployment, node: usize, path: &str) -> Vec<Value> {
    let (code, text) = ask_until_served(nodes, node, path).await;
    assert_eq!(code, 200, "{path}: {text}");
    let lines = lines(&text);
    assert!(lines.iter().all(|line| line["status"] != "ERROR"), "{:?}", lines.last());
    lines
}

pub fn lines(text: &str) -> Vec<Value> {
    text.lines().filter(|line| !line.is_empty()).map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// The last one of these lines.
pub fn position(lines: &[Value]) -> String {
    lines.iter().rev().find_map(|line| line["position"].as_str()).expect("each answer has one").to_owned()
}

/// Each row as its operation and what it is afterwards, or was.
pub fn told(lines: &[Value]) -> Vec<String> {
    let row = |line: &Value| {
        let image = if line["after"].is_null() { &line["before"] } else { &line["after"] };
        Some(format!("{} {} {image}", line["op"].as_str()?, line["source"]["table"].as_str()?))
    };
    lines.iter().filter_map(row).map(|row| row.replace('"', "")).collect()
}

pub async fn wait_feed(nodes: &Deployment, node: usize, name: &str, state: ChannelState) -> FeedStatus {
    wait_until(PATIENCE, &format!("{name} is {}", state.as_str()), async || {
        let feed = nodes.status(node).await?.feeds.into_iter().find(|feed| feed.name == name);
        feed.clone().filter(|feed| feed.state == state).ok_or_else(|| format!("{feed:?}"))
    })
    .await
}

/// The node that runs the feed, once all nodes are ready and agree on it.
pub async fn serving(nodes: &Deployment, feed: &str) -> usize {
    wait_until(PATIENCE, "a node serves the feed", async || {
        let mut named = Vec::new();
        for node in 0..nodes.sites.len() {
            nodes.wait_ready(node).await;
            named.push(wait_feed(nodes, node, feed, ChannelState::Running).await.node);
        }
        let is_it = |node: &usize| named.iter().all(|name| name.as_ref() == Some(&nodes.sites[*node].node));
        (0..nodes.sites.len()).find(is_it).ok_or_else(|| format!("{named:?}"))
    })
    .await
}

/// Kills the node that serves, and starts it again once another one does.
pub async fn kill_serving(nodes: &mut Deployment, feed: &str) {
    let victim = serving(nodes, feed).await;
    nodes.kill9(victim);
    wait_until(PATIENCE, "another node serves", async || {
        let feed = wait_feed(nodes, (victim + 1) % nodes.sites.len(), feed, ChannelState::Running).await;
        let is_other = feed.node.as_ref().is_some_and(|node| *node != nodes.sites[victim].node);
        is_other.then_some(()).ok_or_else(|| format!("{feed:?}"))
    })
    .await;
    nodes.start(victim);
}

/// On `shop.sbtest1`, with so many rows.
fn sysbench(server: &Server, user: &str, rows: u32) -> Command {
    let mut command = Command::new("sysbench");
    command.args(["oltp_write_only", "--db-driver=mysql", "--mysql-host=127.0.0.1", "--mysql-db=shop"]);
    command.args([format!("--mysql-port={}", server.port()), format!("--mysql-user={user}")]);
    command.args([format!("--table-size={rows}"), "--rand-type=uniform".to_owned()]);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

pub fn prepare(server: &Server, rows: u32) {
    assert!(sysbench(server, "root", rows).arg("prepare").status().expect("it is installed").success());
}

/// Thirty transactions a second, until it is dropped or the server refuses.
pub fn load(server: &Server, user: &str, rows: u32) -> Process {
    let mut command = sysbench(server, user, rows);
    command.args(["--threads=2", "--rate=30", "--time=0", "run"]);
    Process::spawn(command)
}

pub fn python_client() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/python")
}

/// What a program in Python prints.
pub fn python(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output =
        Command::new(PYTHON).args(["-c", program]).args(arguments).output().expect("it is installed");
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).expect("text")),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}
