//! One column of a shard's table or of a merged table: reads it from SQL, and writes it as SQL.

use serde::{Deserialize, Serialize};

use super::column_type::{self, JSON_COLLATION};
use super::initial::AddedValue;
use super::server::{ServerTraits, collation_sql, plain};
use crate::capture::binlog::sql::TokenCursor;
use crate::capture::ddl::clause::default_of;
use crate::common::tables::quote;

/// Identifies a column across the shards of one merged table, whatever its name at each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ColumnId(pub u32);

impl ColumnId {
    /// Ids from this one on belong to columns that have not been matched with those of other shards yet.
    pub const FRESH: ColumnId = ColumnId(1 << 31);
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ColumnSpec {
    pub id: ColumnId,
    pub name: String,
    /// As servers print it.
    pub column_type: String,
    pub collation: Option<String>,
    pub nullable: bool,
    /// The SQL after `DEFAULT`.
    pub default: Option<String>,
    /// For a generated column, `AS (...)` and how it is stored.
    pub generated: Option<String>,
    /// Whether it is MariaDB's JSON, which is a LONGTEXT with a check.
    pub is_json: bool,
    /// The other attributes as SQL, such as `AUTO_INCREMENT` and the comment.
    pub attributes: Vec<String>,
    /// The value in the rows that existed when the column was added.
    pub added: AddedValue,
}

/// Where an `ALTER TABLE` puts a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ColumnPlace {
    First,
    After(String),
}

/// A column definition, with the parts that concern the rest of the table.
pub(super) struct DeclaredColumn {
    pub spec: ColumnSpec,
    pub is_primary: bool,
    pub is_unique: bool,
    pub place: Option<ColumnPlace>,
}

/// Reads the expression after `DEFAULT`, where `words` begins.
pub(super) fn read_default(words: &mut TokenCursor<'_>) -> Option<String> {
    let value = default_of(*words)?;
    words.take(1);
    if words.group().is_some() {
        return Some(format!("({})", plain(value)));
    }
    Some(plain(words.take(value.tokens().count())))
}

impl DeclaredColumn {
    /// `words` begins at the column's name.
    pub fn read(
        mut words: TokenCursor<'_>,
        server: &ServerTraits,
        table_collation: &str,
    ) -> Option<DeclaredColumn> {
        let name = words.name()?.to_owned();
        let (is_serial, is_json) = (words.begins(&["SERIAL"]), words.has(&["JSON", "JSON_VALID"]));
        let (column_type, collation) = column_type::read(&mut words, server, table_collation)?;
        let spec = ColumnSpec {
            id: ColumnId::FRESH,
            name,
            is_json: is_json && column_type == "longtext" && collation.as_deref() == Some(JSON_COLLATION),
            column_type,
            collation,
            nullable: true,
            default: None,
            generated: None,
            attributes: Vec::new(),
            added: AddedValue::Unknown,
        };
        let mut column = DeclaredColumn { spec, is_primary: false, is_unique: false, place: None };
        if is_serial {
            column.make_serial();
        }
        while !words.is_empty() {
            column.read_attribute(&mut words);
        }
        column.spec.added = column.spec.value_of_default();
        Some(column)
    }

    fn make_serial(&mut self) {
        (self.spec.nullable, self.is_unique) = (false, true);
        self.spec.attributes.push("AUTO_INCREMENT".to_owned());
    }

