//! Records the SCN from which the event buffer contains the tables of each feed.
//!
//! A node that starts to capture for a different set of feeds adds a [note](crate::common::catalog::note) to the
//! catalog.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::common::catalog::note::NoteSubject;
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::scn::Scn;
use crate::common::tables::TableFilter;

/// A global binlog reads each member as a feed with this prefix before its name. No feed can have such a name.
const GLOBAL_PREFIX: &str = "/global/";

/// The feeds of an instance, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapturedFeeds(pub BTreeMap<String, CapturedFeed>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapturedFeed {
    pub tables: TableFilter,
    /// The feed has a sink.
    pub is_sent: bool,
}

impl CapturedFeeds {
    pub fn tables(&self) -> Vec<TableFilter> {
        self.0.values().map(|feed| feed.tables.clone()).collect()
    }

    /// Makes the instance a member of the global instance with this full name.
    pub fn add_global(&mut self, global: &str, tables: TableFilter) {
        self.0.insert(format!("{GLOBAL_PREFIX}{global}"), CapturedFeed { tables, is_sent: false });
    }

    /// Whether the instance is a member of a global binlog.
    pub fn has_global(&self) -> bool {
        self.0.keys().any(|name| name.starts_with(GLOBAL_PREFIX))
    }

    /// The note to add to the catalog before capturing for these feeds, unless it already lists them.
    pub fn note(&self, catalog: &[impl Borrow<CatalogEntry>]) -> Option<CatalogItem> {
        let noted = notes(catalog).next().map(|(_, feeds)| feeds).unwrap_or_default();
        (noted != *self).then(|| NoteSubject::Feeds.note(self))
    }
}

/// Returns the catalog's notes about feeds, newest first.
fn notes(catalog: &[impl Borrow<CatalogEntry>]) -> impl Iterator<Item = (Scn, CapturedFeeds)> {
    let read = |entry: &CatalogEntry| {
        Some((entry.began, NoteSubject::Feeds.content_of::<CapturedFeeds>(&entry.what)?))
    };
    catalog.iter().rev().filter_map(move |entry| read(entry.borrow()))
}

fn since(catalog: &[impl Borrow<CatalogEntry>], holds: impl Fn(&CapturedFeeds) -> bool) -> Option<Scn> {
    notes(catalog).take_while(|(_, feeds)| holds(feeds)).map(|(began, _)| began).min()
}

/// Returns the SCN after which all frames have what a feed of these tables needs, or `None` if the tables are
/// not being captured.
pub fn captured_since(catalog: &[impl Borrow<CatalogEntry>], tables: &TableFilter) -> Option<Scn> {
    since(catalog, |feeds| feeds.0.values().any(|feed| feed.tables.covers(tables)))
}

/// Returns the SCN at which the feed was given a sink, or `None` if capture does not know of the sink yet.
pub fn sent_since(catalog: &[impl Borrow<CatalogEntry>], feed: &str) -> Option<Scn> {
    since(catalog, |feeds| feeds.0.get(feed).is_some_and(|feed| feed.is_sent))
}

/// Returns the SCN after which the instance was captured as a member of this global instance, or `None` if it is not.
pub fn member_since(catalog: &[impl Borrow<CatalogEntry>], global: &str) -> Option<Scn> {
    let name = format!("{GLOBAL_PREFIX}{global}");
    since(catalog, |feeds| feeds.0.contains_key(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::catalog::CatalogId;

    /// With each of these as the only feed's tables in turn, from positions 0, 1 and so on.
    fn catalog(history: &[&[&str]]) -> Vec<CatalogEntry> {
        let mut catalog = Vec::new();
        for (at, globs) in (0..).zip(history) {
            let feed = CapturedFeed { tables: TableFilter::new(globs.iter().copied()), is_sent: false };
            let feeds =
                CapturedFeeds((!globs.is_empty()).then(|| ("a".to_owned(), feed)).into_iter().collect());
            let entry = |what| CatalogEntry { id: CatalogId(0), began: Scn::of_transaction(1, 1, at), what };
            catalog.extend(feeds.note(&catalog).map(entry));
        }
        catalog
    }

    fn since(history: &[&[&str]]) -> Option<u64> {
        let now = TableFilter::new(history[history.len() - 1].iter().copied());
        captured_since(&catalog(history), &now).map(|scn| scn.log_pos)
    }

    #[test]
    fn a_feed_has_its_history_since_all_its_tables_were_captured_without_a_break() {
        assert_eq!(since(&[&["d.t"], &["d.t"]]), Some(0));
        assert_eq!(since(&[&["d.t"], &["d.*"]]), Some(1));
        assert_eq!(since(&[&["d.*"], &["d.t*", "!d.tmp"]]), Some(0));
        assert_eq!(since(&[&["d.*", "!d.tmp"], &["d.*"]]), Some(1));
        assert_eq!(since(&[&["d.?"], &["d.*"]]), Some(1));
        assert_eq!(since(&[&["d.t"], &[], &["d.t"]]), Some(2), "it was removed meanwhile");
        assert_eq!(captured_since(&catalog(&[&["d.t"], &[]]), &TableFilter::new(["d.t"])), None);
    }

    #[test]
    fn an_instance_without_feeds_has_no_note() {
        assert_eq!(catalog(&[&[], &[]]), []);
    }
}
