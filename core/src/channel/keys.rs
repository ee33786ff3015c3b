//! Lists the keys that a unit uses: primary keys, unique values and the keys of parent rows. The scheduler
//! keeps two units in order if their uses of a key conflict.

use smallvec::SmallVec;

use crate::catalog::TableVersion;
use crate::delivery::{ChunkTask, Unit};
use crate::key::KeyHasher;
use crate::key::exact::unweighed;
use crate::key::hasher::{value_of_all_rows, value_of_all_rows_before};
use crate::key_hash::KeyHash;
use crate::tables::TableName;
use crate::transaction::{ParentSide, ParentStamp, Rows, UniqueStamp};

/// How a unit uses a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// A row has the key or the value both before and after the change.
    Holds,
    /// A row gets or loses the key or the value.
    Changes,
    /// A row begins or ceases to refer to the parent that has it.
    Refers,
}

impl Use {
    /// Whether two units that use one key in these ways must stay in order. Changes of child rows may
    /// overtake each other, and any change that leaves their parent's key in place.
    pub fn conflicts(self, other: Use) -> bool {
        match (self, other) {
            (Use::Refers, other) | (other, Use::Refers) => other == Use::Changes,
            _ => true,
        }
    }
}

/// Counts the uses of one key, by kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Uses {
    holds: u32,
    changes: u32,
    refers: u32,
}

impl Uses {
    pub fn add(&mut self, of: Use) {
        *self.count(of) += 1;
    }

    /// Removes a use that was added.
    pub fn take(&mut self, of: Use) {
        *self.count(of) -= 1;
    }

    pub fn is_none(&self) -> bool {
        *self == Uses::default()
    }

    /// Whether any of the counted uses conflicts with this one.
    pub fn conflict(&self, with: Use) -> bool {
        let of = [(Use::Holds, self.holds), (Use::Changes, self.changes), (Use::Refers, self.refers)];
        of.into_iter().any(|(of, count)| count > 0 && of.conflicts(with))
    }

    fn count(&mut self, of: Use) -> &mut u32 {
        match of {
            Use::Holds => &mut self.holds,
            Use::Changes => &mut self.changes,
            Use::Refers => &mut self.refers,
        }
    }
}

/// Calls `f` with every key that the unit's rows use: their old and new primary keys, their unique values,
/// and the keys of their parents.
///
/// A key may be reported more than once. A unit always reports the same keys equally often, so its counts can
/// be removed again.
pub fn for_each_use(unit: &Unit, mut f: impl FnMut(KeyHash, Use)) {
    let Some(rows) = unit.delivery.transaction.rows() else { return };
    if let Some(ChunkTask::DeleteSome(table)) = unit.task() {
        f(any_keyless_row(table), Use::Changes);
    }
    let mut last_keyless = None;
    for (_, stamp) in unit.stamps() {
        if stamp.key == KeyHash::NONE {
            if last_keyless.replace(stamp.table) != Some(stamp.table) {
                f(any_keyless_row(&rows.tables[usize::from(stamp.table)].name), Use::Changes);
            }
            continue;
        }
        let of = if stamp.comes_or_goes() { Use::Changes } else { Use::Holds };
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
        if unique.changed || rows.rows[unique.row as usize].comes_or_goes() {
            changed_in = Some(unique.row);
        }
        f(unique.hash, if changed_in == Some(unique.row) { Use::Changes } else { Use::Holds });
    }
    for parent in parents(unit, rows) {
        f(parent.hash, if parent.side == ParentSide::Child { Use::Refers } else { Use::Changes });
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
    let across = uses_across_releases(unit, rows).filter(|(_, of)| *of == Use::Refers);
    across.for_each(|(all_rows, _)| f(all_rows));
}

/// Keeps changes in order that different releases have captured. If an earlier release could not compute a
/// collation key, a row has another hash in its frames than in ours, or none for a prefix. In its frames, all
/// rows of the table change one shared value, and in ours they refer to that value. The two kinds therefore
/// stay in order, while ours may overtake each other.
fn uses_across_releases<'a>(unit: &'a Unit, rows: &'a Rows) -> impl Iterator<Item = (KeyHash, Use)> + 'a {
    let is_stamped = move |value: KeyHash| unique_values(unit, rows).any(|unique| unique.hash == value);
    let newly_weighed = unit.delivery.tables.iter().filter_map(|table| value_of_all_rows_before(table));
    let newly_weighed = newly_weighed
        .map(move |all_rows| (all_rows, if is_stamped(all_rows) { Use::Changes } else { Use::Refers }));
    newly_weighed.chain(uses_for_prefixes(unit).filter(move |(all_rows, _)| is_stamped(*all_rows)))
}

/// For each table with a key that is not on whole columns: the value that all its rows have, and how they use it.
fn uses_for_prefixes(unit: &Unit) -> impl Iterator<Item = (KeyHash, Use)> {
    let use_by = |table: &TableVersion| if unweighed(table).is_none() { Use::Refers } else { Use::Changes };
    let tables = unit.delivery.tables.iter();
    let tables = tables.filter(|table| table.unique_keys.iter().any(|key| key.columns.is_empty()));
    tables.filter_map(move |table| Some((value_of_all_rows(table)?, use_by(table))))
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
