//! The catalog, which is the schema history of one instance. It holds every version of every captured table
//! with the SCN at which that version began, the DDL statements, and the format description events that are
//! needed to decode rows.
//!
//! A frame refers to table versions and formats by their ids in the catalog. A reader that does not know an
//! id yet is sent the entry first.

pub mod index;
mod legacy;
pub mod note;
pub mod sql_type;
pub mod system;

use rkyv::{Archive, Deserialize, Serialize};

use crate::common::charset::BINARY;
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use note::NoteSubject;

/// The index of an entry in an instance's catalog, counted from 0. An id is never reused.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[rkyv(derive(Debug))]
pub struct CatalogId(pub u32);

/// The id for rows of a copy. A chunk of a copy brings its own table version and format, which are in no
/// catalog.
pub const UNLISTED: CatalogId = CatalogId(u32::MAX);

/// One entry of the schema history. Persisted and sent as rkyv; `CATALOG_FORMAT` versions it.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct CatalogEntry {
    pub id: CatalogId,
    /// The entry applies from this SCN (inclusive) until a later entry for the same table, or a later format.
    pub began: Scn,
    pub what: CatalogItem,
}

/// The version of the catalog's layout. Format 3 adds [`CatalogItem::Note`], and is otherwise the same as format 2.
pub const CATALOG_FORMAT: u16 = 3;

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum CatalogItem {
    Table(TableVersion),
    /// A format description event, header included, without checksum, in-use flag cleared.
    Format(Vec<u8>),
    /// A DDL statement seen in the binlog.
    Ddl {
        schema: String,
        statement: String,
    },
    /// The server that the epoch of `began` is captured from; `log_base` is the name of its binlog
    /// files without the number.
    Server {
        server_id: u32,
        log_base: String,
    },
    /// A [note](mod@note) about how the following transactions were captured.
    Note {
        subject: NoteSubject,
        json: String,
    },
}

/// One version of one table.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct TableVersion {
    pub name: TableName,
    /// In the order of the row images.
    pub columns: Vec<Column>,
    /// The columns of the primary key in key order, as indexes into `columns`. Empty if there is no primary
    /// key.
    pub primary_key: Vec<u16>,
    /// The secondary unique keys, and the primary key if it has a prefix. The binlog does not contain them,
    /// so they are read from the server when the version is first seen.
    pub unique_keys: Vec<UniqueKey>,
    /// Foreign keys to unique keys of other tables or of this one. Read from the server like
    /// `unique_keys`.
    pub foreign_keys: Vec<ForeignKey>,
    /// Whether the binlog itself gave the names, signedness and character sets (`binlog_row_metadata=FULL`).
    pub exact: bool,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct UniqueKey {
    /// The index name. For a key with a prefix, the key's parts follow the name: see [`index`].
    pub name: String,
    /// Indexes into the table's columns, in key order. Empty unless the key is on whole columns.
    pub columns: Vec<u16>,
}

/// A foreign key, by the key of the parent that it refers to.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ForeignKey {
    pub parent: TableName,
    /// `PRIMARY` or the name of the parent's unique key.
    pub parent_key: String,
    /// Indexes into the child's columns, in the order of the parent's key.
    pub columns: Vec<u16>,
}

/// One column, as the table map event and the server describe it.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    /// The type byte of the table map event (`MYSQL_TYPE_*`).
    pub type_code: u8,
    /// The type's metadata from the table map event, read as little-endian. It is 0 if the type has none.
    pub meta: u16,
    pub nullable: bool,
    pub unsigned: bool,
    /// Collation id of a character column (`information_schema.collations.id`), 63 for binary; 0 if
    /// not a character column.
    pub collation: u16,
    /// `COLUMN_TYPE` of the information schema, for example `int(10) unsigned`. It is `None` if the table was
    /// altered again before the server could be asked.
    pub column_type: Option<String>,
    /// `COLUMN_DEFAULT` as the information schema prints it, or `None` if there is no default. A target is
    /// instead sent [the default that the column was added with](crate::capture::ddl::added_default), and [the column's
    /// history](crate::capture::ddl::column_history).
    pub default: Option<String>,
    /// Whether the server computes the column, so that SQL never writes it. In the version that a target is
    /// sent, this also flags columns that were dropped later. The target's table may lack such a column.
    pub generated: bool,
    /// Labels of ENUM and SET columns, in order; empty for other types.
    pub labels: Vec<String>,
}

