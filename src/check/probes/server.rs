//! Probes for the server itself: its version, durability settings, server id, and fitness as a standby.

use std::collections::BTreeMap;

use weft_core::common::flavour::Flavour;

use super::{CheckedInstance, PERSIST};
use crate::check::facts::InstanceFacts;
use crate::check::finding::Finding;

/// Oldest MariaDB that is supported: full row metadata and fine-grained privileges are there.
const MARIADB_MIN: (u16, u16) = (10, 5);
/// Oldest MySQL that is supported.
const MYSQL_MIN: (u16, u16) = (8, 0);

/// Reports a flavour or version that is not supported.
pub(super) fn unsupported(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let dialect = facts.dialect();
    let version = dialect.major_minor();
    let fix = match dialect.flavour() {
        Flavour::MariaDb if version >= MARIADB_MIN => return Vec::new(),
        Flavour::MySql if version >= MYSQL_MIN => return Vec::new(),
        Flavour::MariaDb => "upgrade the server to MariaDB 10.5 or later",
        Flavour::MySql => "upgrade the server to MySQL 8.0 or later",
    };
    let what = format!("{} {} is not supported", dialect.flavour(), facts.version);
    vec![Finding::error("unsupported", &facts.instance, what, fix)]
}

/// Durability, and applications that may set the time of their changes.
pub(super) fn settings_to_know(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let mut findings = Vec::new();
    let sync = facts.number("sync_binlog");
    let flush = facts.number("innodb_flush_log_at_trx_commit");
    if sync != Some(1) || flush != Some(1) {
        let what = format!(
            "commits are not flushed to disk (sync_binlog = {}, innodb_flush_log_at_trx_commit = {}). If \
             the machine crashes, this server can lose changes that other sites already have",
            facts.variable("sync_binlog"),
            facts.variable("innodb_flush_log_at_trx_commit")
        );
        let fix = format!("SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 1; {PERSIST}");
        findings.push(Finding::warning("durability", &facts.instance, what, fix));
    }
    // MySQL also logs the commit time, which no user can set.
    if subject.is_source && facts.variable("secure_timestamp").eq_ignore_ascii_case("NO") {
        let what = "any user can change the recorded time of a write with SET timestamp, and Weft uses that time \
             to resolve conflicts";
        let fix = "restart the server with secure_timestamp = SUPER";
        findings.push(Finding::warning("set-timestamp", &facts.instance, what, fix));
    }
    findings
}

/// Checks a server that may be promoted. It must log the changes that it replicates, or Weft cannot resume
/// from its binlog.
pub(super) fn standby(facts: &InstanceFacts) -> Vec<Finding> {
    let place = facts.address();
    let mut findings = Vec::new();
    let logs_replicated = facts.is_on("log_slave_updates") || facts.is_on("log_replica_updates");
    if !facts.is_on("log_bin") || !logs_replicated {
        let what = format!(
            "the replica {place} does not write replicated changes to its own binlog, so Weft could not \
             resume from it after a failover"
        );
        let fix = format!("restart {place} with log_bin = binlog and log_slave_updates = ON");
        findings.push(Finding::error("standby-binlog", &facts.instance, what, fix));
    }
    if facts.variable("secure_timestamp").eq_ignore_ascii_case("YES") {
        let what = format!(
            "the replica {place} logs replicated changes with its own timestamps (secure_timestamp = YES). \
             After a failover to it, changes that Weft reads again could be applied twice, or win against \
             later changes"
        );
        let fix = format!("restart {place} with secure_timestamp = SUPER");
        findings.push(Finding::warning("standby-timestamp", &facts.instance, what, fix));
    }
    if facts.takes_writes() {
        let what = format!(
            "the server {place} accepts writes, and so does the primary. Writes to a second server would \
             be lost or would collide"
        );
        let fix = "on every server of the instance except the primary, run: SET GLOBAL read_only = ON";
        findings.push(Finding::warning("standby-writable", &facts.instance, what, fix));
    }
    findings
}

pub(super) fn equal_ids(facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    let mut by_id: BTreeMap<u64, Vec<&InstanceFacts>> = BTreeMap::new();
    for one in facts.values() {
        if let Some(id) = one.number("server_id") {
            by_id.entry(id).or_default().push(one);
        }
    }
    let mut findings = Vec::new();
    for (id, same) in by_id {
        for later in same.iter().skip(1) {
            let what = format!("the server has the same server_id ({id}) as {}", same[0].instance);
            let free = facts.values().filter_map(|one| one.number("server_id")).max().unwrap_or(0) + 1;
            let fix = format!("SET GLOBAL server_id = {free}; {PERSIST}");
            findings.push(Finding::error("server-id", &later.instance, what, fix));
        }
    }
    findings
}
