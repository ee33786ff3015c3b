//! Managed services, accounts without replay privileges, Galera clusters and proxies.

use super::*;
use crate::check::hosting::RdsRetention;

fn with(facts: &mut InstanceFacts, settings: &[(&str, &str)]) {
    facts.variables.extend(settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
}

fn without_replay(facts: &mut InstanceFacts, more: &str) {
    let line = format!(
        "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, REPLICATION SLAVE, REPLICATION CLIENT{more} ON *.* TO `w`@`%`"
    );
    facts.grants = Grants::parse("w@%", [line.as_str()]);
}

fn galera(facts: &mut InstanceFacts) {
    let settings = [
        ("wsrep_on", "ON"),
        ("wsrep_gtid_mode", "ON"),
        ("wsrep_gtid_domain_id", "100"),
        ("gtid_domain_id", "1"),
        ("wsrep_osu_method", "TOI"),
        ("wsrep_auto_increment_control", "OFF"),
    ];
    with(facts, &settings);
}

#[test]
fn missing_replay_privileges_are_an_error_only_if_a_trigger_may_fire() {
    let level = |version: &str, more, triggers: &[&str]| {
        let found = found(|facts| {
            without_replay(facts, more);
            facts.version = version.to_owned();
            facts.tables[0].triggers = triggers.iter().map(|name| (*name).to_owned()).collect();
        });
        found.into_iter().find(|(_, code)| *code == "grant-replay").map(|(level, _)| level)
    };
    assert_eq!(level("10.11.19-MariaDB", "", &[]), Some(Level::Warning));
    assert_eq!(level("10.11.19-MariaDB", "", &["audit"]), Some(Level::Error));
    assert_eq!(level("9.7.4", ", TRIGGER", &[]), Some(Level::Warning));
    assert_eq!(level("9.7.4", "", &[]), Some(Level::Error), "MySQL hides the triggers");
}

#[test]
fn a_trigger_that_is_yet_to_be_replicated_counts_too() {
    let (mut from, mut to) = (good("sh.main", 1), good("bj.main", 2));
    from.tables[0].triggers = vec!["audit".to_owned()];
    without_replay(&mut to, "");
    for stored_objects in [false, true] {
        let mut channel = deployment().channels["orders"].clone();
        channel.stored_objects = stored_objects;
        let both =
            CheckedDirection { channel: &channel, from: &from, to: &to, first: true, upstream: Vec::new() };
        assert_eq!(replay::replicated_triggers(&both).len(), usize::from(stored_objects));
    }
}

#[test]
fn amazon_keeps_binlogs_by_its_own_setting() {
    let on = |variable, retention| {
        found(|facts| {
            with(facts, &[variable, ("binlog_expire_logs_seconds", "60")]);
            facts.hosting.rds_retention = retention;
        })
    };
    let (note, warning) = ((Level::Note, "managed"), (Level::Warning, "retention"));
    for variable in [("basedir", "/rdsdbbin/mysql-8.4.5.R1/"), ("aurora_version", "3.08.0")] {
        assert_eq!(on(variable, RdsRetention::Hours(168)), [note]);
        for short in [RdsRetention::Hours(24), RdsRetention::Unset, RdsRetention::Unknown] {
            assert_eq!(on(variable, short), [note, warning], "{short:?}");
        }
    }
}

#[test]
fn cloud_sql_and_proxies_are_recognized() {
    assert_eq!(found(|facts| facts.version = "8.0.37-google".to_owned()), [(Level::Note, "managed")]);
    assert_eq!(found(|facts| facts.hosting.is_proxied = true), [(Level::Warning, "sql-proxy")]);
}

#[test]
fn each_wrong_setting_of_a_galera_node_has_its_finding() {
    for (setting, expected) in [
        (("log_slave_updates", "OFF"), (Level::Error, "log-slave-updates")),
        (("wsrep_gtid_mode", "OFF"), (Level::Error, "galera-gtid")),
        (("gtid_domain_id", "100"), (Level::Warning, "galera-gtid")),
        (("wsrep_osu_method", "RSU"), (Level::Warning, "galera-ddl")),
    ] {
        let found = found(|facts| {
            galera(facts);
            with(facts, &[setting]);
        });
        assert_eq!(found, [(Level::Note, "galera"), expected], "{setting:?}");
    }
    let of_mysql = found(|facts| {
        galera(facts);
        facts.version = "8.0.41-32.1".to_owned();
    });
    assert_eq!(of_mysql, [(Level::Error, "galera-flavour")]);
}

#[test]
fn the_other_nodes_must_fit_the_first() {
    let mut first = good("sh.main", 1);
    galera(&mut first);
    with(&mut first, &[("gtid_binlog_pos", "100-1-9")]);
    let codes = |settings: &[(&str, &str)]| {
        let mut facts = good("sh.main", 2);
        galera(&mut facts);
        with(&mut facts, settings);
        let (channels, feeds) = (Vec::new(), Vec::new());
        let conflict_window = Duration::ZERO;
        let subject = CheckedInstance {
            facts: &facts,
            is_source: true,
            is_target: true,
            conflict_window,
            channels,
            feeds,
        };
        Vec::from_iter(cluster_peer(&subject, &[&first]).iter().map(|finding| finding.code))
    };
    assert_eq!(codes(&[]), [] as [&str; 0]);
    assert_eq!(codes(&[("server_id", "1")]), ["galera-server-id"]);
    assert_eq!(codes(&[("wsrep_gtid_domain_id", "7")]), ["galera-gtid"]);
    assert_eq!(codes(&[("gtid_binlog_pos", "2-2-1,100-1-7")]), [] as [&str; 0]);
    assert_eq!(codes(&[("gtid_binlog_pos", "100-2-9")]), ["galera-gtid"]);
    assert_eq!(codes(&[("binlog_row_image", "MINIMAL")]), ["row-image"]);
}

#[test]
fn every_galera_node_must_leave_the_other_sites_their_auto_increment_values() {
    let fix = |on_second_node: &[(&str, &str)]| {
        let numbered = |name: &str, id, offset| {
            let mut facts = good(name, id);
            facts.tables[0].columns[0].auto_increment = true;
            with(&mut facts, &[("auto_increment_increment", "4"), ("auto_increment_offset", offset)]);
            facts
        };
        let [mut first, mut second] = [numbered("sh.main", 1, "1"), numbered("sh.main", 2, "2")];
        galera(&mut first);
        galera(&mut second);
        with(&mut second, on_second_node);
        first.hosting.peer_variables = vec![second.variables];
        let facts = [first, numbered("bj.main", 4, "4")].map(|facts| (facts.instance.clone(), facts));
        auto_increment(&deployment(), &BTreeMap::from(facts)).pop().map(|finding| finding.fix)
    };
    assert_eq!(fix(&[]), None);
    for wrong in [("wsrep_auto_increment_control", "ON"), ("auto_increment_offset", "4")] {
        assert!(fix(&[wrong]).is_some_and(|fix| fix.contains("wsrep_auto_increment_control")), "{wrong:?}");
    }
}
