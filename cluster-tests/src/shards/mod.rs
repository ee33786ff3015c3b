//! Runs a global binlog for tests and benchmarks: real shards, the nodes of one site, money that moves between
//! accounts, and real replicas.
//!
//! The shards are the instances `sh.s1`, `sh.s2` and so on, and the global instance is [`GLOBAL`].

mod replica;
mod transfers;

pub use replica::{GlobalReplica, SumWatch};
pub use transfers::{AccountHomes, TransferCounts, Transfers};

use std::fs;

use futures::future::join_all;
use serde_json::Value;

use crate::nodes::{Deployment, PATIENCE, run_program};
use crate::ports::Port;
use crate::servers::{Flavour, Server, ServerOptions};
use crate::wait::wait_until;

pub const GLOBAL: &str = "sh.all";
pub const GLOBAL_SERVER_ID: u32 = 7700;
/// The account of the binlog server. It exists on every shard, and may read all tables.
pub const REPLICA_USER: &str = "repl";
pub const REPLICA_PASSWORD: &str = "repl-secret";
pub const ACCOUNTS_TABLE: &str = "shop.accounts";
pub const ACCOUNTS_SQL: &str =
    "CREATE DATABASE shop; CREATE TABLE shop.accounts (id INT PRIMARY KEY, balance BIGINT NOT NULL)";
/// The number of accounts that [`Shards::open_accounts`] gives each member.
pub const ACCOUNTS_PER_SHARD: u32 = 40;
pub const OPENING_BALANCE: i64 = 1_000;

/// What [`Shards`] starts.
#[derive(Debug, Clone)]
pub struct ShardsOptions {
    /// One for each shard.
    pub servers: Vec<ServerOptions>,
    /// How many of the shards, from the first, are members. The others are only instances.
    pub members: usize,
    pub nodes: usize,
    /// Runs on every shard before the nodes start. `{shard}` stands for the shard's number, from 1.
    pub schema: String,
    /// The value of `global.tables`.
    pub tables: String,
    /// Further keys of the `global` section, and then any other sections, such as routes, feeds and channels.
    pub more: String,
}

impl ShardsOptions {
    /// Three members with an empty [`ACCOUNTS_TABLE`], and one node.
    pub fn of(flavour: Flavour) -> ShardsOptions {
        ShardsOptions {
            servers: (1..=3).map(|id| ServerOptions::of(flavour, id)).collect(),
            members: 3,
            nodes: 1,
            schema: ACCOUNTS_SQL.to_owned(),
            tables: "[\"shop.*\", \"shop_*.*\"]".to_owned(),
            more: String::new(),
        }
    }

    #[must_use]
    pub fn nodes(self, nodes: usize) -> ShardsOptions {
        ShardsOptions { nodes, ..self }
    }

    #[must_use]
    pub fn more(self, more: &str) -> ShardsOptions {
        ShardsOptions { more: more.to_owned(), ..self }
    }
}

/// The end of the log after `weft instance sync`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    pub file: String,
    pub position: u64,
    pub gtid: String,
}

/// Shards and the nodes that merge their binlogs.
pub struct Shards {
    /// This field comes first, so that the nodes end before their servers.
    pub nodes: Deployment,
    pub servers: Vec<Server>,
    pub flavour: Flavour,
    /// Indexes into `servers`.
    pub members: Vec<usize>,
    binlog_ports: Vec<Port>,
}

impl Shards {
    /// Starts everything, and waits until the log has begun.
    pub async fn start(options: ShardsOptions) -> Shards {
        let mut shards = Shards::prepare(options).await;
        shards.nodes.start_all().await;
        shards.sync().await;
        shards
    }

    /// Starts the servers and writes the configuration, but starts no node.
    pub async fn prepare(options: ShardsOptions) -> Shards {
        let servers = join_all(options.servers.iter().cloned().map(Server::start)).await;
        Shards::over(servers, &options).await
    }

    /// As [`Shards::prepare`], with servers that already run.
    pub async fn over(servers: Vec<Server>, options: &ShardsOptions) -> Shards {
        let mut text = String::new();
        for (index, server) in servers.iter().enumerate() {
            create_replica_account(server).await;
            if !options.schema.is_empty() {
                server.execute(&options.schema.replace("{shard}", &(index + 1).to_string())).await;
            }
            text += &format!("[sites.sh.instances.s{}]\nurl = \"{}\"\n", index + 1, server.url());
        }
        let members: Vec<usize> = (0..options.members).collect();
        text += &format!(
            "[sites.sh.instances.all.binlog]\nlisten = \"127.0.0.1:${{BINLOG_PORT}}\"\n\
             accounts = [{{ user = \"{REPLICA_USER}\", password_file = \"repl.pw\" }}]\n\
             [sites.sh.instances.all.global]\n{}\ntables = {}\nserver_id = {GLOBAL_SERVER_ID}\n{}\n",
            members_line(&members),
            options.tables,
            options.more
        );
        let mut nodes = Deployment::clustered(&["sh"], options.nodes, &[], "", &text);
        fs::write(nodes.directory.path().join("repl.pw"), REPLICA_PASSWORD).expect("writable");
        let binlog_ports: Vec<Port> = (0..options.nodes).map(|_| Port::take()).collect();
        for (node, port) in nodes.sites.iter_mut().zip(&binlog_ports) {
            node.environment.push(("BINLOG_PORT", port.number().to_string()));
        }
        Shards { nodes, flavour: servers[0].flavour(), servers, members, binlog_ports }
    }

