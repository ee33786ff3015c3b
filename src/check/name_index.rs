//! Finds the tables of a channel among thousands without looking at each: there may be as many channels.

use std::collections::BTreeSet;

use weft_core::tables::{TableFilter, TableName};

/// Places in a list of tables, in the order of their names without regard to case.
#[derive(Debug, Clone, Default)]
pub struct NameIndex(Vec<(String, usize)>);

impl NameIndex {
    pub fn of<'a>(names: impl Iterator<Item = &'a TableName>) -> NameIndex {
        let mut all: Vec<(String, usize)> = names.map(|name| folded(&name.to_string())).zip(0..).collect();
        all.sort_unstable();
        NameIndex(all)
    }

    /// All that the filter chooses, however the server compares names, and some more.
    pub fn candidates(&self, filter: &TableFilter) -> BTreeSet<usize> {
        let taking_in = filter.globs.iter().filter(|glob| !glob.starts_with('!'));
        let of_glob = |glob: &String| match glob.split_once(['*', '?']) {
            Some((beginning, _)) => self.find(beginning, |name, wanted| name.starts_with(wanted)),
            None => self.spelled(glob),
        };
        taking_in.flat_map(of_glob).collect()
    }

    /// Those whose `schema.table` is this, in any case.
    pub fn spelled(&self, text: &str) -> Vec<usize> {
        self.find(text, |name, wanted| name == wanted)
    }

    fn find(&self, text: &str, fits: fn(&str, &str) -> bool) -> Vec<usize> {
        let wanted = folded(text);
        let from = self.0.partition_point(|(name, _)| *name < wanted);
        self.0[from..].iter().take_while(|(name, _)| fits(name, &wanted)).map(|(_, at)| *at).collect()
    }
}

/// A sigma has another small letter at the end of a word, which a glob's beginning need not be.
fn folded(text: &str) -> String {
    text.to_lowercase().replace('ς', "σ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use weft_core::tables::NameCase;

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
