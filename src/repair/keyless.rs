//! Compares a table without a key as a [multiset](weft_core::apply::verify::multiset), with a barrier between the
//! readings. Single rows of such a table cannot be repaired.

use std::collections::BTreeMap;

use weft_core::apply::verify::multiset::{MultisetComparison, MultisetVerdict, total_rows};
use weft_core::apply::verify::recheck::RecheckLimits;
use weft_core::capture::quoting::shell_word;
use weft_core::common::time::Micros;

use super::barrier;
use super::report::RepairKey;
use super::scope::TableScope;
use super::sites::{RepairError, RepairSites};
use crate::verify::keyless::KEPT_CHANGING;
use crate::verify::survey::Survey;

/// These limits count barriers instead of microseconds, because no change stays in flight across a barrier.
const PATIENCE: RecheckLimits = RecheckLimits { quiet_us: 2, busy_us: 2, give_up_us: 12 };

pub struct WholeComparison {
    /// The number of rows at the survey's first instance.
    pub rows: u64,
    /// A lower bound on the missing or extra rows. Zero means that the tables are equal.
    pub different: u64,
}

/// Compares the survey's instance `at` with its first.
///
/// # Errors
/// A site is unreachable, or the table changes too fast to tell.
pub async fn compare_whole(
    sites: &dyn RepairSites,
    scope: &TableScope,
    survey: &mut Survey,
    at: usize,
) -> Result<WholeComparison, RepairError> {
    let (mut comparison, mut barriers) = (MultisetComparison::new(PATIENCE), 0);
    loop {
        let sums = survey.bucket_sums(at).await?;
        let rows = total_rows(&sums[0]);
        match comparison.look(&sums, true, Micros(barriers)) {
            Some(MultisetVerdict::Equal) => return Ok(WholeComparison { rows, different: 0 }),
            Some(MultisetVerdict::Different(different)) => return Ok(WholeComparison { rows, different }),
            Some(MultisetVerdict::KeptChanging) => {
                return Err(RepairError::Refused(KEPT_CHANGING.to_owned()));
            }
            None => barrier::pass(sites, scope).await?,
        };
        barriers += 1;
    }
}

/// The table as one row with an empty key, if it differs at any instance.
///
/// # Errors
/// As [`compare_whole`].
pub async fn finding(
    sites: &dyn RepairSites,
    scope: &TableScope,
    survey: &mut Survey,
    channel: &str,
) -> Result<Option<RepairKey>, RepairError> {
    let first = &scope.copies[0];
    for (at, copy) in scope.copies.iter().enumerate().skip(1) {
        let WholeComparison { different, .. } = compare_whole(sites, scope, survey, at).await?;
        if different > 0 {
            let (from, to, table) = (&first.instance, &copy.instance, shell_word(&first.table.to_string()));
            let why = format!(
                "the table has no primary key, so single rows cannot be repaired; it differs between {from} and {to} in at \
                 least {different} of its rows; to replace it at {to}, run: weft copy start {channel} --to {to} --table \
                 {table} --right {from}"
            );
            let (missing_at, columns, wrong) = Default::default();
            return Ok(Some(RepairKey {
                key: BTreeMap::new(),
                missing_at,
                columns,
                right: None,
                wrong,
                why,
                repaired: false,
            }));
        }
    }
    Ok(None)
}
