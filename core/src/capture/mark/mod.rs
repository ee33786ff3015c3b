//! The mark: the row of `weft.mark` that Weft writes first in every transaction that it applies. This one
//! write has four purposes:
//!
//! - It prevents loops, because it shows that the rows after it came from another instance.
//! - It stores the direction's position, which thus commits together with the data.
//! - It fences off a replaced node, because the update matches only while the stored epoch is not newer.
//! - It gives the versions of the applied rows to every reader of the target's binlog.
//!
//! The layout of the body is described in [`codec`]. Its first byte is the format version.

pub mod codec;
pub mod gtids;
pub mod receipts;
pub mod runs;
mod series;

use std::collections::BTreeMap;

use crate::common::instance::InstanceId;
use crate::common::key_hash::KeyHash;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::note::RowNote;
use crate::common::version::Version;
use gtids::AppliedGtids;

/// The fencing token of a direction. Every recovery raises it, and a write with an older one matches no row.
/// No two recoveries get the same epoch, even if the target lost the first of them with its last commits: see
/// [`Epoch::raised`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The next epoch after this stored one. It is the target's time `now` in microseconds, or the next
    /// number if the clock is behind.
    pub fn raised(self, now: Micros) -> Epoch {
        Epoch(now.0.max(self.0 + 1))
    }
}

/// The body of a mark row.
#[derive(Debug, Clone, PartialEq)]
pub struct Mark {
    /// The instance that the direction reads from.
    pub source: InstanceId,
    /// Every transaction of the source up to here (inclusive) is applied or skipped.
    pub watermark: Scn,
    /// Source time of the watermark.
    pub watermark_time: Micros,
    /// The ranges that this shard has applied after the watermark, ascending and without overlaps.
    pub runs: Vec<ScnRange>,
    /// The applied transactions by GTID, which identifies them on any server of the source.
    pub gtids: AppliedGtids,
    /// The keys of the rows that follow in this transaction, with their versions. A row that is not
    /// named is a local change. Keys whose change leaves no row event are named too.
    pub named: Vec<NamedKeys>,
    /// Rows deleted everywhere because a newer row took one of their unique keys.
    pub evictions: Vec<Eviction>,
    /// Changes that gave their keys a version but may have left no row event before this mark. A relay
    /// includes them, because the sites that it forwards to need them. They go into a separate mark, after
    /// the rows and the marks that name those.
    pub carried: Vec<Carried>,
    /// The notes of rows that this mark names or carries.
    pub notes: Vec<NotedKeys>,
    /// Rows whose descendants the other sites are [asked](RowNote::Request) to restate. Their keys get no version.
    pub requests: Vec<Carried>,
}

impl Mark {
    /// A mark that records only the watermark.
    pub fn at(source: InstanceId, watermark: Scn, watermark_time: Micros) -> Mark {
        let (runs, gtids, named, evictions, carried, notes, requests) = Default::default();
        Mark { source, watermark, watermark_time, runs, gtids, named, evictions, carried, notes, requests }
    }

    /// A mark with the same position that names no keys, so the rows after it count as local changes.
    pub fn unnamed(&self) -> Mark {
        let (runs, gtids) = (self.runs.clone(), self.gtids.clone());
        Mark { runs, gtids, ..Mark::at(self.source, self.watermark, self.watermark_time) }
    }

    /// Moves the watermark forward to `to`. The GTIDs are cleared, because after a gap they may identify
    /// other transactions.
    pub fn skip_to(&mut self, to: Scn) {
        self.gtids = AppliedGtids::default();
        self.watermark = self.watermark.max(to);
        self.runs.retain(|run| run.last.transaction() > to);
    }
}

/// Everything that the direction pulls from `first` to `last`, both inclusive, is applied. Bounds are
/// SCNs of whole transactions (`row` 0) or of single rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScnRange {
    pub first: Scn,
    pub last: Scn,
}

/// Keys that get the same version.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedKeys {
    pub version: Version,
    pub keys: Vec<KeyHash>,
}

/// Keys whose changes with this version get the same note.
#[derive(Debug, Clone, PartialEq)]
pub struct NotedKeys {
    pub version: Version,
    pub note: RowNote,
    pub keys: Vec<KeyHash>,
}

impl NotedKeys {
    /// Groups the keys.
    pub fn of(all: impl IntoIterator<Item = (KeyHash, Version, RowNote)>) -> Vec<NotedKeys> {
        let mut groups: BTreeMap<(Version, RowNote), Vec<KeyHash>> = BTreeMap::new();
        all.into_iter().for_each(|(key, version, note)| groups.entry((version, note)).or_default().push(key));
        groups.into_iter().map(|((version, note), keys)| NotedKeys { version, note, keys }).collect()
    }

    /// The note for each key and version.
    pub fn entries(&self) -> impl Iterator<Item = ((KeyHash, Version), RowNote)> {
        self.keys.iter().map(|key| ((*key, self.version), self.note))
    }
}

/// A change that the mark carries in case it leaves no row event of its own.
#[derive(Debug, Clone, PartialEq)]
pub struct Carried {
    pub key: KeyHash,
    pub version: Version,
    /// Canonical table map and rows event: a write of the row as it is now, or a delete.
    pub events: Vec<u8>,
}

/// An evicted row.
#[derive(Debug, Clone, PartialEq)]
pub struct Eviction {
    pub key: KeyHash,
    /// The evicted version, with `removed` set.
    pub version: Version,
    /// The canonical table map and delete rows event of the row, if the row never existed at this instance
    /// and so left no event in its binlog. Otherwise it is empty.
    pub events: Vec<u8>,
}
