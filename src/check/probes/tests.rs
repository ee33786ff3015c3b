//! Tests each probe with handwritten facts.

mod accounts;
mod cascades;
mod hosting;
mod objects;
mod sites;
mod tables;

use std::path::Path;

use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::tables::TableName;
use weft_mysql::binlog_filter::BinlogFilters;
use weft_mysql::cascades::Cascade;

use super::*;
use crate::check::facts::{Collation, ColumnFacts, KeyColumnFacts, NativeSource, TableFacts, Unordered};
use crate::check::finding::Level;
use crate::config::Deployment;
use weft_mysql::foreign_keys::NoCommonKey;
use weft_mysql::grants::Grants;

const CONFIG: &str = include_str!("../../../tests/data/two-sites.toml");

fn deployment() -> Deployment {
    Deployment::parse(Path::new("weft.toml"), CONFIG).expect("the contract's file")
}

/// Facts that cause no findings.
fn good(instance: &str, server_id: u32) -> InstanceFacts {
    let settings = [
        ("log_bin", "ON"),
        ("binlog_format", "ROW"),
        ("binlog_row_image", "FULL"),
        ("binlog_row_metadata", "FULL"),
        ("binlog_expire_logs_seconds", "0"),
        ("log_slave_updates", "ON"),
        ("read_only", "OFF"),
        ("slave_exec_mode", "STRICT"),
        ("slave_run_triggers_for_rbr", "NO"),
        ("max_allowed_packet", "16777216"),
        ("sync_binlog", "1"),
        ("innodb_flush_log_at_trx_commit", "1"),
        ("secure_timestamp", "SUPER"),
        ("auto_increment_increment", "1"),
        ("auto_increment_offset", "1"),
    ];
    let mut variables: BTreeMap<String, String> =
        settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    variables.insert("server_id".to_owned(), server_id.to_string());
    InstanceFacts {
        instance: instance.to_owned(),
        version: "10.11.19-MariaDB-log".to_owned(),
        host: "127.0.0.1".to_owned(),
        port: u16::try_from(3300 + server_id).expect("small"),
        variables,
        binlog_filters: Some(BinlogFilters::default()),
        native_sources: Some(Vec::new()),
        grants: Grants::parse("root@%", ["GRANT ALL PRIVILEGES ON *.* TO `root`@`%`"]),
        has_weft_schema: true,
        tables: vec![table("orders")].into(),
        ..InstanceFacts::default()
    }
}

fn table(name: &str) -> TableFacts {
    let id = ColumnFacts {
        name: "id".to_owned(),
        column_type: "int(11)".to_owned(),
        collation: None,
        nullable: false,
        auto_increment: false,
        generated: false,
    };
    TableFacts {
        name: TableName::new("shop", name),
        engine: "InnoDB".to_owned(),
        transactional: true,
        is_versioned: false,
        versioned_by_transaction: false,
        forbids_overlaps: false,
        columns: vec![id],
        keys: vec![KeyColumnFacts {
            key: "PRIMARY".to_owned(),
            column: "id".to_owned(),
            prefix: false,
            collation: None,
        }],
        triggers: Vec::new(),
        cascades: Vec::new(),
        cascade_keys: Vec::new(),
        restricting_keys: Some(Vec::new()),
        unordered: Vec::new(),
    }
}

/// Codes found at one two-way instance whose facts were changed.
fn found(change: impl FnOnce(&mut InstanceFacts)) -> Vec<(Level, &'static str)> {
    found_at(true, change)
}

fn found_at(is_source: bool, change: impl FnOnce(&mut InstanceFacts)) -> Vec<(Level, &'static str)> {
    found_in(&deployment(), is_source, change)
}

fn found_in(
    deployment: &Deployment,
    is_source: bool,
    change: impl FnOnce(&mut InstanceFacts),
) -> Vec<(Level, &'static str)> {
    let mut facts = good("sh.main", 1);
    change(&mut facts);
    let subject = CheckedInstance {
        facts: &facts,
        is_source,
        is_target: true,
        conflict_window: Duration::from_secs(604_800),
        channels: deployment.channels.values().collect(),
        feeds: deployment.feeds.values().collect(),
    };
    instance(&subject).iter().map(|finding| (finding.level, finding.code)).collect()
}

