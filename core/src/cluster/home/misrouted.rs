//! Finds misrouted writes, which are rows that applications wrote at a site other than the rows' home site.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::site_map::{LateWindow, SiteMap};
use crate::apply::applier::printed;
use crate::capture::binlog::image::Values;
use crate::common::catalog::{CatalogEntry, CatalogItem, TableVersion};
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, last_verdict};
use crate::common::scn::Scn;
use crate::common::tables::TableName;
use crate::common::time::Micros;
use crate::common::transaction::{RowKind, RowStamp, Rows, SilentKey, Transaction};

/// An instance keeps this many misrouted writes of each map.
pub const MISROUTED_ROWS_MAX: usize = 100_000;

/// The tables of a map, each with the column that holds its key.
pub type KeyColumns = BTreeMap<TableName, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MisroutedKind {
    /// The bucket was not writable at the site.
    Misrouted,
    /// The key is NULL, or has no bucket.
    Unmapped,
    /// A forced move had taken the bucket without this write.
    Late,
}

impl MisroutedKind {
    pub const ALL: [MisroutedKind; 3] =
        [MisroutedKind::Misrouted, MisroutedKind::Unmapped, MisroutedKind::Late];

    pub const fn as_str(self) -> &'static str {
        match self {
            MisroutedKind::Misrouted => "misrouted",
            MisroutedKind::Unmapped => "unmapped",
            MisroutedKind::Late => "late",
        }
    }
}

/// One row change that was made at the wrong site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MisroutedWrite {
    pub scn: Scn,
    pub committed: Micros,
    pub table: TableName,
    /// The row's primary key, such as `id = 7`.
    pub key: String,
    pub bucket: Option<u16>,
    pub kind: MisroutedKind,
}

/// Checks the captured transactions of one instance for misrouted writes.
#[derive(Debug, Clone, Copy)]
pub struct WriteJudge<'a> {
    pub instance: InstanceId,
    pub map: &'a SiteMap,
    pub columns: &'a KeyColumns,
    /// If set, only the late writes of this window are wanted.
    pub late: Option<&'a LateWindow>,
    /// The instance's catalog, in the order of its ids.
    pub catalog: &'a [Arc<CatalogEntry>],
}

impl WriteJudge<'_> {
    /// Returns the transaction's misrouted writes in binlog order.
    pub fn judge(&self, transaction: &Transaction) -> Vec<MisroutedWrite> {
        let Some(rows) = transaction.rows() else { return Vec::new() };
        let judged = written_by_applications(rows, self.instance).into_iter();
        judged.filter_map(|row| self.judge_row(transaction, rows, row)).collect()
    }

    fn judge_row(&self, transaction: &Transaction, rows: &Rows, row: &RowStamp) -> Option<MisroutedWrite> {
        let used = rows.tables.get(usize::from(row.table))?;
        let column = self.columns.get(&used.name)?;
        let CatalogItem::Table(table) = &self.catalog.get(used.version.0 as usize)?.what else { return None };
        let (column, scn) = (table.column(column), transaction.header.scn.transaction());
        // An update that changes the key needs both buckets.
        let mut images = [row.after, row.before].into_iter().filter(|span| span.len > 0);
        images.find_map(|span| {
            let image = transaction.bytes(span);
            let key = column.and_then(|column| text_of(table, image, column));
            let bucket = self.map.shared.rule.bucket_of(key.as_deref());
            let kind = self.kind_of(bucket, scn)?;
            Some(MisroutedWrite {
                scn: row.scn(scn),
                committed: transaction.header.commit_time,
                table: used.name.clone(),
                key: primary_key(table, image),
                bucket,
                kind,
            })
        })
    }

    fn kind_of(&self, bucket: Option<u16>, scn: Scn) -> Option<MisroutedKind> {
        match (self.late, bucket) {
            (Some(window), _) => window.buckets.contains(bucket?).then_some(MisroutedKind::Late),
            (None, Some(bucket)) => (!self.map.was_writable(bucket, scn)).then_some(MisroutedKind::Misrouted),
            (None, None) => Some(MisroutedKind::Unmapped),
        }
    }
}

/// Returns the rows that applications wrote. It excludes replicated and copied rows, and those that Weft
/// wrote to resolve a conflict, to merge or to repair.
pub fn written_by_applications(rows: &Rows, instance: InstanceId) -> Vec<&RowStamp> {
    let is_local = |row: &&RowStamp| {
        row.version.origin == instance
            && !row.version.removed
            && row.kind != RowKind::Evict
            && !row.is_for_feeds_only()
            && rows.is_of_application(row)
    };
    let mut local: Vec<&RowStamp> = rows.rows.iter().filter(is_local).collect();
    if local.is_empty() {
        return local;
    }
    let silent: HashSet<&SilentKey> = rows.silent.iter().collect();
    let mut written: HashSet<KeyHash> = HashSet::new();
    local.retain(|row| {
        let verdict = SilentKey { key: last_verdict(row.key), version: row.version };
        // A repaired row is its own base. So is a row that the same transaction has changed before.
        let is_repair = row.base == Some(row.version) && !written.contains(&row.key);
        let is_by_weft = is_repair || silent.contains(&row.as_silent()) || silent.contains(&verdict);
        if !is_by_weft {
            written.extend(row.keys());
        }
        !is_by_weft
    });
    local
}

fn text_of(table: &TableVersion, image: &[u8], column: usize) -> Option<String> {
    let value = Values::new(&table.columns, image).nth(column)?.ok()?;
    printed::text(&value, table.columns.get(column)?)
}

fn primary_key(table: &TableVersion, image: &[u8]) -> String {
    let part = |column: &u16| {
        let column = usize::from(*column);
        Some(format!("{} = {}", table.columns.get(column)?.name, text_of(table, image, column)?))
    };
    table.primary_key.iter().filter_map(part).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::transaction::Span;
    use crate::common::version::Version;

    #[test]
    fn only_rows_of_local_applications_are_judged() {
        let (own, other) = (Version::new(Micros(9), InstanceId(1)), Version::new(Micros(9), InstanceId(2)));
        let changes = [
            (1, own, None),
            (1, own, Some(own)),
            (2, other, None),
            (3, own, Some(own)),
            (4, own, None),
            (5, own, None),
            (6, own.evicted(), None),
        ];
        let stamp = |((key, version, base), row)| RowStamp {
            row,
            table: 0,
            kind: RowKind::Update,
            key: KeyHash(key),
            moved: None,
            version,
            base,
            before: Span::NONE,
            after: Span::NONE,
        };
        let silent = [KeyHash(4), last_verdict(KeyHash(5))].map(|key| SilentKey { key, version: own });
        let rows = Rows {
            rows: changes.into_iter().zip(1..).map(stamp).collect(),
            silent: silent.into_iter().collect(),
            ..Rows::default()
        };
        let judged: Vec<u32> = written_by_applications(&rows, own.origin).iter().map(|row| row.row).collect();
        assert_eq!(judged, [1, 2], "3 is replicated, 4 repaired, 5 merged, 6 a verdict and 7 evicted");
    }
}
