//! A MariaDB Galera cluster on loopback ports.
//!
//! All nodes start from copies of one data directory, so they need no state transfer tool. The server insists on running a
//! script for that nevertheless, and gets one that only reports the state of the copy.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use tempfile::TempDir;

use super::{READY_DEADLINE, Server, ServerOptions, directory};
use crate::ports::Port;
use crate::wait::wait_until;

/// From Debian's package galera-4.
const PROVIDER: &str = "/usr/lib/galera/libgalera_smm.so";
const GTID_DOMAIN: u32 = 100;

/// The script's protocol is described in `/usr/bin/wsrep_sst_common`. A donor is asked to bypass the transfer whenever its
/// cache has what the joiner lacks, and then sends that itself.
const TRANSFER_SCRIPT: &str = r#"#!/bin/sh
while [ $# -gt 0 ]; do
    case "$1" in
    --role) role=$2 ;;
    --gtid) gtid=$2 ;;
    --address) address=$2 ;;
    --bypass) bypass=yes ;;
    esac
    shift
done
if [ "$role" = joiner ]; then
    echo "ready $address"
    echo "COPIED_STATE"
else
    [ -n "$bypass" ] || exit 22
    echo continue
    echo "done $gtid"
fi
"#;

/// Running nodes. One that was killed cannot join again.
#[derive(Debug)]
pub struct GaleraCluster {
    /// In the order of their ids. The first one has bootstrapped the cluster.
    pub nodes: Vec<Server>,
    /// Of each node: for the group, for incremental transfers, and for the full transfer that never happens.
    ports: Vec<[Port; 3]>,
    directory: TempDir,
}

impl GaleraCluster {
    /// Starts a node for each server id, all with what the statements of `seed` create.
    pub async fn start(server_ids: &[u32], seed: &str) -> GaleraCluster {
        assert!(Path::new(PROVIDER).exists(), "{PROVIDER} is missing; scripts/install-deps test installs it");
        let ports = Vec::from_iter(server_ids.iter().map(|_| [(); 3].map(|()| Port::take())));
        let mut cluster = GaleraCluster { nodes: Vec::new(), ports, directory: directory::fresh() };
        let mut first = Server::start(cluster.options(0, server_ids[0])).await;
        wait_synced(&first).await;
        first.execute(seed).await;
        let copy = cluster.directory.path().join("copy");
        first.leave_to(&copy).await;
        cluster.write_transfer_script(&copy);
        first.restart().await;
        wait_synced(&first).await;
        cluster.nodes.push(first);
        for (index, id) in server_ids.iter().enumerate().skip(1) {
            let node = Server::start_from(&copy, cluster.options(index, *id)).await;
            wait_synced(&node).await;
            cluster.nodes.push(node);
        }
        cluster
    }

    fn options(&self, index: usize, server_id: u32) -> ServerOptions {
        let address = |port: &Port| format!("127.0.0.1:{}", port.number());
        let [group, incremental, full] = self.ports[index].each_ref().map(address);
        let joins = if index == 0 { String::new() } else { address(&self.ports[0][0]) };
        let path =
            format!("{}:{}", self.directory.path().display(), std::env::var("PATH").unwrap_or_default());
        let options = ServerOptions::new(server_id)
            .env("PATH", path)
            .arg("--wsrep-on=ON")
            .arg(format!("--wsrep-provider={PROVIDER}"))
            .arg(format!("--wsrep-cluster-address=gcomm://{joins}"))
            .arg(format!("--wsrep-node-name=node{server_id}"))
            .arg(format!("--wsrep-node-address={group}"))
            // A node on a busy machine must not be taken for dead.
            .arg(format!(
                "--wsrep-provider-options=gmcast.listen_addr=tcp://{group};ist.recv_addr={incremental};gcache.size=16M;\
                 evs.suspect_timeout=PT10S;evs.inactive_timeout=PT20S;gmcast.peer_timeout=PT10S"
            ))
            .arg("--wsrep-sst-method=copied")
            .arg(format!("--wsrep-sst-receive-address={full}"))
            .arg("--innodb-autoinc-lock-mode=2")
            .arg("--wsrep-gtid-mode=ON")
            .arg(format!("--wsrep-gtid-domain-id={GTID_DOMAIN}"));
        if index == 0 { options.arg("--wsrep-new-cluster") } else { options }
    }

    fn write_transfer_script(&self, copy: &Path) {
        let saved =
            fs::read_to_string(copy.join("grastate.dat")).expect("a node saves its state when it stops");
        let field = |name: &str| {
            let value = saved.lines().find_map(|line| line.strip_prefix(name));
            value.unwrap_or_else(|| panic!("{name} is missing in {saved}")).trim().to_owned()
        };
        let state = format!("{}:{} {GTID_DOMAIN}", field("uuid:"), field("seqno:"));
        let script = self.directory.path().join("wsrep_sst_copied");
        fs::write(&script, TRANSFER_SCRIPT.replace("COPIED_STATE", &state)).expect("the directory is ours");
        fs::set_permissions(&script, Permissions::from_mode(0o755)).expect("the file is ours");
    }
}

async fn wait_synced(node: &Server) {
    wait_until(READY_DEADLINE, "the Galera node has joined", async || {
        let state = node.text("SHOW GLOBAL STATUS LIKE 'wsrep_local_state_comment'").await;
        if state.concat().ends_with("|Synced") { Ok(()) } else { Err(format!("{state:?}\n{}", node.log())) }
    })
    .await;
}