/// Codes found in the first direction between two ends whose facts were changed.
fn found_between(change: impl FnOnce(&mut InstanceFacts, &mut InstanceFacts)) -> Vec<(Level, &'static str)> {
    let deployment = deployment();
    let (mut from, mut to) = (good("sh.main", 1), good("bj.main", 2));
    change(&mut from, &mut to);
    let channel = &deployment.channels["orders"];
    let both = CheckedDirection { channel, from: &from, to: &to, first: true, upstream: Vec::new() };
    link(&both).iter().map(|finding| (finding.level, finding.code)).collect()
}

fn set(name: &'static str, value: &'static str) -> impl FnOnce(&mut InstanceFacts) {
    move |facts| {
        facts.variables.insert(name.to_owned(), value.to_owned());
    }
}

#[test]
fn good_servers_have_no_findings() {
    assert_eq!(found(|_| {}), []);
    assert_eq!(found_between(|_, _| {}), []);
    let facts = [good("sh.main", 1), good("bj.main", 2)].map(|facts| (facts.instance.clone(), facts));
    assert_eq!(equal_server_ids(&BTreeMap::from(facts)), []);
}

/// Every channel used to be compared with every table of every channel, which took hours.
#[test]
fn thousands_of_channels_with_their_tables_are_probed_within_seconds() {
    let (head, _) = CONFIG.split_once("[channels.orders]").expect("it is the last section");
    let channel = |n| format!("[channels.c{n}]\nbetween = ['sh.main', 'bj.main']\ntables = ['shop.t{n}']\n");
    let text = head.to_owned() + &String::from_iter((0..3_000).map(channel));
    let deployment = Deployment::parse(Path::new("weft.toml"), &text).expect("each has a table of its own");
    let with = |mut facts: InstanceFacts, count| {
        *facts.tables = (0..count).map(|n| table(&format!("t{n}"))).collect();
        set("table_open_cache", "4000")(&mut facts);
        (facts.instance.clone(), facts)
    };
    let facts = BTreeMap::from([with(good("sh.main", 1), 3_000), with(good("bj.main", 2), 2_999)]);
    let began = std::time::Instant::now();
    let found = crate::check::probe(&deployment, &facts);
    assert!(began.elapsed().as_secs() < 20, "{:?}", began.elapsed());
    let found = Vec::from_iter(found.iter().map(|one| (one.code, one.channel.as_deref())));
    assert_eq!(found, [("no-match", Some("c2999")), ("no-table", Some("c2999"))]);
}

#[test]
fn each_bad_setting_is_found_by_its_probe() {
    use Level::{Error, Warning};
    for (name, value, expected) in [
        ("log_bin", "OFF", (Error, "binlog-off")),
        ("binlog_format", "STATEMENT", (Error, "binlog-format")),
        ("binlog_format", "MIXED", (Error, "binlog-format")),
        ("binlog_row_image", "MINIMAL", (Error, "row-image")),
        ("binlog_row_image", "NOBLOB", (Error, "row-image")),
        ("binlog_row_metadata", "NO_LOG", (Warning, "row-metadata")),
        ("binlog_expire_logs_seconds", "3600", (Warning, "retention")),
        ("binlog_storage_engine", "innodb", (Error, "binlog-engine")),
        ("read_only", "ON", (Error, "read-only")),
        ("read_only", "NO_LOCK_NO_ADMIN", (Error, "read-only")),
        ("innodb_read_only", "ON", (Error, "read-only")),
        ("slave_exec_mode", "IDEMPOTENT", (Error, "slave-exec-mode")),
        ("slave_run_triggers_for_rbr", "YES", (Error, "slave-triggers")),
        ("slave_skip_errors", "1062", (Warning, "no-replay")),
        ("replica_skip_errors", "ALL", (Warning, "no-replay")),
        ("replicate_rewrite_db", "shop->old", (Warning, "no-replay")),
        ("max_allowed_packet", "1048576", (Error, "max-allowed-packet")),
        ("sync_binlog", "0", (Warning, "durability")),
        ("innodb_flush_log_at_trx_commit", "2", (Warning, "durability")),
        ("secure_timestamp", "NO", (Warning, "set-timestamp")),
        ("table_open_cache", "0", (Warning, "open-tables")),
    ] {
        assert_eq!(found(set(name, value)), [expected], "{name} = {value}");
    }
}

