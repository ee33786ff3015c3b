//! `weft repair`: finds the rows that differ, decides which site has the correct ones, and makes that site
//! log them again so that they are replicated.
//!
//! The decisions are in [`weft_core::apply::repair`]. A node runs the repair and stores no state. Each group of rows
//! commits atomically, so an interrupted repair is simply run again.
//!
//! | Module | Purpose |
//! |---|---|
//! | `report` | Defines the request and the result. |
//! | `sites` | Defines the requests to the nodes that serve the instances. |
//! | `scope` | Finds the instances that have a table. |
//! | `barrier` | Waits until changes in flight have arrived. |
//! | `findings` | Publishes the result of any comparison to the status. |
//! | `keyless` | Compares a table without a key, whose rows cannot be repaired. |
//! | `table_repair` | Connects the [rounds of a repair](weft_actors::repair) to the databases. |

pub mod barrier;
pub mod findings;
pub mod keyless;
pub mod report;
pub mod scope;
pub mod sites;
pub mod table_repair;

use std::time::Duration;

use tokio::time::Instant;
use weft_actors::shared_cell::SharedCell;
use weft_core::apply::repair::Authority;
use weft_core::apply::verify::ComparisonCursor;
use weft_core::common::tables::TableName;

use crate::config::Deployment;
use crate::verify::survey::tables_of;
use crate::verify::{VerifyError, pairs};
use report::{RepairOrder, RepairTable};
use scope::TableScope;
use sites::{ComparisonResult, RepairError, RepairSites};
use table_repair::{RepairTerms, TableRepairer};

/// The pauses before each retry of a table that could not be read.
const PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(2)];

/// One run of a repair.
pub struct Repair<'a> {
    pub deployment: &'a Deployment,
    pub sites: &'a dyn RepairSites,
    pub order: &'a RepairOrder,
    /// Who requested the repair, as the audit log names them.
    pub who: &'a str,
    /// What was found so far.
    pub found: &'a SharedCell<Vec<RepairTable>>,
}

impl Repair<'_> {
    /// Repairs the ordered tables.
    ///
    /// # Errors
    /// A problem that affects all tables. A problem with one table is recorded in that table's result.
    pub async fn run(&self) -> Result<(), RepairError> {
        let RepairOrder { channel, table, right, undo, .. } = self.order;
        if self.deployment.channels[channel].delay.is_some() {
            let instead =
                "use weft copy start instead, which turns the delay off while it makes the tables equal";
            return Err(RepairError::Refused(format!(
                "channel {channel} is delayed, so it cannot be repaired; {instead}"
            )));
        } else if *undo && (table.is_none() || right.is_none()) {
            return Err(RepairError::Refused("--undo requires --table and --right".to_owned()));
        }
        let tables = with_retries(
            || self.tables(),
            |error| tracing::warn!(%error, "cannot list the tables to repair; trying again"),
        )
        .await?;
        let waiting = |(name, rows): &(TableName, u64)| RepairTable {
            table: name.to_string(),
            rows_expected: *rows,
            ..RepairTable::default()
        };
        self.found.update(|found| *found = tables.iter().map(waiting).collect());
        for (index, (table, _)) in tables.iter().enumerate() {
            let before_again = |error: &VerifyError| {
                tracing::warn!(%table, %error, "the repair of a table failed; starting it again");
                self.found.update(|found| found[index].forget_left());
            };
            let began = Instant::now();
            let ended = with_retries(|| self.table(index, table), before_again).await;
            if let Some(finding) = self.finding(index, ended.is_ok(), began.elapsed()) {
                findings::publish(self.sites, &self.deployment.channels[channel], table, &finding).await;
            }
            let problem = match ended {
                Err(error @ RepairError::Away(_)) => return Err(error),
                ended => ended.err().map(|error| error.to_string()),
            };
            self.found.update(|found| (found[index].done, found[index].problem) = (true, problem));
        }
        Ok(())
    }

    /// What the status must learn of a table whose repair has ended.
    fn finding(&self, index: usize, is_complete: bool, took: Duration) -> Option<ComparisonResult> {
        let (different, repaired) =
            self.found.update(|found| (found[index].different, found[index].repaired));
        if different > repaired {
            Some(ComparisonResult::Different { rows: different - repaired, problem: None })
        } else if is_complete && self.order.keys.is_empty() {
            Some(ComparisonResult::EqualRows { took })
        } else {
            (repaired > 0).then_some(ComparisonResult::Repaired)
        }
    }

    /// Lists the tables to repair, by their names at the channel's first instance, with their estimated rows.
    async fn tables(&self) -> Result<Vec<(TableName, u64)>, RepairError> {
        let RepairOrder { channel, table, .. } = self.order;
        let pair =
            pairs::of(self.deployment, Some(channel), |instance| self.sites.server(instance)).remove(0);
        let mut all = tables_of(&pair).await?;
        let Some(wanted) = table else { return Ok(all) };
        let is_wanted = |name: &TableName| name.to_string() == *wanted || name.table == wanted;
        all.retain(|(name, _)| {
            is_wanted(name) || pair.transforms.of(name).is_some_and(|one| is_wanted(one.target()))
        });
        match all.len() {
            1 => Ok(all),
            0 => Err(RepairError::Refused(format!(
                "channel {channel} has no table {wanted}; give the name as schema.table"
            ))),
            _ => Err(RepairError::Refused(format!(
                "channel {channel} has several tables named {wanted}; add the schema, as in {}",
                all[0].0
            ))),
        }
    }

    async fn table(&self, index: usize, table: &TableName) -> Result<(), RepairError> {
        let scope = TableScope::of(self.deployment, &self.order.channel, table)?;
        let RepairOrder { channel, keys, right, apply, undo, .. } = self.order;
        let authority = match right.as_ref().map(|instance| scope.writer(instance)).transpose()? {
            None => Authority::Nobody,
            Some(named) if keys.is_empty() && !undo => Authority::Named(named),
            Some(named) => Authority::Overruling(named),
        };
        let terms = RepairTerms { channel, who: self.who, authority, applies: *apply };
        let report = |key| self.found.update(|found| found[index].add(key));
        let mut repairer = TableRepairer::open(self.sites, scope, terms, report).await?;
        if !keys.is_empty() {
            self.found.update(|found| found[index].rows = keys.len() as u64);
            return repairer.repair_named_keys(keys).await;
        }
        let mut cursor = ComparisonCursor::default();
        while let Some(rows) = repairer.repair_next_range(&mut cursor).await? {
            self.found.update(|found| found[index].rows = rows);
        }
        Ok(())
    }
}

/// Runs a step, and retries it if a server or node is unavailable for a few seconds.
async fn with_retries<T, Step: Future<Output = Result<T, RepairError>>>(
    step: impl Fn() -> Step,
    before_again: impl Fn(&VerifyError),
) -> Result<T, RepairError> {
    for pause in PAUSES {
        match step().await {
            Err(RepairError::Compare(error @ (VerifyError::Connect(_) | VerifyError::Query { .. }))) => {
                before_again(&error);
                tokio::time::sleep(pause).await;
            }
            ended => return ended,
        }
    }
    step().await
}
