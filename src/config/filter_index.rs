//! An index of table filters that finds those which may overlap a given filter. It avoids comparing all
//! pairs, because a deployment may have thousands of channels.

use std::collections::{BTreeSet, HashMap};

use weft_core::common::tables::TableFilter;

/// Table filters with a key each, in the order in which they were added.
#[derive(Debug, Clone)]
pub(super) struct FilterIndex<K> {
    filters: Vec<(K, TableFilter)>,
    /// Indexes into `filters`, by the schema of their patterns. The key is `None` if the schema has
    /// wildcards.
    by_schema: HashMap<Option<String>, Vec<usize>>,
    /// Like `by_schema`, but only for patterns with wildcards.
    wild: HashMap<Option<String>, Vec<usize>>,
    /// Indexes into `filters`, by table name, for patterns without wildcards.
    named: HashMap<String, Vec<usize>>,
}

impl<K> Default for FilterIndex<K> {
    fn default() -> FilterIndex<K> {
        let (filters, by_schema, wild, named) = (Vec::new(), HashMap::new(), HashMap::new(), HashMap::new());
        FilterIndex { filters, by_schema, wild, named }
    }
}

fn has_wildcards(text: &str) -> bool {
    text.contains(['*', '?'])
}

/// Returns the pattern's schema, or `None` if it has no dot or the schema has wildcards.
fn schema(glob: &str) -> Option<String> {
    let (schema, _) = glob.split_once('.')?;
    (!has_wildcards(schema)).then(|| schema.to_owned())
}

/// Returns the filter's including patterns in lower case, because some servers ignore the case of names.
fn including_globs(filter: &TableFilter) -> impl Iterator<Item = String> {
    filter.globs.iter().filter(|glob| !glob.starts_with('!')).map(|glob| glob.to_lowercase())
}

impl<K> FilterIndex<K> {
    pub fn add(&mut self, key: K, filter: TableFilter) {
        let place = self.filters.len();
        for glob in including_globs(&filter) {
            self.by_schema.entry(schema(&glob)).or_default().push(place);
            match has_wildcards(&glob) {
                true => self.wild.entry(schema(&glob)).or_default().push(place),
                false => self.named.entry(glob).or_default().push(place),
            }
        }
        self.filters.push((key, filter));
    }

    pub fn all(&self) -> impl Iterator<Item = &(K, TableFilter)> {
        self.filters.iter()
    }

    /// Returns all filters that may have a table in common with `filter`, and possibly some that have none.
    pub fn candidates<'a>(
        &'a self,
        filter: &TableFilter,
    ) -> impl Iterator<Item = &'a (K, TableFilter)> + use<'a, K> {
        let mut places: BTreeSet<usize> = BTreeSet::new();
        let mut take = |from: Option<&Vec<usize>>| places.extend(from.into_iter().flatten());
        for glob in including_globs(filter) {
            let schema = schema(&glob);
            match (has_wildcards(&glob), &schema) {
                (true, None) => self.by_schema.values().for_each(|places| take(Some(places))),
                (true, Some(_)) => [&schema, &None].into_iter().for_each(|one| take(self.by_schema.get(one))),
                (false, _) => {
                    take(self.named.get(&glob));
                    take(self.wild.get(&schema));
                    take(self.wild.get(&None));
                }
            }
        }
        places.into_iter().map(|place| &self.filters[place])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_may_share_a_table_is_found_and_others_of_the_schema_are_not() {
        let mut sharing = FilterIndex::default();
        let filters = ["shop.orders", "shop.users", "shop.u*", "crm.*", "*.users", "*"];
        for glob in filters {
            sharing.add(glob, TableFilter::new([glob, "!shop.old"]));
        }
        let found = |glob: &str| {
            sharing.candidates(&TableFilter::new([glob])).map(|(key, _)| *key).collect::<Vec<_>>()
        };
        assert_eq!(found("shop.orders"), ["shop.orders", "shop.u*", "*.users", "*"]);
        assert_eq!(found("shop.orders"), found("Shop.Orders"));
        assert_eq!(found("shop.*"), ["shop.orders", "shop.users", "shop.u*", "*.users", "*"]);
        assert_eq!(found("crm.users"), ["crm.*", "*.users", "*"]);
        assert_eq!(found("sh?p.*"), filters);
        assert_eq!(found("!shop.orders"), [""; 0]);
    }
}
