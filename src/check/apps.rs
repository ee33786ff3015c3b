//! Checks that the tables of each application exist as configured, and that the sync gateway would see all their changes.
//! These findings never keep a node from starting, because the gateway refuses only the affected table.

mod account;

use std::collections::{BTreeMap, BTreeSet};

use weft_core::capture::binlog::pack;
use weft_core::common::catalog::sql_type::SqlType;
use weft_core::common::catalog::{Column, TableVersion, is_same_column};
use weft_core::common::charset::BINARY;
use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::app::{AppSpec, ExposedTable};
use weft_core::outputs::gateway::layout::{TableLayout, read_tables};

use super::facts::{ColumnFacts, InstanceFacts, TableFacts};
use super::finding::{Finding, Level};
use crate::config::{App, Deployment};

pub(super) use account::look as look_at_server;

pub(super) fn look(deployment: &Deployment, facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for facts in facts.values() {
        for app in deployment.apps_of(&facts.instance) {
            let mut found = of_instance(deployment, facts);
            found.extend(app.spec.tables.iter().flat_map(|table| of_table(facts, table)));
            if found.iter().all(|finding| finding.level != Level::Error) {
                found.extend(
                    read_tables(&app.spec).iter().filter_map(|name| unfit_rule(&app.spec, facts, name)),
                );
            }
            // Several rules may use one membership table.
            let mut seen = BTreeSet::new();
            found.retain(|finding| seen.insert(finding.what.clone()));
            findings.extend(found.into_iter().map(|finding| of_app(app, finding)));
        }
    }
    findings
}

fn of_app(app: &App, finding: Finding) -> Finding {
    Finding { what: format!("application {}: {}", app.spec.name, finding.what), ..finding }
}

fn of_instance(deployment: &Deployment, facts: &InstanceFacts) -> Vec<Finding> {
    let (instance, mut findings) = (&facts.instance, Vec::new());
    let site = &deployment.instances[instance].site;
    if !deployment.nodes_of_site(site).any(|node| node.has_gateway()) {
        let what =
            format!("no node of site {site} has a gateway address, so no client can connect to that site");
        let fix = format!("add gateway = \"0.0.0.0:7490\" to the nodes in sites.{site}.nodes");
        findings.push(Finding::warning("app-no-gateway", instance, what, fix));
    }
    if facts.variables.contains_key("binlog_order_commits") && !facts.is_on("binlog_order_commits") {
        let what = "binlog_order_commits is OFF, so a snapshot could miss a transaction that is already in the binlog";
        findings.push(Finding::error(
            "app-commit-order",
            instance,
            what,
            "SET PERSIST binlog_order_commits = ON",
        ));
    }
    findings
}

fn of_table(facts: &InstanceFacts, spec: &ExposedTable) -> Vec<Finding> {
    let mut used: Vec<String> = spec.columns.iter().chain(&spec.index).cloned().collect();
    used.extend(spec.rules().flat_map(|rule| rule.columns()));
    let mut findings = followed(facts, &spec.name, used);
    for subquery in spec.rules().flat_map(|rule| rule.memberships()) {
        let mut used = vec![subquery.column.clone()];
        subquery.condition.for_each_column(&mut |name| used.push(name.to_owned()));
        findings.extend(followed(facts, &subquery.table, used));
    }
    let Some(table) = facts.table(&spec.name) else { return findings };
    let key = table.keys.iter().filter(|part| part.key == "PRIMARY").map(|part| &part.column);
    for column in key.filter(|column| !spec.columns.iter().any(|own| is_same_column(own, column))) {
        let what = format!(
            "column {column} is in the primary key of table {}, but is not among its columns",
            spec.name
        );
        findings.push(Finding::error("app-key", &facts.instance, what, format!("add {column} to columns")));
    }
    let document = table
        .columns
        .iter()
        .find(|own| spec.document.as_ref().is_some_and(|name| is_same_column(name, &own.name)));
    if let Some(column) =
        document.filter(|column| !["json", "longtext"].contains(&column.column_type.as_str()))
    {
        let what = format!("the document column {} of table {} is not of type JSON", column.name, spec.name);
        findings.push(Finding::error(
            "app-column",
            &facts.instance,
            what,
            "choose a JSON column, or remove document",
        ));
    }
    findings
}

