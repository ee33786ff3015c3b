//! Finds the changes in a feed whose foreign key cascades changed other rows without logging them.
//!
//! Capture adds a [note](crate::common::catalog::note) with the cascading keys of the feeds' tables to the catalog,
//! so that every node flags the same lines at any later time.

use std::borrow::Borrow;

use crate::common::catalog::note::NoteSubject;
use crate::common::catalog::{CatalogEntry, CatalogItem};
use crate::common::scn::Scn;
use crate::common::tables::NameCase;
use crate::transport::cascade::{CascadeGraph, CascadeKey};
use crate::transport::delivery::Delivery;

/// Returns the note that records these keys in the catalog, or `None` if the catalog already has them.
pub fn note(keys: &[CascadeKey], catalog: &[impl Borrow<CatalogEntry>]) -> Option<CatalogItem> {
    let noted = catalog.iter().rev().find_map(|entry| keys_in(entry.borrow())).unwrap_or_default();
    (noted != keys).then(|| NoteSubject::Cascades.note(&keys))
}

fn keys_in(entry: &CatalogEntry) -> Option<Vec<CascadeKey>> {
    NoteSubject::Cascades.content_of(&entry.what)
}

/// The cascading keys that are in effect at a reader's position.
#[derive(Debug, Default)]
pub(crate) struct NotedCascades {
    /// Index of the first catalog entry that was not looked at yet.
    next: usize,
    graph: CascadeGraph,
    /// A note that was read, and that holds for the transactions after this SCN.
    coming: Option<(Scn, Vec<CascadeKey>)>,
}

impl NotedCascades {
    /// Moves to the transaction with this SCN. Returns the keys if they have changed since the last call.
    pub fn advance(&mut self, scn: Scn, catalog: &[impl Borrow<CatalogEntry>]) -> Option<Vec<CascadeKey>> {
        let mut changed = None;
        loop {
            if let Some((_, keys)) = self.coming.take_if(|(after, _)| *after < scn) {
                changed = Some(keys);
            }
            let Some(entry) = catalog.get(self.next).filter(|_| self.coming.is_none()) else {
                return changed;
            };
            let entry: &CatalogEntry = entry.borrow();
            self.coming = keys_in(entry).map(|keys| (entry.began, keys));
            self.next += 1;
        }
    }

    /// Returns the numbers of the rows that may have caused unlogged cascades, in ascending order. Frames
    /// must be passed in order.
    pub fn removals(&mut self, frame: &Delivery, catalog: &[impl Borrow<CatalogEntry>]) -> Vec<u32> {
        if let Some(keys) = self.advance(frame.transaction.header.scn.transaction(), catalog) {
            self.graph = CascadeGraph::new(keys, NameCase::Matters);
        }
        if self.graph.is_empty() { Vec::new() } else { self.graph.removals(frame) }
    }
}