/// MariaDB's types that are stored as bytes but displayed as text.
pub const ADDRESSES: [&str; 3] = ["uuid", "inet4", "inet6"];

impl Column {
    /// Whether the column may have one of the types in [`ADDRESSES`]. The binlog shows those as BINARY(16)
    /// and BINARY(4). Nothing more is known if the table was altered before the server was asked for its
    /// types.
    pub fn may_be_address(&self) -> bool {
        const BINARY_4: u16 = u16::from_le_bytes([254, 4]);
        const BINARY_16: u16 = u16::from_le_bytes([254, 16]);
        self.column_type.is_none()
            && self.collation == BINARY
            && self.type_code == 254
            && matches!(self.meta, BINARY_4 | BINARY_16)
    }

    /// The collation of a text column, or `None` for binary and all other types. The binlog describes UUID,
    /// INET, GEOMETRY and VECTOR columns as binary strings, but the information schema does not.
    pub fn text_collation(&self) -> Option<u16> {
        (self.collation != 0 && self.collation != BINARY).then_some(self.collation)
    }
}

/// Whether two names refer to the same column. Column names are case-insensitive, even where table names are
/// not.
pub fn is_same_column(a: &str, b: &str) -> bool {
    let lower = |name: &str| name.chars().flat_map(char::to_lowercase).collect::<String>();
    a.eq_ignore_ascii_case(b) || !a.is_ascii() && lower(a) == lower(b)
}

impl TableVersion {
    /// Whether all keys refer to existing columns. A version that was received from another node must be
    /// checked.
    pub fn is_valid(&self) -> bool {
        let keyed = self.primary_key.iter().chain(self.foreign_keys.iter().flat_map(|key| &key.columns));
        let mut keyed = keyed.copied().chain(self.unique_keys.iter().flat_map(UniqueKey::part_columns));
        keyed.all(|column| usize::from(column) < self.columns.len())
    }

    /// Whether the table has neither a primary key nor a unique key that serves as one.
    pub fn is_keyless(&self) -> bool {
        self.primary_key.is_empty()
    }

    /// Index of the column with this name.
    pub fn column(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| is_same_column(&column.name, name))
    }

    /// Whether raw row images of this version can be applied to the table `target`. That requires the same
    /// columns in the same order, with identical types. A system-versioned table never fits, because it must
    /// write its own history, which it does only for SQL statements.
    pub fn images_fit(&self, target: &TableVersion) -> bool {
        self.columns.len() == target.columns.len()
            && !target.is_versioned()
            && self.primary_key == target.primary_key
            && self.columns.iter().zip(&target.columns).all(|(a, b)| {
                is_same_column(&a.name, &b.name)
                    && a.column_type.is_some()
                    && a.column_type == b.column_type
                    && a.text_collation() == b.text_collation()
                    && a.nullable == b.nullable
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;

    fn table(column_type: &str, collation: u16) -> TableVersion {
        let column = Column { column_type: Some(column_type.to_owned()), ..column("v", 254, 0, collation) };
        TableVersion {
            name: TableName::new("shop", "t"),
            columns: vec![column],
            primary_key: vec![0],
            unique_keys: vec![],
            foreign_keys: vec![],
            exact: true,
        }
    }

    #[test]
    fn column_names_have_no_case() {
        let mut other = table("int(11)", 0);
        other.columns[0].name = "V".to_owned();
        assert_eq!(other.column("v"), Some(0));
        assert!(table("int(11)", 0).images_fit(&other));
        assert!(is_same_column("Größe", "GRÖSSE".replace("SS", "ß").as_str()));
        assert!(!is_same_column("a", "á") && !is_same_column("e", "é"));
    }

    #[test]
    fn images_fit_where_the_types_are_alike_and_text_has_the_same_collation() {
        // The binlog says that a UUID is a binary string, the information schema that it is no string.
        assert!(table("uuid", BINARY).images_fit(&table("uuid", 0)));
        assert!(!table("uuid", BINARY).images_fit(&table("inet6", 0)));
        assert!(table("char(9)", 45).images_fit(&table("char(9)", 45)));
        assert!(!table("char(9)", 45).images_fit(&table("char(9)", 46)));
        assert!(!table("char(9)", 45).images_fit(&table("char(9)", BINARY)));
    }
}
