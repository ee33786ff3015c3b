//! The privileges that an instance's accounts lack. With an `apply` account, each is checked only for its own work.

use std::collections::BTreeSet;

use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::WEFT_SCHEMA;
use weft_core::transport::filter::decide::ConflictRule;
use weft_mysql::grants::Grants;

use super::{CheckedInstance, replay};
use crate::check::facts::InstanceFacts;
use crate::check::finding::Finding;

/// To lock rows, and to write them by SQL where they cannot be replayed.
const SQL: [&str; 4] = ["SELECT", "INSERT", "UPDATE", "DELETE"];
const DDL: [&str; 5] = ["CREATE", "ALTER", "DROP", "INDEX", "REFERENCES"];
/// In Weft's own schema.
const OWN: [&str; 6] = ["CREATE", "DROP", "SELECT", "INSERT", "UPDATE", "DELETE"];
/// The same for an `apply` account, which never drops the schema.
const OWN_TO_APPLY: [&str; 5] = ["CREATE", "SELECT", "INSERT", "UPDATE", "DELETE"];

pub(super) fn missing(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    if !subject.is_source && !subject.is_target {
        return Vec::new();
    }
    let (facts, main) = (subject.facts, &subject.facts.grants);
    let apply = facts.apply_grants.as_ref().filter(|apply| apply.account != main.account);
    let writer = apply.unwrap_or(main);
    let mut findings = Vec::new();
    findings.extend(reading(facts, main, subject.is_source));
    findings.extend(own_schema(facts, main, &OWN));
    findings.extend(upgrading(facts, main));
    if let Some(apply) = apply {
        findings.extend(tables(subject, main, false));
        findings.extend(reading(facts, apply, false));
        findings.extend(own_schema(facts, apply, &OWN_TO_APPLY));
        findings.extend(upgrading(facts, apply));
    }
    // An account that writes to the tables is asked for UPDATE below, which is enough.
    if apply.is_some() || !subject.is_target {
        findings.extend(locking(facts, main));
    }
    findings.extend(replay::denied(subject));
    findings.extend(tables(subject, writer, subject.is_target));
    findings.extend(altering(subject, writer));
    findings.extend(seeing_triggers(subject, writer));
    findings.extend(seeing_native_replication(facts));
    findings
}

fn grant(privileges: &[&str], on: &str, grants: &Grants) -> String {
    format!("GRANT {} ON {on} TO {}", privileges.join(", "), grants.account)
}

fn lacking<'a>(wanted: &[&'a str], has: impl Fn(&str) -> bool) -> Vec<&'a str> {
    wanted.iter().copied().filter(|privilege| !has(privilege)).collect()
}

fn reading(facts: &InstanceFacts, grants: &Grants, captures: bool) -> Option<Finding> {
    // A target's own binlog position is read too.
    let privileges = facts.dialect().read_privileges();
    let (wanted, read) =
        if captures { (&privileges[..], "binlog") } else { (&privileges[1..], "binlog position") };
    let lacking = lacking(wanted, |privilege| grants.everywhere(privilege));
    if lacking.is_empty() {
        return None;
    }
    let what = format!("the account {} needs {} to read the {read}", grants.account, lacking.join(" and "));
    Some(Finding::error("grant-binlog", &facts.instance, what, grant(&lacking, "*.*", grants)))
}

fn own_schema(facts: &InstanceFacts, grants: &Grants, wanted: &[&str]) -> Option<Finding> {
    let lacking = lacking(wanted, |privilege| grants.on_schema(privilege, WEFT_SCHEMA));
    if lacking.is_empty() {
        return None;
    }
    let what =
        format!("the account {} needs {} on Weft's own schema, weft", grants.account, lacking.join(", "));
    let mut fix = grant(&lacking, "`weft`.*", grants);
    if facts.has_weft_schema && lacking.iter().all(|privilege| ["CREATE", "DROP"].contains(privilege)) {
        let what = format!(
            "{what}. A channel will stop if one of Weft's tables is missing, for example after an upgrade. \
             weft check --print-schema prints the statements that create them"
        );
        return Some(Finding::warning("grant-schema", &facts.instance, what, fix));
    }
    if lacking.contains(&"CREATE") && !facts.has_weft_schema {
        fix.push_str("; to avoid granting CREATE, run the statements that weft check --print-schema prints");
    }
    Some(Finding::error("grant-schema", &facts.instance, what, fix))
}

fn upgrading(facts: &InstanceFacts, grants: &Grants) -> Option<Finding> {
    if facts.lacks_own_columns.is_empty() || grants.on_schema("ALTER", WEFT_SCHEMA) {
        return None;
    }
    let without = [
        ("weft.capture.", "a node that was down during two changes of the primary can miss transactions"),
        (
            "weft.conflict.",
            "the conflict log does not record which rows were inserted at both sites, or which values a \
             merge discarded",
        ),
    ];
    let lacks = |table| facts.lacks_own_columns.iter().any(|column| column.starts_with(table));
    let costs: Vec<_> =
        without.into_iter().filter_map(|(table, cost)| lacks(table).then_some(cost)).collect();
    let what = format!(
        "the account {} needs ALTER on the schema weft to add {}. Until then, {}",
        grants.account,
        facts.lacks_own_columns.join(" and "),
        costs.join(", and ")
    );
    let fix = grant(&["ALTER"], "`weft`.*", grants) + "; then restart the node";
    Some(Finding::warning("grant-upgrade", &facts.instance, what, fix))
}

