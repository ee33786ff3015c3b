//! The window: the recent changes of an application's tables in memory, and the listeners that wait for more.
//!
//! Each table has a floor, after which all of its changes are present. Eviction and DDL raise the floor, and a client
//! whose position is below it needs a new snapshot.

use std::collections::VecDeque;
use std::sync::Arc;

use super::error::{GatewayError, ResetReason};
use super::index::{IndexKeys, add_row_keys};
use super::layout::TableLayout;
use super::listeners::{Listeners, SubscriberId, Topic};
use super::merge::{Candidates, WindowChange};
use super::row::ShapeRow;
use super::shape::Shape;
use super::table_window::{RecentChanges, change_bytes};
use crate::common::gtid::Gtid;
use crate::common::scn::Scn;
use crate::outputs::feed::position::FeedPosition;

/// The number of transactions whose GTIDs are kept. An older offset is checked against the event buffer.
const RECENT_TRANSACTIONS_MAX: usize = 50_000;

/// The number by which TanStack DB knows a transaction: the sequence number of its GTID.
pub fn txid(gtid: &Gtid) -> u64 {
    match gtid {
        Gtid::MariaDb(gtid) => gtid.sequence,
        Gtid::MySql(gtid) => gtid.number,
    }
}

/// What one transaction did to an application's tables.
#[derive(Debug)]
pub struct WindowTransaction {
    /// The position after it.
    position: FeedPosition,
    /// The tables whose clients cannot continue past it, by number.
    resets: Vec<(usize, ResetReason)>,
    changes: Vec<(usize, WindowChange, IndexKeys)>,
    bytes: usize,
}

impl WindowTransaction {
    pub fn new(position: FeedPosition) -> WindowTransaction {
        WindowTransaction { position, resets: Vec::new(), changes: Vec::new(), bytes: 0 }
    }

    /// An estimate of the memory of its changes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a change of the table with this number.
    pub fn add(&mut self, table: usize, before: Option<ShapeRow>, after: Option<ShapeRow>) {
        if self.is_reset(table) {
            return;
        }
        let mut keys = IndexKeys::new();
        before.iter().chain(&after).for_each(|row| add_row_keys(&mut keys, row));
        let (scn, txid) = (self.position.scn, self.position.gtid.as_ref().map(txid));
        let change = WindowChange { scn, txid, before: before.map(Arc::new), after: after.map(Arc::new) };
        self.bytes += change_bytes(&change);
        self.changes.push((table, change, keys));
    }

    /// Makes all clients of a table take a new snapshot. The table's changes are then of no use.
    pub fn reset(&mut self, table: usize, reason: ResetReason) {
        if !self.is_reset(table) {
            self.resets.push((table, reason));
            self.changes.retain(|(own, ..)| *own != table);
            self.bytes = self.changes.iter().map(|(_, change, _)| change_bytes(change)).sum();
        }
    }

    pub(super) fn is_reset(&self, table: usize) -> bool {
        self.resets.iter().any(|(own, _)| *own == table)
    }

    /// The table whose changes take the most memory.
    pub(super) fn largest_table(&self) -> Option<usize> {
        let mut sizes = std::collections::BTreeMap::new();
        for (table, change, _) in &self.changes {
            *sizes.entry(*table).or_insert(0) += change_bytes(change);
        }
        sizes.into_iter().max_by_key(|(_, bytes)| *bytes).map(|(table, _)| table)
    }
}

/// `W` is what wakes a subscriber. The methods that return such values leave the waking to their caller.
#[derive(Debug)]
pub struct ChangeWindow<W> {
    position: FeedPosition,
    /// By table number.
    tables: Vec<RecentChanges>,
    recent: VecDeque<(Scn, Gtid)>,
    bytes_max: usize,
    listeners: Listeners<W>,
}

impl<W: Clone> ChangeWindow<W> {
    /// An empty window for this number of tables, which starts after `position`.
    pub fn new(tables: usize, bytes_max: usize, position: FeedPosition) -> ChangeWindow<W> {
        let tables = (0..tables).map(|_| RecentChanges::new(position.scn, ResetReason::History, 0)).collect();
        ChangeWindow { position, tables, recent: VecDeque::new(), bytes_max, listeners: Listeners::new() }
    }

    /// The position after the newest transaction.
    pub fn position(&self) -> &FeedPosition {
        &self.position
    }

    pub fn bytes(&self) -> usize {
        self.tables.iter().map(|table| table.bytes).sum()
    }

    /// Empties the window, to fill it again after `position`. All shapes must be opened again.
    #[must_use]
    pub fn restart(&mut self, position: FeedPosition) -> Vec<W> {
        let mut woken = Vec::new();
        for number in 0..self.tables.len() {
            self.tables[number].reset(position.scn, ResetReason::History);
            self.listeners.wake_table(number, Scn::ZERO, &mut woken);
        }
        self.recent.clear();
        self.position = position;
        woken
    }

