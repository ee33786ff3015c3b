//! Reads table definitions from `information_schema`, for capture, the applier, `weft check` and `weft
//! verify`.
//!
//! Each [`Aspect`] of the tables in a [`Scope`] costs one query, however many tables there are.
//! [`Definitions::read`] queries a server directly. A caller that reaches the server in another way runs
//! [`Aspect::query`] there, passes the rows to [`Definitions::add`], and finally calls
//! [`Definitions::promote_keys`].
//!
//! | Module | Purpose |
//! |---|---|
//! | `query` | Builds the queries. |
//! | `parse` | Converts their rows to definitions. |
//! | `promoted_key` | Finds the unique key that serves as the primary key. |
//! | `binlog_layout` | Describes a table as row events have it, including hidden columns. |
//! | `create_table` | Reads what only `SHOW CREATE TABLE` shows. |

pub(crate) mod binlog_layout;
pub mod create_table;
mod parse;
mod promoted_key;
mod query;

use std::collections::BTreeMap;

use mysql_async::{Error, Value};
use weft_core::capture::key::PRIMARY;
use weft_core::common::tables::TableName;

use crate::checked_query::{CheckedQuery, TextRow};
use crate::conn::Conn;
pub use query::{Aspect, DefinitionQuery, Scope};

/// Tables by their names as the server spells them.
#[derive(Debug, Default)]
pub struct Definitions(BTreeMap<TableName, TableDefinition>);

impl Definitions {
    /// Reads the aspects one after the other, so they may be inconsistent for a table that is altered
    /// meanwhile.
    ///
    /// # Errors
    /// The server does not respond, or returns an unexpected result.
    pub async fn read(conn: &mut Conn, scope: Scope<'_>, aspects: &[Aspect]) -> Result<Definitions, Error> {
        let mut definitions = Definitions::default();
        for aspect in aspects {
            let query = aspect.query(conn.dialect(), scope);
            let rows: Vec<TextRow> = match query.values.as_slice() {
                [] => conn.query(&query.sql).await?,
                values => conn.exec(&query.sql, values.iter().map(Value::from).collect::<Vec<_>>()).await?,
            };
            definitions.add(&query, rows).map_err(|unexpected| Error::Other(Box::new(unexpected)))?;
        }
        let mut results = Vec::new();
        for (table, query) in definitions.key_order_queries() {
            results.push((table, conn.query(query).await?));
        }
        definitions.promote_keys(&results);
        Ok(definitions)
    }

    /// The table of exactly this name.
    pub fn get(&self, name: &TableName) -> Option<&TableDefinition> {
        self.0.get(name)
    }

    /// Returns the table with this name, or else one whose name differs only in case, or else an empty
    /// definition.
    pub fn asked_as(&self, name: &TableName) -> TableDefinition {
        let lower = |name: &TableName| (name.schema.to_lowercase(), name.table.to_lowercase());
        let in_any_case = || self.0.iter().find(|(own, _)| lower(own) == lower(name)).map(|(_, table)| table);
        self.get(name).or_else(in_any_case).cloned().unwrap_or_default()
    }

    /// All tables for which anything was read, sorted by name.
    pub fn tables(&self) -> impl Iterator<Item = (&TableName, &TableDefinition)> {
        self.0.iter()
    }

    /// The tables that [`Aspect::Storage`] lists, by name.
    pub fn base_tables(&self) -> impl Iterator<Item = (&TableName, &TableStorage)> {
        self.0.iter().filter_map(|(name, table)| Some((name, table.storage.as_ref()?)))
    }
}

/// The engines whose changes are part of a transaction.
///
/// # Errors
/// The server does not answer.
pub async fn transactional_engines(conn: &mut Conn) -> Result<Vec<String>, Error> {
    conn.query("SELECT ENGINE FROM information_schema.ENGINES WHERE TRANSACTIONS = 'YES'").await
}

/// A table as the server shows it to this account. Each field is one [`Aspect`], and empty unless that was read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableDefinition {
    /// `None` for views, which have no rows, and for sequences, whose values are local to each instance.
    pub storage: Option<TableStorage>,
    /// In ordinal order.
    pub columns: Vec<ColumnDefinition>,
    /// Includes the primary key. Sorted by name, in the server's collation.
    pub unique_keys: Vec<KeyDefinition>,
    /// The real name of the unique key that serves as the primary key. In `unique_keys` it is called
    /// `PRIMARY`.
    pub promoted_key: Option<String>,
    /// The foreign keys, sorted by name in the server's collation.
    pub references: Vec<Reference>,
    pub triggers: Vec<String>,
}

impl TableDefinition {
    /// The columns, except the period columns of a system-versioned table. Each instance keeps its own row
    /// history.
    pub fn data_columns(&self) -> impl Iterator<Item = &ColumnDefinition> {
        self.columns.iter().filter(|column| column.period.is_none())
    }

    pub fn data_column(&self, name: &str) -> Option<&ColumnDefinition> {
        self.data_columns().find(|column| column.name == name)
    }

    /// The data columns of the primary key, in key order.
    pub fn primary_key(&self) -> impl Iterator<Item = &ColumnDefinition> {
        let parts = self.unique_keys.iter().filter(|key| key.name == PRIMARY).flat_map(|key| &key.parts);
        parts.filter_map(|part| self.data_column(part.column.as_ref()?))
    }

    /// `DATA_TYPE` by column.
    pub fn data_types(&self) -> BTreeMap<String, String> {
        self.columns.iter().map(|column| (column.name.clone(), column.data_type.clone())).collect()
    }
}

/// How a base table is stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TableStorage {
    /// Empty where the server cannot open the table.
    pub engine: String,
    /// `WITH SYSTEM VERSIONING`.
    pub is_versioned: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ColumnDefinition {
    pub name: String,
    /// For example `varchar(20)`.
    pub column_type: String,
    /// For example `varchar`.
    pub data_type: String,
    /// `None` if it is not a character column.
    pub collation: Option<String>,
    /// The default, as the server's flavour prints it.
    pub default: Option<String>,
    pub nullable: bool,
    pub auto_increment: bool,
    /// It has `ON UPDATE CURRENT_TIMESTAMP`.
    pub follows_clock: bool,
    pub generated: bool,
    pub period: Option<PeriodBound>,
    /// The column is in the declared primary key, or in the unique key that serves as one.
    pub is_in_primary_key: bool,
}

/// The role of a column in the period of a system-versioned table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeriodBound {
    Start,
    End,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDefinition {
    pub name: String,
    /// `USING HASH`.
    pub is_hashed: bool,
    /// In key order.
    pub parts: Vec<KeyPart>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPart {
    /// `None` if the key part is an expression.
    pub column: Option<String>,
    /// The prefix length, in characters, or in bytes for a binary string.
    pub prefix: Option<u32>,
}

/// A foreign key as the server describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    pub name: String,
    pub parent: TableName,
    /// The child's columns and those that they refer to.
    pub columns: Vec<(String, String)>,
}