/// Checks the privileges on tables. Tables that the account may not read are absent from the facts, so the
/// schemas that filters name are checked too.
fn tables(subject: &CheckedInstance<'_>, grants: &Grants, writes: bool) -> Vec<Finding> {
    let facts = subject.facts;
    let wanted = if writes { &SQL[..] } else { &SQL[..1] };
    let mut schemas: BTreeSet<String> =
        subject.channels.iter().flat_map(|channel| named_schemas(channel, &subject.facts.instance)).collect();
    schemas.retain(|schema| !grants.somewhere_in("SELECT", schema));
    let whole = schemas.iter().map(|schema| {
        let what =
            format!("the account {} needs {} on the schema {schema}", grants.account, wanted.join(", "));
        let on = format!("{}.*", weft_core::common::tables::quote(schema));
        Finding::error("grant-sql", &facts.instance, what, grant(wanted, &on, grants))
    });
    let visible = facts.tables.iter().filter(|table| !schemas.contains(table.name.schema.as_str()));
    let single = visible.filter_map(|table| {
        let lacking = lacking(wanted, |privilege| grants.on_table(privilege, &table.name));
        if lacking.is_empty() {
            return None;
        }
        let use_of =
            if writes { "lock its rows and apply changes as SQL statements" } else { "compare its rows" };
        let what = format!(
            "the account {} needs {} on table {} to {use_of}",
            grants.account,
            lacking.join(", "),
            table.name
        );
        let fix = grant(&lacking, &table.name.quoted(), grants);
        Some(Finding::error("grant-sql", &facts.instance, what, fix))
    });
    whole.chain(single).collect()
}

/// Copies and repairs read with `FOR UPDATE`, for which MySQL requires more than SELECT.
fn locking(facts: &InstanceFacts, grants: &Grants) -> Vec<Finding> {
    if facts.dialect().flavour() != Flavour::MySql {
        return Vec::new();
    }
    let denied = facts.tables.iter().map(|table| &table.name).filter(|table| {
        !["LOCK TABLES", "UPDATE", "DELETE"].iter().any(|privilege| grants.on_table(privilege, table))
    });
    let schemas: BTreeSet<&str> = denied.map(|table| table.schema.as_str()).collect();
    let found = schemas.into_iter().map(|schema| {
        let what = format!(
            "the account {} needs LOCK TABLES on the schema {schema}. Otherwise copies and repairs cannot \
             read its tables, because they use SELECT ... FOR UPDATE",
            grants.account
        );
        let fix = grant(&["LOCK TABLES"], &format!("{}.*", weft_core::common::tables::quote(schema)), grants);
        Finding::warning("grant-lock", &facts.instance, what, fix)
    });
    found.collect()
}

/// Checks the privileges for replicated DDL. Only a grant on the schema covers tables that do not exist yet.
fn altering(subject: &CheckedInstance<'_>, grants: &Grants) -> Vec<Finding> {
    let facts = subject.facts;
    let runs_here = |channel: &&&crate::config::Channel| {
        channel.ddl == DdlPolicy::Replicate && channel.directions.iter().any(|one| one.to == facts.instance)
    };
    let named =
        subject.channels.iter().filter(runs_here).flat_map(|channel| named_schemas(channel, &facts.instance));
    let found = BTreeSet::from_iter(named).into_iter().filter_map(|schema| {
        let lacking = lacking(&DDL, |privilege| grants.on_schema(privilege, &schema));
        let what = format!(
            "the account {} needs {} on the schema {schema} to replicate schema changes (ddl = \
             \"replicate\")",
            grants.account,
            lacking.join(", ")
        );
        let fix = grant(&lacking, &format!("{}.*", weft_core::common::tables::quote(&schema)), grants);
        (!lacking.is_empty()).then(|| Finding::error("grant-ddl", &facts.instance, what, fix))
    });
    found.collect()
}

/// Without a conflict rule, the applier looks for the triggers of pt-online-schema-change. MySQL shows them
/// only with the TRIGGER privilege.
fn seeing_triggers(subject: &CheckedInstance<'_>, grants: &Grants) -> Vec<Finding> {
    let facts = subject.facts;
    let asks_here = |channel: &&&crate::config::Channel| {
        channel.rule == ConflictRule::None
            && facts.dialect().flavour() == Flavour::MySql
            && channel.directions.iter().any(|one| one.to == facts.instance)
    };
    let named =
        subject.channels.iter().filter(asks_here).flat_map(|channel| named_schemas(channel, &facts.instance));
    let hidden = BTreeSet::from_iter(named).into_iter().filter(|schema| !grants.on_schema("TRIGGER", schema));
    let found = hidden.map(|schema| {
        let what = format!(
            "the account {} cannot see the triggers in schema {schema}. If you run pt-online-schema-change \
             with --new-table-name, rows that are replicated during the migration would be lost",
            grants.account
        );
        let fix = grant(&["TRIGGER"], &format!("{}.*", weft_core::common::tables::quote(&schema)), grants);
        Finding::warning("grant-trigger", &facts.instance, what, fix)
    });
    found.collect()
}

/// Schemas that the channel's globs name in full.
pub(super) fn named_schemas(channel: &crate::config::Channel, instance: &str) -> Vec<String> {
    let tables = channel.tables_at(instance);
    let globs = tables.globs.iter().filter(|glob| !glob.starts_with('!'));
    globs
        .filter_map(|glob| glob.split_once('.'))
        .map(|(schema, _)| schema.to_owned())
        .filter(|s| !s.contains(['*', '?']))
        .collect()
}

fn seeing_native_replication(facts: &InstanceFacts) -> Option<Finding> {
    if facts.native_sources.is_some() {
        return None;
    }
    let what = format!(
        "the account {} cannot see the server's replica status, so Weft cannot check whether native \
             replication duplicates a channel",
        facts.grants.account
    );
    let fix = grant(&[facts.dialect().replica_privilege()], "*.*", &facts.grants);
    Some(Finding::warning("grant-slave-monitor", &facts.instance, what, fix))
}
