//! Whether the sites may have different rows after a statement, so that its tables must be compared.
//!
//! One way with `ddl = "replicate"`, rows and statements stay in order and the target computes what the source did. In all
//! other cases a row can be in flight while one site has run the statement and the other has not.

use super::DdlPolicy;
use super::clause::Clause;
use super::column_edit::{EditKind, TableEdit};
use super::initial_value::InitialValue;
use super::statement::{SchemaChange, Verb};
use crate::capture::binlog::sql::{TokenCursor, placed_tokens};
use crate::common::transaction::DdlKind;
use crate::common::unverified::DoubtCause;

/// Why the tables of a statement that was not skipped are unverified after it, or `None` if the sites are
/// sure to agree.
pub fn cause_of_doubt(change: &SchemaChange, policy: DdlPolicy, two_way: bool) -> Option<DoubtCause> {
    let is_replicated = policy == DdlPolicy::Replicate;
    let is_in_order = is_replicated && !two_way;
    match &change.verb {
        Verb::Truncate if is_replicated && two_way => Some(DoubtCause::TruncatePassed),
        _ if change.ddl.kind == DdlKind::Destructive && !(is_in_order && change.is_alter()) => {
            (!is_in_order).then_some(DoubtCause::RowsWithoutEvents)
        }
        // The statement does not name the old engine, which may have kept no rows or kept them elsewhere.
        Verb::Alter { text, .. } if sets_engine(text) => Some(DoubtCause::RowsWithoutEvents),
        Verb::Alter { clauses, .. } => {
            let is_doubtful = change.fills_differently()
                || clauses.contains(&Clause::PrimaryKey)
                || !is_in_order && clauses.contains(&Clause::Convert)
                || !is_in_order
                    && column_edits(change).iter().any(|edit| depends_on_order(edit, policy, two_way));
            is_doubtful.then_some(DoubtCause::RowsDuringAlter)
        }
        _ => None,
    }
}

fn sets_engine(clauses: &str) -> bool {
    let tokens = placed_tokens(clauses);
    let names_a_column = ["ADD", "DROP", "MODIFY", "CHANGE", "ALTER", "RENAME"];
    let mut clauses = TokenCursor::new(clauses, &tokens).list();
    clauses.any(|clause| !clause.begins(&names_a_column) && clause.behind("ENGINE").is_some())
}

fn column_edits(change: &SchemaChange) -> Vec<EditKind> {
    match TableEdit::read(&change.ddl.schema, &change.ddl.statement) {
        Some((_, TableEdit::Alter(edits))) => edits.into_iter().map(|edit| edit.kind).collect(),
        _ => Vec::new(),
    }
}

/// Whether a row that is in flight can end with another value at each site.
fn depends_on_order(edit: &EditKind, policy: DdlPolicy, two_way: bool) -> bool {
    let is_run_by_hand = policy != DdlPolicy::Replicate;
    match edit {
        // Nobody reads the binlog of a one-way target, so what was done to its columns, and when, is not known.
        _ if !two_way => true,
        EditKind::Add { filling: None | Some(InitialValue::Computed(_)), .. } => true,
        EditKind::Add { filling: Some(InitialValue::Now { .. }), .. } => is_run_by_hand,
        // A server may give a TIMESTAMP the current time without being asked.
        EditKind::Add { type_name, .. } => is_run_by_hand && type_name.as_deref() == Some("timestamp"),
        EditKind::Change { definition, .. } => definition.is_some(),
        EditKind::Drop => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::classify::{Statement, classify};

    /// `?` for a doubt: replicated one way and two ways, then run by hand one way and two ways.
    fn doubts(text: &str) -> String {
        let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} is no DDL") };
        let change = SchemaChange::read(ddl);
        let cases = [DdlPolicy::Replicate, DdlPolicy::Stop].map(|policy| [(policy, false), (policy, true)]);
        let sign =
            |(policy, two_way)| if cause_of_doubt(&change, policy, two_way).is_some() { '?' } else { '-' };
        cases.into_iter().flatten().map(sign).collect()
    }

    #[test]
    fn a_statement_makes_its_table_unverified_where_rows_in_flight_can_change_its_result() {
        for (text, wanted) in [
            ("CREATE TABLE t (a INT) ENGINE = InnoDB", "----"),
            ("ALTER TABLE t ADD INDEX (engine), COMMENT 'x'", "----"),
            ("ALTER TABLE t ADD engine INT DEFAULT 7", "--?-"),
            ("ALTER TABLE t DROP a, RENAME COLUMN b TO a", "--?-"),
            ("ALTER TABLE t ADD at DATETIME DEFAULT NOW()", "--??"),
            ("ALTER TABLE t ADD b INT DEFAULT (a + 1)", "-???"),
            ("ALTER TABLE t MODIFY generated_before INT", "-???"),
            ("ALTER TABLE t MODIFY name VARBINARY(9)", "-???"),
            ("ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4", "-???"),
            ("TRUNCATE t", "-???"),
            ("RENAME TABLE t TO u", "-???"),
            ("ALTER TABLE t RENAME TO u", "-???"),
            ("ALTER TABLE t ADD u CHAR(36) DEFAULT (UUID()), RENAME TO u", "????"),
            ("ALTER TABLE t ADD u CHAR(36) DEFAULT (UUID())", "????"),
            ("ALTER TABLE t DROP PRIMARY KEY, ADD id SERIAL PRIMARY KEY", "????"),
            ("ALTER TABLE t COMMENT 'x' ENGINE = InnoDB", "????"),
        ] {
            assert_eq!(doubts(text), wanted, "{text}");
        }
    }
}
