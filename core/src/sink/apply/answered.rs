//! In a conflict an [answer](crate::sink::answers) stands for the change that it answers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::change::Changes;
use super::plan::Plan;
use crate::filter::verdict::Verdict;
use crate::instance::InstanceId;
use crate::key_hash::KeyHash;
use crate::ledger::LedgerView;
use crate::sink::answers::{as_answered, may_answer, stands_for};
use crate::transaction::Rows;
use crate::version::Version;

/// Has the ledger learn of the answers that come, and takes off the record what is a conflict only because of an answer.
pub(super) fn see_through(plan: &mut Plan, changes: &Changes, source: InstanceId, ledger: &dyn LedgerView) {
    let mut answers: HashMap<(KeyHash, Version), Version> = HashMap::new();
    let mut applied: BTreeMap<InstanceId, Vec<(KeyHash, Version)>> = BTreeMap::new();
    for of_one in changes.all.chunk_by(|one, next| Arc::ptr_eq(&one.delivery, &next.delivery)) {
        let rows = of_one[0].delivery.transaction.rows();
        let Some(passed_on) = rows.filter(|rows| !rows.silent.is_empty()).map(Rows::answered) else {
            continue;
        };
        for change in of_one {
            let row = change.stamp();
            let answered = if row.version.origin == source {
                row.base.filter(|_| change.is_answer)
            } else {
                passed_on(row).map(|one| one.version).filter(|one| may_answer(Some(row.version), Some(*one)))
            };
            let Some(answered) = answered else { continue };
            answers.entry((row.key, row.version)).or_insert(answered);
            if !row.goes_on() && Some(row.version) > ledger.newest(&row.key) {
                applied.entry(row.version.origin).or_default().push((row.key, answered));
            }
        }
    }
    plan.named.extend(applied.into_iter().flat_map(|(by, changes)| as_answered(changes.into_iter(), by)));
    plan.keep_on_record(|conflict| {
        let (key, Some(found)) = (conflict.key, conflict.local_version) else { return true };
        let answered = |version| answers.get(&(key, version)).copied();
        let local = answered(found).unwrap_or_else(|| stands_for(key, found, ledger));
        conflict.local_version = Some(local);
        // A site has seen its own changes. In a mesh one may overtake what a third site made of them, or be overtaken by that.
        let incoming = conflict.incoming_version;
        let is_of_one_site = local.origin == incoming.origin && !local.removed && !incoming.removed;
        let has_overtaken = conflict.base.is_some_and(|base| base.origin != local.origin && base > local);
        match (conflict.verdict, answered(incoming)) {
            (Verdict::LocalWon, None) if is_of_one_site && local != found => false,
            (Verdict::IncomingWon, None) if is_of_one_site && has_overtaken => false,
            (Verdict::LocalWon, Some(_)) => false,
            (Verdict::IncomingWon, Some(change)) => change.origin != local.origin,
            (Verdict::IncomingWon, None) if local != found => {
                // Several sites may answer one change, each with a version of its own.
                conflict.base != Some(local) && !may_answer(conflict.base, Some(local))
            }
            _ => true,
        }
    });
}
