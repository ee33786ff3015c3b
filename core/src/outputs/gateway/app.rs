//! What an application of the sync gateway exposes: its tables, their columns and rules, and its limits.

use std::sync::Arc;

use super::rule::AccessRule;
use crate::common::tables::{TableFilter, TableName};

/// A validated application. Tables and columns that it does not list are invisible to its clients.
#[derive(Debug, Clone, PartialEq)]
pub struct AppSpec {
    pub name: String,
    /// No two of them have the same name without their schemas.
    pub tables: Vec<Arc<ExposedTable>>,
    pub limits: AppLimits,
}

/// One table of an application.
#[derive(Debug, Clone, PartialEq)]
pub struct ExposedTable {
    pub name: TableName,
    /// The columns that clients may read. They must include the primary key.
    pub columns: Vec<String>,
    pub read: AccessRule,
    /// `None` if the table is read-only.
    pub write: Option<AccessRule>,
    /// Those of `columns` that clients may set.
    pub write_columns: Vec<String>,
    /// The columns under which changes are indexed, besides the primary key.
    pub index: Vec<String>,
    /// The JSON column that is a row's whole value in the tree.
    pub document: Option<String>,
}

/// What an application may use on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppLimits {
    pub window_bytes: usize,
    /// Database connections, of which half are for snapshots and half for writes.
    pub sessions: usize,
    pub subscriptions: usize,
    pub subscriptions_per_user: usize,
    /// Per second.
    pub writes_per_user: usize,
}

impl Default for AppLimits {
    fn default() -> AppLimits {
        AppLimits {
            window_bytes: 256 << 20,
            sessions: 8,
            subscriptions: 500_000,
            subscriptions_per_user: 1_000,
            writes_per_user: 100,
        }
    }
}

impl AppSpec {
    /// Finds a table by the name that a client gave: `schema.table`, or the name alone.
    pub fn table(&self, name: &str) -> Option<&Arc<ExposedTable>> {
        let parts = name.split_once('.');
        let is_full = |own: &TableName| parts == Some((own.schema.as_str(), own.table.as_str()));
        self.tables.iter().find(|table| is_full(&table.name) || table.name.table == name)
    }

    /// The exposed tables, and the membership tables of their rules.
    pub fn table_filter(&self) -> TableFilter {
        let rules = self.tables.iter().flat_map(|table| table.rules());
        let exposed = self.tables.iter().map(|table| table.name.to_string());
        let members = rules.flat_map(AccessRule::membership_tables).map(|name| name.to_string());
        let mut globs: Vec<String> = exposed.chain(members).collect();
        globs.sort_unstable();
        globs.dedup();
        TableFilter { globs }
    }

    /// The name under which capture knows the application. No feed can have such a name.
    pub fn feed_name(&self) -> String {
        format!("app:{}", self.name)
    }
}

impl ExposedTable {
    /// The read rule, and the write rule if there is one.
    pub fn rules(&self) -> impl Iterator<Item = &AccessRule> {
        [&self.read].into_iter().chain(&self.write)
    }
}
