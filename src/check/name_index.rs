//! An index of table names, which finds a channel's tables without scanning all of them. There may be
//! thousands of both tables and channels.

use std::collections::BTreeSet;

use weft_core::common::tables::{TableFilter, TableName};

/// Indexes into a list of tables, sorted by case-folded name.
#[derive(Debug, Clone, Default)]
pub struct NameIndex(Vec<(String, usize)>);

impl NameIndex {
    pub fn of<'a>(names: impl Iterator<Item = &'a TableName>) -> NameIndex {
        let mut all: Vec<(String, usize)> = names.map(|name| folded(&name.to_string())).zip(0..).collect();
        all.sort_unstable();
        NameIndex(all)
    }

    /// Returns a superset of the tables that the filter chooses, however the server compares names.
    pub fn candidates(&self, filter: &TableFilter) -> BTreeSet<usize> {
        let taking_in = filter.globs.iter().filter(|glob| !glob.starts_with('!'));
        let of_glob = |glob: &String| match glob.split_once(['*', '?']) {
            Some((beginning, _)) => self.find(beginning, |name, wanted| name.starts_with(wanted)),
            None => self.spelled(glob),
        };
        taking_in.flat_map(of_glob).collect()
    }

    /// Returns the tables whose `schema.table` equals this text, ignoring case.
    pub fn spelled(&self, text: &str) -> Vec<usize> {
        self.find(text, |name, wanted| name == wanted)
    }

    fn find(&self, text: &str, fits: fn(&str, &str) -> bool) -> Vec<usize> {
        let wanted = folded(text);
        let from = self.0.partition_point(|(name, _)| *name < wanted);
        self.0[from..].iter().take_while(|(name, _)| fits(name, &wanted)).map(|(_, at)| *at).collect()
    }
}

/// Folds case. A Greek sigma has a special lowercase form at the end of a word, but a pattern's prefix may
/// end inside a word.
fn folded(text: &str) -> String {
    text.to_lowercase().replace('ς', "σ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use weft_core::common::tables::NameCase;

    use super::*;

    proptest! {
        #[test]
        fn no_table_that_a_filter_chooses_is_missed(
            names in prop::collection::vec(("[aAΣ.]{1,2}", "[aAΣσ.]{1,3}"), 0..20),
            globs in prop::collection::vec("!?[aAΣσ.*?]{1,5}", 1..4),
        ) {
            let names: Vec<TableName> = names.into_iter().map(|(schema, table)| TableName::new(schema, table)).collect();
            let (index, filter) = (NameIndex::of(names.iter()), TableFilter::new(globs));
            for case in [NameCase::Matters, NameCase::Ignored] {
                let filter = case.filter(filter.clone());
                let candidates = index.candidates(&filter);
                for (at, name) in names.iter().enumerate() {
                    prop_assert!(!filter.chooses(&case.name(name.clone())) || candidates.contains(&at), "{name}");
                }
            }
        }
    }
}
