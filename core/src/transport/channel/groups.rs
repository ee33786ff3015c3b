//! Splits a window of units into groups that can be applied independently, using union-find over the keys
//! that they use.

use crate::common::key_hash::KeyMap;
use crate::transport::channel::key_uses::{KeyUse, for_each_referred, for_each_use};
use crate::transport::delivery::Unit;

/// The first unit that uses a key for its own rows.
struct Owner {
    unit: u32,
    /// Some unit of its group inserts or deletes a row with the key.
    changes: bool,
}

/// Groups the units whose uses of keys conflict, directly or through others. Each group keeps the order of
/// pulling, and the groups are ordered by their first units.
pub fn join(units: Vec<Unit>) -> Vec<Vec<Unit>> {
    let mut sets: Vec<u32> = (0..units.len() as u32).collect();
    let rows: usize = units.iter().map(|unit| unit.rows.len()).sum();
    let mut owners: KeyMap<Owner> = KeyMap::with_capacity_and_hasher(rows, Default::default());
    for (index, unit) in units.iter().enumerate() {
        let index = index as u32;
        for_each_use(unit, |key, of| {
            if of == KeyUse::Refers {
                return;
            }
            let owner = owners.entry(key).or_insert(Owner { unit: index, changes: false });
            owner.changes |= of == KeyUse::Changes;
            if owner.unit != index {
                unite(&mut sets, owner.unit, index);
            }
        });
    }
    for (index, unit) in units.iter().enumerate() {
        for_each_referred(unit, |key| {
            if let Some(owner) = owners.get(&key).filter(|owner| owner.changes) {
                unite(&mut sets, owner.unit, index as u32);
            }
        });
    }
    let mut groups: Vec<Vec<Unit>> = Vec::new();
    let mut group_of_root: Vec<Option<u32>> = vec![None; units.len()];
    for (index, unit) in units.into_iter().enumerate() {
        let root = root_of(&mut sets, index as u32) as usize;
        let group = *group_of_root[root].get_or_insert_with(|| {
            groups.push(Vec::new());
            groups.len() as u32 - 1
        });
        groups[group as usize].push(unit);
    }
    groups
}

/// The representative of the index's set; halves the path on the way.
fn root_of(sets: &mut [u32], mut index: u32) -> u32 {
    while sets[index as usize] != index {
        let grandparent = sets[sets[index as usize] as usize];
        sets[index as usize] = grandparent;
        index = grandparent;
    }
    index
}

fn unite(sets: &mut [u32], a: u32, b: u32) {
    let (a, b) = (root_of(sets, a), root_of(sets, b));
    // The older unit becomes the representative, so that groups come out in the order of their first units.
    sets[a.max(b) as usize] = a.min(b);
}
