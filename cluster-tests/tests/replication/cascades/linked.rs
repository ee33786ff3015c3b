//! Shared setup of the two-way cascade tests: sites whose tables are linked by foreign keys, and the checks
//! that apply once they are idle.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use futures::future::join_all;
use weft_actors::status::ChannelState;

use super::SILENT;
use crate::copy::weft;
use crate::mesh::SITES;
use crate::relay::channel;

const CREATE: &str = "CREATE DATABASE shop; USE shop; \
    CREATE TABLE parent (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0, code INT, UNIQUE (code)); \
    CREATE TABLE child (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0, up INT, \
      FOREIGN KEY (up) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE); \
    CREATE TABLE grandchild (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0, up INT, \
      FOREIGN KEY (up) REFERENCES child (id) ON DELETE CASCADE ON UPDATE CASCADE); \
    CREATE TABLE loose (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0, up INT, \
      FOREIGN KEY (up) REFERENCES parent (id) ON DELETE SET NULL ON UPDATE CASCADE); \
    CREATE TABLE keeper (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0, up INT, FOREIGN KEY (up) REFERENCES child (id)); \
    CREATE TABLE item (id INT, v INT NOT NULL DEFAULT 0, up INT, PRIMARY KEY (up, id), \
      FOREIGN KEY (up) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE); \
    CREATE TABLE tree (id INT PRIMARY KEY, v INT NOT NULL DEFAULT 0, up INT, \
      FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE)";

/// Each table but `parent`, with the table that its column `up` refers to.
pub const CHILDREN: [(&str, &str); 6] = [
    ("child", "parent"),
    ("grandchild", "child"),
    ("loose", "parent"),
    ("keeper", "child"),
    ("item", "parent"),
    ("tree", "tree"),
];

/// A server, and whether it logs the rows that its cascades change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    MariaDb,
    SilentMySql,
    LoggingMySql,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    Pair,
    /// A pair in which the first site merges, and adds up `child.v`.
    MergingPair,
    /// A pair whose second site starts without tables.
    CopyingPair,
    Chain,
    Mesh,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkedRow {
    pub table: String,
    pub id: i64,
    pub up: Option<i64>,
    pub v: i64,
}

/// A table and an id.
pub type RowName = (String, i64);

pub struct LinkedSites {
    /// This field comes first, so that the nodes are dropped before their servers.
    pub deployment: Deployment,
    pub servers: Vec<Server>,
    /// The source and the target of each direction, as indexes of sites.
    pub directions: Vec<(usize, usize)>,
}