    /// Adds the next transactions.
    #[must_use]
    pub fn publish(&mut self, transactions: impl IntoIterator<Item = WindowTransaction>) -> Vec<W> {
        let (before, mut woken, mut topics) = (self.position.scn, Vec::new(), Vec::<Topic>::new());
        for WindowTransaction { position, resets, changes, .. } in transactions {
            for (number, reason) in resets {
                self.reset(number, position.scn, reason, before, &mut woken);
            }
            for (number, change, keys) in changes {
                let signature =
                    change.after.as_ref().or(change.before.as_ref()).map(|row| row.layout().signature);
                if self.tables[number].signature.is_some_and(|known| Some(known) != signature) {
                    self.reset(number, position.scn, ResetReason::Schema, before, &mut woken);
                }
                let own = keys.iter().map(|key| (number, Some(*key))).chain([(number, None)]);
                topics.extend(own.filter(|topic| self.listeners.has_topic(topic)));
                self.tables[number].signature = signature;
                self.tables[number].push(change, &keys);
            }
            self.recent.extend(position.gtid.clone().map(|gtid| (position.scn, gtid)));
            self.position = position;
        }
        self.recent.drain(..self.recent.len().saturating_sub(RECENT_TRANSACTIONS_MAX));
        topics.sort_unstable();
        topics.dedup();
        topics.iter().for_each(|topic| self.listeners.wake(topic, before, &mut woken));
        while let Some(excess) = self.bytes().checked_sub(self.bytes_max).filter(|excess| *excess > 0) {
            if let Some(largest) = self.tables.iter_mut().max_by_key(|table| table.bytes) {
                largest.evict(excess.min(largest.bytes.div_ceil(2)));
            }
        }
        woken
    }

    fn reset(&mut self, number: usize, floor: Scn, reason: ResetReason, before: Scn, woken: &mut Vec<W>) {
        // Without a layout, the table's listeners have been woken already.
        if self.tables[number].layout.is_some() {
            self.listeners.wake_table(number, before, woken);
        }
        self.tables[number].reset(floor, reason);
    }

    /// The table's current definition, or else the generation with which to [install](ChangeWindow::install) one.
    ///
    /// # Errors
    /// The definition is not known.
    pub fn layout(&self, number: usize) -> Result<Arc<TableLayout>, u64> {
        self.tables[number].layout.clone().ok_or(self.tables[number].generation)
    }

    /// Takes a definition that was read from the server. The caller must have got `generation` before that, and must have
    /// waited for a fence afterwards. If the table was reset in between, the definition may be outdated and is ignored.
    pub fn install(&mut self, layout: Arc<TableLayout>, generation: u64) {
        let table = &mut self.tables[layout.number];
        if table.generation == generation && table.layout.is_none() {
            if table.signature.is_some_and(|known| known != layout.signature) {
                table.reset(self.position.scn, ResetReason::Schema);
            }
            (table.signature, table.layout) = (Some(layout.signature), Some(layout));
        }
    }

    /// Resets the shape's table, because the server no longer has the definition that the shape was made for.
    #[must_use]
    pub fn discard_layout(&mut self, shape: &Shape) -> Vec<W> {
        let (number, now, mut woken) = (shape.layout.number, self.position.scn, Vec::new());
        if self.tables[number].has_layout_of(shape) {
            self.reset(number, now, ResetReason::Schema, now, &mut woken);
        }
        woken
    }

    /// Whether the shape was made for the current definitions of its tables.
    pub fn is_current(&self, shape: &Shape) -> bool {
        shape.with_memberships().all(|shape| self.tables[shape.layout.number].has_layout_of(shape))
    }

    /// Whether the position's transaction is among the recent ones. A position without a GTID cannot be checked.
    pub fn has_passed(&self, position: &FeedPosition) -> bool {
        let found = self.recent.binary_search_by_key(&position.scn, |(scn, _)| *scn);
        position.gtid.as_ref().is_none_or(|gtid| found.is_ok_and(|at| self.recent[at].1 == *gtid))
    }

    /// # Errors
    /// The shape cannot be continued after this position.
    pub fn covers(&self, shape: &Shape, after: Scn) -> Result<(), ResetReason> {
        self.tables[shape.layout.number].covers(shape, after)
    }

    /// Collects what may have changed for a shape between `after` and the window's position. The shape's memberships
    /// must have had the same values at `after`, unless they were filled in later.
    ///
    /// # Errors
    /// The shape cannot be continued after this position.
    pub fn candidates(&self, shape: &Arc<Shape>, after: Scn) -> Result<Candidates, ResetReason> {
        let of = |shape: &Shape, after| self.tables[shape.layout.number].candidates(shape, after);
        let changes = of(shape, after)?;
        let memberships = shape.memberships.iter().map(|(member, filled)| of(member, after.max(*filled)));
        let memberships = memberships.collect::<Result<_, _>>().map_err(|_| ResetReason::Rules)?;
        Ok(Candidates { shape: shape.clone(), changes, memberships })
    }

    pub fn subscribe(&mut self, waker: W) -> SubscriberId {
        self.listeners.subscribe(waker)
    }

    pub fn unsubscribe(&mut self, id: SubscriberId) {
        self.listeners.unsubscribe(id);
    }

    /// Adds a listener whose client has the shape up to `after`. It is not woken before the next [`ChangeWindow::take`].
    ///
    /// # Errors
    /// The table has too many unindexed shapes.
    pub fn listen(
        &mut self,
        id: SubscriberId,
        tag: u64,
        shape: Arc<Shape>,
        after: Scn,
    ) -> Result<(), GatewayError> {
        self.listeners.listen(id, tag, shape, after)
    }

    pub fn unlisten(&mut self, id: SubscriberId, tag: u64) {
        self.listeners.unlisten(id, tag);
    }

    /// Advances all of a subscriber's listeners to the window's position, and returns what they may have missed. The
    /// caller must remove a listener that gets an error, here or when its changes are merged.
    pub fn take(&mut self, id: SubscriberId) -> Vec<(u64, Result<Candidates, ResetReason>)> {
        let behind = self.listeners.take_behind(id);
        behind.into_iter().map(|(tag, shape, after)| (tag, self.candidates(&shape, after))).collect()
    }
}
