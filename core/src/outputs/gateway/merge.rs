//! Merges the changes between two positions into at most one operation for each row of a shape.

use std::sync::Arc;

use hashbrown::HashMap;

use super::error::ResetReason;
use super::row::ShapeRow;
use super::shape::Shape;
use crate::common::scn::Scn;
use crate::outputs::feed::change::RowOperation;

/// Beyond these limits of one response, a client takes a new snapshot.
pub const RESPONSE_CHANGES_MAX: usize = 10_000;
pub const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// One change of a row.
#[derive(Debug, Clone)]
pub struct WindowChange {
    pub scn: Scn,
    /// The sequence number of the transaction's GTID.
    pub txid: Option<u64>,
    pub before: Option<Arc<ShapeRow>>,
    pub after: Option<Arc<ShapeRow>>,
}

/// What a client must do with one row.
#[derive(Debug, Clone)]
pub struct RowDelta {
    pub operation: RowOperation,
    /// For a delete this is an old image, of which only the key may be sent.
    pub row: Arc<ShapeRow>,
}

/// What brings a client from one position to a later one.
#[derive(Debug, Clone, Default)]
pub struct ShapeChanges {
    /// No two have the same key.
    pub rows: Vec<RowDelta>,
    /// The transactions that touched the shape, including those whose changes were merged away. Only the newest
    /// [`RESPONSE_CHANGES_MAX`] are listed.
    pub txids: Vec<u64>,
}

impl ShapeChanges {
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.txids.is_empty()
    }
}

/// The changes that may concern a shape, in the order of their commits. They are collected under the window's lock, and
/// checked after it is released.
#[derive(Debug)]
pub struct Candidates {
    pub(super) shape: Arc<Shape>,
    pub(super) changes: Vec<WindowChange>,
    /// The same for each of the shape's subqueries.
    pub(super) memberships: Vec<Vec<WindowChange>>,
}

/// A row's images at the first and the last position, each if it was in the shape then.
type NetChange<'a> = (Option<&'a Arc<ShapeRow>>, Option<&'a Arc<ShapeRow>>);

#[derive(Default)]
struct NetChanges<'a> {
    /// Indexes into `rows`, by exact key. Keys that differ only in letter case are different rows to a client.
    places: HashMap<&'a str, usize>,
    rows: Vec<NetChange<'a>>,
    txids: Vec<u64>,
}

impl<'a> NetChanges<'a> {
    fn of(shape: &Shape, changes: &'a [WindowChange]) -> NetChanges<'a> {
        let mut net = NetChanges::default();
        for change in changes {
            let before = change.before.as_ref().filter(|row| shape.contains(row));
            let after = change.after.as_ref().filter(|row| shape.contains(row));
            if let Some(row) = before {
                net.row(row.key(), before).1 = None;
            }
            if let Some(row) = after {
                net.row(row.key(), None).1 = after;
            }
            if before.or(after).is_some() && net.txids.last() != change.txid.as_ref() {
                net.txids.extend(change.txid);
            }
        }
        net
    }

    /// `first` is used only if this is the row's first change.
    fn row(&mut self, key: &'a str, first: Option<&'a Arc<ShapeRow>>) -> &mut NetChange<'a> {
        let place = *self.places.entry(key).or_insert(self.rows.len());
        if place == self.rows.len() {
            self.rows.push((first, None));
        }
        &mut self.rows[place]
    }
}

/// During a snapshot, a client may lack any row, and some clients discard an update of an unknown row.
fn delta(change: &NetChange<'_>, is_snapshot: bool) -> Option<RowDelta> {
    let (operation, row) = match *change {
        (Some(first), Some(last)) if !is_snapshot && first.image() == last.image() => return None,
        (Some(_), Some(last)) if !is_snapshot => (RowOperation::Update, last),
        (_, Some(last)) => (RowOperation::Insert, last),
        (Some(first), None) => (RowOperation::Delete, first),
        (None, None) => return None,
    };
    Some(RowDelta { operation, row: row.clone() })
}

impl Candidates {
    /// Merges the changes for a client that has the whole shape.
    ///
    /// # Errors
    /// A membership has changed, or there are too many changes.
    pub fn merge(&self) -> Result<ShapeChanges, ResetReason> {
        self.merge_with(None)
    }

    /// Merges the changes with a page of a snapshot, which was selected at some time between the two positions. A row
    /// that changed in that time is taken from the changes.
    ///
    /// # Errors
    /// See [`Candidates::merge`].
    pub fn merge_page(&self, page: Vec<Arc<ShapeRow>>) -> Result<ShapeChanges, ResetReason> {
        self.merge_with(Some(page))
    }

    fn merge_with(&self, page: Option<Vec<Arc<ShapeRow>>>) -> Result<ShapeChanges, ResetReason> {
        for ((shape, _), changes) in self.shape.memberships.iter().zip(&self.memberships) {
            if NetChanges::of(shape, changes).rows.iter().any(|change| delta(change, false).is_some()) {
                return Err(ResetReason::Rules);
            }
        }
        let NetChanges { places, rows, mut txids } = NetChanges::of(&self.shape, &self.changes);
        let mut rows: Vec<RowDelta> =
            rows.iter().filter_map(|change| delta(change, page.is_some())).collect();
        let bytes: usize = rows.iter().map(|delta| delta.row.image().len()).sum();
        if rows.len() > RESPONSE_CHANGES_MAX || bytes > RESPONSE_BYTES_MAX {
            return Err(ResetReason::Backlog);
        }
        // The server has selected the rows, but the rule is not left to it alone.
        let is_wanted = |row: &Arc<ShapeRow>| !places.contains_key(row.key()) && self.shape.contains(row);
        let selected = page.into_iter().flatten().filter(is_wanted);
        rows.extend(selected.map(|row| RowDelta { operation: RowOperation::Insert, row }));
        txids.drain(..txids.len().saturating_sub(RESPONSE_CHANGES_MAX));
        Ok(ShapeChanges { rows, txids })
    }
}
