//! Counts the rows that one instance has and others lack, by their primary keys alone.

use weft_core::apply::verify::multiset::total_rows;
use weft_core::apply::verify::{RowKey, Side as Which};

use super::Survey;
use crate::verify::VerifyError;

/// Keys that are read at a time.
const STEP_KEYS: usize = 5_000;
/// About so many rows of a table without a key are looked at. Their hashes choose them, so both sides choose the same.
const SAMPLE_ROWS: u64 = 20_000;

/// How far a count has come.
#[derive(Debug, Default)]
pub struct SurplusCount {
    pub examined: u64,
    /// Of the examined rows, those that none of the other instances has.
    pub surplus: u64,
    pub is_complete: bool,
    /// The surplus is scaled up from a random sample.
    pub is_sampled: bool,
    after: Option<RowKey>,
}

impl Survey {
    /// Continues the count with the next rows of the instance `at`, and looks them up at the instances `others`.
    ///
    /// # Errors
    /// A server does not answer.
    pub async fn count_surplus(
        &mut self,
        at: usize,
        others: &[usize],
        count: &mut SurplusCount,
    ) -> Result<(), VerifyError> {
        if let Some(other) = others.first().filter(|_| self.is_keyless()) {
            return self.sample_surplus(at, *other, count).await;
        }
        let mut keys =
            self.sides[at].keys(&self.plans[at], Which::Right, count.after.as_ref(), STEP_KEYS).await?;
        let (examined, last) = (keys.len(), keys.last().cloned());
        for other in others {
            let plan = &self.plans[*other];
            let columns: Vec<_> = plan.key(Which::Right).collect();
            let mut found =
                self.sides[*other].look_up((plan, Which::Right), "1", &columns, &keys).await?.into_iter();
            keys.retain(|_| found.next().flatten().is_none());
        }
        count.examined += examined as u64;
        count.surplus += keys.len() as u64;
        (count.is_complete, count.after) = (examined < STEP_KEYS, last);
        Ok(())
    }

    /// The whole count for a table without a key.
    async fn sample_surplus(
        &mut self,
        at: usize,
        other: usize,
        count: &mut SurplusCount,
    ) -> Result<(), VerifyError> {
        // Each instance is hashed as it is compared with the first.
        let role =
            |own: usize, other: usize| if own == 0 { (other, Which::Left) } else { (own, Which::Right) };
        let ((plan, which), (other_plan, other_which)) = (role(at, other), role(other, at));
        let rows = total_rows(&self.sides[at].bucket_sums(&self.plans[plan], which).await?);
        let one_in = rows.div_ceil(SAMPLE_ROWS).max(1);
        let own = self.sides[at].sample(&self.plans[plan], which, one_in).await?;
        let kept = self.sides[other].sample(&self.plans[other_plan], other_which, one_in).await?;
        let surplus =
            |(hash, rows): (&String, &u64)| rows.saturating_sub(kept.get(hash).copied().unwrap_or_default());
        count.surplus =
            (own.iter().map(surplus).sum::<u64>() * rows).checked_div(own.values().sum()).unwrap_or_default();
        (count.examined, count.is_complete, count.is_sampled) = (rows, true, one_in > 1);
        Ok(())
    }
}
