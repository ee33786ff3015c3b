//! Checks that the tables of each home map exist, and that their key columns have a suitable type.

use std::collections::BTreeMap;

use weft_core::cluster::home::BucketRule;
use weft_core::common::catalog::is_same_column;
use weft_core::common::tables::TableName;

use super::facts::{ColumnFacts, InstanceFacts};
use super::finding::Finding;
use crate::config::{Deployment, HomeOptions};

const INTEGERS: [&str; 5] = ["tinyint", "smallint", "mediumint", "int", "bigint"];
const TEXTS: [&str; 4] = ["char", "varchar", "enum", "uuid"];

pub(super) fn look(deployment: &Deployment, facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for map in deployment.homes.values() {
        for facts in map.instances.values().filter_map(|instance| facts.get(instance)) {
            let found = map.tables.iter().filter_map(|(table, column)| of_table(map, facts, table, column));
            findings
                .extend(found.chain(on_galera(map, facts)).map(|finding| finding.of_channel(&map.channel)));
        }
    }
    findings
}

fn on_galera(map: &HomeOptions, facts: &InstanceFacts) -> Option<Finding> {
    facts.is_galera().then(|| {
        let what = format!(
            "home map {} includes a Galera cluster. An application's lock on weft.home holds on one node only, so a move \
             could not wait for the writes through other nodes",
            map.name
        );
        Finding::error("galera-home", &facts.instance, what, format!("remove homes.{} from the configuration", map.name))
    })
}

fn of_table(map: &HomeOptions, facts: &InstanceFacts, name: &TableName, column: &str) -> Option<Finding> {
    let (instance, key) = (&facts.instance, format!("homes.{}.tables", map.name));
    // The binlog has the server's spelling of the name.
    let Some(table) = facts.table(name).filter(|table| table.name == *name) else {
        let what = format!(
            "home map {} has the table {name}, which does not exist under exactly that name",
            map.name
        );
        let fix = format!("create the table, or correct its name in {key}");
        return Some(Finding::warning("home-table-missing", instance, what, fix));
    };
    let Some(found) = table.columns.iter().find(|one| is_same_column(&one.name, column)) else {
        let what =
            format!("table {name} has no column {column}, which home map {} uses as its key", map.name);
        return Some(Finding::error(
            "home-column-missing",
            instance,
            what,
            format!("correct the column in {key}"),
        ));
    };
    if let Some(needed) = needed_type(&map.rule, found) {
        let what = format!(
            "column {column} of table {name} has the type {}, but a home map with by = \"{}\" needs {needed}",
            found.column_type,
            map.rule.name()
        );
        return Some(Finding::error(
            "home-column-type",
            instance,
            what,
            format!("choose another column in {key}"),
        ));
    }
    found.nullable.then(|| {
        let what =
            format!("column {column} of table {name} allows NULL, and rows with NULL in it have no home");
        Finding::warning("home-column-nullable", instance, what, "make the column NOT NULL")
    })
}

/// What the column would have to be, unless it fits. Routers must get the same text for a key as Weft does.
fn needed_type(rule: &BucketRule, column: &ColumnFacts) -> Option<&'static str> {
    let kind = column.column_type.split(['(', ' ']).next().unwrap_or_default();
    let is_integer = INTEGERS.contains(&kind) && !column.column_type.contains("zerofill");
    if column.generated {
        Some("a column that is not generated")
    } else if rule.needs_integers() {
        (!is_integer).then_some("an integer without ZEROFILL")
    } else {
        (!is_integer && !TEXTS.contains(&kind))
            .then_some("an integer without ZEROFILL, CHAR, VARCHAR, ENUM or UUID")
    }
}
