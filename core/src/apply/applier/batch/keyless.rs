//! The changes of tables without a key. Such a table is a multiset: it may have a row several times, and an update or a
//! delete affects one row that equals its before-image.
//!
//! These changes are not locked, decided or folded. They are written once each, in their order, because the mark that claims
//! them commits with them. Where versions decide, only inserts are written: two sites cannot agree on which of several equal
//! rows was changed.
//!
//! The mark names all these rows with [`KeyHash::NONE`], so that capture at the target does not take them for local writes.
//! That gives them one version, and so a [batch](crate::apply::applier::queue) has such rows of one origin only.

use super::ApplyConfig;
use super::cannot_plan::CannotPlan;
use super::change::Change;
use super::plan::Plan;
use crate::apply::applier::step::{Overwritten, RowWrite, WriteOp};
use crate::capture::mark::NamedKeys;
use crate::common::key_hash::KeyHash;
use crate::common::scn::Scn;
use crate::common::version::Version;
use crate::transport::delivery::{ChunkTask, Unit};

/// Refuses updates and deletes, for a channel that decides by version. The rows of a copy are exempt.
///
/// The stop has no SCN, so the shard applies the batch's transactions one at a time, and the inserts before
/// this change succeed.
pub(super) fn require_inserts(changes: &[Change]) -> Result<(), CannotPlan> {
    match changes.iter().find(|change| change.expected && change.delivery.is_logged()) {
        Some(change) => Err(CannotPlan::KeylessChange(change.table().name.clone())),
        None => Ok(()),
    }
}

/// Adds the keyless changes to a plan that already has all other changes of the `units`.
pub(super) fn add(plan: &mut Plan, changes: &[Change], units: &[Unit], config: &ApplyConfig) {
    let copied = Version::copied(config.source);
    let version = match units.first().and_then(Unit::task) {
        Some(ChunkTask::DeleteSome(_)) => Some(copied),
        _ => changes.iter().map(|one| if one.delivery.is_logged() { one.version() } else { copied }).max(),
    };
    let Some(version) = version else { return };
    if config.names() {
        plan.named.push(NamedKeys { version, keys: vec![KeyHash::NONE] });
    }
    plan.applied += changes.len() as u64;
    plan.writes = interleave(std::mem::take(&mut plan.writes), changes.iter().map(write_of).collect());
}

fn write_of(change: &Change) -> RowWrite {
    let op = match (change.expected, change.present) {
        (false, _) => WriteOp::Insert { after: change.image },
        (true, true) => WriteOp::Update { before: change.find_by(), after: change.image },
        (true, false) => WriteOp::Delete { before: change.image },
    };
    RowWrite {
        delivery: change.delivery.clone(),
        row: change.row,
        table: change.table,
        op,
        key: KeyHash::NONE,
        version: change.version(),
        replaces: Overwritten::Seen,
    }
}

/// Puts each keyless write right after the last keyed one that the source made before it. A child row then stays in order
/// with the deletes of its parent.
fn interleave(keyed: Vec<RowWrite>, mut keyless: Vec<RowWrite>) -> Vec<RowWrite> {
    let mut all = Vec::with_capacity(keyed.len() + keyless.len());
    for write in keyed.into_iter().rev() {
        while let Some(later) = keyless.pop_if(|later| scn_of(later) > scn_of(&write)) {
            all.push(later);
        }
        all.push(write);
    }
    all.extend(keyless.into_iter().rev());
    all.reverse();
    all
}

fn scn_of(write: &RowWrite) -> Scn {
    let transaction = &write.delivery.transaction;
    let stamp = transaction.rows().and_then(|rows| rows.rows.get(write.row as usize));
    stamp.map_or(transaction.header.scn, |stamp| stamp.scn(transaction.header.scn))
}