    /// Where the node's binlog server listens, at 127.0.0.1.
    pub fn binlog_port(&self, node: usize) -> u16 {
        self.binlog_ports[node].number()
    }

    /// The first node that responds.
    pub async fn live_node(&self) -> usize {
        wait_until(PATIENCE, "a node responds", async || {
            for node in 0..self.nodes.sites.len() {
                let status = tokio::time::timeout(std::time::Duration::from_secs(2), self.nodes.status(node));
                if matches!(status.await, Ok(Ok(_))) {
                    return Ok(node);
                }
            }
            Err("none does".to_owned())
        })
        .await
    }

    /// Runs `weft` with `--admin` of a live node, while other tasks continue. Returns the exit status, standard output
    /// and standard error.
    pub async fn weft(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let admin = ["--admin".to_owned(), self.nodes.admin_url(self.live_node().await)];
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).chain(admin).collect();
        let run = move || run_program(&Vec::from_iter(arguments.iter().map(String::as_str)));
        tokio::task::spawn_blocking(run).await.expect("running a program does not panic")
    }

    async fn json(&self, verb: &str) -> Result<Value, String> {
        let (status, out, err) = self.weft(&["instance", verb, GLOBAL, "--json"]).await;
        serde_json::from_str(&out).ok().filter(|_| status == Some(0)).ok_or_else(|| format!("{out}{err}"))
    }

    /// Waits until the log contains everything that the members have committed. It tries again during a failover.
    pub async fn sync(&self) -> LogEnd {
        let end = wait_until(PATIENCE, "weft instance sync succeeds", async || self.json("sync").await).await;
        let text = |key: &str| end[key].as_str().unwrap_or_else(|| panic!("no {key} in {end}")).to_owned();
        LogEnd {
            file: text("file"),
            position: end["position"].as_u64().expect("a number"),
            gtid: text("gtid"),
        }
    }

    /// The field `global` of `weft instance show --json`.
    pub async fn show(&self) -> Result<Value, String> {
        let shown = self.json("show").await?;
        Some(shown["global"].clone())
            .filter(Value::is_object)
            .ok_or_else(|| format!("no node merges: {shown}"))
    }

    /// The index of the node that merges.
    pub async fn merging_node(&self) -> usize {
        wait_until(PATIENCE, "a node merges", async || {
            let shown = self.show().await?;
            self.nodes
                .sites
                .iter()
                .position(|node| shown["node"] == node.node.as_str())
                .ok_or(shown.to_string())
        })
        .await
    }

    /// Runs `weft apply` with the edited configuration, which is kept if that succeeds.
    pub async fn apply(&self, edit: impl FnOnce(String) -> String, more: &[&str]) -> Result<String, String> {
        let text = edit(fs::read_to_string(self.nodes.config()).expect("readable"));
        let proposed = self.nodes.directory.path().join("proposed.toml");
        fs::write(&proposed, text).expect("writable");
        let path = proposed.display().to_string();
        let (status, out, err) = self.weft(&[&["apply", "--config", path.as_str()][..], more].concat()).await;
        if status != Some(0) {
            return Err(format!("{out}{err}"));
        }
        fs::rename(proposed, self.nodes.config()).expect("writable");
        Ok(out)
    }

    /// Makes these shards the members, with `weft apply`.
    pub async fn set_members(&mut self, members: &[usize], more: &[&str]) -> Result<String, String> {
        let (old, new) = (members_line(&self.members), members_line(members));
        let out = self.apply(|text| text.replace(&old, &new), more).await?;
        self.members = members.to_vec();
        Ok(out)
    }

    /// Inserts [`ACCOUNTS_PER_SHARD`] accounts at each member. Those of shard `i` have the ids from `1000 * i + 1`.
    pub async fn open_accounts(&self) -> AccountHomes {
        let mut homes = AccountHomes::default();
        for &shard in &self.members {
            let ids = (1..=ACCOUNTS_PER_SHARD).map(|number| 1_000 * shard as u32 + number);
            homes.open(&self.servers[shard], ACCOUNTS_TABLE, ids).await;
        }
        homes
    }

    /// The rows that a query returns at all members, as sorted [text](Server::text).
    pub async fn rows(&self, sql: &str) -> Vec<String> {
        let all = join_all(self.members.iter().map(|shard| self.servers[*shard].text(sql))).await;
        let mut rows = all.concat();
        rows.sort();
        rows
    }

    /// Waits until the replica has applied everything, and checks that it has the members' accounts.
    pub async fn assert_equal_accounts(&self, replica: &GlobalReplica) {
        replica.catch_up(&self.sync().await).await;
        let sql = format!("SELECT * FROM {ACCOUNTS_TABLE}");
        assert_eq!(replica.rows(&sql).await, self.rows(&sql).await, "the replica has the members' accounts");
    }
}

fn members_line(members: &[usize]) -> String {
    format!("members = {:?}", Vec::from_iter(members.iter().map(|shard| format!("sh.s{}", shard + 1))))
}

/// The account is not logged, so that a shard can be cloned by replication.
pub async fn create_replica_account(server: &Server) {
    let monitor = if server.flavour().is_mariadb() { "BINLOG MONITOR" } else { "REPLICATION CLIENT" };
    let sql = format!(
        "SET sql_log_bin = 0; CREATE USER IF NOT EXISTS {REPLICA_USER}@'%' IDENTIFIED BY '{REPLICA_PASSWORD}'; \
         GRANT SELECT, RELOAD, SHOW DATABASES, REPLICATION SLAVE, {monitor} ON *.* TO {REPLICA_USER}@'%'"
    );
    server.execute(&sql).await;
}
