//! Tests whether a pulled change has been applied already.
//!
//! The acknowledgement of a commit can be lost. After every recovery, a direction therefore pulls again from
//! its watermark. It skips the changes that the marks show as applied, and those that an operator has
//! skipped.

use crate::capture::mark::runs::AppliedSet;
use crate::common::scn::Scn;

/// Whether the row, or the whole transaction if `row` is 0, has been applied.
///
/// If a channel's consistency was changed from `row` between two recoveries, a partly applied transaction
/// counts as new. In a channel with versions, its applied rows are then repeats that change nothing.
pub fn is_applied(applied: &AppliedSet, scn: Scn) -> bool {
    applied.contains(scn)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::mark::ScnRange;

    const BEFORE: Scn = Scn::of_transaction(1, 1, 50);
    const SCN: Scn = Scn::of_transaction(1, 1, 100);

    fn set(runs: impl IntoIterator<Item = (Scn, Scn)>) -> AppliedSet {
        AppliedSet::new(BEFORE, runs.into_iter().map(|(first, last)| ScnRange { first, last }))
    }

    #[test]
    fn what_is_at_or_below_the_watermark_or_in_a_run_is_applied() {
        assert!(is_applied(&set([]), BEFORE) && is_applied(&set([]), BEFORE.with_row(9)));
        assert!(!is_applied(&set([]), SCN));
        assert!(is_applied(&set([(SCN, SCN)]), SCN.with_row(2)), "a whole transaction covers its rows");
    }

    #[test]
    fn rows_that_are_applied_do_not_make_their_transaction_applied() {
        let second = set([(SCN.with_row(2), SCN.with_row(2))]);
        assert!(is_applied(&second, SCN.with_row(2)));
        assert!(!is_applied(&second, SCN.with_row(3)) && !is_applied(&second, SCN));
    }
}
