//! What an operator should know about the tables of a two-way channel, although nothing is wrong with them.

use weft_core::capture::key::PRIMARY;
use weft_core::capture::key::collation::supported;

use super::CheckedDirection;
use crate::check::facts::{KeyColumnFacts, TableFacts};
use crate::check::finding::Finding;

/// A note names so many keys or tables, and counts the rest.
const LISTED_MAX: usize = 100;

/// The keys in which a row of one site can evict a row of another.
pub(super) fn contested_keys(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let mut keys = Vec::new();
    for table in tables(link) {
        for key in table.keys.chunk_by(|one, next| one.key == next.key).filter(|key| is_contested(table, key))
        {
            let columns = Vec::from_iter(key.iter().map(|part| part.column.as_str()));
            keys.push(format!("{} ({})", table.name, columns.join(", ")));
        }
    }
    let Some(keys) = listed(&keys) else { return Vec::new() };
    let what = format!(
        "if two sites write the same value to one of these unique keys at the same time, the older row is \
         deleted at all sites and saved in the conflict log, and its child rows stay: {keys}"
    );
    vec![Finding { instance: None, ..Finding::note("unique-keys", "", what) }.of_channel(&link.channel.name)]
}

/// The tables that are system-versioned at either site.
pub(super) fn versioned_tables(link: &CheckedDirection<'_>) -> Vec<Finding> {
    let versioned = tables(link).into_iter().filter(|table| {
        table.is_versioned || link.to.table(&table.name).is_some_and(|other| other.is_versioned)
    });
    let names = Vec::from_iter(versioned.map(|table| table.name.to_string()));
    let Some(names) = listed(&names) else { return Vec::new() };
    let what = format!(
        "each site keeps its own history of these system-versioned tables, with the times at which changes \
         arrived at that site. Only their current rows are replicated and compared: {names}"
    );
    vec![Finding { instance: None, ..Finding::note("own-history", "", what) }.of_channel(&link.channel.name)]
}

/// The channel's tables, once for both directions. None if it is one way.
fn tables<'a>(link: &CheckedDirection<'a>) -> Vec<&'a TableFacts> {
    if !link.first || !link.channel.is_two_way() {
        return Vec::new();
    }
    link.from.chosen(&link.channel.tables_at(&link.from.instance)).collect()
}

/// Whether two different rows can be equal in the key, even with correct `AUTO_INCREMENT` settings.
fn is_contested(table: &TableFacts, key: &[KeyColumnFacts]) -> bool {
    let has_whole = |name: &str| key.iter().any(|part| part.column == name && !part.prefix);
    if key[0].key == PRIMARY {
        return key
            .iter()
            .any(|part| part.prefix || part.collation.as_ref().is_some_and(|one| !supported(one.id)));
    }
    let mut primary = table.keys.iter().filter(|part| part.key == PRIMARY);
    // Expressions are refused. Without a primary key, no row is evicted.
    let is_exempt = key.iter().any(|part| part.column.is_empty())
        || primary.all(|part| has_whole(&part.column))
        || table.columns.iter().any(|column| column.auto_increment && has_whole(&column.name));
    !is_exempt
}

fn listed(names: &[String]) -> Option<String> {
    let (named, rest) = names.split_at(names.len().min(LISTED_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(", and {} more", rest.len()) };
    (!names.is_empty()).then(|| named.join(", ") + &more)
}