#[test]
fn a_binlog_in_one_file_is_an_error_where_it_is_read_or_has_no_position() {
    for (file, is_source, is_error) in [("db.10", true, true), ("db.10", false, false), ("db.a", false, true)]
    {
        let found = found_at(is_source, |facts| facts.binlog_file = Some(file.to_owned()));
        assert_eq!(found.contains(&(Level::Error, "binlog-name")), is_error, "{file} {is_source}");
    }
}

/// Of the 4,000 tables that MySQL keeps open by default, a session has a sixteenth.
#[test]
fn a_session_of_mysql_has_one_instance_s_share_of_the_open_tables() {
    let with = |version: &'static str, room: &'static str| {
        found(move |facts| {
            facts.version = version.to_owned();
            *facts.tables = (0..3).map(|n| table(&format!("t{n}"))).collect();
            set("table_open_cache", room)(facts);
            set("table_open_cache_instances", "16")(facts);
        })
    };
    let told = [(Level::Warning, "open-tables")];
    assert_eq!(with("9.7.0", "47"), told);
    assert_eq!(with("9.7.0", "48"), []);
    assert_eq!(with("10.11.19-MariaDB", "3"), []);
    assert_eq!(with("10.11.19-MariaDB", "2"), told);
}

#[test]
fn an_old_version_is_refused_alone() {
    for version in ["5.7.44", "10.4.34-MariaDB", "5.5.5-10.3.1-MariaDB"] {
        assert_eq!(found(|facts| facts.version = version.to_owned()), [(Level::Error, "unsupported")]);
    }
    for version in ["10.5.29-MariaDB", "11.8.2-MariaDB", "12.3.1-MariaDB", "8.0.35-rds", "9.7.0", "26.7.0"] {
        assert_eq!(found(|facts| facts.version = version.to_owned()), []);
    }
}

#[test]
fn equal_server_ids_are_found_once_a_pair() {
    let facts = [good("sh.main", 7), good("bj.main", 7)].map(|facts| (facts.instance.clone(), facts));
    let findings = equal_server_ids(&BTreeMap::from(facts));
    assert_eq!(findings.len(), 1);
    assert_eq!(findings[0].instance.as_deref(), Some("sh.main"));
    assert!(findings[0].fix.starts_with("SET GLOBAL server_id = 8;"), "{}", findings[0]);
}

#[test]
fn binlog_filters_that_hide_the_mark_or_a_replicated_schema_are_errors() {
    let filters = |do_db: &[&str], ignore_db: &[&str]| {
        let own = |list: &[&str]| list.iter().map(|&name| name.to_owned()).collect();
        let filters = BinlogFilters { do_db: own(do_db), ignore_db: own(ignore_db) };
        found(move |facts| facts.binlog_filters = Some(filters))
    };
    let error = (Level::Error, "binlog-filter");
    assert_eq!(filters(&["shop"], &[]), [error]);
    assert_eq!(filters(&[], &["weft"]), [error]);
    assert_eq!(filters(&["weft"], &[]), [error]);
    assert_eq!(filters(&[], &["weft", "shop"]), [error, error]);
    assert_eq!(filters(&["weft", "shop"], &["logs"]), []);
}

