//! In a conflict an [answer](crate::sink::answers) stands for the change that it answers.

use std::collections::HashMap;

use super::change::Changes;
use super::plan::Plan;
use crate::filter::verdict::Verdict;
use crate::instance::InstanceId;
use crate::key_hash::KeyHash;
use crate::ledger::LedgerView;
use crate::sink::answers::{as_answered, may_answer, stands_for};
use crate::version::Version;

/// Has the ledger learn of the source's answers, and takes off the record what is a conflict only because of an answer.
pub(super) fn see_through(plan: &mut Plan, changes: &Changes, source: InstanceId, ledger: &dyn LedgerView) {
    let mut answers: HashMap<(KeyHash, Version), Version> = HashMap::new();
    let mut applied = Vec::new();
    for change in changes.all.iter().filter(|change| change.is_answer) {
        let row = change.stamp();
        if row.version.origin == source
            && let Some(base) = row.base
        {
            answers.entry((row.key, row.version)).or_insert(base);
            if !row.goes_on() && Some(row.version) > ledger.newest(&row.key) {
                applied.push((row.key, base));
            }
        }
    }
    plan.named.extend(as_answered(applied.into_iter(), source));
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
