//! Foreign keys that change rows by themselves.
//!
//! Most servers do not log those rows, and a target does not cascade: it applies what the source has checked without
//! checking again. So they stay as they were at every other site.

use std::time::Duration;

use tokio::time::timeout;
use weft_core::tables::{TableName, quote};

use super::ask::Ask;
use super::connect::{SessionRole, connect};
use super::definition::{Aspect, Definitions, Scope, TableDefinition};
use super::dialect::Dialect;
use super::servers::Servers;

/// How long the question may take: MariaDB opens every table for it.
const ANSWER_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Cascade {
    pub constraint: String,
    /// For example `ON DELETE CASCADE`.
    pub rule: String,
}

impl Cascade {
    /// Of a table whose [`Aspect::ReferenceRules`] were read.
    pub fn all_of(table: &TableDefinition) -> Vec<Cascade> {
        let mut cascades = Vec::new();
        for rules in &table.reference_rules {
            for (event, rule) in [("DELETE", &rules.on_delete), ("UPDATE", &rules.on_update)] {
                if matches!(rule.as_str(), "CASCADE" | "SET NULL" | "SET DEFAULT") {
                    cascades
                        .push(Cascade { constraint: rules.name.clone(), rule: format!("ON {event} {rule}") });
                }
            }
        }
        cascades
    }

    /// What is wrong with it where it is not logged.
    pub fn what(&self, table: &TableName) -> String {
        let Cascade { constraint, rule } = self;
        format!(
            "foreign key {constraint} of table {table} has {rule}, but the server does not log the rows \
             that this changes, so the sites would differ"
        )
    }

    /// What to do then.
    pub fn fix(&self, table: &TableName, dialect: Dialect) -> String {
        if dialect.can_log_cascades() {
            return "restart the server with innodb_native_foreign_keys = OFF".to_owned();
        }
        let (table, constraint) = (table.quoted(), quote(&self.constraint));
        format!(
            "ALTER TABLE {table} DROP FOREIGN KEY {constraint}; then add the foreign key again with RESTRICT"
        )
    }
}

/// The tables at the instance's primary with cascades that it does not log, each with a line that says so and what to do.
/// None: it does not answer.
pub async fn look(servers: &Servers) -> Option<Vec<(TableName, String)>> {
    let looking = async {
        // MariaDB hides the rules of foreign keys from an account that can only read the table.
        let endpoint = servers.for_writing(servers.reached().await?);
        let mut conn = connect(&endpoint, SessionRole::Control).await.ok()?;
        let dialect = conn.dialect();
        if dialect.can_log_cascades()
            && conn.query_first("SELECT @@GLOBAL.innodb_native_foreign_keys").await.ok()? == Some(0_u8)
        {
            return Some(Vec::new());
        }
        let all = Definitions::read(&mut conn, Scope::All, &[Aspect::ReferenceRules]).await.ok()?;
        let line = |(name, table): (&TableName, &TableDefinition)| {
            let cascade = Cascade::all_of(table).into_iter().next()?;
            Some((name.clone(), format!("{}; {}", cascade.what(name), cascade.fix(name, dialect))))
        };
        Some(all.tables().filter_map(line).collect())
    };
    timeout(ANSWER_MAX, looking).await.ok()?
}
