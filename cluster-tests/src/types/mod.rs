//! Every column type of MariaDB 10.11, MariaDB 11.8 and MySQL 9.7, with boundary values. The round-trip tests
//! write these values, and the table in docs/reference/types.md is generated from this list.

mod special;
mod strings;
mod values;

use mysql_async::prelude::Queryable;

use crate::servers::{Flavour, Server};

/// One row of the guide's table.
#[derive(Debug, Clone, Copy)]
pub struct TypeFamily {
    /// The types, as the guide names them.
    pub types: &'static str,
    /// How a value looks in a line of a feed, as the guide says it.
    pub in_line: &'static str,
    /// What a key may hold of them, as the guide says it.
    pub as_key: &'static str,
    /// What a user should know, as the guide says it; empty: nothing.
    pub note: &'static str,
    pub columns: &'static [TypeColumn],
}

/// A column as it is written behind its name in `CREATE TABLE`.
#[derive(Debug, Clone, Copy)]
pub struct TypeColumn {
    pub definition: &'static str,
    /// SQL expressions, under a `sql_mode` that allows zero and invalid dates.
    pub values: &'static [&'static str],
    pub key: KeyUse,
    /// The flavour that alone has the type, or these values of it; None: both have it. MariaDB 10.11: its
    /// later versions too.
    pub only: Option<Flavour>,
}

/// Whether the column is tried as part of a primary key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    Whole,
    No,
}

const fn keyed(definition: &'static str, values: &'static [&'static str]) -> TypeColumn {
    TypeColumn { definition, values, key: KeyUse::Whole, only: None }
}

const fn plain(definition: &'static str, values: &'static [&'static str]) -> TypeColumn {
    TypeColumn { definition, values, key: KeyUse::No, only: None }
}

/// All families, in the guide's order.
pub fn families() -> impl Iterator<Item = &'static TypeFamily> {
    values::FAMILIES.iter().chain(strings::FAMILIES).chain(special::FAMILIES)
}

/// The columns that servers of all these flavours have, numbered as the tests name their tables.
pub fn columns(flavours: [Flavour; 2]) -> impl Iterator<Item = (usize, &'static TypeColumn)> {
    families()
        .flat_map(|family| family.columns)
        .enumerate()
        .filter(move |(_, column)| flavours.iter().all(|flavour| column.is_on(*flavour)))
}

/// Types that an older version of the flavour does not have yet.
pub async fn unknown_types(server: &Server) -> Vec<&'static str> {
    const LATER: [&str; 3] = ["UUID", "INET4", "VECTOR"];
    let mut conn = server.conn().await;
    conn.query_drop("CREATE DATABASE types").await.expect("it is new");
    let mut unknown = Vec::new();
    for kind in LATER {
        let length = if kind == "VECTOR" { "(2)" } else { "" };
        let created = conn.query_drop(format!("CREATE TABLE types.{kind} (v {kind}{length})")).await;
        unknown.extend(created.is_err().then_some(kind));
    }
    conn.query_drop("DROP DATABASE types").await.expect("it is there");
    unknown
}

/// Whether a column of this definition is generated, and has a unique key.
pub fn is_generated_key(definition: &str) -> bool {
    definition.contains(" AS (") && definition.contains(" UNIQUE")
}

/// Whether its updates have no value of [such a key](is_generated_key), so that the table is refused two ways. The flavour
/// does not tell: `WEFT_MARIADB` may name any version.
pub async fn leaves_generated_out(server: &Server) -> bool {
    server.text("SELECT VERSION() REGEXP '^1[1-9][.].*MariaDB'").await == ["1"]
}

impl TypeColumn {
    const fn only(self, flavour: Flavour) -> TypeColumn {
        TypeColumn { only: Some(flavour), ..self }
    }

    fn is_on(&self, flavour: Flavour) -> bool {
        match self.only {
            None => true,
            // What it has, later versions have.
            Some(Flavour::MariaDb) => flavour.is_mariadb(),
            Some(only) => only == flavour,
        }
    }

    /// The value of `name` as a text that is equal only for equal values, floating-point numbers to
    /// the bit.
    pub fn shown(&self, name: &str) -> String {
        let kind = self.definition.split([' ', '(']).next().unwrap_or_default();
        match kind {
            "FLOAT" | "DOUBLE" => format!("CAST(CAST({name} AS DOUBLE) AS CHAR)"),
            "CHAR" | "VARCHAR" | "TINYTEXT" | "TEXT" | "MEDIUMTEXT" | "LONGTEXT" | "BINARY" | "VARBINARY"
            | "TINYBLOB" | "BLOB" | "MEDIUMBLOB" | "LONGBLOB" | "JSON" | "GEOMETRY" | "POINT"
            | "LINESTRING" | "POLYGON" | "MULTIPOINT" | "MULTILINESTRING" | "MULTIPOLYGON"
            | "GEOMETRYCOLLECTION" | "BIT" | "VECTOR" => format!("HEX({name})"),
            // Labels may be alike.
            _ if kind.starts_with("ENUM") => format!("{name} + 0"),
            _ if kind.starts_with("SET") => format!("HEX({name})"),
            _ => format!("CAST({name} AS CHAR)"),
        }
    }
}

impl TypeFamily {
    /// The servers that have any of it.
    fn servers(&self) -> &'static str {
        let on = |flavour| self.columns.iter().any(|column| column.is_on(flavour));
        match (on(Flavour::MariaDb), on(Flavour::MariaDb11), on(Flavour::MySql)) {
            (true, _, false) => "MariaDB",
            (false, false, true) => "MySQL",
            (false, true, true) => "MySQL, MariaDB 11.8",
            _ => "Both",
        }
    }
}

/// The guide's table.
pub fn markdown() -> String {
    let mut text = String::from(
        "| Type | Servers | In a key | In a [feed](feeds.md) | Notes |\n|---|---|---|---|---|\n",
    );
    for family in families() {
        let servers = family.servers();
        let TypeFamily { types, as_key, in_line, note, .. } = family;
        text.push_str(&format!("| {types} | {servers} | {as_key} | {in_line} | {note} |\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_column_has_values_to_change_between() {
        for flavour in [Flavour::MariaDb, Flavour::MariaDb11, Flavour::MySql] {
            assert!(columns([flavour; 2]).count() > 90);
            for (_, column) in columns([flavour; 2]) {
                assert!(column.values.len() > 1, "{}", column.definition);
            }
        }
    }
}
