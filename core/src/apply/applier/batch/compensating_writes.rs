//! Adjusts a batch's plan for the [compensating writes](crate::apply::applier::compensation_versions) among its changes.
//!
//! A compensating write represents the application's change that it compensates for. The conflict log
//! therefore names that change instead, and a compensating write usually does not cause another one.

use std::collections::{BTreeMap, HashMap};
use std::iter::successors;
use std::sync::Arc;

use super::ApplyConfig;
use super::cannot_plan::CannotPlan;
use super::change::{Change, Changes};
use super::plan::Plan;
use crate::apply::applier::compensation_versions::{as_compensated, by_version};
use crate::apply::applier::merge::Merging;
use crate::apply::applier::step::{ConflictRecord, Overwritten};
use crate::capture::ledger::LedgerView;
use crate::capture::ledger::compensations::{compensated_change, may_compensate, stands_for};
use crate::capture::mark::NamedKeys;
use crate::common::instance::InstanceId;
use crate::common::key_hash::{KeyHash, KeyMap, awaited, brought_ahead, first_compensated, overwritten};
use crate::common::scn::Scn;
use crate::common::version::Version;
use crate::transport::filter::decide::ConflictRule;
use crate::transport::filter::resolver::overwritten_by;
use crate::transport::filter::verdict::Verdict;

/// Adjusts the plan's writes, conflict records and mark for compensating writes.
///
/// # Errors
/// The batch's transactions must be applied one at a time.
pub(super) fn resolve_compensations(
    plan: &mut Plan,
    changes: &Changes,
    config: &ApplyConfig,
    ledger: &dyn LedgerView,
) -> Result<(), CannotPlan> {
    // If another site merges, its merged rows look like compensating writes.
    if config.rule == ConflictRule::None || matches!(config.merging, Merging::Elsewhere) {
        return Ok(());
    }
    let compensations = KnownCompensations::among(changes, config.source, ledger);
    skip_needless_compensations(plan, &compensations, config.target);
    if matches!(config.merging, Merging::No) {
        plan.named.extend(compensations.learnt());
        plan.keep_on_record(|conflict| compensations.resolve_compensations(conflict));
    }
    if config.decides {
        require_losers_here(plan, changes, ledger)?;
        name_overwritten(plan, &compensations);
        name_brought_ahead(plan, &compensations);
        name_awaited(plan, &compensations);
    }
    Ok(())
}

/// What the frames of a batch and the ledger show about compensating writes.
struct KnownCompensations<'a> {
    /// Maps the key and version of each compensating write in the batch to the change that it compensates
    /// for. That change may be a compensating write too.
    compensated: HashMap<(KeyHash, Version), Version>,
    /// The compensating writes that this batch applies.
    applied: Vec<(KeyHash, Version)>,
    /// Maps the key and version of each compensating write that is the base of a change to the application's
    /// change that it represents.
    bases: HashMap<(KeyHash, Version), Version>,
    /// The key, version and base of each change that is based on a compensating write.
    made_upon: Vec<(KeyHash, Version, Version)>,
    source: InstanceId,
    ledger: &'a dyn LedgerView,
}

