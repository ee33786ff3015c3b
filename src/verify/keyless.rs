//! Compares a table without a key as a [multiset](weft_core::apply::verify::multiset).

use std::time::{Duration, Instant};

use weft_core::apply::verify::Side as Which;
use weft_core::apply::verify::compare::LOOK_AGAIN_MS;
use weft_core::apply::verify::multiset::{BucketSums, MultisetComparison, MultisetVerdict, total_rows};
use weft_core::apply::verify::recheck::RecheckLimits;
use weft_core::common::time::Micros;

use super::VerifyError;
use super::report::{RowDifference, TableReport};
use super::side::Side;
use super::tables::ComparisonPlan;

pub const KEPT_CHANGING: &str =
    "the table has no primary key, and its rows kept changing; compare it again when it is less busy";

/// What the left and the right side have now.
pub(super) async fn bucket_sums(
    left: &mut Side,
    right: &mut Side,
    plan: &ComparisonPlan,
) -> Result<[BucketSums; 2], VerifyError> {
    // Equal documents can have different texts, which only a comparison row by row can tell.
    if let Some(column) = plan.columns.iter().find(|column| column.is_document) {
        return Err(VerifyError::Unfit(format!(
            "the table has no primary key, and only some sites store column {} as the type JSON; add the same primary key \
             at all sites",
            column.name
        )));
    }
    let (left, right) =
        tokio::try_join!(left.bucket_sums(plan, Which::Left), right.bucket_sums(plan, Which::Right))?;
    Ok([left, right])
}

/// Compares the table, and records a difference in `found` with an empty key.
///
/// # Errors
/// `Unfit` says what could not be determined. It is also returned if the table differs, because the rows
/// cannot be named.
pub(super) async fn compare(
    (left, right): (&mut Side, &mut Side),
    plan: &ComparisonPlan,
    patience: RecheckLimits,
    found: &mut TableReport,
) -> Result<(), VerifyError> {
    let (began, mut comparison) = (Instant::now(), MultisetComparison::new(patience));
    loop {
        let looked = Instant::now();
        let (busy_left, busy_right) = tokio::try_join!(left.applied_anything(), right.applied_anything())?;
        let sums = bucket_sums(left, right, plan).await?;
        found.rows = total_rows(&sums[0]);
        let now = Micros(looked.duration_since(began).as_micros() as u64);
        match comparison.look(&sums, busy_left || busy_right, now) {
            Some(MultisetVerdict::Equal) => return Ok(()),
            Some(MultisetVerdict::Different(_)) => {
                found.differences.push(RowDifference {
                    key: Vec::new(),
                    missing_at: None,
                    columns: Vec::new(),
                    rows: Vec::new(),
                });
                return Err(VerifyError::Unfit(format!(
                    "the table has no primary key, so the rows that differ cannot be named ({} has {} rows, and {} has {}); \
                     to make it equal, copy it with weft copy start",
                    left.name,
                    found.rows,
                    right.name,
                    total_rows(&sums[1])
                )));
            }
            Some(MultisetVerdict::KeptChanging) => return Err(VerifyError::Unfit(KEPT_CHANGING.to_owned())),
            // Each pass reads the whole table, so the servers get a pause of the same length.
            None => tokio::time::sleep(looked.elapsed().max(Duration::from_millis(LOOK_AGAIN_MS))).await,
        }
    }
}
