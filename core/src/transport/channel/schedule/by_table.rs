//! Assigns units to shards by their table, when a backlog is spread over many tables.
//!
//! Each table that a transaction writes to has a fixed cost, however few rows it gets. Without this, every
//! shard would write a few rows to each table.

use hashbrown::HashMap;

use super::ShardId;
use crate::common::catalog::CatalogId;
use crate::transport::delivery::Unit;

/// One table's rows in a window, and its shard.
#[derive(Default)]
struct TableWindow {
    rows: usize,
    shard: Option<usize>,
}

/// The tables of a window that has many of them.
pub(super) struct TableSpread {
    tables: HashMap<Option<CatalogId>, TableWindow>,
    /// Each shard's fair share of the rows.
    share: usize,
    shards: u16,
}

impl TableSpread {
    /// Returns `None` if the units change fewer than `many` tables.
    pub fn of(units: &[Unit], many: usize, shards: u16) -> Option<TableSpread> {
        if units.len() < many {
            return None;
        }
        let mut tables: HashMap<Option<CatalogId>, TableWindow> = HashMap::new();
        for unit in units {
            tables.entry(unit.table()).or_default().rows += unit.rows.len();
        }
        let share = tables.values().map(|table| table.rows).sum::<usize>() / usize::from(shards);
        (tables.len() >= many).then_some(TableSpread { tables, share, shards })
    }

    /// The shard for each unit. Returns `None` if assigning by table does not help, because most units change
    /// several tables or one table has too many rows.
    ///
    /// A table goes to the same shard in every window. Once a shard has one and a half times its share of the
    /// rows, its remaining tables go to the shard that has the fewest.
    pub fn divide(mut self, units: &[Unit]) -> Option<Vec<ShardId>> {
        let has_most = |table: &TableWindow| table.rows > self.share / 2;
        if self.tables.values().any(has_most) || change_several(units) {
            return None;
        }
        let mut rows = vec![0; usize::from(self.shards)];
        let shard_of = units.iter().map(|unit| {
            let table = self.tables.entry(unit.table()).or_default();
            let shard = *table.shard.get_or_insert_with(|| {
                let own = own_shard(unit.table(), self.shards);
                let least = || (0..rows.len()).min_by_key(|shard| rows[*shard]).unwrap_or(own);
                let shard = if rows[own] < self.share * 3 / 2 { own } else { least() };
                rows[shard] += table.rows;
                shard
            });
            ShardId(shard as u16)
        });
        Some(shard_of.collect())
    }
}

/// Whether the units change two or more tables on average. Each shard then writes to most tables, whichever
/// units it gets.
fn change_several(units: &[Unit]) -> bool {
    let tables_of = |unit: &Unit| unit.delivery.transaction.rows().map_or(0, |rows| rows.tables.len());
    units.iter().map(tables_of).sum::<usize>() >= 2 * units.len()
}

/// Hashes a table's catalog id to a shard. Plain ids may be unevenly spread, because every second one may
/// belong to a `CREATE TABLE`.
fn own_shard(table: Option<CatalogId>, shards: u16) -> usize {
    const GOLDEN_RATIO: u32 = 0x9e37_79b9;
    let spread = u64::from(table.map_or(0, |table| table.0.wrapping_mul(GOLDEN_RATIO)));
    ((spread * u64::from(shards)) >> 32) as usize
}
