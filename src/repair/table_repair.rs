//! Connects the [rounds of a repair](weft_actors::repair::rounds) to one table in the real databases, and finds the keys
//! to repair.

use std::collections::BTreeSet;

use futures::FutureExt;
use weft_actors::arrival::SourceEpochs;
use weft_actors::repair::ports::{RepairCall, RepairedTable, RowsAndTimes};
use weft_actors::repair::rounds::{RepairArgs, RepairRounds, RepairedCopy};
use weft_actors::repair::rows::{RestatedGroup, RowDelta};
use weft_core::apply::repair::Authority;
use weft_core::apply::verify::{ComparisonCursor, RowKey};
use weft_core::common::instance::InstanceId;

use super::report::{OrderedKey, RepairKey};
use super::scope::TableScope;
use super::sites::{RepairError, RepairReply, RepairRequest, RepairSites};
use super::{barrier, keyless};
use crate::verify::survey::{Survey, TableCopy};

/// The repair of a table stops at this many unrepaired keys, because they are kept in memory.
const LEFT_MAX: usize = 100_000;

/// Who has asked for a repair, and what it may do.
pub struct RepairTerms<'a> {
    pub channel: &'a str,
    /// For the conflict log.
    pub who: &'a str,
    pub authority: Authority,
    /// If false, differences are only reported.
    pub applies: bool,
}

pub struct TableRepairer<'a> {
    rounds: RepairRounds<'a, SurveyedTable<'a>>,
}

struct SurveyedTable<'s> {
    sites: &'s dyn RepairSites,
    scope: TableScope,
    survey: Survey,
    channel: &'s str,
    who: &'s str,
}

impl<'a> TableRepairer<'a> {
    /// `report` is called for each key that differed, once the key is repaired or given up.
    ///
    /// # Errors
    /// This and the following methods fail if a site is unreachable, or the table cannot be compared.
    pub async fn open(
        sites: &'a dyn RepairSites,
        scope: TableScope,
        terms: RepairTerms<'a>,
        report: impl Fn(RepairKey) + Send + Sync + 'a,
    ) -> Result<TableRepairer<'a>, RepairError> {
        barrier::require_running(sites, &scope).await?;
        let survey = Survey::open(&scope.copies, |instance| sites.server(instance)).await?;
        let RepairTerms { channel, who, authority, applies } = terms;
        let copies = scope.copies.iter().map(repaired_copy).collect();
        let args = RepairArgs {
            channel,
            copies,
            writers: scope.writers,
            authority,
            applies,
            report: Box::new(report),
        };
        Ok(TableRepairer {
            rounds: RepairRounds::new(SurveyedTable { sites, scope, survey, channel, who }, args),
        })
    }

    /// Repairs the rows whose keys an operator has named.
    pub async fn repair_named_keys(&mut self, typed: &[OrderedKey]) -> Result<(), RepairError> {
        let key = |key: &OrderedKey| match key {
            OrderedKey::Text(text) => self.rounds.table.survey.typed_key(text),
            OrderedKey::Columns(columns) => self.rounds.table.survey.key_by_columns(columns),
        };
        let keys: Vec<RowKey> = typed.iter().map(key).collect::<Result<_, _>>()?;
        self.repair_keys(&keys).await
    }

    /// A column of an instance that takes writes, and another instance that lacks it. The column is not compared.
    pub fn lacking(&self) -> Option<(&str, &str)> {
        let table = &self.rounds.table;
        (0..table.scope.writers).find_map(|writer| table.survey.lacking(writer))
    }

    /// See [`Survey::aim`].
    pub fn aim(&self, cursor: &mut ComparisonCursor) {
        self.rounds.table.survey.aim(cursor);
    }

    /// Repairs some seconds' worth of rows after the cursor. Returns how many of the table's rows are done, or None if
    /// all were done before.
    pub async fn repair_next_range(
        &mut self,
        cursor: &mut ComparisonCursor,
    ) -> Result<Option<u64>, RepairError> {
        let left = self.rounds.unrepaired();
        if left >= LEFT_MAX {
            return Err(RepairError::Refused(format!(
                "the comparison stopped after {left} keys that differ; repair them, and then run the \
                 command again"
            )));
        }
        let Some(keys) = self.rounds.table.survey.suspects(cursor).await? else { return Ok(None) };
        if !keys.is_empty() {
            self.repair_keys(&keys).await?;
        }
        Ok(Some(cursor.rows / (self.rounds.table.scope.copies.len() as u64 - 1)))
    }

    /// Repairs rows that are given as the conflict log has them. A row whose key cannot be read is left out.
    pub async fn repair_logged_rows(&mut self, rows: &[String]) -> Result<(), RepairError> {
        let keys: BTreeSet<RowKey> =
            rows.iter().filter_map(|row| self.rounds.table.survey.key_of(row)).collect();
        self.repair_keys(&Vec::from_iter(keys)).await
    }

    pub async fn repair_keys(&mut self, keys: &[RowKey]) -> Result<(), RepairError> {
        let table = &mut self.rounds.table;
        if !table.survey.is_keyless() || keys.is_empty() {
            return self.rounds.repair(keys).await;
        }
        if let Some(found) =
            keyless::finding(table.sites, &table.scope, &mut table.survey, table.channel).await?
        {
            self.rounds.report(&RowKey(Vec::new()), found);
        }
        Ok(())
    }
}

fn repaired_copy(copy: &TableCopy) -> RepairedCopy {
    let is_filtered = copy.transform.as_ref().is_some_and(|transform| transform.condition.is_some());
    RepairedCopy { instance: copy.instance.clone(), id: InstanceId::of(&copy.instance), is_filtered }
}

impl RepairedTable for SurveyedTable<'_> {
    type Error = RepairError;

    fn rivals<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<(RowKey, RowKey)>, RepairError> {
        async move { self.survey.rivals(keys).await.map_err(RepairError::from) }.boxed()
    }

    fn deltas<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<Vec<RowDelta>>, RepairError> {
        async move { self.survey.rows(keys).await.map_err(RepairError::from) }.boxed()
    }

    fn look(&mut self, at: usize, keys: Vec<RowKey>) -> RepairCall<'_, RowsAndTimes, RepairError> {
        let (copy, count) = (&self.scope.copies[at], keys.len());
        let answer = self.sites.ask(&copy.instance, RepairRequest::Look { table: copy.table.clone(), keys });
        async move {
            match answer.await? {
                RepairReply::Looked(rows, times) if rows.len() == count => Ok((rows, times)),
                other => Err(RepairError::from(other)),
            }
        }
        .boxed()
    }

    fn restate(&mut self, at: usize, groups: Vec<RestatedGroup>) -> RepairCall<'_, usize, RepairError> {
        let copy = &self.scope.copies[at];
        let (channel, who, table) = (self.channel.to_owned(), self.who.to_owned(), copy.table.clone());
        let answer = self.sites.ask(&copy.instance, RepairRequest::Restate { channel, who, table, groups });
        async move { answer.await?.handled() }.boxed()
    }

    fn pass_barrier(&mut self) -> RepairCall<'_, SourceEpochs, RepairError> {
        barrier::pass(self.sites, &self.scope).boxed()
    }

    fn epochs(&mut self) -> RepairCall<'_, SourceEpochs, RepairError> {
        barrier::epochs(self.sites, &self.scope).boxed()
    }

    fn lacking(&self, of: usize) -> Option<(&str, &str)> {
        self.survey.lacking(of)
    }

    fn named_key(&self, key: &RowKey) -> Vec<(String, String)> {
        self.survey.named_key(key)
    }
}