impl LinkedSites {
    /// Starts a server for each engine, with the tables. The nodes are not started.
    pub async fn new(layout: Layout, engines: &[Engine]) -> LinkedSites {
        let start = |(engine, id): (&Engine, u32)| {
            Server::start(match engine {
                Engine::MariaDb => ServerOptions::of(Flavour::MariaDb, id),
                Engine::SilentMySql => ServerOptions::of(Flavour::MySql, id).arg(SILENT),
                Engine::LoggingMySql => ServerOptions::of(Flavour::MySql, id),
            })
        };
        let servers = join_all(engines.iter().zip(11..).map(start)).await;
        let with_tables = if layout == Layout::CopyingPair { &servers[..1] } else { &servers[..] };
        join_all(with_tables.iter().map(|server| server.execute(CREATE))).await;
        let (links, more): (&[(usize, usize)], &str) = match layout {
            Layout::Pair => (&[(0, 1)], ""),
            Layout::MergingPair => {
                (&[(0, 1)], "conflict = 'merge'\ndecides = 'sh'\nsums = ['shop.child.v']\n")
            }
            Layout::CopyingPair => (&[(0, 1)], "start = 'copy'\nbatch_rows_max = 200\n"),
            Layout::Chain => (&[(0, 1), (1, 2)], ""),
            Layout::Mesh => (&[(0, 1), (1, 2), (0, 2)], ""),
        };
        let channels: String = links.iter().map(|(a, b)| channel(SITES[*a], SITES[*b]) + more).collect();
        let deployment = Deployment::new(&SITES[..servers.len()], &Vec::from_iter(&servers), "", &channels);
        let directions = links.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).collect();
        LinkedSites { deployment, servers, directions }
    }

    pub async fn run(&self, site: usize, sql: &str) {
        self.servers[site].execute(&format!("USE shop; {sql}")).await;
    }

    /// Returns when these directions apply nothing any more.
    pub async fn pause(&self, directions: &[(usize, usize)]) {
        for &(from, to) in directions {
            self.command("pause", (from, to)).await;
        }
        for &(from, to) in directions {
            let source = format!("{}.main", SITES[from]);
            self.deployment.wait_state(to, &channel_name(from, to), &source, ChannelState::Paused).await;
        }
    }

    pub async fn resume(&self, directions: &[(usize, usize)]) {
        join_all(directions.iter().map(|direction| self.command("resume", *direction))).await;
    }

    /// The node may still be starting.
    async fn command(&self, verb: &str, (from, to): (usize, usize)) {
        let (admin, name) = (self.deployment.admin_url(to), channel_name(from, to));
        let url = format!("{admin}/v1/channels/{name}/{verb}?to={}.main", SITES[to]);
        wait_until(PATIENCE, &url, async || {
            let answer = self.deployment.client.post(&url).send().await.map_err(|error| error.to_string())?;
            if answer.status().is_success() { Ok(()) } else { Err(answer.text().await.unwrap_or_default()) }
        })
        .await;
    }

    pub async fn rows(&self, site: usize) -> BTreeSet<LinkedRow> {
        let children =
            CHILDREN.map(|(table, _)| format!(" UNION ALL SELECT '{table}', id, up, v FROM shop.{table}"));
        let sql = format!("SELECT 'parent', id, NULL, v FROM shop.parent{}", children.concat());
        let rows: Vec<(String, i64, Option<i64>, i64)> = self.servers[site].query(&sql).await;
        rows.into_iter().map(|(table, id, up, v)| LinkedRow { table, id, up, v }).collect()
    }

    /// The rows that the conflict log of any site has.
    pub async fn recorded(&self) -> BTreeSet<RowName> {
        let [incoming, local] = ["incoming", "local"].map(|column| names_in("conflict", column));
        self.names(&format!("{incoming} UNION ALL {local}")).await
    }

    /// The orphans that any site still waits for, and those that any site reports.
    async fn noted_orphans(&self) -> [BTreeSet<RowName>; 2] {
        let sql = names_in("orphan", "row_json");
        let waiting = self.names(&format!("{sql} WHERE problem IS NULL")).await;
        [waiting, self.names(&format!("{sql} WHERE problem IS NOT NULL")).await]
    }

    async fn names(&self, sql: &str) -> BTreeSet<RowName> {
        let mut names = BTreeSet::new();
        for server in &self.servers {
            let records: Vec<(String, Option<String>)> = server.query(sql).await;
            names.extend(records.into_iter().filter_map(|(table, id)| Some((table, id?.parse().ok()?))));
        }
        names
    }

    /// The directions that do not simply run, for the message of a failure.
    pub async fn troubles(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        for &(from, to) in &self.directions {
            let source = format!("{}.main", SITES[from]);
            match self.deployment.direction(to, &channel_name(from, to), &source).await {
                Ok(now) if now.state == ChannelState::Running && now.reason.is_none() => {}
                Ok(now) => troubles.push(format!("{source} to {}: {:?} {:?}", now.to, now.state, now.reason)),
                Err(error) => troubles.push(error),
            }
        }
        troubles
    }

    /// Waits until all sites have the same rows, and returns those.
    pub async fn wait_same(&self) -> BTreeSet<LinkedRow> {
        wait_until(PATIENCE, "all sites have the same rows", async || self.same_rows().await).await
    }

    async fn same_rows(&self) -> Result<BTreeSet<LinkedRow>, String> {
        let first = self.rows(0).await;
        for (site, name) in SITES.iter().enumerate().take(self.servers.len()).skip(1) {
            let other = self.rows(site).await;
            if other != first {
                let [a, b] = [(&first, &other), (&other, &first)]
                    .map(|(these, those)| Vec::from_iter(these.difference(those).take(20)));
                let troubles = self.troubles().await;
                return Err(format!("only sh has {a:?}, and only {name} has {b:?}; {troubles:?}"));
            }
        }
        Ok(first)
    }

    /// Waits until the sites are equal, exactly the orphans are reported, and the binlogs get nothing but heartbeats.
    /// Returns the rows.
    pub async fn wait_at_rest(&self, patience: Duration) -> BTreeSet<LinkedRow> {
        let rows = wait_until(patience, "the sites are at rest", async || {
            let positions = join_all(self.servers.iter().map(Server::binlog_position)).await;
            let rows = self.same_rows().await?;
            let (orphans, [waiting, reported]) = (orphans(&rows), self.noted_orphans().await);
            if orphans != reported || !waiting.is_empty() {
                let troubles = self.troubles().await;
                return Err(format!(
                    "orphans: {orphans:?}, reported: {reported:?}, waiting: {waiting:?}; {troubles:?}"
                ));
            }
            tokio::time::sleep(Duration::from_secs(3)).await;
            for (server, (file, position)) in self.servers.iter().zip(positions) {
                let is_write =
                    |event: &String| event.contains("|Table_map|") && !event.contains("(weft.heartbeat)");
                if let Some(event) = server.binlog_events(&file, position).await.into_iter().find(is_write) {
                    return Err(format!("server {} still writes: {event}", server.server_id()));
                }
            }
            Ok(rows)
        })
        .await;
        weft(&self.deployment, "verify", 0).await;
        rows
    }
}

fn channel_name(from: usize, to: usize) -> String {
    format!("{}-{}", SITES[from.min(to)], SITES[from.max(to)])
}

/// A query for the rows that a table of Weft's has as JSON in this column.
fn names_in(table: &str, column: &str) -> String {
    format!("SELECT table_name, JSON_UNQUOTE(JSON_EXTRACT(`{column}`, '$.id')) FROM weft.{table}")
}

fn orphans(rows: &BTreeSet<LinkedRow>) -> BTreeSet<RowName> {
    let present: BTreeSet<(&str, i64)> = rows.iter().map(|row| (row.table.as_str(), row.id)).collect();
    let lacks_parent = |row: &&LinkedRow| {
        let parent = CHILDREN.iter().find(|(table, _)| *table == row.table).map(|(_, parent)| *parent);
        parent.zip(row.up).is_some_and(|parent| !present.contains(&parent))
    };
    rows.iter().filter(lacks_parent).map(|row| (row.table.clone(), row.id)).collect()
}
