//! What the probes look at: the facts of one instance, read once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use weft_core::binlog::read_only::ReadOnlyRole;
use weft_core::cascade::CascadeKey;
use weft_core::tables::{NameCase, TableFilter, TableName};
use weft_mysql::binlog_filter::BinlogFilters;

use super::hosting::HostingFacts;
use super::name_index::NameIndex;
use weft_mysql::cascades::Cascade;
use weft_mysql::dialect::Dialect;
use weft_mysql::foreign::NoCommonKey;
use weft_mysql::grants::Grants;

/// The facts of one instance. What the user may not see is not there.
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
    /// The one that is being written. None: likewise.
    pub binlog_file: Option<String>,
    /// Native replication into this server. None: the user may not see it.
    pub native_sources: Option<Vec<NativeSource>>,
    pub grants: Grants,
    /// Of the separate account that writes to the tables. None: the account of `grants` does.
    #[serde(default)]
    pub apply_grants: Option<Grants>,
    /// Microseconds that the server's clock is ahead of this machine's, and how unsure that is.
    pub clock_ahead_us: i64,
    pub clock_unsure_us: i64,
    /// Why a read-only server may be the primary nevertheless.
    #[serde(default)]
    pub read_only_role: ReadOnlyRole,
    /// The schema `weft` is there.
    pub has_weft_schema: bool,
    /// Columns that its tables, made by an earlier release, have not got yet.
    pub lacks_own_columns: Vec<String>,
    /// Channels out of the instance that have begun, with what their `start` said then; empty: now.
    pub begun: BTreeMap<String, String>,
    /// Tables that some channel of the instance chooses.
    pub tables: IndexedTables,
    /// What new tables get, by schema.
    #[serde(default)]
    pub schema_collations: BTreeMap<String, String>,
    /// Sequences that some channel's globs take in.
    pub sequences: Vec<TableName>,
    /// Of `tables`, those that have rows and those that have none. One that was not looked into is in neither.
    pub filled: BTreeSet<TableName>,
    pub empty: BTreeSet<TableName>,
    #[serde(default)]
    pub hosting: HostingFacts,
}

/// A list of tables that knows their order by name.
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
    /// Its threads run or try to.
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
    /// It keeps what its rows were, by numbers of transactions in place of times.
    pub versioned_by_transaction: bool,
    /// A key of it is over periods that must not overlap.
    pub forbids_overlaps: bool,
    /// In ordinal order, without those of a versioned table's period.
    pub columns: Vec<ColumnFacts>,
    /// Columns of the primary key and of unique keys, in the keys' order.
    pub keys: Vec<KeyColumnFacts>,
    pub triggers: Vec<String>,
    /// Foreign keys of this table that change its rows when the parent's row goes or changes.
    pub cascades: Vec<Cascade>,
    /// The same in full. A node of an earlier release does not send them.
    #[serde(default)]
    pub cascade_keys: Vec<CascadeKey>,
    /// Its other foreign keys. None: the node runs an earlier release.
    #[serde(default)]
    pub restricting_keys: Option<Vec<CascadeKey>>,
    /// Foreign keys of this table to others that are chosen, by which rows are not kept in order.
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
    /// Only the first characters or bytes of the column are in the key, or, where that has no name, an expression.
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
    /// The words of the server.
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

    /// Whether the server takes writes from those who may not write to a read-only one. `read_only` has more words
    /// than two on MariaDB 12.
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