#[test]
fn missing_grants_are_distinguished_by_what_they_are_for() {
    let with = |lines: &[&str]| {
        let grants = Grants::parse("weft@%", lines.iter().copied());
        found(move |facts| facts.grants = grants).into_iter().map(|(_, code)| code).collect::<Vec<_>>()
    };
    let global = "GRANT REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY, BINLOG ADMIN ON *.* TO `weft`@`%`";
    let own = "GRANT ALL PRIVILEGES ON `weft`.* TO `weft`@`%`";
    let sql = "GRANT SELECT, INSERT, UPDATE, DELETE ON `shop`.* TO `weft`@`%`";
    assert_eq!(with(&[global, own, sql]), Vec::<&str>::new());
    assert_eq!(with(&[own, sql]), ["grant-binlog", "grant-replay"]);
    assert_eq!(with(&[global, sql]), ["grant-schema"]);
    assert_eq!(with(&[global, own]), ["grant-sql"]);
    assert_eq!(with(&[global, own, "GRANT SELECT ON `shop`.* TO `weft`@`%`"]), ["grant-sql"]);
    let one = "GRANT SELECT, INSERT, UPDATE, DELETE ON `shop`.`orders` TO `weft`@`%`";
    assert_eq!(with(&[global, own, one]), Vec::<&str>::new());
    let replay = "GRANT REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY ON *.* TO `weft`@`%`";
    assert_eq!(with(&[replay, own, sql]), ["grant-replay"]);
}

#[test]
fn an_account_that_cannot_add_a_later_column_is_told_what_that_costs() {
    let told = |column: &str| {
        let mut facts = good("sh.main", 1);
        facts.grants = Grants::parse("weft@%", ["GRANT SELECT ON `weft`.* TO `weft`@`%`"]);
        facts.lacks_own_columns = vec![column.to_owned()];
        let found = crate::check::probe(&deployment(), &BTreeMap::from([(facts.instance.clone(), facts)]));
        let finding = found.into_iter().find(|one| one.code == "grant-upgrade").expect("it is reported");
        ["primary", "conflict log"].map(|cost| finding.what.contains(cost))
    };
    assert_eq!(told("weft.capture.earlier"), [true, false]);
    assert_eq!(told("weft.conflict.kind"), [false, true]);
}

#[test]
fn mysql_has_privileges_of_its_own() {
    let with = |lines: &[&str]| {
        let grants = Grants::parse("weft@%", lines.iter().copied());
        let change = move |facts: &mut InstanceFacts| {
            facts.version = "9.7.4".to_owned();
            facts.grants = grants;
        };
        found(change).into_iter().map(|(_, code)| code).collect::<Vec<_>>()
    };
    let own = "GRANT ALL PRIVILEGES ON `weft`.* TO `weft`@`%`";
    let sql = "GRANT SELECT, INSERT, UPDATE, DELETE ON `shop`.* TO `weft`@`%`";
    let read = "GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO `weft`@`%`";
    let replay = "GRANT BINLOG_ADMIN,SESSION_VARIABLES_ADMIN ON *.* TO `weft`@`%`";
    let applier = "GRANT REPLICATION_APPLIER,SESSION_VARIABLES_ADMIN ON *.* TO `weft`@`%`";
    assert_eq!(with(&[read, replay, own, sql]), Vec::<&str>::new());
    assert_eq!(with(&[read, applier, own, sql]), Vec::<&str>::new());
    assert_eq!(with(&[read, own, sql]), ["grant-replay"]);
    assert_eq!(with(&[replay, own, sql]), ["grant-binlog"]);
}

#[test]
fn mysql_without_gtids_is_told_of() {
    assert_eq!(found(set("gtid_mode", "OFF")), [(Level::Warning, "no-gtid")]);
    assert_eq!(found(set("gtid_mode", "ON")), []);
}

#[test]
fn a_mysql_that_only_receives_is_asked_to_show_its_triggers() {
    let one_way = CONFIG.lines().map(|line| match line.split_whitespace().next() {
        Some("between") => "from = 'bj.main'\nto = 'sh.main'\n".to_owned(),
        Some("conflict") => String::new(),
        _ => format!("{line}\n"),
    });
    let one_way = Deployment::parse(Path::new("weft.toml"), &one_way.collect::<String>()).expect("sound");
    let asks = |deployment, version: &str, right: &str| {
        let found = found_in(deployment, false, |facts| {
            facts.version = version.to_owned();
            facts.grants =
                Grants::parse("weft@%", [format!("GRANT {right} ON `shop`.* TO `weft`@`%`").as_str()]);
        });
        found.contains(&(Level::Warning, "grant-trigger"))
    };
    assert!(asks(&one_way, "9.7.4", "SELECT"));
    assert!(!asks(&one_way, "9.7.4", "SELECT, TRIGGER"));
    assert!(!asks(&one_way, "10.11.6-MariaDB", "SELECT"));
    assert!(!asks(&deployment(), "9.7.4", "SELECT"));
}

