//! Randomly adds complications to a generated case: large transactions, XA transactions, and killed nodes or
//! sessions.

use rand::Rng;

use super::CaseRandom;
use crate::differential::case::statement::{Action, CaseStatement};
use crate::differential::case::{CasePhase, CaseTopology, TransactionEnd, Victim};

/// Each of these statements logs over a megabyte, which is slow.
const BALLASTS_MAX: usize = 4;

/// Leaves most cases as they are.
pub(super) fn add_complications(dice: &mut CaseRandom, phases: &mut [CasePhase], ways: CaseTopology) {
    let (is_large, is_xa, is_killed) = (dice.chance(20), dice.chance(15), dice.chance(10));
    for phase in phases {
        phase.killed = (is_killed && !phase.unread)
            .then(|| (*dice.one(ways.sides()), *dice.one(&[Victim::Node, Victim::Sessions])));
        let all = phase.writes.iter_mut().flatten();
        let mut whole: Vec<_> = all.filter(|one| one.end == TransactionEnd::Commit).collect();
        for transaction in whole.iter_mut().filter(|_| is_xa && dice.chance(50)) {
            transaction.end = TransactionEnd::Xa;
        }
        if !is_large || whole.is_empty() {
            continue;
        }
        for _ in 0..dice.up_to(BALLASTS_MAX) {
            let at = dice.random.random_range(0..whole.len());
            let statements = &mut whole[at].statements;
            let ballast =
                CaseStatement { part: dice.part(), phase: statements[0].phase, action: Action::Ballast };
            statements.insert(dice.random.random_range(0..=statements.len()), ballast);
        }
    }
}
