//! The facts about one instance that `weft check` reads once and passes to all probes: its variables,
//! privileges, tables and keys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use weft_core::capture::binlog::read_only::ReadOnlyRole;
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_core::transport::cascade::CascadeKey;
use weft_mysql::binlog_filter::BinlogFilters;

use super::hosting::HostingFacts;
use super::name_index::NameIndex;
use weft_mysql::cascades::Cascade;
use weft_mysql::dialect::Dialect;
use weft_mysql::foreign_keys::NoCommonKey;
use weft_mysql::grants::Grants;

/// The facts of one instance. Anything that the account may not see is absent.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct InstanceFacts {
    /// Full name.
    pub instance: String,
    /// As `SELECT VERSION()` says it.
    pub version: String,
    /// Where the server is, as the configuration resolves it.
    pub host: String,
    pub port: u16,
    /// Global variables by their lowercase names.
    pub variables: BTreeMap<String, String>,
    /// None: the user may not see it, or the binlog is off.
    pub binlog_filters: Option<BinlogFilters>,
    /// The current binlog file. `None` if the account may not see it, or the binlog is off.
    pub binlog_file: Option<String>,
    /// Native replication into this server. None: the user may not see it.
    pub native_sources: Option<Vec<NativeSource>>,
    pub grants: Grants,
    /// The privileges of the separate account that writes to the tables, if there is one.
    #[serde(default)]
    pub apply_grants: Option<Grants>,
    /// How far the server's clock is ahead of this machine's, and the uncertainty of that, in microseconds.
    pub clock_ahead_us: i64,
    pub clock_unsure_us: i64,
    /// Why a read-only server may be the primary nevertheless.
    #[serde(default)]
    pub read_only_role: ReadOnlyRole,
    /// The schema `weft` is there.
    pub has_weft_schema: bool,
    /// The columns that the tables of the schema `weft` still lack, because an earlier release created them.
    pub lacks_own_columns: Vec<String>,
    /// The channels from this instance that have started, with their `start` setting at that time. Empty
    /// means `now`.
    pub begun: BTreeMap<String, String>,
    /// Tables that some channel of the instance chooses.
    pub tables: IndexedTables,
    /// The default collation of each schema.
    #[serde(default)]
    pub schema_collations: BTreeMap<String, String>,
    /// Sequences that some channel's globs take in.
    pub sequences: Vec<TableName>,
    /// Those of `tables` that have rows, and those that are empty. A table that was not examined is in
    /// neither.
    pub filled: BTreeSet<TableName>,
    pub empty: BTreeSet<TableName>,
    #[serde(default)]
    pub hosting: HostingFacts,
}

/// A list of tables with a lazily built index of their names.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IndexedTables {
    all: Vec<TableFacts>,
    #[serde(skip)]
    index: OnceLock<NameIndex>,
}

impl IndexedTables {
    fn index(&self) -> &NameIndex {
        self.index.get_or_init(|| NameIndex::of(self.all.iter().map(|table| &table.name)))
    }
}

impl From<Vec<TableFacts>> for IndexedTables {
    fn from(all: Vec<TableFacts>) -> IndexedTables {
        IndexedTables { all, index: OnceLock::new() }
    }
}

impl Deref for IndexedTables {
    type Target = Vec<TableFacts>;

    fn deref(&self) -> &Vec<TableFacts> {
        &self.all
    }
}

impl DerefMut for IndexedTables {
    fn deref_mut(&mut self) -> &mut Vec<TableFacts> {
        self.index.take();
        &mut self.all
    }
}

/// A server that this one replicates from natively.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NativeSource {
    pub host: String,
    pub port: u16,
    pub server_id: u32,
    /// The replication threads are running or trying to connect.
    pub running: bool,
}

