//! The columns and prefix lengths of unique keys, and how the catalog stores them.
//!
//! A [`UniqueKey`] is stored and sent to other nodes, and has no field for prefix lengths. A key with a
//! prefix therefore has no `columns`, and lists its parts after its name: `"by_address 2:255,0 "` is the key
//! `by_address` on the first 255 characters of column 2, and on column 0. No server accepts an index name
//! that ends with a space. Release e7a59f37 reads such an entry as a key whose parts are unknown, which is
//! how it described these keys itself.

use smallvec::SmallVec;

use super::UniqueKey;

/// A column in a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct IndexPart {
    /// Index into the table's columns.
    pub column: u16,
    /// The prefix length in characters, or in bytes for a binary string. It is `None` if the whole value is
    /// indexed.
    pub prefix: Option<u32>,
}

/// In key order.
pub type IndexParts = SmallVec<[IndexPart; 4]>;

impl IndexPart {
    /// The parts of a key on whole columns.
    pub fn whole(columns: &[u16]) -> IndexParts {
        columns.iter().map(|&column| IndexPart { column, prefix: None }).collect()
    }

    /// How much of a value is compared. A whole column has the greatest length.
    pub fn length(self) -> u32 {
        self.prefix.unwrap_or(u32::MAX)
    }

    fn parse(text: &str) -> Option<IndexPart> {
        Some(match text.split_once(':') {
            Some((column, length)) => {
                IndexPart { column: column.parse().ok()?, prefix: Some(length.parse().ok()?) }
            }
            None => IndexPart { column: text.parse().ok()?, prefix: None },
        })
    }
}

impl UniqueKey {
    /// Empty `parts` describe a key whose values are not in row images, such as a key on an expression.
    pub fn of_parts(name: &str, parts: &[IndexPart]) -> UniqueKey {
        if parts.iter().all(|part| part.prefix.is_none()) {
            return UniqueKey {
                name: name.to_owned(),
                columns: parts.iter().map(|part| part.column).collect(),
            };
        }
        let listed = parts.iter().map(|part| match part.prefix {
            Some(length) => format!("{}:{length}", part.column),
            None => part.column.to_string(),
        });
        UniqueKey { name: format!("{name} {} ", Vec::from_iter(listed).join(",")), columns: Vec::new() }
    }

    /// The name of the index at the server.
    pub fn server_name(&self) -> &str {
        self.name_and_parts().map_or(self.name.as_str(), |(name, _)| name)
    }

    /// Empty if the key's values are not in row images.
    pub fn parts(&self) -> IndexParts {
        match self.name_and_parts() {
            Some((_, listed)) => {
                listed.split(',').map(IndexPart::parse).collect::<Option<IndexParts>>().unwrap_or_default()
            }
            None => IndexPart::whole(&self.columns),
        }
    }

    /// The column of each part.
    pub fn part_columns(&self) -> impl Iterator<Item = u16> {
        self.parts().into_iter().map(|part| part.column)
    }

    pub fn has_prefix(&self) -> bool {
        self.name_and_parts().is_some()
    }

    fn name_and_parts(&self) -> Option<(&str, &str)> {
        self.name.strip_suffix(' ')?.rsplit_once(' ')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_come_back_and_only_keys_with_a_prefix_are_stored_differently() {
        let parts = [IndexPart { column: 2, prefix: Some(255) }, IndexPart { column: 0, prefix: None }];
        for name in ["k", "a 1:2", " "] {
            let key = UniqueKey::of_parts(name, &parts);
            assert_eq!((key.server_name(), key.parts().as_slice()), (name, &parts[..]));
            assert!(key.has_prefix() && key.columns.is_empty());
        }
        assert_eq!(UniqueKey::of_parts("k", &parts).name, "k 2:255,0 ");
        let whole = UniqueKey::of_parts("a 1:2", &parts[1..]);
        assert_eq!(whole, UniqueKey { name: "a 1:2".to_owned(), columns: vec![0] });
        assert!(!whole.has_prefix() && UniqueKey::of_parts("k", &[]).parts().is_empty());
    }
}
