//! One node with a schema `shop`, and the programs that judge its output.

use std::path::{Path, PathBuf};
use std::process::Command;

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::types::{TypeColumn, columns, unknown_types};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use weft_actors::status::ChannelState;
use weft_actors::status::feed::FeedStatus;

pub const LENIENT: &str =
    "USE shop; SET NAMES utf8mb4; SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'";

/// The feed of `shop` with this name. Unless `sink` is empty, it has a sink with those keys.
pub fn feed(name: &str, keys: &str, sink: &str) -> String {
    let sink =
        if sink.is_empty() { String::new() } else { format!("to = '{name}'\n[sinks.{name}]\n{sink}\n") };
    format!("[feeds.{name}]\nfrom = 'sh.main'\ntables = ['shop.*']\n{keys}\n{sink}")
}

pub struct Site {
    /// This field comes first, so that the node is dropped before its server.
    pub nodes: Deployment,
    pub server: Server,
}

impl Site {
    /// The node is not started yet.
    pub async fn new(flavour: Flavour, create: &str, config: &str) -> Site {
        let server = Server::start(ServerOptions::of(flavour, 11)).await;
        server.execute(&format!("CREATE DATABASE shop CHARACTER SET utf8mb4; USE shop; {create}")).await;
        Site { nodes: Deployment::new(&["sh"], &[&server], "", config), server }
    }

    pub async fn start(flavour: Flavour, create: &str, config: &str) -> Site {
        let mut site = Site::new(flavour, create, config).await;
        site.nodes.start_all().await;
        site
    }

    /// The text of a response that ends by itself.
    pub async fn read(&self, feed: &str, query: &str) -> String {
        let url = format!("{}/v1/feeds/{feed}/changes?{query}", self.nodes.admin_url(0));
        wait_until(PATIENCE, query, async || {
            let response = self
                .nodes
                .client
                .get(&url)
                .timeout(PATIENCE)
                .send()
                .await
                .map_err(|error| error.to_string())?;
            let (is_served, text) =
                (response.status().is_success(), response.text().await.unwrap_or_default());
            if is_served && !text.contains(r#"{"status":"ERROR""#) {
                Ok(text)
            } else {
                Err(format!("{text:.500}"))
            }
        })
        .await
    }

    pub async fn wait_for(&self, name: &str, state: ChannelState, messages: u64) -> FeedStatus {
        wait_until(PATIENCE, &format!("{name} is {} after {messages} messages", state.as_str()), async || {
            let feed = self.nodes.status(0).await?.feeds.into_iter().find(|feed| feed.name == name);
            let has_arrived = |feed: &FeedStatus| feed.state == state && feed.messages_sent >= messages;
            feed.clone().filter(has_arrived).ok_or_else(|| format!("{feed:?}"))
        })
        .await
    }

    /// Creates a table `tN (id, n, v)` for each type that the server has, with a row for each of its boundary values.
    pub async fn write_every_type(&self) -> Vec<(usize, &'static TypeColumn)> {
        let unknown = unknown_types(&self.server).await;
        let is_known = |column: &TypeColumn| !unknown.iter().any(|kind| column.definition.starts_with(kind));
        let columns =
            Vec::from_iter(columns([self.server.flavour(); 2]).filter(|(_, column)| is_known(column)));
        let mut conn = self.server.conn().await;
        conn.query_drop(LENIENT).await.expect("the session is set up");
        for (number, column) in &columns {
            let rows = Vec::from_iter(
                column.values.iter().zip(0..).map(|(value, id)| format!("({id}, 0, {value})")),
            );
            let create =
                format!("CREATE TABLE t{number} (id INT PRIMARY KEY, n INT, v {})", column.definition);
            for sql in [create, format!("INSERT INTO t{number} (id, n, v) VALUES {}", rows.join(","))] {
                conn.query_drop(&sql).await.expect(column.definition);
            }
        }
        columns
    }
}

/// Where `scripts/install-consumers` has put them.
pub fn consumers() -> PathBuf {
    let named = |name: &str| std::env::var_os(name).map(PathBuf::from);
    let folder = named("WEFT_CONSUMERS")
        .unwrap_or_else(|| named("HOME").unwrap_or_default().join(".cache/weft/consumers"));
    assert!(folder.is_dir(), "run scripts/install-consumers");
    folder
}

/// A program in `cluster-tests/consumers`.
pub fn source_of(program: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("consumers").join(program)
}

/// The lines that a program prints. It must succeed.
pub fn printed(command: &mut Command) -> Vec<String> {
    let output = command.output().expect("it is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}
