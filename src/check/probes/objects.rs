//! Probes for the privileges and settings that `stored_objects = true` needs, and for the objects that it
//! would not replicate.

use std::collections::BTreeSet;

use weft_core::capture::ddl::objects::StoredObject;
use weft_core::capture::ddl::objects::scope::wanted_in;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::selects_whole_schema;
use weft_mysql::grants::Grants;
use weft_mysql::objects::privileges::{lacking_to_create, lacking_to_read};

use super::grants::named_schemas;
use super::{CheckedInstance, PERSIST};
use crate::check::facts::InstanceFacts;
use crate::check::finding::Finding;
use crate::config::Channel;

pub(super) fn stored_objects(subject: &CheckedInstance<'_>) -> Vec<Finding> {
    let of_each = |channel: &&Channel| {
        let found = of_channel(subject.facts, channel).into_iter();
        found.map(|finding| finding.of_channel(&channel.name)).collect::<Vec<_>>()
    };
    subject.channels.iter().filter(|channel| channel.stored_objects).flat_map(of_each).collect()
}

fn of_channel(facts: &InstanceFacts, channel: &Channel) -> Vec<Finding> {
    let (instance, dialect, main) = (&facts.instance, facts.dialect(), &facts.grants);
    let tables = facts.name_case().filter(channel.tables_at(instance));
    // An account without privileges does not see a schema, and a copy may have yet to create it.
    let mut schemas: BTreeSet<String> = named_schemas(channel, instance).into_iter().collect();
    schemas.extend(facts.schema_collations.keys().cloned());
    schemas.retain(|schema| !wanted_in(&tables, schema).is_empty());
    let objects: Vec<StoredObject> = schemas.iter().flat_map(|schema| wanted_in(&tables, schema)).collect();
    let is_target = channel.directions.iter().any(|direction| direction.to == *instance);
    let writer = is_target.then(|| facts.apply_grants.as_ref().unwrap_or(main));
    let lacks = |grants: &Grants, task: &str, fix: String| {
        let what = format!(
            "the account {} lacks privileges to {task} views, triggers, stored routines and events (stored_objects = true)",
            grants.account
        );
        Finding::error("grant-objects", instance, what, fix)
    };
    let mut findings = Vec::new();
    if writer.is_none_or(|writer| writer.account != main.account) {
        findings.extend(
            lacking_to_read(dialect, main, &objects).statements(main).map(|fix| lacks(main, "read", fix)),
        );
    }
    if let Some(writer) = writer {
        let fix = lacking_to_create(dialect, writer, &objects).statements(writer);
        findings.extend(fix.map(|fix| lacks(writer, "create", fix)));
        findings.extend(untrusted(facts, writer));
        findings.extend(system_definers(facts, writer));
    }
    if channel.directions[0].from == *instance {
        let partly = schemas.iter().filter(|schema| !selects_whole_schema(&tables, schema));
        findings.extend(partly.map(|schema| left_out(instance, schema)));
    }
    findings
}

/// With the binlog on, servers let only trusted accounts create functions and triggers.
fn untrusted(facts: &InstanceFacts, writer: &Grants) -> Option<Finding> {
    if writer.everywhere("SUPER") || facts.is_on("log_bin_trust_function_creators") {
        return None;
    }
    let account = &writer.account;
    let what = format!("the server does not let the account {account} create stored functions or triggers");
    let fix = format!(
        "SET GLOBAL log_bin_trust_function_creators = ON; {PERSIST}. Alternatively, grant SUPER to the account"
    );
    Some(Finding::error("untrusted-creator", &facts.instance, what, fix))
}

fn system_definers(facts: &InstanceFacts, writer: &Grants) -> Option<Finding> {
    if facts.dialect().flavour() != Flavour::MySql || writer.everywhere("SYSTEM_USER") {
        return None;
    }
    let account = &writer.account;
    let what = format!(
        "the account {account} cannot create stored objects whose definer is a system account, such as root. Their \
         statements would be held"
    );
    let fix = format!("GRANT SYSTEM_USER ON *.* TO {account}");
    Some(Finding::warning("grant-system-definer", &facts.instance, what, fix))
}

fn left_out(instance: &str, schema: &str) -> Finding {
    let what = format!(
        "the channel does not include all tables of the schema {schema}, so its views, stored routines and events are not \
         replicated. Only the triggers of the channel's tables are"
    );
    let fix =
        "include the whole schema in the channel's tables, or create those objects at each site yourself";
    Finding::warning("objects-left-out", instance, what, fix)
}
