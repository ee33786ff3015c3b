//! `weft repair`: finds the rows that differ, says who is right, and has that site restate them.
//!
//! The decisions are [`weft_core::repair`]'s. A node runs it, and keeps nothing: each group of rows is one transaction,
//! and a repair that broke off is simply run again.
//!
//! | file | what |
//! |---|---|
//! | `report` | what is asked for, and what comes of it |
//! | `sites` | what the nodes that serve the instances are asked |
//! | `scope` | which instances have a table |
//! | `barrier` | waits until what is under way has arrived |
//! | `mend` | the rounds in which some keys are looked at, restated, and seen to be equal |

mod barrier;
mod mend;
pub mod report;
mod scope;
pub mod sites;

use weft_actors::board::Board;
use weft_core::tables::TableName;
use weft_core::verify::RowKey;

use crate::config::Deployment;
use crate::verify::pairs;
use crate::verify::survey::{Survey, tables_of};
use mend::TableMender;
use report::{RepairOrder, RepairTable};
use scope::TableScope;
use sites::{RepairError, RepairSites};

/// A table is left at so many keys that differ: they are kept in memory.
const KEYS_MAX: usize = 100_000;
/// Keys that wait at a barrier together.
const BATCH_KEYS: usize = 1_000;

/// One run.
pub struct Repair<'a> {
    pub deployment: &'a Deployment,
    pub sites: &'a dyn RepairSites,
    pub order: &'a RepairOrder,
    /// As the audit log names them.
    pub who: &'a str,
    /// What was found so far.
    pub found: &'a Board<Vec<RepairTable>>,
}

impl Repair<'_> {
    /// # Errors
    /// What keeps all tables from being repaired. What keeps one stands with it.
    pub async fn run(&self) -> Result<(), RepairError> {
        let tables = self.tables().await?;
        let waiting = |name: &TableName| RepairTable { table: name.to_string(), ..RepairTable::default() };
        self.found.update(|found| *found = tables.iter().map(waiting).collect());
        for (index, table) in tables.iter().enumerate() {
            let problem = match self.table(index, table).await {
                Err(error @ RepairError::Away(_)) => return Err(error),
                ended => ended.err().map(|error| error.to_string()),
            };
            self.found.update(|found| (found[index].done, found[index].problem) = (true, problem));
        }
        Ok(())
    }

    /// By their names at the channel's first instance.
    async fn tables(&self) -> Result<Vec<TableName>, RepairError> {
        let RepairOrder { channel, table, .. } = self.order;
        let pair =
            pairs::of(self.deployment, Some(channel), |instance| self.sites.server(instance)).remove(0);
        let mut all = Vec::from_iter(tables_of(&pair).await?);
        let Some(wanted) = table else { return Ok(all) };
        let is_wanted = |name: &TableName| name.to_string() == *wanted || name.table == wanted;
        all.retain(|name| {
            is_wanted(name) || pair.transforms.of(name).is_some_and(|one| is_wanted(one.target()))
        });
        match all.len() {
            1 => Ok(all),
            0 => Err(RepairError::Refused(format!(
                "channel {channel} has no table {wanted}; name it as schema.table"
            ))),
            _ => Err(RepairError::Refused(format!(
                "several tables are called {wanted}; name one, such as {}",
                all[0]
            ))),
        }
    }

    async fn table(&self, index: usize, table: &TableName) -> Result<(), RepairError> {
        let scope = TableScope::of(self.deployment, &self.order.channel, table)?;
        let named = self.order.right.as_ref().map(|instance| scope.writer(instance)).transpose()?;
        barrier::require_running(self.sites, &scope).await?;
        let mut survey = Survey::open(&scope.copies, |instance| self.sites.server(instance)).await?;
        let compared = |rows: u64| self.found.update(|found| found[index].rows = rows.max(found[index].rows));
        let keys: Vec<RowKey> = match self.order.keys.as_slice() {
            [] => survey.suspects(KEYS_MAX, compared).await?.into_iter().collect(),
            typed => {
                compared(typed.len() as u64);
                typed.iter().map(|text| survey.typed_key(text)).collect::<Result<_, _>>()?
            }
        };
        let mut mender = TableMender::new(self, index, scope, survey, named);
        for keys in keys.chunks(BATCH_KEYS) {
            mender.mend(keys).await?;
        }
        if keys.len() >= KEYS_MAX {
            return Err(RepairError::Refused(format!(
                "comparing ended at {} keys; once these are repaired, run it again",
                keys.len()
            )));
        }
        Ok(())
    }
}
