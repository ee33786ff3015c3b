//! Sets up sessions on MariaDB Galera nodes, and refuses nodes that share a `server_id`.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

use mysql_async::{Error, ServerError};
use weft_core::capture::binlog::galera::ClusterMember;

use super::checked_query::CheckedQuery;
use super::conn::Conn;

/// The error that a node returns while it is joining the cluster, or is cut off from the majority.
pub(super) const NOT_READY: u16 = 1047;

/// Reads wait for everything that the cluster has committed, and DDL reaches all nodes. Transactions are replicated whole,
/// because a fragment that was sent cannot be rolled back to a savepoint.
const SETTINGS: &str = "SET SESSION wsrep_sync_wait = 1, wsrep_dirty_reads = OFF, wsrep_OSU_method = TOI, \
                        wsrep_trx_fragment_size = 0";

/// The nodes that this process has connected to, whichever instance or address led to them.
static SIGHTINGS: LazyLock<Mutex<NodeSightings>> = LazyLock::new(Mutex::default);

/// A node as one session found it.
#[derive(Debug, Clone)]
pub(super) struct GaleraNode {
    cluster: String,
    name: String,
    server_id: String,
    uptime: Duration,
}

/// The last sighting of each node, by its cluster and name.
#[derive(Debug, Default)]
struct NodeSightings(HashMap<(String, String), (GaleraNode, Instant)>);

impl NodeSightings {
    /// Records the node. Returns the name of another one that had its `server_id` while both were running. A node that was
    /// last seen before this one started may be the same one under its former name.
    fn twin(&mut self, node: &GaleraNode, now: Instant) -> Option<String> {
        self.0.insert((node.cluster.clone(), node.name.clone()), (node.clone(), now));
        let (twin, _) = self.0.values().find(|(other, seen)| {
            (&other.cluster, &other.server_id) == (&node.cluster, &node.server_id)
                && other.name != node.name
                && now.saturating_duration_since(*seen) < node.uptime
        })?;
        Some(twin.name.clone())
    }
}

impl GaleraNode {
    /// Why Weft must not use the node. Weft tells servers apart by `server_id`, and would read this node's binlog at a position
    /// of the other's. A proxy can lead to both.
    pub(super) fn refusal(&self) -> Option<String> {
        let twin = SIGHTINGS.lock().unwrap_or_else(PoisonError::into_inner).twin(self, Instant::now())?;
        let GaleraNode { name, server_id, .. } = self;
        Some(format!(
            "the Galera nodes {name} and {twin} both have server_id = {server_id}, so Weft cannot tell their binlogs \
             apart. Give every node its own server_id, with SET GLOBAL and in its option file"
        ))
    }
}

/// Gives a new session at a Galera node its settings.
///
/// # Errors
/// [`NOT_READY`] if the node is not a working member of its cluster.
pub(super) async fn enter(conn: &mut Conn) -> Result<GaleraNode, Error> {
    let [ready, cluster, uptime] =
        status(conn, ["wsrep_ready", "wsrep_cluster_state_uuid", "uptime"]).await?;
    if ready != "ON" {
        let message = "the Galera node is not part of a working cluster".to_owned();
        return Err(ServerError { code: NOT_READY, message, state: "08S01".to_owned() }.into());
    }
    // The session's own server_id is the global one, because the session is new.
    let [name, port, server_id] = conn.variables(["wsrep_node_name", "port", "server_id"]).await?;
    conn.query_drop(SETTINGS).await?;
    let uptime = Duration::from_secs(uptime.parse().unwrap_or(u64::MAX));
    Ok(GaleraNode { cluster, name: format!("{name}:{port}"), server_id, uptime })
}

/// The server's place in its cluster. Returns `None` if it is not a Galera node.
///
/// # Errors
/// The server does not answer.
pub async fn member(conn: &mut Conn) -> Result<Option<ClusterMember>, Error> {
    if !conn.is_galera() {
        return Ok(None);
    }
    let [cluster] = status(conn, ["wsrep_cluster_state_uuid"]).await?;
    let [gtids, logs] = conn.variables(["wsrep_gtid_mode", "log_slave_updates"]).await?;
    Ok(Some(ClusterMember { cluster, shares_gtids: gtids == "ON", logs_all_writes: logs == "ON" }))
}

/// Waits until the node has applied what the cluster has committed so far. `SHOW MASTER STATUS` does not wait by itself.
pub(super) async fn catch_up(conn: &mut Conn) -> Result<(), Error> {
    if conn.is_galera() { conn.query_drop("SELECT 1").await } else { Ok(()) }
}

/// Status variables by their lowercase names.
async fn status<const N: usize>(conn: &mut Conn, names: [&str; N]) -> Result<[String; N], Error> {
    let sql = format!("SHOW GLOBAL STATUS WHERE Variable_name IN ('{}')", names.join("', '"));
    let values: Vec<(String, String)> = conn.query(sql).await?;
    let lowercase = values.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value));
    let mut values: HashMap<String, String> = lowercase.collect();
    Ok(names.map(|name| values.remove(name).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_are_twins_only_while_both_run_with_one_server_id() {
        let (mut sightings, start) = (NodeSightings::default(), Instant::now());
        let mut twin = |cluster: &str, name: &str, server_id: &str, (at_s, uptime_s)| {
            let (cluster, name, server_id) = (cluster.to_owned(), name.to_owned(), server_id.to_owned());
            let node = GaleraNode { cluster, name, server_id, uptime: Duration::from_secs(uptime_s) };
            sightings.twin(&node, start + Duration::from_secs(at_s))
        };
        assert_eq!(twin("a", "db1", "1", (0, 100)), None);
        assert_eq!(twin("b", "db2", "1", (1, 100)), None, "it is in another cluster");
        assert_eq!(twin("a", "db2", "1", (2, 100)).as_deref(), Some("db1"));
        assert_eq!(twin("a", "db2", "2", (3, 101)), None, "it was given its own id");
        assert_eq!(twin("a", "db1", "1", (4, 104)), None);
        assert_eq!(twin("a", "renamed", "1", (60, 10)), None, "it started after db1 was last seen");
    }
}
