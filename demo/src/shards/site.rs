//! The three nodes of the shard demo, and the load balancer through which the replica reaches their binlog servers.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use weft_mysql::checked_query::CheckedQuery;

use super::bank::SHARDS;
use crate::error::DemoError;
use crate::logs::last_lines;
use crate::servers::connect;
use crate::sites::{DemoNode, program};

pub const GLOBAL: &str = "sh.all";
pub const NODES: usize = 3;
/// Each node has its own port for the binlog server, because all run on one machine.
const PORT_VARIABLE: &str = "BINLOG_PORT";

/// The ports of one node on 127.0.0.1.
#[derive(Debug, Clone, Copy)]
struct NodePorts {
    peer: u16,
    admin: u16,
    binlog: u16,
}

pub struct ShardSite {
    config: PathBuf,
    nodes: [NodePorts; NODES],
}

impl ShardSite {
    /// Writes the configuration file into `directory`.
    pub fn configure(
        directory: &Path,
        shards: [u16; 3],
        free: [u16; 3 * NODES],
    ) -> Result<ShardSite, DemoError> {
        let nodes = std::array::from_fn(|node| NodePorts {
            peer: free[3 * node],
            admin: free[3 * node + 1],
            binlog: free[3 * node + 2],
        });
        let mut text = String::from("cluster = \"demo\"\n");
        for (name, port) in SHARDS.into_iter().zip(shards) {
            text += &format!(
                "\n[sites.sh.instances.{name}]\nurl = \"mysql://root@127.0.0.1:{port}\"\nbuffer = \"256MiB\"\n"
            );
        }
        text += &format!(
            "\n[sites.sh.instances.all.global]\nmembers = [\"sh.s1\", \"sh.s2\", \"sh.s3\"]\ntables = [\"bank.*\"]\n\
             server_id = 7700\n\n[sites.sh.instances.all.binlog]\nlisten = \"127.0.0.1:${{{PORT_VARIABLE}}}\"\n\
             accounts = [{{ user = \"root\" }}]\n"
        );
        for (node, NodePorts { peer, admin, .. }) in nodes.iter().enumerate() {
            let name = ShardSite::node_name(node);
            text += &format!(
                "\n[sites.sh.nodes.{name}]\npeer = \"127.0.0.1:{peer}\"\nadmin = \"127.0.0.1:{admin}\"\ndata = \"{name}\"\n"
            );
        }
        let config = directory.join("weft.toml");
        fs::write(&config, text).map_err(|cause| DemoError::Files { path: config.clone(), cause })?;
        Ok(ShardSite { config, nodes })
    }

    pub fn node_name(node: usize) -> String {
        format!("sh-{}", node + 1)
    }

    pub fn start(&self, node: usize) -> Result<DemoNode, DemoError> {
        let (name, NodePorts { admin, binlog, .. }) = (ShardSite::node_name(node), self.nodes[node]);
        let log = self.config.with_file_name(format!("{name}.log"));
        DemoNode::start_as(&self.config, name, log, admin, &[(PORT_VARIABLE, binlog.to_string())])
    }

    /// The index of the node that merges, as far as `asked` knows.
    pub async fn merging(&self, asked: &DemoNode) -> Option<usize> {
        let reply = asked.admin().get(&format!("/v1/instances/{GLOBAL}")).await.ok()?;
        let shown: serde_json::Value = reply.json().await.ok()?;
        (0..NODES).find(|node| shown["global"]["node"] == ShardSite::node_name(*node))
    }

    /// Forwards each connection to the first binlog server that accepts it, until the result is dropped.
    pub async fn balance(&self, port: u16) -> Result<JoinSet<()>, DemoError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener =
            listener.map_err(|cause| DemoError::Start { program: "the load balancer".to_owned(), cause })?;
        let (nodes, mut task) = (self.nodes, JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(forward(client, nodes));
            }
        });
        Ok(task)
    }

    /// Loads a dump into the replica, and lets it replicate through the load balancer.
    pub async fn attach(&self, replica: u16, balancer: u16) -> Result<(), DemoError> {
        let dump = self.dump().await?;
        let failed = |cause| DemoError::Query { site: "replica", doing: "loading the dump", cause };
        let mut conn = connect("replica", replica, "connecting").await?;
        conn.query_drop(dump).await.map_err(failed)?;
        let start = format!(
            "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {balancer}, MASTER_USER = 'root', MASTER_SSL = 0, \
             MASTER_CONNECT_RETRY = 1, MASTER_USE_GTID = slave_pos; START SLAVE"
        );
        conn.query_drop(start).await.map_err(failed)
    }

    /// It tries again, because the nodes may not have chosen a merger yet.
    async fn dump(&self) -> Result<String, DemoError> {
        const TRIES: u32 = 60;
        let mut why = String::new();
        for _ in 0..TRIES {
            let mut command = tokio::process::Command::new(program()?);
            command.args([
                "instance",
                "dump",
                GLOBAL,
                "--admin",
                &format!("http://127.0.0.1:{}", self.nodes[0].admin),
            ]);
            let output = command.kill_on_drop(true).output().await;
            let output = output.map_err(|cause| DemoError::Start { program: "weft".to_owned(), cause })?;
            if output.status.success() {
                // A comment after the last statement would be an empty query.
                let text = String::from_utf8_lossy(&output.stdout);
                return Ok(text[..text.rfind(';').unwrap_or_default()].to_owned());
            }
            why = last_lines(&output.stderr, 1);
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        Err(DemoError::Replica(why))
    }
}

async fn forward(mut client: TcpStream, nodes: [NodePorts; NODES]) {
    for node in nodes {
        if let Ok(mut server) = TcpStream::connect((Ipv4Addr::LOCALHOST, node.binlog)).await {
            // The replica reconnects after any error.
            let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            return;
        }
    }
}