impl<'a> KnownCompensations<'a> {
    fn among(changes: &Changes, source: InstanceId, ledger: &'a dyn LedgerView) -> KnownCompensations<'a> {
        let (compensated, applied, bases, made_upon) = Default::default();
        let mut compensations = KnownCompensations { compensated, applied, bases, made_upon, source, ledger };
        for of_one in changes.all.chunk_by(|one, next| Arc::ptr_eq(&one.delivery, &next.delivery)) {
            let rows = of_one[0].delivery.transaction.rows();
            let Some(rows) = rows.filter(|rows| !rows.silent.is_empty()) else { continue };
            let (passed_on, upon) = (rows.compensated(), rows.upon());
            for change in of_one {
                let (key, row) = (change.key, change.stamp());
                let base = change.base().filter(|base| row.version.origin == source && *base != row.version);
                if let Some((base, written)) = base.and_then(|base| Some((base, upon(key)?.version))) {
                    compensations.bases.insert((key, base), written);
                    compensations.made_upon.push((key, row.version, base));
                }
                let compensated = if row.version.origin == source {
                    row.base.filter(|_| change.is_compensation)
                } else {
                    passed_on(row)
                        .map(|one| one.version)
                        .filter(|one| may_compensate(Some(row.version), Some(*one)))
                };
                let Some(compensated) = compensated else { continue };
                compensations.compensated.entry((row.key, row.version)).or_insert(compensated);
                if !row.overwrites_own_change() && Some(row.version) > ledger.newest(&row.key) {
                    compensations.applied.push((row.key, row.version));
                }
            }
        }
        compensations
    }

    fn has(&self, key: KeyHash, version: Version) -> bool {
        self.compensated.contains_key(&(key, version))
    }

    /// The application's change that this version of the row is, or compensates for.
    fn stands_for(&self, key: KeyHash, version: Version) -> Version {
        let compensated = self.compensated.get(&(key, version)).filter(|change| **change < version);
        let by_steps = || compensated.map(|change| self.stands_for(key, *change));
        let told = self.bases.get(&(key, version)).copied().or_else(by_steps);
        told.unwrap_or_else(|| stands_for(key, version, self.ledger))
    }

    /// Whether the ledger has this change of the row, or a later one of the same site, under the key that
    /// `known` derives.
    fn is_up_to(&self, known: fn(KeyHash, InstanceId) -> KeyHash, key: KeyHash, change: Version) -> bool {
        !change.removed && self.ledger.newest(&known(key, change.origin)) >= Some(change)
    }

    /// The entries of a mark that tell the ledger about the compensating writes which are applied.
    fn learnt(&self) -> Vec<NamedKeys> {
        let mut by_site: BTreeMap<InstanceId, Vec<(KeyHash, Version)>> = BTreeMap::new();
        let mut of_compensations = Vec::new();
        for &(key, version) in &self.applied {
            let (compensated, written) = (self.compensated[&(key, version)], self.stands_for(key, version));
            by_site.entry(version.origin).or_default().push((key, compensated));
            of_compensations
                .extend((written != compensated).then(|| (first_compensated(key, version), written)));
        }
        let compensated =
            by_site.into_iter().flat_map(|(by, changes)| as_compensated(changes.into_iter(), by));
        compensated.chain(by_version(of_compensations.into_iter())).collect()
    }

    /// Whether the incoming change may be based on another site's compensating write for the same change.
    /// Each site gives that write its own version, and the frame of a relayed row does not say whether its
    /// base is one of them.
    fn may_be_upon_another_compensation(&self, conflict: &ConflictRecord, found: Version) -> bool {
        let earlier = |version: &Version| {
            let in_batch = self.compensated.get(&(conflict.key, *version)).copied();
            in_batch
                .or_else(|| compensated_change(conflict.key, *version, self.ledger))
                .filter(|change| change < version)
        };
        conflict.incoming_version.origin != self.source
            && successors(earlier(&found), earlier).any(|change| may_compensate(conflict.base, Some(change)))
    }

    /// Rewrites the record so that it names only applications' changes. Returns false if only a compensating
    /// write caused the conflict, so that it is not recorded.
    fn resolve_compensations(&self, conflict: &mut ConflictRecord) -> bool {
        let (key, Some(found)) = (conflict.key, conflict.local_version) else { return true };
        let local = self.stands_for(key, found);
        conflict.local_version = Some(local);
        if !matches!(conflict.verdict, Verdict::IncomingWon | Verdict::LocalWon) {
            return true;
        }
        let is_compensation = self.has(key, conflict.incoming_version);
        let is_upon_another = self.may_be_upon_another_compensation(conflict, found);
        let has_overtaken = conflict.base.is_some_and(|base| base.origin != local.origin && base > local);
        conflict.base = conflict.base.map(|base| self.stands_for(key, base));
        if is_compensation {
            conflict.incoming_version = self.stands_for(key, conflict.incoming_version);
        }
        // A site has seen its own changes. In a mesh, one of them may overtake a third site's compensating
        // write for it, or be overtaken by that write.
        let incoming = conflict.incoming_version;
        let is_of_one_site = local.origin == incoming.origin && !local.removed && !incoming.removed;
        match conflict.verdict {
            Verdict::LocalWon if is_compensation => false,
            Verdict::LocalWon
                if is_of_one_site && local != found && incoming <= local
                    || self.is_up_to(brought_ahead, key, incoming) =>
            {
                conflict.local_version = Some(incoming);
                self.is_up_to(awaited, key, incoming)
            }
            Verdict::LocalWon => true,
            _ if is_compensation => !is_of_one_site || incoming < local,
            _ => !(conflict.base == Some(local) || is_upon_another || is_of_one_site && has_overtaken),
        }
    }
}

/// Refuses a batch that contains both sides of a conflict, because the losing row is read before the batch
/// writes anything. This can happen when a compensating write beats an earlier change of its own site.
fn require_losers_here(plan: &Plan, changes: &Changes, ledger: &dyn LedgerView) -> Result<(), CannotPlan> {
    let beaten = plan.conflicts.iter().filter(|one| one.verdict == Verdict::IncomingWon && one.opens());
    let beaten: KeyMap<Scn> = beaten.map(|conflict| (conflict.key, conflict.scn.transaction())).collect();
    let comes_first = |change: &&Change| {
        beaten.get(&change.key).is_some_and(|scn| change.scn().transaction() < *scn)
            && Some(change.version()) > ledger.newest(&change.key)
    };
    match changes.all.iter().find(comes_first) {
        Some(change) => Err(CannotPlan::LoserInBatch(change.table().name.clone())),
        None => Ok(()),
    }
}

/// Tells the ledger which versions the changes have overwritten, for the conflict resolver. A compensating
/// write does not overwrite the change that it represents.
fn name_overwritten(plan: &mut Plan, compensations: &KnownCompensations<'_>) {
    let all = plan.made_upon.iter().chain(&compensations.made_upon);
    let gone = all.filter(|(key, version, _)| !compensations.has(*key, *version)).flat_map(
        |&(key, version, base)| {
            overwritten_by(version, compensations.stands_for(key, base))
                .map(move |gone| (overwritten(key, gone.origin), gone))
        },
    );
    plan.named.extend(by_version(gone));
}

/// Tells the ledger about changes whose compensating write has arrived before them. Applications may already
/// write on top of such a change, so it must not win again when it arrives itself.
fn name_brought_ahead(plan: &mut Plan, compensations: &KnownCompensations<'_>) {
    let changes = compensations.applied.iter().filter_map(|&(key, compensation)| {
        let change = compensations.stands_for(key, compensation);
        let local = compensations.ledger.newest(&key).map(|local| compensations.stands_for(key, local));
        (Some(change) > local).then(|| (brought_ahead(key, change.origin), change))
    });
    plan.named.extend(by_version(changes));
}

/// Tells the ledger about changes whose compensating write was in a conflict. Only the change itself shows
/// its base, so it must be recorded in the conflict log when it arrives.
fn name_awaited(plan: &mut Plan, compensations: &KnownCompensations<'_>) {
    let by_compensations = plan.conflicts.iter().filter(|conflict| {
        conflict.verdict == Verdict::IncomingWon
            && conflict.base == Some(conflict.incoming_version)
            && !compensations.is_up_to(brought_ahead, conflict.key, conflict.incoming_version)
    });
    let changes =
        by_compensations.map(|one| (awaited(one.key, one.incoming_version.origin), one.incoming_version));
    plan.named.extend(by_version(changes));
}

/// Prevents an endless exchange of compensating writes between sites that preserve values in different
/// columns.
///
/// A compensating write causes another one only if the target has not had the original change, or if it beats
/// the target's own compensating write for that change. Of the sites that compensate at the same time, at
/// least one therefore stops in the next round.
fn skip_needless_compensations(
    plan: &mut Plan,
    KnownCompensations { compensated, ledger, .. }: &KnownCompensations<'_>,
    target: InstanceId,
) {
    if compensated.is_empty() {
        return;
    }
    for write in &mut plan.writes {
        let Some(&change) = compensated.get(&(write.key, write.version)) else { continue };
        let has_change = |local: Version| {
            local == change
                || local.origin != target && compensated_change(write.key, local, *ledger) == Some(change)
        };
        if ledger.newest(&write.key).is_some_and(has_change) {
            write.replaces = Overwritten::Compensated;
        }
    }
}
