//! Updates the ledger for a DDL statement that may change the key hashes of rows, such as a table rename.

use super::stamp_time;
use crate::capture::ddl::statement::SchemaChange;
use crate::capture::ledger::Ledger;
use crate::common::scn::Scn;
use crate::common::time::{JUMP_MAX_US, Micros};
use crate::common::transaction::Ddl;

/// Sets a [floor](crate::capture::ledger::rekeyed) for later versions, if the statement may give rows other key hashes.
pub fn note_statement(ddl: &Ddl, scn: Scn, commit_time: Micros, ledger: &mut Ledger) {
    if !may_rekey(ddl) {
        return;
    }
    // Limit the floor, so that neither `SET timestamp` nor another site's wrong clock pushes all later
    // versions into the future.
    let heartbeat = ledger.heartbeat().unwrap_or(commit_time);
    let earliest = stamp_time(commit_time.min(heartbeat), None, None, ledger).time;
    ledger.note_rekeying(scn, (earliest, commit_time.max(heartbeat).plus(JUMP_MAX_US)));
}

pub(super) fn may_rekey(ddl: &Ddl) -> bool {
    !ddl.tables.is_empty() && SchemaChange::read(ddl.clone()).may_rekey()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::classify::{Statement, classify};
    use crate::capture::ledger::rekeyed::{floor_of, last_floor};
    use crate::capture::stamp::{UNSTAMPED, stamp};
    use crate::common::instance::InstanceId;
    use crate::common::key_hash::KeyHash;
    use crate::common::transaction::{RowKind, RowStamp, Rows, Span};
    use crate::common::version::Version;

    const SECOND: Micros = Micros(1_000_000_000);
    const STATEMENT: Scn = Scn::of_transaction(1, 2, 3);

    fn note(text: &str, ledger: &mut Ledger) {
        let Statement::Ddl(ddl) = classify("shop", text) else { panic!("{text} is no DDL") };
        note_statement(&ddl, STATEMENT, SECOND, ledger);
    }

    /// The time that a local update of this key gets within `SECOND`.
    fn update(key: u128, ledger: &mut Ledger) -> Micros {
        let row = RowStamp {
            row: 1,
            table: 0,
            kind: RowKind::Update,
            key: KeyHash(key),
            moved: None,
            version: UNSTAMPED,
            base: None,
            before: Span::NONE,
            after: Span::NONE,
        };
        let mut rows = Rows::default();
        rows.rows.push(row);
        stamp(&mut rows, &[], ledger, InstanceId(1), SECOND).time
    }

    /// MariaDB's commit times are whole seconds.
    #[test]
    fn a_row_that_is_changed_again_under_its_new_hash_in_the_same_second_gets_a_greater_version() {
        let (old_hash, new_hash) = (100, 200);
        let mut ledger = Ledger::default();
        update(old_hash, &mut ledger);
        let before = update(old_hash, &mut ledger);
        note("ALTER TABLE t ADD INDEX (a)", &mut ledger);
        assert_eq!(last_floor(&ledger), None);
        note("RENAME TABLE t TO u", &mut ledger);
        assert_eq!(floor_of(&ledger, STATEMENT), Some(before));
        assert!(update(new_hash, &mut ledger) > before);
    }

    #[test]
    fn an_empty_ledger_records_the_statement_and_a_wrong_clock_raises_the_floor_only_by_minutes() {
        let mut ledger = Ledger::default();
        note("RENAME TABLE t TO u", &mut ledger);
        assert_eq!(floor_of(&ledger, STATEMENT), Some(SECOND));
        ledger.record(KeyHash(100), Version::new(SECOND.plus(100 * JUMP_MAX_US), InstanceId(2)));
        note("RENAME TABLE t TO u", &mut ledger);
        assert_eq!(last_floor(&ledger), Some(SECOND.plus(JUMP_MAX_US)));
    }
}