#[test]
fn native_replication_between_the_ends_is_a_circle() {
    let source = |host: &str, port, server_id| {
        vec![NativeSource { host: host.to_owned(), port, server_id, running: true }]
    };
    let circle = [(Level::Error, "native-circle")];
    assert_eq!(found_between(|from, to| from.native_sources = Some(source("127.0.0.1", to.port, 0))), circle);
    assert_eq!(found_between(|_, to| to.native_sources = Some(source("db1", 3306, 1))), circle);
    assert_eq!(found_between(|_, to| to.native_sources = Some(source("db9", 3306, 9))), []);
}

#[test]
fn a_schema_whose_new_tables_get_another_collation_is_told_where_they_are_made_by_themselves() {
    let fixes = |ddl, [theirs, own]: [&str; 2]| {
        let mut channel = deployment().channels["orders"].clone();
        channel.ddl = ddl;
        let with = |facts, collation: &str| InstanceFacts {
            schema_collations: [("shop".to_owned(), collation.to_owned())].into(),
            ..facts
        };
        let (from, to) = (&with(good("sh.main", 1), theirs), &with(good("bj.main", 2), own));
        let found =
            link(&CheckedDirection { channel: &channel, from, to, first: true, upstream: Vec::new() });
        Vec::from_iter(found.into_iter().map(|finding| finding.fix))
    };
    let differ = ["utf8mb4_bin", "latin1_swedish_ci"];
    assert_eq!(
        fixes(DdlPolicy::Replicate, differ),
        ["ALTER DATABASE `shop` CHARACTER SET utf8mb4 COLLATE utf8mb4_bin"]
    );
    assert!(fixes(DdlPolicy::Stop, differ).is_empty());
    assert!(fixes(DdlPolicy::Replicate, ["utf8_bin", "utf8mb3_bin"]).is_empty());
}

#[test]
fn clocks_packets_and_shapes_that_differ_are_found() {
    assert_eq!(found_between(|from, _| from.clock_ahead_us = -5_000_000), [(Level::Warning, "clocks")]);
    assert_eq!(found_between(|from, _| from.clock_ahead_us = 900_000), []);
    let larger =
        |from: &mut InstanceFacts, _: &mut InstanceFacts| set("max_allowed_packet", "33554432")(from);
    assert_eq!(found_between(larger), [(Level::Error, "max-allowed-packet")]);
    assert_eq!(found_between(|_, to| to.tables.clear()), [(Level::Warning, "no-table")]);
    let hidden = found_between(|_, to| {
        to.tables.clear();
        to.grants = Grants::parse("weft@%", ["GRANT SELECT ON `weft`.* TO `weft`@`%`"]);
    });
    assert!(hidden.is_empty(), "a table that the account cannot see may exist: {hidden:?}");
    let wider = |_: &mut InstanceFacts, to: &mut InstanceFacts| {
        to.tables[0].columns[0].column_type = "bigint(20)".to_owned();
    };
    assert_eq!(found_between(wider), [(Level::Warning, "table-differs")]);
}

#[test]
fn a_standby_must_log_what_it_replicates_with_its_times_and_take_no_writes() {
    let mut standby = good("sh.main", 9);
    standby.variables.insert("read_only".to_owned(), "ON".to_owned());
    assert!(super::standby(&standby).is_empty());
    standby.variables.insert("secure_timestamp".to_owned(), "YES".to_owned());
    assert_eq!(super::standby(&standby)[0].code, "standby-timestamp");
    standby.variables.insert("log_slave_updates".to_owned(), "OFF".to_owned());
    assert_eq!(super::standby(&standby)[0].code, "standby-binlog");
    let found = super::standby(&good("sh.main", 9));
    assert!(found.len() == 1 && found[0].code == "standby-writable", "{found:?}");
}
