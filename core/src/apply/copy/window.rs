//! Holds the requested chunks of a copy until the direction's stream reaches their SCN.
//!
//! Each chunk has a window that records which keys change in the meantime. Those rows are dropped from the
//! chunk, because the stream has their newer state.

use std::collections::BTreeMap;

use crate::common::key_hash::KeyMap;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};
use crate::common::transaction::{Body, Ddl, Transaction};
use crate::transport::delivery::{ChunkId, Delivery};

/// If more keys than this change during a window, the chunk is read again.
const CHANGED_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub struct ChunkWindows {
    open: BTreeMap<ChunkId, ChunkWindow>,
    opened: u64,
}

#[derive(Debug)]
struct ChunkWindow {
    /// The table's name at the source.
    table: TableName,
    /// The keys that changed, or `None` if the chunk is invalid and must be read again.
    changed: Option<KeyMap<()>>,
    chunk: Option<Delivery>,
}

impl ChunkWindows {
    /// Opens a window. Call this before requesting the chunk.
    pub fn open(&mut self, table: TableName) -> ChunkId {
        let id = self.next_id();
        self.open.insert(id, ChunkWindow { table, changed: Some(KeyMap::default()), chunk: None });
        id
    }

    /// Allocates an id for a chunk that needs no window.
    pub fn next_id(&mut self) -> ChunkId {
        self.opened += 1;
        ChunkId(self.opened)
    }

    pub fn close(&mut self, id: ChunkId) {
        self.open.remove(&id);
    }

    /// Records the keys of a streamed transaction, before any transform. A row that `was_applied` by an
    /// earlier incarnation is not written again, so the chunk keeps it.
    pub fn pulled(&mut self, transaction: &Transaction, was_applied: impl Fn(Scn) -> bool) {
        let rows = match &transaction.header.body {
            Body::Rows(rows) => rows,
            Body::Ddl(ddl) => return self.altered(ddl),
            Body::Heartbeat { .. } => return,
        };
        for ChunkWindow { table, changed, .. } in self.open.values_mut() {
            let Some(keys) = changed.as_mut() else { continue };
            let of_table =
                rows.rows.iter().filter(|row| is_same(&rows.tables[usize::from(row.table)].name, table));
            let new = of_table.filter(|row| !was_applied(row.scn(transaction.header.scn)));
            keys.extend(new.flat_map(|row| row.keys()).map(|key| (key, ())));
            changed.take_if(|keys| keys.len() > CHANGED_MAX);
        }
    }

    /// Invalidates the chunks of the statement's tables.
    pub fn altered(&mut self, ddl: &Ddl) {
        for ChunkWindow { table, changed, .. } in self.open.values_mut() {
            changed.take_if(|_| may_alter(ddl, table));
        }
    }

    /// Stores a chunk that has arrived. Its SCN is its `high`.
    pub fn arrived(&mut self, id: ChunkId, chunk: Delivery) {
        if let Some(window) = self.open.get_mut(&id) {
            window.chunk = Some(chunk);
        }
    }

    /// Closes the next window whose chunk is due once the stream has reached `pulled`. Returns the chunk's
    /// unchanged rows, or no rows if the chunk is invalid.
    pub fn take_due(&mut self, pulled: Scn) -> Option<(ChunkId, Option<Delivery>)> {
        let is_due = |chunk: &Delivery| chunk.transaction.header.scn <= pulled;
        let id = *self.open.iter().find(|(_, window)| window.chunk.as_ref().is_some_and(is_due))?.0;
        let window = self.open.remove(&id)?;
        let mut chunk = window.chunk?;
        let header = &mut chunk.transaction.header;
        // A later epoch may still deliver changes that the previous server had when the chunk was read.
        let changed = window.changed.filter(|_| header.scn.epoch == pulled.epoch);
        let (Some(changed), Body::Rows(rows)) = (changed, &mut header.body) else { return Some((id, None)) };
        if rows.rows.iter().any(|row| changed.contains_key(&row.key)) {
            *rows = rows.keeping(|row| !changed.contains_key(&row.key));
        }
        Some((id, Some(chunk)))
    }
}

/// Whether the statement names the table or its schema, or may be about any table.
pub(super) fn may_alter(ddl: &Ddl, table: &TableName) -> bool {
    ddl.tables.is_empty() || ddl.tables.iter().any(|name| name.is_schema() || is_same(name, table))
}

/// Compares names without regard to case, as some servers do. Recording too many keys is harmless.
fn is_same(a: &TableName, b: &TableName) -> bool {
    a == b
        || a.table.len() == b.table.len()
            && NameCase::Ignored.name(a.clone()) == NameCase::Ignored.name(b.clone())
}
