//! Probes for the nodes of a Galera cluster. Any node can accept writes, and can become the one that Weft
//! reads.

use weft_core::common::flavour::Flavour;

use super::{CheckedInstance, PERSIST};
use crate::check::facts::InstanceFacts;
use crate::check::finding::Finding;

/// The cluster as a whole, and the node that Weft would use.
pub(super) fn cluster(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    if !facts.is_galera() {
        return Vec::new();
    }
    if facts.dialect().flavour() == Flavour::MySql {
        let what = format!(
            "{} is a node of a Galera cluster for MySQL, such as Percona XtraDB Cluster. Weft takes writes through other \
             nodes into account only on MariaDB, so the sites could differ",
            facts.address()
        );
        let fix = "use MariaDB Galera Cluster. If all writes go through this one node, suppress this error with --accept \
                   galera-flavour";
        return vec![Finding::error("galera-flavour", &facts.instance, what, fix)];
    }
    let what = format!(
        "the server is a node of a Galera cluster, with wsrep_auto_increment_control = {}. Nodes that were checked: {}. List \
         every node in the instance's urls, so that Weft can check it and fail over to it. See \
         docs/guides/managed-databases.md",
        facts.variable("wsrep_auto_increment_control"),
        facts.hosting.peer_variables.len() + 1
    );
    let mut findings = vec![Finding::note("galera", &facts.instance, what)];
    findings.extend(node_settings(subject));
    findings.extend(cascades(subject));
    findings
}

/// Another node of the cluster. `earlier` are the nodes that were checked before it.
pub(super) fn peer(subject: &CheckedInstance<'_>, earlier: &[&InstanceFacts]) -> Vec<Finding> {
    let (facts, node) = (subject.facts, subject.facts.address());
    let mut findings = node_settings(subject);
    let id = facts.variable("server_id");
    if let Some(twin) = earlier.iter().find(|other| other.variable("server_id") == id) {
        let what = format!(
            "the Galera nodes {} and {node} both have server_id = {id}, so Weft cannot tell their binlogs apart",
            twin.address()
        );
        let fix = format!("give {node} a server_id that no other server has, with SET GLOBAL; {PERSIST}");
        findings.push(Finding::error("galera-server-id", &facts.instance, what, fix));
    }
    if let Some(first) = earlier.first().filter(|first| subject.is_source && gtids_differ(first, facts)) {
        let what = format!(
            "the Galera nodes {} and {node} log the cluster's transactions under different GTIDs, so Weft cannot continue on \
             one where it stopped on the other",
            first.address()
        );
        let fix = format!(
            "set the same wsrep_gtid_domain_id on all nodes, and let {node} join the cluster again with a full state transfer"
        );
        findings.push(Finding::error("galera-gtid", &facts.instance, what, fix));
    }
    findings
}

/// The GTIDs of a cluster have one domain, and the server id of the node that has bootstrapped it.
fn gtids_differ(one: &InstanceFacts, other: &InstanceFacts) -> bool {
    let domain = one.variable("wsrep_gtid_domain_id");
    let server_id = |node: &InstanceFacts| {
        let mut gtids = node.variable("gtid_binlog_pos").split(',').filter_map(|gtid| gtid.split_once('-'));
        let (_, rest) = gtids.find(|(of, _)| *of == domain).filter(|_| node.is_on("wsrep_gtid_mode"))?;
        rest.split('-').next().map(str::to_owned)
    };
    other.variable("wsrep_gtid_domain_id") != domain
        || server_id(one).zip(server_id(other)).is_some_and(|(one, other)| one != other)
}

fn node_settings(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let (facts, node) = (subject.facts, subject.facts.address());
    let mut findings = Vec::new();
    if !subject.is_source {
        return findings;
    }
    if !facts.is_on("log_slave_updates") {
        let what = format!(
            "the Galera node {node} uses log_slave_updates = OFF, so its binlog lacks the writes that arrive through other \
             nodes"
        );
        let fix = format!("restart {node} with log_slave_updates = ON");
        findings.push(Finding::error("log-slave-updates", &facts.instance, what, fix));
    }
    let domain = facts.variable("wsrep_gtid_domain_id");
    if !facts.is_on("wsrep_gtid_mode") {
        let what = format!(
            "the Galera node {node} uses wsrep_gtid_mode = OFF, so its GTIDs differ from those of the other nodes. If the \
             node that Weft reads is lost, you must resynchronize"
        );
        let fix = "set wsrep_gtid_mode = ON and the same wsrep_gtid_domain_id on all nodes, and restart the cluster";
        findings.push(Finding::error("galera-gtid", &facts.instance, what, fix));
    } else if facts.variable("gtid_domain_id") == domain {
        let what = format!(
            "the Galera node {node} uses {domain} as both gtid_domain_id and wsrep_gtid_domain_id. A statement that is not \
             replicated within the cluster would take one of the cluster's GTIDs"
        );
        let fix =
            format!("give {node} a gtid_domain_id that no other server uses, with SET GLOBAL; {PERSIST}");
        findings.push(Finding::warning("galera-gtid", &facts.instance, what, fix));
    }
    let method = facts.variable("wsrep_osu_method");
    if !["", "TOI"].contains(&method) {
        let what = format!(
            "the Galera node {node} uses wsrep_OSU_method = {method}, so its schema changes are missing from the binlogs of \
             the other nodes"
        );
        let fix = format!("on {node}, run: SET GLOBAL wsrep_OSU_method = TOI; {PERSIST}");
        findings.push(Finding::warning("galera-ddl", &facts.instance, what, fix));
    }
    findings
}

/// In a two-way channel, a cascade relies on locks on parent and child rows, and those apply on one node
/// only.
fn cascades(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let mut findings = Vec::new();
    for channel in subject.channels.iter().filter(|channel| channel.is_two_way()) {
        let tables = channel.tables_at(&facts.instance);
        for table in facts.chosen(&tables).filter(|table| !table.cascades.is_empty()) {
            let what = format!(
                "table {} has a foreign key with CASCADE or SET NULL. In a two-way channel, Weft cannot order its cascades \
                 with the writes that arrive through other Galera nodes",
                table.name
            );
            let fix = "change the foreign key to RESTRICT, or make the channel one-way";
            findings
                .push(Finding::error("galera-cascade", &facts.instance, what, fix).of_channel(&channel.name));
        }
    }
    findings
}