/// Checks a table whose changes the gateway follows. `used` are the columns that it exposes or filters by.
fn followed(facts: &InstanceFacts, name: &TableName, mut used: Vec<String>) -> Vec<Finding> {
    let instance = &facts.instance;
    if !facts.grants.on_table("SELECT", name) {
        let account = &facts.grants.account;
        let what = format!("the account {account} needs SELECT on table {name} for snapshots");
        return vec![Finding::error(
            "app-grant",
            instance,
            what,
            format!("GRANT SELECT ON {} TO {account}", name.quoted()),
        )];
    }
    let Some(table) = facts.table(name) else {
        let what = format!("table {name} does not exist under exactly that name");
        return vec![Finding::error("app-table", instance, what, "create the table, or correct its name")];
    };
    let mut findings = of_storage(facts, table);
    used.sort_unstable();
    used.dedup();
    for column in used {
        match table.columns.iter().find(|own| is_same_column(&own.name, &column)) {
            None => {
                let what = format!(
                    "table {name} has no column {column}, so clients can neither read nor write the table"
                );
                findings.push(Finding::error(
                    "app-column",
                    instance,
                    what,
                    "add the column, or correct its name",
                ));
            }
            Some(found) if found.generated && facts.dialect().leaves_generated_out() => {
                let what = format!(
                    "this server does not log the generated column {column} of table {name} in updates"
                );
                findings.push(Finding::error(
                    "app-generated",
                    instance,
                    what,
                    "neither expose the column nor use it in a rule",
                ));
            }
            Some(_) => {}
        }
    }
    findings
}

fn of_storage(facts: &InstanceFacts, table: &TableFacts) -> Vec<Finding> {
    let (instance, name, mut findings) = (&facts.instance, &table.name, Vec::new());
    if !table.has_primary_key() {
        findings.push(Finding::error(
            "app-key",
            instance,
            format!("table {name} has no primary key"),
            "add a primary key",
        ));
    }
    if !table.transactional {
        let what = format!("table {name} uses the engine {}, which has no transactions", table.engine);
        findings.push(Finding::error(
            "app-engine",
            instance,
            what,
            format!("ALTER TABLE {} ENGINE = InnoDB", name.quoted()),
        ));
    }
    for cascade in table.cascades.iter().filter(|_| !facts.logs_cascades()) {
        let what = format!(
            "foreign key {} of table {name} has {}, and the server does not log the rows that this changes, so clients \
             would keep outdated rows",
            cascade.constraint, cascade.rule
        );
        let fix =
            "change the foreign key's action to RESTRICT, and delete or update the child rows explicitly";
        findings.push(Finding::error("app-cascade", instance, what, fix));
    }
    findings
}

/// Finds a rule that compares a column with a value of another type, or uses a type that cannot be compared.
fn unfit_rule(app: &AppSpec, facts: &InstanceFacts, name: &TableName) -> Option<Finding> {
    // The facts lack the ids of collations, and rules only need to know which columns are text.
    const UTF8MB4_BIN: u16 = 46;
    let table = facts.table(name)?;
    let column = |own: &ColumnFacts| {
        let kind = SqlType::read(&own.column_type);
        let is_bytes = kind.name.ends_with("binary") || kind.name.ends_with("blob");
        let described = Column {
            name: own.name.clone(),
            type_code: 0,
            meta: 0,
            nullable: own.nullable,
            unsigned: kind.unsigned,
            collation: if own.collation.is_some() {
                UTF8MB4_BIN
            } else if is_bytes {
                BINARY
            } else {
                0
            },
            column_type: Some(own.column_type.clone()),
            default: None,
            generated: own.generated,
            labels: kind.labels(),
        };
        pack::typed(&described, facts.dialect().flavour()).ok()
    };
    let key = table.keys.iter().filter(|part| part.key == "PRIMARY");
    let position = |name: &String| Some(table.columns.iter().position(|own| own.name == *name)? as u16);
    let version = TableVersion {
        name: name.clone(),
        columns: table.columns.iter().map(column).collect::<Option<_>>()?,
        primary_key: key.filter_map(|part| position(&part.column)).collect(),
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    };
    let what = format!("table {name} cannot be served: {}", TableLayout::new(app, &version, &[]).err()?);
    Some(Finding::error("app-rule", &facts.instance, what, "correct the rule"))
}