/// A replicated table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableFacts {
    pub name: TableName,
    pub engine: String,
    pub transactional: bool,
    /// `WITH SYSTEM VERSIONING`.
    #[serde(default)]
    pub is_versioned: bool,
    /// The table is system-versioned by transaction ids instead of times.
    pub versioned_by_transaction: bool,
    /// The table has a `WITHOUT OVERLAPS` key.
    pub forbids_overlaps: bool,
    /// In ordinal order, without those of a versioned table's period.
    pub columns: Vec<ColumnFacts>,
    /// Columns of the primary key and of unique keys, in the keys' order.
    pub keys: Vec<KeyColumnFacts>,
    pub triggers: Vec<String>,
    /// Foreign keys of this table that change its rows when the parent's row goes or changes.
    pub cascades: Vec<Cascade>,
    /// The full definitions of those foreign keys. A node of an earlier release does not send them.
    #[serde(default)]
    pub cascade_keys: Vec<CascadeKey>,
    /// Its other foreign keys. None: the node runs an earlier release.
    #[serde(default)]
    pub restricting_keys: Option<Vec<CascadeKey>>,
    /// The foreign keys to other replicated tables that cannot be used to order changes.
    pub unordered: Vec<Unordered>,
}

/// A foreign key that has no key in common with its parent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unordered {
    pub constraint: String,
    pub parent: TableName,
    pub why: NoCommonKey,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnFacts {
    pub name: String,
    pub column_type: String,
    /// None if it is not a character column.
    pub collation: Option<String>,
    pub nullable: bool,
    pub auto_increment: bool,
    pub generated: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyColumnFacts {
    /// `PRIMARY` or the unique key's name.
    pub key: String,
    pub column: String,
    /// The key has only a prefix of the column. This is also true for an expression, whose `column` is empty.
    pub prefix: bool,
    pub collation: Option<Collation>,
}

/// A collation by name and id; id 0 where the server gives none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collation {
    pub name: String,
    pub id: u16,
}

impl InstanceFacts {
    pub fn dialect(&self) -> Dialect {
        Dialect::from(format!("{} {}", self.version, self.variable("version_comment")).as_str())
    }

    /// `host:port`, for messages.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Whether the server is a node of a Galera cluster, of either flavour.
    pub fn is_galera(&self) -> bool {
        self.is_on("wsrep_on")
    }

    /// A global variable; empty where the server has none of that name.
    pub fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// A global variable that is a number.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.variable(name).parse().ok()
    }

    /// Whether a switch is on, however it is spelled.
    pub fn is_on(&self, name: &str) -> bool {
        matches!(self.variable(name).to_ascii_uppercase().as_str(), "ON" | "YES" | "1")
    }

    /// Whether applications can write to the server. On MariaDB 12, `read_only` has more than two values.
    pub fn takes_writes(&self) -> bool {
        let off = |name| matches!(self.variable(name).to_ascii_uppercase().as_str(), "" | "0" | "OFF");
        off("read_only") && off("innodb_read_only")
    }

    /// Whether Weft may write to the server. It also does so after a switchover has made the server read-only.
    pub fn takes_weft_writes(&self) -> bool {
        self.takes_writes() || matches!(self.read_only_role, ReadOnlyRole::Fenced { .. })
    }

    /// Whether the binlog has the rows that foreign keys change by themselves.
    pub fn logs_cascades(&self) -> bool {
        self.dialect().can_log_cascades() && !self.is_on("innodb_native_foreign_keys")
    }

    /// The tables that the filter chooses, as the server compares names.
    pub fn chosen(&self, tables: &TableFilter) -> impl Iterator<Item = &TableFacts> + use<'_> {
        let case = self.name_case();
        let tables = case.filter(tables.clone());
        let candidates = self.tables.index().candidates(&tables).into_iter().map(|at| &self.tables[at]);
        candidates.filter(move |table| tables.chooses(&case.name(table.name.clone())))
    }

    pub fn name_case(&self) -> NameCase {
        NameCase::of_setting(self.number("lower_case_table_names").is_some_and(|setting| setting > 0).into())
    }

    /// The table with this name.
    pub fn table(&self, name: &TableName) -> Option<&TableFacts> {
        let alike = self.tables.index().spelled(&name.to_string());
        alike.into_iter().map(|at| &self.tables[at]).find(|table| table.name == *name)
    }

    /// Whether the table is known not to exist. The server hides a schema from an account without privileges in it.
    pub fn lacks_table(&self, name: &TableName) -> bool {
        self.table(name).is_none() && self.grants.somewhere_in("SELECT", &name.schema)
    }
}

impl TableFacts {
    pub fn has_primary_key(&self) -> bool {
        self.keys.iter().any(|column| column.key == "PRIMARY")
    }
}
