//! The one reader of table definitions, for capture, apply, `weft check` and `weft verify`.
//!
//! An [`Aspect`] of the tables in a [`Scope`] costs one query, however many they are. [`Definitions::read`] asks a
//! server; whoever reaches it another way sends [`Aspect::query`] there and gives the rows to [`Definitions::add`].
//! It ends with [`Definitions::promote_keys`].
//!
//! | file | what |
//! |---|---|
//! | `query` | what `information_schema` is asked |
//! | `parse` | its rows as definitions |
//! | `promoted` | the unique key that serves as the primary key |
//! | `logged` | a table as the binlog has it, hidden columns included |
//! | `create_table` | what only `SHOW CREATE TABLE` tells |

pub mod create_table;
pub(crate) mod logged;
mod parse;
mod promoted;
mod query;

use std::collections::BTreeMap;

use mysql_async::{Error, Value};
use weft_core::key::PRIMARY;
use weft_core::tables::TableName;

use crate::ask::{Ask, TextRow};
use crate::conn::Conn;
pub use query::{Aspect, DefinitionQuery, Scope};

/// Tables by their names as the server spells them.
#[derive(Debug, Default)]
pub struct Definitions(BTreeMap<TableName, TableDefinition>);

impl Definitions {
    /// Reads the aspects one after the other: a table that is altered meanwhile may be in two states.
    ///
    /// # Errors
    /// The server does not answer, or not as expected.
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
        let mut answers = Vec::new();
        for (table, query) in definitions.key_order_queries() {
            answers.push((table, conn.query(query).await?));
        }
        definitions.promote_keys(&answers);
        Ok(definitions)
    }

    /// The table of exactly this name.
    pub fn get(&self, name: &TableName) -> Option<&TableDefinition> {
        self.0.get(name)
    }

    /// The table that the server gave when it was asked for this name, whose case it may ignore. Empty if it gave none.
    pub fn asked_as(&self, name: &TableName) -> TableDefinition {
        let lower = |name: &TableName| (name.schema.to_lowercase(), name.table.to_lowercase());
        let in_any_case = || self.0.iter().find(|(own, _)| lower(own) == lower(name)).map(|(_, table)| table);
        self.get(name).or_else(in_any_case).cloned().unwrap_or_default()
    }

    /// Those of which anything was read, by name.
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
    /// None for views, which have no rows, and for sequences, which give out the values of their own instance.
    pub storage: Option<TableStorage>,
    /// In ordinal order.
    pub columns: Vec<ColumnDefinition>,
    /// The primary key among them. By name, as the server sorts.
    pub unique_keys: Vec<KeyDefinition>,
    /// The server's name for the unique key that serves as the primary key, and is called `PRIMARY` among those.
    pub promoted_key: Option<String>,
    /// Foreign keys. By name, as the server sorts.
    pub references: Vec<Reference>,
    pub triggers: Vec<String>,
}

impl TableDefinition {
    /// The columns without those of a versioned table's period: each instance keeps the past of its own rows.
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

/// How a base table keeps its rows.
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
    /// None: it has no characters.
    pub collation: Option<String>,
    /// As the flavour writes it.
    pub default: Option<String>,
    pub nullable: bool,
    pub auto_increment: bool,
    /// It has `ON UPDATE CURRENT_TIMESTAMP`.
    pub follows_clock: bool,
    pub generated: bool,
    pub period: Option<PeriodBound>,
    /// In the declared one, or in the unique key that serves as one.
    pub is_in_primary_key: bool,
}

/// What a column is in the period of a versioned table.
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
    /// None: an expression.
    pub column: Option<String>,
    /// Only so many characters are in the key, or bytes of a binary string.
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
