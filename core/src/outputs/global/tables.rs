//! The merged tables of a global instance, each with the members' tables that make it up. Copies, dumps and snapshots read
//! those parts one after another.

use std::collections::BTreeMap;

use crate::apply::copy::chunk::KeyCursor;
use crate::common::tables::TableName;

/// One member's table that is part of a merged table. Parts are read in this type's order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TablePart {
    /// The member's full name.
    pub member: String,
    /// The table's name at the member.
    pub table: TableName,
}

/// One merged table. It has at least one part.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableParts {
    /// Each part, with a description of its columns.
    layouts: BTreeMap<TablePart, String>,
    /// The sum of the members' estimates.
    pub rows: u64,
}

/// All merged tables, by their names in the global binlog.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MergedListing(pub BTreeMap<TableName, TableParts>);

impl MergedListing {
    /// Adds a part. Parts with the same columns must have the same `layout`.
    pub fn add(&mut self, merged: TableName, part: TablePart, layout: String, rows: u64) {
        let table = self.0.entry(merged).or_default();
        table.layouts.insert(part, layout);
        table.rows += rows;
    }

    /// The schemas that have merged tables, in sorted order.
    pub fn schemas(&self) -> Vec<&str> {
        let mut schemas: Vec<&str> = self.0.keys().map(|name| name.schema.as_str()).collect();
        schemas.dedup();
        schemas
    }

    /// Whether both have the same parts with the same columns.
    pub fn has_layouts_of(&self, other: &MergedListing) -> bool {
        self.0.keys().eq(other.0.keys())
            && self.0.values().zip(other.0.values()).all(|(own, other)| own.layouts == other.layouts)
    }
}

impl TableParts {
    pub fn parts(&self) -> impl Iterator<Item = &TablePart> {
        self.layouts.keys()
    }

    /// Says which two parts have different columns, or returns `None` if all agree. Their rows cannot be read as one
    /// table then.
    pub fn disagreement(&self) -> Option<String> {
        let (first, layout) = self.layouts.first_key_value()?;
        let (other, _) = self.layouts.iter().find(|(_, other)| *other != layout)?;
        Some(format!(
            "{} at {} and {} at {} have different columns; finish the schema change on all shards",
            first.table, first.member, other.table, other.member
        ))
    }

    /// The parts that remain to be read after a cursor, each with the key after which its rows start. If the cursor's
    /// part is gone, reading continues with the next one.
    pub fn after(&self, cursor: Option<&KeyCursor>) -> Vec<(TablePart, Option<KeyCursor>)> {
        let Some((at, key)) = cursor.and_then(TablePart::of_cursor) else {
            return self.parts().map(|part| (part.clone(), None)).collect();
        };
        let rest = self.parts().filter(|part| **part >= at);
        rest.map(|part| (part.clone(), (*part == at).then(|| key.clone()))).collect()
    }
}

/// Begins the `order` of a cursor that names a part. No name contains a zero byte.
const PART_PREFIX: &str = "\0g";

impl TablePart {
    /// Turns a cursor of this part into one of the merged table. Its `order` matches no table, so a feed does not assume
    /// that it has seen all rows with smaller keys.
    pub fn cursor(&self, key: KeyCursor) -> KeyCursor {
        let TablePart { member, table: TableName { schema, table } } = self;
        KeyCursor { order: format!("{PART_PREFIX}{member}\0{schema}\0{table}\0{}", key.order), ..key }
    }

    /// A cursor of the merged table before the first row of this part.
    pub fn start(&self) -> KeyCursor {
        // A stored cursor without values would stand for no cursor.
        self.cursor(KeyCursor { order: String::new(), values: vec![Vec::new()] })
    }

    fn of_cursor(cursor: &KeyCursor) -> Option<(TablePart, KeyCursor)> {
        let mut fields = cursor.order.strip_prefix(PART_PREFIX)?.splitn(4, '\0');
        let (member, table) = (fields.next()?.to_owned(), TableName::new(fields.next()?, fields.next()?));
        let key = KeyCursor { order: fields.next()?.to_owned(), values: cursor.values.clone() };
        Some((TablePart { member, table }, key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(member: &str, table: &str) -> TablePart {
        TablePart { member: member.to_owned(), table: TableName::new("shop", table) }
    }

    fn table(parts: &[(TablePart, &str)]) -> TableParts {
        let (mut listing, name) = (MergedListing::default(), TableName::new("shop", "orders"));
        parts.iter().for_each(|(part, layout)| listing.add(name.clone(), part.clone(), (*layout).into(), 1));
        listing.0.remove(&name).expect("it has parts")
    }

    #[test]
    fn reading_resumes_in_the_part_of_the_cursor_or_in_the_next_one() {
        let (a, b, c) = (part("s1", "o_0"), part("s1", "o_1"), part("s2", "o_0"));
        let key = KeyCursor { order: "id int 0".into(), values: vec![b"7".to_vec()] };
        let all = table(&[(c.clone(), ""), (a.clone(), ""), (b.clone(), "")]);
        assert_eq!(all.after(None), [(a.clone(), None), (b.clone(), None), (c.clone(), None)]);
        let cursor = b.cursor(key.clone());
        assert_eq!(all.after(Some(&cursor)), [(b, Some(key)), (c.clone(), None)]);
        assert_eq!(table(&[(a, ""), (c.clone(), "")]).after(Some(&cursor)), [(c, None)]);
    }

    #[test]
    fn parts_with_different_columns_are_named() {
        assert_eq!(table(&[(part("s1", "o"), "id"), (part("s2", "o"), "id")]).disagreement(), None);
        let why = table(&[(part("s1", "o"), "id"), (part("s2", "o"), "id,note")]).disagreement();
        assert!(why.is_some_and(|why| why.starts_with("shop.o at s1 and shop.o at s2 have different")));
    }
}
