//! The definition of a shard's table or of a merged table. It has columns and indexes only. Foreign keys, checks and
//! partitions belong to one shard, and are not in the log.

use serde::{Deserialize, Serialize};

use super::column::{ColumnId, ColumnPlace, ColumnSpec, DeclaredColumn};
use super::server::{ServerTraits, collation_sql, plain};
use crate::capture::binlog::sql::{SqlToken, TokenCursor};
use crate::capture::ddl::clause::is_column;
use crate::common::catalog::is_same_column;
use crate::common::tables::{TableName, quote};

pub(super) const PRIMARY: &str = "PRIMARY";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum IndexKind {
    Primary,
    Unique,
    Plain,
    Fulltext,
    Spatial,
    Vector,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct IndexSpec {
    pub name: String,
    pub kind: IndexKind,
    /// Each is a column with the SQL that follows its name, or an expression.
    pub parts: Vec<(Option<ColumnId>, String)>,
}

impl IndexSpec {
    pub fn is_unique(&self) -> bool {
        matches!(self.kind, IndexKind::Primary | IndexKind::Unique)
    }

    /// Whether the indexes differ at most in their names, which often contain the shard's number.
    pub fn is_like(&self, other: &IndexSpec) -> bool {
        self.kind == other.kind && self.parts == other.parts
    }

    pub fn columns(&self) -> impl Iterator<Item = ColumnId> {
        self.parts.iter().filter_map(|(column, _)| *column)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TableSpec {
    pub columns: Vec<ColumnSpec>,
    pub indexes: Vec<IndexSpec>,
    /// The default for new columns.
    pub collation: String,
}

impl TableSpec {
    /// Reads a `CREATE TABLE` from the parenthesis after the table's name.
    pub fn read(
        mut words: TokenCursor<'_>,
        server: &ServerTraits,
        schema_collation: &str,
    ) -> Option<TableSpec> {
        let elements = words.group()?;
        let collation = server.collation(words, schema_collation);
        let mut table = TableSpec { columns: Vec::new(), indexes: Vec::new(), collation };
        for element in elements.list().filter(|element| is_column(*element)) {
            let column = DeclaredColumn::read(element, server, &table.collation)?;
            table.add_column(column);
        }
        table.add_keys(elements.list().filter(|element| !is_column(*element)).collect());
        Some(table).filter(|table| !table.columns.is_empty())
    }

    pub fn column(&self, id: ColumnId) -> Option<&ColumnSpec> {
        self.columns.iter().find(|column| column.id == id)
    }

    pub fn named(&self, name: &str) -> Option<&ColumnSpec> {
        self.columns.iter().find(|column| is_same_column(&column.name, name))
    }

    pub fn primary_key(&self) -> Option<&[(Option<ColumnId>, String)]> {
        self.indexes.iter().find(|index| index.kind == IndexKind::Primary).map(|index| &index.parts[..])
    }

    pub fn has_index_like(&self, index: &IndexSpec) -> bool {
        self.indexes.iter().any(|own| own.is_like(index))
    }

    pub fn has_index_named(&self, name: &str) -> bool {
        self.indexes.iter().any(|index| is_same_column(&index.name, name))
    }

    /// Whether both have the same columns in the same order, and the same unique keys.
    pub fn agrees_with(&self, other: &TableSpec) -> bool {
        let is_same =
            |(a, b): (&ColumnSpec, &ColumnSpec)| a.id == b.id && a.name == b.name && a.stores_like(b);
        let has_keys_of = |a: &TableSpec, b: &TableSpec| {
            b.indexes.iter().filter(|index| index.is_unique()).all(|index| a.has_index_like(index))
        };
        self.columns.len() == other.columns.len()
            && self.columns.iter().zip(&other.columns).all(is_same)
            && has_keys_of(self, other)
            && has_keys_of(other, self)
    }

    /// Adds a column with a fresh id, unless there is one of that name.
    pub fn add_column(&mut self, mut column: DeclaredColumn) {
        if self.named(&column.spec.name).is_none() {
            let next = self.columns.iter().map(|column| ColumnId(column.id.0 + 1)).max();
            column.spec.id = next.unwrap_or(ColumnId::FRESH).max(ColumnId::FRESH);
            self.columns.push(column.spec.clone());
            self.place_column(&column);
        }
    }

    /// Moves a column to its declared place, and adds the keys that its definition declares.
    pub fn place_column(&mut self, column: &DeclaredColumn) {
        let id = column.spec.id;
        if let Some((place, at)) = column.place.as_ref().zip(self.columns.iter().position(|one| one.id == id))
        {
            let moved = self.columns.remove(at);
            let to = match place {
                ColumnPlace::First => Some(0),
                ColumnPlace::After(name) => self
                    .columns
                    .iter()
                    .position(|one| is_same_column(&one.name, name))
                    .map(|before| before + 1),
            };
            self.columns.insert(to.unwrap_or(at), moved);
        }
        for (kind, is_declared) in
            [(IndexKind::Primary, column.is_primary), (IndexKind::Unique, column.is_unique)]
        {
            if is_declared {
                self.add_index(None, kind, vec![(Some(id), String::new())]);
            }
        }
    }

    pub fn drop_column(&mut self, id: ColumnId) {
        self.columns.retain(|column| column.id != id);
        self.indexes.iter_mut().for_each(|index| index.parts.retain(|(column, _)| *column != Some(id)));
        self.indexes.retain(|index| !index.parts.is_empty());
    }

    pub fn renumber(&mut self, from: ColumnId, to: ColumnId) {
        self.columns.iter_mut().filter(|column| column.id == from).for_each(|column| column.id = to);
        let parts = self.indexes.iter_mut().flat_map(|index| &mut index.parts);
        parts.filter(|part| part.0 == Some(from)).for_each(|part| part.0 = Some(to));
    }

    /// The same definition for another merged table, in which the ids mean nothing.
    pub fn with_fresh_ids(&self) -> TableSpec {
        let mut copy = self.clone();
        self.columns
            .iter()
            .for_each(|column| copy.renumber(column.id, ColumnId(column.id.0 | ColumnId::FRESH.0)));
        copy
    }

    /// Adds the indexes among these elements of a table. A foreign key gets an index if no other serves it.
    pub fn add_keys(&mut self, mut elements: Vec<TokenCursor<'_>>) {
        elements.sort_by_key(|element| element.behind("FOREIGN").is_some());
        for element in elements {
            self.add_key(element);
        }
        let key: Vec<ColumnId> = self.primary_key().into_iter().flatten().filter_map(|part| part.0).collect();
        self.columns
            .iter_mut()
            .filter(|column| key.contains(&column.id))
            .for_each(|column| column.nullable = false);
    }

    fn add_key(&mut self, mut words: TokenCursor<'_>) -> Option<()> {
        let mut name = None;
        if words.accept(&["CONSTRAINT"]) && !words.begins(&[PRIMARY, "UNIQUE", "FOREIGN", "CHECK"]) {
            name = words.name();
        }
        let is_foreign = words.begins(&["FOREIGN"]);
        let kind = match words.take(1).text().to_ascii_uppercase().as_str() {
            PRIMARY => IndexKind::Primary,
            "UNIQUE" => IndexKind::Unique,
            "KEY" | "INDEX" | "FOREIGN" => IndexKind::Plain,
            "FULLTEXT" => IndexKind::Fulltext,
            "SPATIAL" => IndexKind::Spatial,
            "VECTOR" => IndexKind::Vector,
            _ => return None,
        };
        words.skip(&["KEY", "INDEX", "IF", "NOT", "EXISTS"]);
        if !words.begins(&["USING", "ON"]) {
            name = words.name().or(name);
        }
        while !words.is_empty() && words.peek() != Some(&SqlToken::Mark('(')) {
            words.take(1);
        }
        let parts = words.group()?.list().map(|part| self.key_part(part)).collect::<Option<Vec<_>>>()?;
        if !is_foreign || !self.indexes.iter().any(|index| index.parts.starts_with(&parts)) {
            self.add_index(name, kind, parts);
        }
        Some(())
    }

    fn key_part(&self, mut words: TokenCursor<'_>) -> Option<(Option<ColumnId>, String)> {
        let Some(name) = words.name() else { return Some((None, plain(words))) };
        let prefix = words.group().map(|length| format!("({})", plain(length))).unwrap_or_default();
        Some((Some(self.named(name)?.id), if words.begins(&["DESC"]) { prefix + " DESC" } else { prefix }))
    }

    /// Servers name an index after its first column. An index whose name is taken was added with `IF NOT EXISTS`.
    fn add_index(&mut self, name: Option<&str>, kind: IndexKind, parts: Vec<(Option<ColumnId>, String)>) {
        let first = parts.first().and_then(|part| self.column(part.0?));
        let stem = first.map_or("functional_index", |column| column.name.as_str());
        let name = match name {
            _ if kind == IndexKind::Primary => Some(PRIMARY.to_owned()),
            Some(name) => Some(name.to_owned()),
            None => {
                let numbered = (2..=self.indexes.len() + 2).map(|number| format!("{stem}_{number}"));
                [stem.to_owned()].into_iter().chain(numbered).find(|name| !self.has_index_named(name))
            }
        };
        if let Some(name) = name.filter(|name| !self.has_index_named(name)) {
            self.indexes.push(IndexSpec { name, kind, parts });
        }
    }

    pub fn index_sql(&self, index: &IndexSpec) -> String {
        let part = |(column, text): &(Option<ColumnId>, String)| {
            let name = column.and_then(|id| self.column(id)).map(|column| quote(&column.name));
            name.unwrap_or_default() + text
        };
        let parts = Vec::from_iter(index.parts.iter().map(part)).join(", ");
        let kind = match index.kind {
            IndexKind::Primary => return format!("PRIMARY KEY ({parts})"),
            IndexKind::Unique => "UNIQUE ",
            IndexKind::Plain => "",
            IndexKind::Fulltext => "FULLTEXT ",
            IndexKind::Spatial => "SPATIAL ",
            IndexKind::Vector => "VECTOR ",
        };
        format!("{kind}KEY {} ({parts})", quote(&index.name))
    }

    pub fn create_sql(&self, name: &TableName) -> String {
        let indexes = self.indexes.iter().map(|index| self.index_sql(index));
        let elements = Vec::from_iter(self.columns.iter().map(ColumnSpec::sql).chain(indexes)).join(",\n  ");
        let collation = collation_sql(&self.collation);
        format!("CREATE TABLE IF NOT EXISTS {} (\n  {elements}\n) DEFAULT {collation}", name.quoted())
    }
}
