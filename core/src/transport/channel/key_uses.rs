//! Lists the keys that a unit uses: primary keys, unique values and the keys of parent rows. The scheduler
//! keeps two units in order if their uses of a key conflict.

use smallvec::SmallVec;

use crate::capture::key::KeyHasher;
use crate::capture::key::exact::inexact_key;
use crate::capture::key::hasher::{legacy_table_wide_value, table_wide_value};
use crate::common::catalog::TableVersion;
use crate::common::key_hash::KeyHash;
use crate::common::tables::TableName;
use crate::common::transaction::{ParentSide, ParentStamp, Rows, UniqueStamp};
use crate::transport::delivery::{ChunkTask, Unit};

/// How a unit uses a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    /// A row has the key or the value both before and after the change.
    Holds,
    /// A row gets or loses the key or the value.
    Changes,
    /// A row begins or ceases to refer to the parent that has it.
    Refers,
}

impl KeyUse {
    /// Whether two units that use one key in these ways must stay in order. Changes of child rows may
    /// overtake each other, and any change that leaves their parent's key in place.
    pub fn conflicts(self, other: KeyUse) -> bool {
        match (self, other) {
            (KeyUse::Refers, other) | (other, KeyUse::Refers) => other == KeyUse::Changes,
            _ => true,
        }
    }
}

/// Counts the uses of one key, by kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyUseCounts {
    holds: u32,
    changes: u32,
    refers: u32,
}

impl KeyUseCounts {
    pub fn add(&mut self, of: KeyUse) {
        *self.count(of) += 1;
    }

    /// Removes a use that was added.
    pub fn take(&mut self, of: KeyUse) {
        *self.count(of) -= 1;
    }

    pub fn is_none(&self) -> bool {
        *self == KeyUseCounts::default()
    }

    /// Whether any of the counted uses conflicts with this one.
    pub fn conflict(&self, with: KeyUse) -> bool {
        let of =
            [(KeyUse::Holds, self.holds), (KeyUse::Changes, self.changes), (KeyUse::Refers, self.refers)];
        of.into_iter().any(|(of, count)| count > 0 && of.conflicts(with))
    }

    fn count(&mut self, of: KeyUse) -> &mut u32 {
        match of {
            KeyUse::Holds => &mut self.holds,
            KeyUse::Changes => &mut self.changes,
            KeyUse::Refers => &mut self.refers,
        }
    }
}

/// Calls `f` with every key that the unit's rows use: their old and new primary keys, their unique values,
/// and the keys of their parents.
///
/// A key may be reported more than once. A unit always reports the same keys equally often, so its counts can
/// be removed again.
pub fn for_each_use(unit: &Unit, mut f: impl FnMut(KeyHash, KeyUse)) {
    let Some(rows) = unit.delivery.transaction.rows() else { return };
    if let Some(ChunkTask::DeleteSome(table)) = unit.task() {
        f(any_keyless_row(table), KeyUse::Changes);
    }
    let mut last_keyless = None;
    for (_, stamp) in unit.stamps() {
        if stamp.key == KeyHash::NONE {
            if last_keyless.replace(stamp.table) != Some(stamp.table) {
                f(any_keyless_row(&rows.tables[usize::from(stamp.table)].name), KeyUse::Changes);
            }
            continue;
        }
        let of = if stamp.creates_or_removes_row() { KeyUse::Changes } else { KeyUse::Holds };
        f(stamp.key, of);
        if let Some(old) = stamp.old_key() {
            f(old, of);
        }
    }
    // A row's last value may be one that all rows of its table share (see `TableKeys::unique`). It counts as
    // changed if any value before it has changed.
    let mut changed_in = None;
    let of_prefixes: SmallVec<[KeyHash; 2]> = uses_for_prefixes(unit).map(|(all_rows, _)| all_rows).collect();
    for unique in unique_values(unit, rows).filter(|unique| !of_prefixes.contains(&unique.hash)) {
        if unique.changed || rows.rows[unique.row as usize].creates_or_removes_row() {
            changed_in = Some(unique.row);
        }
        f(unique.hash, if changed_in == Some(unique.row) { KeyUse::Changes } else { KeyUse::Holds });
    }
    for parent in parents(unit, rows) {
        f(parent.hash, if parent.side == ParentSide::Child { KeyUse::Refers } else { KeyUse::Changes });
    }
    for (all_rows, of) in uses_across_releases(unit, rows) {
        f(all_rows, of);
    }
}

/// The one key that all rows of a table without a key use, so that its changes stay in order. No index has this name.
fn any_keyless_row(table: &TableName) -> KeyHash {
    KeyHasher::new(table, "\0no key").finish().expect("no value of it is NULL")
}

/// Calls `f` with every key that the unit refers to: those of parents that a row begins or ceases to refer to, and
/// what keeps it in order with changes that an earlier release stamped.
pub fn for_each_referred(unit: &Unit, mut f: impl FnMut(KeyHash)) {
    let Some(rows) = unit.delivery.transaction.rows() else { return };
    let referred = parents(unit, rows).filter(|parent| parent.side == ParentSide::Child);
    referred.map(|parent| parent.hash).for_each(&mut f);
    let across = uses_across_releases(unit, rows).filter(|(_, of)| *of == KeyUse::Refers);
    across.for_each(|(all_rows, _)| f(all_rows));
}

/// Keeps changes in order that different releases have captured. If an earlier release could not compute a
/// collation key, a row has another hash in its frames than in ours, or none for a prefix. In its frames, all
/// rows of the table change one shared value, and in ours they refer to that value. The two kinds therefore
/// stay in order, while ours may overtake each other.
fn uses_across_releases<'a>(unit: &'a Unit, rows: &'a Rows) -> impl Iterator<Item = (KeyHash, KeyUse)> + 'a {
    let is_stamped = move |value: KeyHash| unique_values(unit, rows).any(|unique| unique.hash == value);
    let newly_weighed = unit.delivery.tables.iter().filter_map(|table| legacy_table_wide_value(table));
    let newly_weighed = newly_weighed
        .map(move |all_rows| (all_rows, if is_stamped(all_rows) { KeyUse::Changes } else { KeyUse::Refers }));
    newly_weighed.chain(uses_for_prefixes(unit).filter(move |(all_rows, _)| is_stamped(*all_rows)))
}

/// For each table with a key that is not on whole columns: the value that all its rows have, and how they use it.
fn uses_for_prefixes(unit: &Unit) -> impl Iterator<Item = (KeyHash, KeyUse)> {
    let use_by =
        |table: &TableVersion| if inexact_key(table).is_none() { KeyUse::Refers } else { KeyUse::Changes };
    let tables = unit.delivery.tables.iter();
    let tables = tables.filter(|table| table.unique_keys.iter().any(|key| key.columns.is_empty()));
    tables.filter_map(move |table| Some((table_wide_value(table)?, use_by(table))))
}

fn unique_values<'a>(unit: &Unit, rows: &'a Rows) -> impl Iterator<Item = &'a UniqueStamp> + use<'a> {
    let end = unit.rows.end;
    let first = rows.unique.partition_point(|unique| unique.row < unit.rows.start);
    rows.unique[first..].iter().take_while(move |unique| unique.row < end)
}

fn parents<'a>(unit: &Unit, rows: &'a Rows) -> impl Iterator<Item = &'a ParentStamp> {
    let end = unit.rows.end;
    let first = rows.parents.partition_point(|parent| parent.row < unit.rows.start);
    rows.parents[first..].iter().take_while(move |parent| parent.row < end)
}
