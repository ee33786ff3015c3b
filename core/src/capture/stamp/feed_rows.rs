//! Handles rows that are captured [only for feeds](crate::common::transaction::RowStamp::is_for_feeds_only). They get
//! no key and no version, because a ledger entry would cost 33 to 42 bytes and would never decide a conflict.

use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::common::catalog::CatalogId;
use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::tables::TableFilter;
use crate::common::transaction::{RowStamp, Rows};
use crate::common::version::Version;

/// Indexes into the tables of a transaction.
pub type FedIndexes = SmallVec<[u16; 4]>;

#[derive(Debug, Default)]
pub(super) struct FedScan {
    /// `None` if the instance has no feeds.
    origin: Option<InstanceId>,
    fed: Vec<TableFilter>,
    replicated: Vec<TableFilter>,
    /// Caches for each table whether it is in `fed`, and whether it is in `replicated`.
    known: HashMap<CatalogId, [bool; 2]>,
}

impl FedScan {
    pub fn new(origin: InstanceId, fed: Vec<TableFilter>, replicated: Vec<TableFilter>) -> FedScan {
        FedScan { origin: (!fed.is_empty()).then_some(origin), fed, replicated, known: HashMap::new() }
    }

    /// Returns the tables that feeds read, and clears the keys of rows whose table is in no channel.
    pub fn take(&mut self, rows: &mut Rows) -> FedIndexes {
        let Some(origin) = self.origin else { return FedIndexes::new() };
        let (mut fed, mut alone) = (FedIndexes::new(), FedIndexes::new());
        for (index, used) in (0..).zip(&rows.tables) {
            let among = |filters: &Vec<TableFilter>| filters.iter().any(|tables| tables.chooses(&used.name));
            let [is_fed, is_replicated] =
                *self.known.entry(used.version).or_insert_with(|| [&self.fed, &self.replicated].map(among));
            fed.extend(is_fed.then_some(index));
            alone.extend((!is_replicated).then_some(index));
        }
        for row in rows.rows.iter_mut().filter(|row| alone.binary_search(&row.table).is_ok()) {
            (row.key, row.moved, row.version) = (KeyHash::NONE, None, Version::copied(origin));
        }
        fed
    }
}

/// Removes the rows that a copy wrote, after stamping. Rows of the `fed` tables stay for the feeds.
pub fn drop_copied(rows: &mut Rows, local: Version, fed: &[u16]) {
    let is_copied =
        |row: &RowStamp| row.version.is_copied() && row.version != local && !row.is_for_feeds_only();
    let mut drops = false;
    for row in rows.rows.iter_mut().filter(|row| is_copied(row)) {
        match fed.binary_search(&row.table) {
            Ok(_) => (row.key, row.moved) = (KeyHash::NONE, None),
            Err(_) => drops = true,
        }
    }
    if drops {
        let silent = std::mem::take(&mut rows.silent);
        *rows = Rows { silent, ..rows.keeping(|row| !is_copied(row)) };
    }
}
