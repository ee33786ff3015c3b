//! Compares a channel's tables across instances, one range of rows (a stretch) at a time. Tables are named as
//! at the channel's first instance.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;
use weft_core::apply::repair::Authority;
use weft_core::apply::verify::round::TableRounds;
use weft_core::common::tables::TableName;

use crate::config::{Channel, Deployment};
use crate::repair::report::RepairKey;
use crate::repair::scope::TableScope;
use crate::repair::sites::{RepairError, RepairSites};
use crate::repair::table_repair::{RepairTerms, TableRepairer};
use crate::verify::survey::{Survey, tables_of};
use crate::verify::{VerifyError, pairs};

#[derive(Clone, Copy)]
pub struct Comparer<'a> {
    pub deployment: &'a Deployment,
    pub channel: &'a Channel,
    pub sites: &'a dyn RepairSites,
}

/// How a stretch is compared.
#[derive(Clone, Copy)]
pub struct StretchOptions {
    /// Read a native replica of each instance that has one which is not behind.
    pub prefers_replicas: bool,
    /// Also report a column that only a one-way target has.
    pub checks_all_columns: bool,
}

pub enum StretchEnd {
    MoreRows,
    /// That was the last stretch. The text names a column that some instance lacks, and that was left out.
    LastRows(Option<String>),
}

impl Comparer<'_> {
    /// The tables that either side has, and about how many rows each has.
    pub async fn tables(&self) -> Result<Vec<(TableName, u64)>, VerifyError> {
        let place = |instance: &str| self.sites.server(instance);
        let pair = pairs::of(self.deployment, Some(&self.channel.name), place).remove(0);
        tables_of(&pair).await
    }

    pub fn scope(&self, table: &TableName) -> Result<TableScope, RepairError> {
        let scope = TableScope::to_compare(self.deployment, &self.channel.name, table)?;
        if scope.copies.len() < 2 {
            let channel = &self.channel.name;
            return Err(RepairError::Refused(format!(
                "the patterns of channel {channel} match {table} only if case is ignored; write them in lower case"
            )));
        }
        Ok(TableScope { waits_for_copies: true, ..scope })
    }

    /// Compares the rows after the cursor of `rounds`, and adds what it finds and costs to its current walk. Sessions are
    /// opened for each stretch, as the table may be altered between two of them.
    pub async fn stretch(
        &self,
        table: &TableName,
        rounds: &mut TableRounds,
        options: StretchOptions,
    ) -> Result<StretchEnd, RepairError> {
        let (scope, began) = (self.scope(table)?, Instant::now());
        let place = |instance: &str| {
            if options.prefers_replicas { self.sites.replica(instance) } else { self.sites.server(instance) }
        };
        let mut cursor = rounds.cursor.clone();
        let surveyed = async {
            let mut survey = Survey::open(&scope.copies, place).await?;
            let suspects = survey.suspects(&mut cursor).await?.unwrap_or_default();
            Ok::<_, VerifyError>((survey, suspects))
        };
        let surveyed = surveyed.await;
        // A table that cannot be compared costs queries too, but waiting for a site that is down costs nothing.
        if matches!(surveyed, Ok(_) | Err(VerifyError::Unfit(_) | VerifyError::TooLong { .. })) {
            rounds.walk.worked_us += began.elapsed().as_micros() as u64;
        }
        let (survey, suspects) = surveyed?;
        let others = scope.copies.len() - 1;
        let checked = if options.checks_all_columns { scope.copies.len() } else { scope.writers };
        let lacking = (0..checked).find_map(|at| survey.lacking(at));
        let lacking = lacking.map(|(column, instance)| format!("column {column} is missing at {instance}"));
        drop(survey);
        if !suspects.is_empty() {
            rounds.walk.different +=
                self.differing(scope, async |repairer| repairer.repair_keys(&suspects).await).await?;
        }
        // The cursor advances only now, so that the stretch is compared again if the suspects could not be
        // checked.
        (rounds.walk.rows, rounds.cursor) = (cursor.rows / others as u64, cursor);
        Ok(if rounds.cursor.done >= others { StretchEnd::LastRows(lacking) } else { StretchEnd::MoreRows })
    }

    /// Returns how many of the keys that `look` selects differ at the primaries, once none of their changes
    /// is in flight.
    pub async fn differing(
        &self,
        scope: TableScope,
        look: impl AsyncFnOnce(&mut TableRepairer<'_>) -> Result<(), RepairError>,
    ) -> Result<u64, RepairError> {
        let count = AtomicU64::new(0);
        let report = |_: RepairKey| _ = count.fetch_add(1, Ordering::Relaxed);
        let terms = RepairTerms {
            channel: &self.channel.name,
            who: "",
            authority: Authority::Nobody,
            applies: false,
        };
        look(&mut TableRepairer::open(self.sites, scope, terms, report).await?).await?;
        Ok(count.into_inner())
    }
}

/// Whether the error concerns one table only, so that the others can still be compared.
pub fn is_of_table(error: &RepairError) -> bool {
    matches!(
        error,
        RepairError::Refused(_) | RepairError::Compare(VerifyError::Unfit(_) | VerifyError::TooLong { .. })
    )
}
