//! The chunks that were asked for and have no place in the stream yet, with the keys that were pulled meanwhile.

use std::collections::BTreeMap;

use crate::delivery::{ChunkId, Delivery};
use crate::key_hash::KeyMap;
use crate::scn::Scn;
use crate::tables::{NameCase, TableName};
use crate::transaction::{Body, Ddl, Transaction};

/// A chunk is read again rather than more keys noted for it.
const CHANGED_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub struct ChunkWindows {
    open: BTreeMap<ChunkId, ChunkWindow>,
    opened: u64,
}

#[derive(Debug)]
struct ChunkWindow {
    /// At the source.
    table: TableName,
    /// None: keys do not tell what changed.
    changed: Option<KeyMap<()>>,
    chunk: Option<Delivery>,
}

impl ChunkWindows {
    /// Before the chunk is asked for.
    pub fn open(&mut self, table: TableName) -> ChunkId {
        let id = self.next_id();
        self.open.insert(id, ChunkWindow { table, changed: Some(KeyMap::default()), chunk: None });
        id
    }

    /// For a chunk that needs no window.
    pub fn next_id(&mut self) -> ChunkId {
        self.opened += 1;
        ChunkId(self.opened)
    }

    pub fn close(&mut self, id: ChunkId) {
        self.open.remove(&id);
    }

    /// Notes what the pull brought, before any transform. A row that `was_applied` in an earlier life is not written again,
    /// so the chunk keeps it.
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

    /// The chunks of the statement's tables are void.
    pub fn altered(&mut self, ddl: &Ddl) {
        for ChunkWindow { table, changed, .. } in self.open.values_mut() {
            changed.take_if(|_| may_alter(ddl, table));
        }
    }

    /// The chunk has come; its SCN is its `high`.
    pub fn arrived(&mut self, id: ChunkId, chunk: Delivery) {
        if let Some(window) = self.open.get_mut(&id) {
            window.chunk = Some(chunk);
        }
    }

    /// Closes the next window whose chunk may go behind `pulled`, and gives what is left of that. No delivery: it is void.
    pub fn take_due(&mut self, pulled: Scn) -> Option<(ChunkId, Option<Delivery>)> {
        let is_due = |chunk: &Delivery| chunk.transaction.header.scn <= pulled;
        let id = *self.open.iter().find(|(_, window)| window.chunk.as_ref().is_some_and(is_due))?.0;
        let window = self.open.remove(&id)?;
        let mut chunk = window.chunk?;
        let header = &mut chunk.transaction.header;
        // A later epoch may still bring what the server before had when it was read.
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

/// In any case, as some servers have it: to note too much does no harm.
fn is_same(a: &TableName, b: &TableName) -> bool {
    a == b
        || a.table.len() == b.table.len()
            && NameCase::Ignored.name(a.clone()) == NameCase::Ignored.name(b.clone())
}
