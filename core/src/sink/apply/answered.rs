//! An [answer](crate::sink::answers) stands for the change that it answers: in a conflict, and where it would be answered in turn.

use std::collections::{BTreeMap, HashMap};
use std::iter::successors;
use std::sync::Arc;

use super::ApplyConfig;
use super::change::Changes;
use super::plan::Plan;
use crate::filter::decide::ConflictRule;
use crate::filter::referee::overwritten_by;
use crate::filter::verdict::Verdict;
use crate::instance::InstanceId;
use crate::key_hash::{KeyHash, overwritten};
use crate::ledger::LedgerView;
use crate::mark::Named;
use crate::sink::answers::{answered_by, as_answered, by_version, may_answer, stands_for};
use crate::sink::merge::Merging;
use crate::sink::step::Overwritten;
use crate::transaction::Rows;
use crate::version::Version;

/// By the key and the version of each answer, the change that it answers.
type AnsweredChanges = HashMap<(KeyHash, Version), Version>;

/// Brings the answers among the changes into the plan.
pub(super) fn see_through(plan: &mut Plan, changes: &Changes, config: &ApplyConfig, ledger: &dyn LedgerView) {
    // Where another site merges, its rows look like answers.
    if config.rule == ConflictRule::None || matches!(config.merging, Merging::Elsewhere) {
        return;
    }
    let (answers, learnt) = answers_in(changes, config.source, ledger);
    leave_unanswered(plan, &answers, config.target, ledger);
    if matches!(config.merging, Merging::No) {
        plan.named.extend(learnt);
        take_off_record(plan, &answers, ledger);
    }
    if config.decides {
        name_overwritten(plan, &answers, ledger);
    }
}

/// Has the ledger learn what the changes have overwritten, for the referee. An answer leaves its change in force.
fn name_overwritten(plan: &mut Plan, answers: &AnsweredChanges, ledger: &dyn LedgerView) {
    let writes = plan.made_upon.iter().filter(|(key, version, _)| !answers.contains_key(&(*key, *version)));
    let gone = writes.flat_map(|&(key, version, base)| {
        overwritten_by(version, stands_for(key, base, ledger))
            .map(move |gone| (overwritten(key, gone.origin), gone))
    });
    plan.named.extend(by_version(gone));
}

/// With what a mark names so that the ledger learns of those that are applied.
fn answers_in(
    changes: &Changes,
    source: InstanceId,
    ledger: &dyn LedgerView,
) -> (AnsweredChanges, Vec<Named>) {
    let mut answers = AnsweredChanges::new();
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
    (answers, applied.into_iter().flat_map(|(by, changes)| as_answered(changes.into_iter(), by)).collect())
}

/// What is a conflict only because of an answer is none.
fn take_off_record(plan: &mut Plan, answers: &AnsweredChanges, ledger: &dyn LedgerView) {
    plan.keep_on_record(|conflict| {
        let (key, Some(found)) = (conflict.key, conflict.local_version) else { return true };
        let answered = |version| answers.get(&(key, version)).copied();
        // What was found answers the first of these, and each the next.
        let earlier = |version: &Version| {
            answered(*version)
                .or_else(|| answered_by(key, *version, ledger))
                .filter(|change| change < version)
        };
        let behind: Vec<Version> = successors(earlier(&found), earlier).collect();
        let local = behind.last().copied().unwrap_or(found);
        conflict.local_version = Some(local);
        // A site has seen its own changes. In a mesh one may overtake what a third site made of them, or be overtaken by that.
        let incoming = conflict.incoming_version;
        let is_of_one_site = local.origin == incoming.origin && !local.removed && !incoming.removed;
        let has_overtaken = conflict.base.is_some_and(|base| base.origin != local.origin && base > local);
        match (conflict.verdict, answered(incoming)) {
            (Verdict::LocalWon, None) if is_of_one_site && local != found => false,
            (Verdict::IncomingWon, None) if is_of_one_site && has_overtaken => false,
            (Verdict::LocalWon, Some(_)) => false,
            (Verdict::IncomingWon, Some(change)) => {
                behind.iter().chain([&local]).all(|one| one.origin != change.origin)
            }
            (Verdict::IncomingWon, None) if local != found => {
                // Several sites may answer one change, each with a version of its own.
                behind.iter().all(|one| conflict.base != Some(*one) && !may_answer(conflict.base, Some(*one)))
            }
            _ => true,
        }
    });
}

/// Sites that keep values in different columns would answer each other for ever. So an answer is answered only where the target has
/// not had its change, or has answered that too and is beaten now: of those who answer at once, one at least is silent next.
fn leave_unanswered(plan: &mut Plan, answers: &AnsweredChanges, target: InstanceId, ledger: &dyn LedgerView) {
    if answers.is_empty() {
        return;
    }
    for write in &mut plan.writes {
        let Some(&change) = answers.get(&(write.key, write.version)) else { continue };
        let has_change = |local: Version| {
            local == change || local.origin != target && answered_by(write.key, local, ledger) == Some(change)
        };
        if ledger.newest(&write.key).is_some_and(has_change) {
            write.replaces = Overwritten::Answered;
        }
    }
}
