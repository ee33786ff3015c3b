//! The checks of an application that need sessions of their own: its account's privileges, and the indexes of its tables.

use std::time::Duration;

use tokio::time::timeout;
use weft_core::common::catalog::is_same_column;
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::{TableName, WEFT_SCHEMA, quote};
use weft_mysql::app_writes::MYSQL_LAST_GTID;
use weft_mysql::checked_query::CheckedQuery;
use weft_mysql::connect::{Endpoint, cause, connect_to_examine};
use weft_mysql::grants::Grants;
use weft_mysql::schema::account;
use weft_mysql::schema::gateway_clients::CLIENT;

use super::of_app;
use crate::check::facts::InstanceFacts;
use crate::check::finding::Finding;
use crate::config::{App, ConfigError, Deployment, ServerAccess};

const LOOK_WITHIN: Duration = Duration::from_secs(10);
const WRITING: [&str; 4] = ["SELECT", "INSERT", "UPDATE", "DELETE"];

/// `primary` is the server that `facts` describes.
///
/// # Errors
/// A variable or the password file of an application's account is missing.
pub(in crate::check) async fn look(
    deployment: &Deployment,
    primary: &ServerAccess,
    facts: &InstanceFacts,
) -> Result<Vec<Finding>, ConfigError> {
    let mut findings = Vec::new();
    for app in deployment.apps_of(&facts.instance) {
        let own = app
            .account(&deployment.file)
            .map_err(|problem| ConfigError { file: deployment.file.clone(), problem })?;
        // Other checks report a server that does not answer Weft's own account.
        let unindexed = timeout(LOOK_WITHIN, indexes(app, primary.endpoint(), facts)).await;
        let mut found = unindexed.ok().flatten().unwrap_or_default();
        if let Some(own) = own {
            let looked = timeout(LOOK_WITHIN, privileges(app, own.at(primary.endpoint()), facts)).await;
            found.extend(
                looked.unwrap_or_else(|_| Err("the server does not answer".to_owned())).unwrap_or_else(
                    |cause| {
                        let what = format!("its account cannot be used: {cause}");
                        let fix = format!(
                            "CREATE USER {} IDENTIFIED BY '…'; or correct the key account",
                            account(&own.user)
                        );
                        vec![Finding::error("app-account", &facts.instance, what, fix)]
                    },
                ),
            );
        }
        findings.extend(found.into_iter().map(|finding| of_app(app, finding)));
    }
    Ok(findings)
}

async fn indexes(app: &App, endpoint: Endpoint, facts: &InstanceFacts) -> Option<Vec<Finding>> {
    const LEADING: &str = "SELECT COLUMN_NAME FROM information_schema.STATISTICS \
                           WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND SEQ_IN_INDEX = 1 AND COLUMN_NAME IS NOT NULL";
    let (mut conn, mut findings) = (connect_to_examine(&endpoint).await.ok()?, Vec::new());
    for table in app.spec.tables.iter().filter(|table| !table.index.is_empty()) {
        let (name, Some(found)) = (&table.name, facts.table(&table.name)) else { continue };
        let leading: Vec<String> =
            conn.exec(LEADING, (name.schema.as_str(), name.table.as_str())).await.ok()?;
        let exists = |column: &&String| found.columns.iter().any(|own| is_same_column(&own.name, column));
        for column in table
            .index
            .iter()
            .filter(exists)
            .filter(|column| !leading.iter().any(|own| is_same_column(own, column)))
        {
            let what = format!(
                "no index of table {name} starts with column {column}, so each snapshot reads the whole table"
            );
            let fix = format!("ALTER TABLE {} ADD INDEX ({})", name.quoted(), quote(column));
            findings.push(Finding::warning("app-index", &facts.instance, what, fix));
        }
    }
    Some(findings)
}

async fn privileges(app: &App, endpoint: Endpoint, facts: &InstanceFacts) -> Result<Vec<Finding>, String> {
    let mut conn = connect_to_examine(&endpoint).await.map_err(|error| error.to_string())?;
    let grants = Grants::read(&mut conn).await.map_err(|error| cause(&error))?;
    let (account, instance) = (&grants.account, &facts.instance);
    let mut needed = vec![(TableName::new(WEFT_SCHEMA, CLIENT.name), &WRITING[..])];
    for table in app.spec.tables.iter().filter(|table| table.write.is_some()) {
        needed.push((table.name.clone(), &WRITING[..]));
        let members = table.rules().flat_map(|rule| rule.membership_tables());
        needed.extend(members.map(|name| (name, &WRITING[..1])));
    }
    let mut statements = Vec::new();
    for (table, privileges) in needed {
        let missing = Vec::from_iter(
            privileges.iter().copied().filter(|privilege| !grants.on_table(privilege, &table)),
        );
        // The node creates weft.client later, and only a grant that includes CREATE may name a missing table.
        let create = if table.is_internal() { "CREATE, " } else { "" };
        let statement = format!("GRANT {create}{} ON {} TO {account}", missing.join(", "), table.quoted());
        if !missing.is_empty() && !statements.contains(&statement) {
            statements.push(statement);
        }
    }
    let mut findings = Vec::new();
    if !statements.is_empty() {
        let what = format!("the account {account} lacks privileges that its clients' writes need");
        findings.push(Finding::error("app-grant", instance, what, statements.join("; ")));
    }
    let has_gtids = conn.dialect().flavour() == Flavour::MySql && facts.is_on("gtid_mode");
    if has_gtids && !facts.is_on("performance_schema") {
        let what = "performance_schema is OFF, so writes return no txid for TanStack DB";
        findings.push(Finding::warning(
            "app-txid",
            instance,
            what,
            "set performance_schema = ON, and restart the server",
        ));
    } else if has_gtids && conn.query_drop(MYSQL_LAST_GTID).await.is_err() {
        let what = format!(
            "the account {account} cannot read the GTID of its commits, so writes return no txid for TanStack DB"
        );
        let fix = format!("GRANT SELECT ON performance_schema.events_transactions_current TO {account}");
        findings.push(Finding::warning("app-txid", instance, what, fix));
    }
    Ok(findings)
}
