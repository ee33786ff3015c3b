//! Builds the `information_schema` queries that read table definitions.
//!
//! Each query is a single `SELECT` of strings and numbers, because a node runs nothing else on behalf of
//! another. No query has a join, for which MariaDB would open every table.

use weft_core::common::tables::{INTERNAL_SCHEMAS, TableName};

use crate::dialect::Dialect;

/// The tables that a query covers.
#[derive(Debug, Clone, Copy)]
pub enum Scope<'a> {
    /// All but those of the server's and Weft's own schemas.
    All,
    /// One or more tables of a schema. Pass many at once, because MariaDB lists the whole schema for each
    /// query.
    Tables {
        schema: &'a str,
        names: &'a [&'a str],
    },
    Table(&'a TableName),
}

/// The part of the definitions that a query reads. Each variant fills the field of that name in
/// [`TableDefinition`](super::TableDefinition).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Aspect {
    Storage,
    Columns,
    UniqueKeys,
    References,
    Triggers,
}

/// A query whose rows begin with the schema and the name of a table.
#[derive(Debug)]
pub struct DefinitionQuery<'a> {
    pub(super) aspect: Aspect,
    pub sql: String,
    /// The values of the query's parameters.
    pub values: Vec<&'a str>,
}

impl Aspect {
    pub fn query(self, dialect: Dialect, scope: Scope<'_>) -> DefinitionQuery<'_> {
        let (schema, table) = match self {
            Aspect::Triggers => ("EVENT_OBJECT_SCHEMA", "EVENT_OBJECT_TABLE"),
            _ => ("TABLE_SCHEMA", "TABLE_NAME"),
        };
        let (chosen, values) = scope.condition(schema, table);
        let generated = dialect.is_generated();
        let rest = match self {
            Aspect::Storage => format!(
                "ENGINE, TABLE_TYPE = 'SYSTEM VERSIONED' FROM information_schema.TABLES \
                 WHERE {chosen} AND TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED')"
            ),
            Aspect::Columns => format!(
                "COLUMN_NAME, COLUMN_TYPE, DATA_TYPE, COLLATION_NAME, \
                 IF({generated} AND GENERATION_EXPRESSION NOT IN ('ROW START', 'ROW END'), \
                 CONCAT('AS (', GENERATION_EXPRESSION, ')'), COLUMN_DEFAULT), IS_NULLABLE = 'YES', EXTRA, \
                 {generated}, GENERATION_EXPRESSION <=> 'ROW START', GENERATION_EXPRESSION <=> 'ROW END', \
                 COLUMN_KEY <=> 'PRI' \
                 FROM information_schema.COLUMNS WHERE {chosen} ORDER BY ORDINAL_POSITION"
            ),
            Aspect::UniqueKeys => format!(
                "INDEX_NAME, INDEX_TYPE = 'HASH', COLUMN_NAME, SUB_PART \
                 FROM information_schema.STATISTICS WHERE {chosen} AND NON_UNIQUE = 0 \
                 ORDER BY INDEX_NAME, SEQ_IN_INDEX"
            ),
            Aspect::References => format!(
                "CONSTRAINT_NAME, REFERENCED_TABLE_SCHEMA, REFERENCED_TABLE_NAME, COLUMN_NAME, REFERENCED_COLUMN_NAME \
                 FROM information_schema.KEY_COLUMN_USAGE WHERE {chosen} AND REFERENCED_TABLE_NAME IS NOT NULL \
                 ORDER BY CONSTRAINT_NAME, ORDINAL_POSITION"
            ),
            Aspect::Triggers => format!("TRIGGER_NAME FROM information_schema.TRIGGERS WHERE {chosen}"),
        };
        DefinitionQuery { aspect: self, sql: format!("SELECT {schema}, {table}, {rest}"), values }
    }
}

impl<'a> Scope<'a> {
    /// Returns the condition on these two columns, and the values of its parameters.
    fn condition(self, schema_column: &str, table_column: &str) -> (String, Vec<&'a str>) {
        match self {
            Scope::All => {
                // Compares bytes, because MariaDB would otherwise confuse a user's schema `Sys` with its own
                // `sys`.
                let internal = INTERNAL_SCHEMAS.join("', '");
                (format!("CAST({schema_column} AS BINARY) NOT IN ('{internal}')"), Vec::new())
            }
            Scope::Tables { schema, names } => {
                let marks = vec!["?"; names.len()].join(", ");
                (format!("{schema_column} = ? AND {table_column} IN ({marks})"), [&[schema], names].concat())
            }
            Scope::Table(TableName { schema, table }) => {
                (format!("{schema_column} = ? AND {table_column} = ?"), vec![schema.as_str(), table.as_str()])
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_go_as_values_of_a_query_that_another_node_runs() {
        let table = TableName::new("shop", "a'?");
        let several = Scope::Tables { schema: "shop", names: &["a'?", "b"] };
        for (scope, values) in [(Scope::All, 0), (Scope::Table(&table), 2), (several, 3)] {
            let query = Aspect::Columns.query(Dialect::from("8.0.33"), scope);
            assert!(query.sql.starts_with("SELECT "), "{query:?}");
            assert_eq!((query.sql.matches('?').count(), query.values.len()), (values, values));
        }
    }
}
