//! Checks an instance's binlog archive: the server settings that affect it, and the accounts of the binlog
//! server's clients.

use weft_mysql::connect::Endpoint;
use weft_mysql::serve::{BinlogPrivilege, privileges_at};

use super::facts::InstanceFacts;
use super::finding::Finding;
use crate::config::{ConfigError, Instance, ServerAccess};

/// Reports the primary's settings that affect the archive.
pub(super) fn settings(instance: &Instance, facts: &InstanceFacts) -> Vec<Finding> {
    let Some(archive) = &instance.binlog else { return Vec::new() };
    let is_on = |names: [&'static str; 2]| names.into_iter().find(|name| facts.is_on(name));
    let encrypted = is_on(["encrypt_binlog", "binlog_encryption"]).map(|name| {
        let what = format!(
            "the server encrypts its binlog ({name} = ON), but Weft stores its binlog archive unencrypted"
        );
        Finding::warning(
            "archive-plain",
            &instance.name,
            what,
            "put the nodes' data directories on encrypted disks",
        )
    });
    let waits =
        is_on(["rpl_semi_sync_master_enabled", "rpl_semi_sync_source_enabled"]).filter(|_| archive.listens());
    let waits = waits.map(|name| {
        let what = format!(
            "the server uses semisynchronous replication ({name} = ON), but replicas that read from Weft's \
             binlog server do not acknowledge commits"
        );
        Finding::warning(
            "archive-semi-sync",
            &instance.name,
            what,
            "keep the replicas that must acknowledge commits connected directly to the database",
        )
    });
    let of_cluster = (!facts.hosting.peer_variables.is_empty()).then(|| {
        let what = "the instance has a binlog archive and lists several Galera nodes, but the archive and the binlog server \
                    cannot follow a failover within a cluster";
        let fix = "remove the instance's binlog section, or list only one node";
        Finding::error("archive-galera", &instance.name, what, fix)
    });
    encrypted.into_iter().chain(waits).chain(of_cluster).collect()
}

/// Logs in as each account at each server, from this machine.
pub(super) async fn accounts(instance: &Instance) -> Result<Vec<Finding>, ConfigError> {
    let mut findings = Vec::new();
    for (user, password) in instance.binlog_accounts()? {
        for server in instance.servers()?.iter().map(ServerAccess::endpoint) {
            let (address, account) = (server.address(), format!("'{}'@'%'", user.replace('\'', "''")));
            let (what, fix) =
                match privileges_at(&Endpoint { user: user.clone(), password: password.clone(), ..server })
                    .await
                {
                    Ok(Some(rights)) if !rights.contains(&BinlogPrivilege::Dump) => (
                        format!(
                            "user {user} is not allowed to read the binlog of {address}, so Weft's binlog \
                         server will reject this user too"
                        ),
                        format!("GRANT REPLICATION SLAVE ON *.* TO {account}"),
                    ),
                    Ok(_) => continue,
                    Err(why) => (
                        format!(
                            "the server {address} rejected a login of user {user} from this machine: {why}"
                        ),
                        format!(
                            "allow this user to log in from every node, for example as {account}, with the \
                         password in its password_file. The nodes check each client of the binlog server \
                         by logging in to the database"
                        ),
                    ),
                };
            findings.push(Finding::error("archive-account", &instance.name, what, fix));
        }
    }
    Ok(findings)
}
