//! Turns the last phase of a case into [concurrent writes](CaseRows::Contested), so that the winner of each
//! conflict can be predicted and checked.

use super::CaseRandom;
use crate::differential::case::schema::{CaseColumn, CaseKey, KeyKind, TableChange, WRITTEN_AT};
use crate::differential::case::{Case, CaseRows, Precedence};

/// Leaves a case as it is whose channel chooses no rows, and some others.
pub(super) fn contest(dice: &mut CaseRandom, mut case: Case) -> Case {
    let is_wanted = match case.channel.precedence() {
        None => false,
        Some(Precedence::Sides(_)) => dice.chance(60),
        // Other cases lack the column.
        Some(Precedence::WrittenLast) => true,
    };
    if !is_wanted || case.rows != CaseRows::Shared {
        return case;
    }
    case.rows = CaseRows::Contested;
    // With unique or foreign keys, the outcome for one row would depend on another.
    let is_apart = |key: &CaseKey| matches!(key.kind, KeyKind::Plain | KeyKind::Check);
    for table in &mut case.tables {
        table.keys.retain(is_apart);
        for column in &mut table.columns {
            column.definition = column.definition.replace(" UNIQUE", "");
        }
        table.columns.push(CaseColumn {
            part: table.part,
            name: WRITTEN_AT.to_owned(),
            definition: format!(
                "{}(6) NULL DEFAULT NOW(6) ON UPDATE NOW(6)",
                dice.one(&["DATETIME", "TIMESTAMP"])
            ),
            values: Vec::new(),
            phases: 0..usize::MAX,
            later: None,
            renamed: None,
            shown: WRITTEN_AT.to_owned(),
        });
    }
    for phase in &mut case.phases {
        phase.ddl.retain(|ddl| !matches!(&ddl.change, TableChange::DropKey(key) if !is_apart(key)));
    }
    let last = case.phases.last_mut().expect("a case has a phase");
    (last.unread, last.killed, last.lingers) = (true, None, dice.chance(50));
    case
}
