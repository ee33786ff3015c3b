//! Probes that recognize managed database services and SQL proxies, and check the services' own binlog
//! retention.

use super::CheckedInstance;
use crate::check::facts::InstanceFacts;
use crate::check::finding::Finding;
use crate::check::hosting::RdsRetention;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ManagedService {
    Rds,
    Aurora,
    CloudSql,
}

impl ManagedService {
    fn of(facts: &InstanceFacts) -> Option<ManagedService> {
        if !facts.variable("aurora_version").is_empty() {
            Some(ManagedService::Aurora)
        } else if facts.variable("basedir").contains("rdsdbbin")
            || facts.hosting.rds_retention != RdsRetention::Unknown
        {
            Some(ManagedService::Rds)
        } else {
            facts.version.contains("-google").then_some(ManagedService::CloudSql)
        }
    }

    /// Its name, and where its users change server settings.
    fn words(self) -> [&'static str; 2] {
        match self {
            ManagedService::Rds => ["Amazon RDS", "DB parameter group"],
            ManagedService::Aurora => ["Amazon Aurora", "DB cluster parameter group"],
            ManagedService::CloudSql => ["Google Cloud SQL", "database flags"],
        }
    }

    /// The greatest `binlog retention hours`. None: the service has no such setting.
    fn retention_hours_max(self) -> Option<u64> {
        match self {
            ManagedService::Rds => Some(7 * 24),
            ManagedService::Aurora => Some(90 * 24),
            ManagedService::CloudSql => None,
        }
    }
}

/// Whether the service deletes binlogs by a setting of its own, whatever `binlog_expire_logs_seconds` says.
pub(super) fn has_own_retention(facts: &InstanceFacts) -> bool {
    ManagedService::of(facts).and_then(ManagedService::retention_hours_max).is_some()
}

pub(super) fn service(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    let Some(service) = ManagedService::of(facts) else { return Vec::new() };
    let [name, settings] = service.words();
    let what = format!(
        "the server runs on {name}. Where a fix uses SET GLOBAL or the option file, change the {settings} instead. See \
         docs/guides/managed-databases.md"
    );
    let mut findings = vec![Finding::note("managed", &facts.instance, what)];
    findings.extend(short_retention(subject, service).filter(|_| subject.is_source));
    findings
}

fn short_retention(subject: &CheckedInstance<'_>, service: ManagedService) -> Option<Finding> {
    let (facts, [name, _]) = (subject.facts, service.words());
    let wanted = subject.conflict_window.as_secs().div_ceil(3600).min(service.retention_hours_max()?);
    let mut fix = format!("CALL mysql.rds_set_configuration('binlog retention hours', {wanted})");
    let cause = match facts.hosting.rds_retention {
        RdsRetention::Hours(hours) if hours >= wanted => return None,
        RdsRetention::Hours(hours) => {
            format!("{name} keeps binlogs for only {hours} h (binlog retention hours)")
        }
        RdsRetention::Unset => {
            format!("{name} may delete binlogs at any time (binlog retention hours is NULL)")
        }
        RdsRetention::Unknown => {
            let account = &facts.grants.account;
            fix += &format!("; GRANT SELECT ON mysql.rds_configuration TO {account}");
            format!("the account {account} cannot see how long {name} keeps binlogs (binlog retention hours)")
        }
    };
    let what = format!(
        "{cause}. After an outage that outlasts the binlogs, Weft cannot read the changes that it missed"
    );
    Some(Finding::warning("retention", &facts.instance, what, fix))
}

pub(super) fn sql_proxy(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let facts = subject.facts;
    if !facts.hosting.is_proxied {
        return Vec::new();
    }
    let what = format!(
        "the address {} belongs to an SQL proxy. Weft relies on session settings, named locks and binlog dumps, which do not \
         work if the proxy pools connections or routes single statements",
        facts.address()
    );
    let fix = "list the database servers themselves in the instance's urls, or make the proxy pass Weft's connections to the \
               primary unchanged (fast_forward in ProxySQL, readconnroute in MaxScale)";
    vec![Finding::warning("sql-proxy", &facts.instance, what, fix)]
}