    /// Reads at least one token. Constraints and storage options are skipped, because the shards enforce them.
    fn read_attribute(&mut self, words: &mut TokenCursor<'_>) {
        let (start, spec) = (*words, &mut self.spec);
        if words.begins(&["DEFAULT"]) {
            spec.default = read_default(words);
            return;
        } else if words.group().is_some() {
            return;
        }
        match words.take(1).text().to_ascii_uppercase().as_str() {
            "NOT" => spec.nullable &= !words.accept(&["NULL"]),
            "SERIAL" => {
                words.take(2);
                self.make_serial();
            }
            "AUTO_INCREMENT" => {
                spec.nullable = false;
                spec.attributes.push("AUTO_INCREMENT".to_owned());
            }
            "INVISIBLE" => spec.attributes.push("INVISIBLE".to_owned()),
            "COMMENT" | "SRID" => {
                words.take(1);
                spec.attributes.push(plain(start.before(*words)));
            }
            "ON" if words.accept(&["UPDATE"]) => {
                words.take(1);
                words.group();
                spec.attributes.push(plain(start.before(*words)));
            }
            "AS" => {
                let expression = words.group().map(plain).unwrap_or_default();
                let storage = if words.accept(&["STORED", "PERSISTENT"]) { "STORED" } else { "VIRTUAL" };
                spec.generated = Some(format!("AS ({expression}) {storage}"));
            }
            "UNIQUE" => {
                words.accept(&["KEY"]);
                self.is_unique = true;
            }
            "KEY" => (self.is_primary, spec.nullable) = (true, false),
            "REFERENCES" => {
                while !words.is_empty() && !words.begins(&["FIRST", "AFTER"]) {
                    words.take(1);
                }
            }
            "COLLATE" | "CHARSET" | "SET" | "COLUMN_FORMAT" | "STORAGE" => drop(words.take(1)),
            // The partitioning of an `ALTER TABLE` follows its last clause without a comma.
            "PARTITION" => drop(words.take(usize::MAX)),
            "FIRST" => self.place = Some(ColumnPlace::First),
            "AFTER" => self.place = words.name().map(|name| ColumnPlace::After(name.to_owned())),
            _ => {}
        }
    }
}

impl ColumnSpec {
    fn value_of_default(&self) -> AddedValue {
        if self.generated.is_some() || self.attributes.iter().any(|one| one == "AUTO_INCREMENT") {
            return AddedValue::Unknown;
        }
        AddedValue::of(&self.column_type, self.collation.as_deref(), self.nullable, self.default.as_deref())
    }

    /// The definition as SQL, from the name on.
    pub fn sql(&self) -> String {
        let mut parts = vec![quote(&self.name)];
        if self.is_json {
            parts.push("JSON".to_owned());
        } else {
            parts.push(self.column_type.clone());
            parts.extend(self.collation.as_deref().map(collation_sql));
        }
        parts.extend(self.generated.clone());
        // MariaDB accepts neither word for a generated column, and MySQL needs only one.
        match (self.nullable, &self.generated) {
            (false, _) => parts.push("NOT NULL".to_owned()),
            (true, None) => parts.push("NULL".to_owned()),
            (true, Some(_)) => {}
        }
        parts.extend(self.default.as_ref().map(|default| format!("DEFAULT {default}")));
        parts.extend(self.attributes.iter().cloned());
        parts.join(" ")
    }

    /// Whether the same bytes in a row image mean the same value in both columns.
    pub fn encodes_like(&self, other: &ColumnSpec) -> bool {
        self.collation == other.collation && column_type::are_equal(&self.column_type, &other.column_type)
    }

    /// Whether both columns can have exactly the same values.
    pub fn stores_like(&self, other: &ColumnSpec) -> bool {
        self.encodes_like(other) && self.nullable == other.nullable && self.is_computed_like(other)
    }

    /// Whether the definitions are equal, apart from the name and from spelling.
    pub fn is_defined_like(&self, other: &ColumnSpec) -> bool {
        let value = self.value_of_default();
        self.stores_like(other)
            && (&self.generated, &self.attributes) == (&other.generated, &other.attributes)
            && (self.default == other.default
                || value != AddedValue::Unknown && value == other.value_of_default())
    }

    /// Whether this column's type holds all values of the other's, apart from NULL.
    pub fn holds(&self, other: &ColumnSpec) -> bool {
        self.collation == other.collation
            && self.is_computed_like(other)
            && column_type::holds(&self.column_type, &other.column_type)
    }

    fn is_computed_like(&self, other: &ColumnSpec) -> bool {
        self.generated.is_some() == other.generated.is_some()
    }
}
