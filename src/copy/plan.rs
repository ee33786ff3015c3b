//! Plans a copy. It inspects the tables at the source and the target, and makes a job for each that says
//! whether to create, fill or compare it.

mod additions;

use serde::de::DeserializeOwned;
use weft_actors::copier::report::{CopyOrder, DeletedRows, PlannedTable};
use weft_actors::copier::sites::{
    CopyRequest, CopySites, DirectionRequest, INSPECTED_AT_ONCE, TableQuestion, moved,
};
use weft_actors::node::fill::CopyError;
use weft_core::apply::copy::create::{create_statement, may_be_garbled};
use weft_core::apply::copy::deletes::SurplusRows;
use weft_core::apply::copy::job::{CopyConditions, Inspection, TableJob};
use weft_core::apply::copy::moves::TableMoves;
use weft_core::apply::copy::options::CopyOptions;
use weft_core::apply::copy::pair::TablePair;
use weft_core::apply::copy::safety::keyless_fan_in;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{TableFilter, TableName, WEFT_SCHEMA};
use weft_core::common::time::Micros;

use super::route::CopyRoute;

const UNTRANSLATED: &str = "Weft does not translate table definitions between MySQL and MariaDB";
const UNREADABLE: &str = "Weft cannot read the definition that SHOW CREATE TABLE prints for this table";
const NOT_EMPTY: &str =
    "a global instance can be copied only into a missing or empty table; add --anew to replace the table";
const GARBLED: &str = "SHOW CREATE TABLE prints ? in place of emoji and some other bytes in this table's \
                       definition, and you must restore them";

pub struct PlannedJob {
    pub job: TableJob,
    pub refused: Option<String>,
    /// The target's estimate; 0 only where it has no rows at all.
    pub target_rows: u64,
    /// Empty until it is [previewed](super::surplus::preview).
    pub deletes: Vec<SurplusRows>,
}

#[derive(Clone, Copy)]
pub struct CopyPlanner<'a> {
    pub route: CopyRoute<'a>,
    pub sites: &'a dyn CopySites,
}

impl CopyPlanner<'_> {
    /// Plans `start = "copy"` for the tables that `without` does not cover. A channel's reverse direction
    /// copies only tables that are missing or empty at the first instance.
    ///
    /// # Errors
    /// This and the following methods fail if an instance cannot be queried.
    pub async fn of_start(self, without: TableFilter) -> Result<Vec<PlannedJob>, CopyError> {
        let objects = if without == self.route.contents() { Vec::new() } else { self.object_jobs().await? };
        let tables = self.source_tables(without).await?.copied;
        let lacks = |pair: &TablePair| {
            pair.target.as_ref().is_none_or(|target| target.rows == 0 && pair.source.rows > 0)
        };
        let pairs =
            self.inspect(&tables).await?.into_iter().filter(|pair| self.route.is_first() || lacks(pair));
        Ok(pairs.map(|pair| self.job(&pair, self.route.terms(&pair.table))).chain(objects).collect())
    }

    /// Plans a copy that an operator has ordered.
    ///
    /// # Errors
    /// Also fails if the order as a whole is not allowed.
    pub async fn of_order(self, order: &CopyOrder, now: Micros) -> Result<Vec<PlannedJob>, CopyError> {
        let (route, from) = (self.route, &self.route.direction.from);
        // The status shows a gap in the source's capture some seconds before the direction learns of it.
        let mut bridges = self.moves(None).await?.is_none();
        // The reverse direction is checked too. No table is compared while it is stopped, and this direction
        // may not have noticed the gap.
        for direction in &route.channel.directions {
            let name = CopyRoute { direction, ..route }.name();
            bridges |= self.sites.ask_direction::<bool>(&name, DirectionRequest::IsAtGap).await?;
        }
        let (direction, channel) = (route.name(), route.channel);
        let sources: Vec<&str> = channel.directions.iter().map(|one| one.from.as_str()).collect();
        let options = CopyOptions {
            direction: &direction,
            is_two_way: channel.is_two_way(),
            sources: &sources,
            names_tables: !order.tables.is_empty(),
            anew: order.anew,
            right: order.right.as_deref(),
        };
        if let Some(why) = options.objection(bridges) {
            return Err(CopyError::Waits(why));
        }
        let mut planned = Vec::new();
        for mut pair in self.inspect(&self.named(&order.tables).await?).await? {
            let mut terms = route.terms(&pair.table);
            // The target's ledger may know rows that its table has lost.
            terms.is_shared |= route.channel.is_two_way() || bridges;
            terms.source_yields = order.right.as_ref().is_some_and(|right| right != from);
            // The terms of a global source are those of a fan-in, but its table may be replaced as a whole.
            let is_fan_in = terms.is_fan_in && !route.is_from_global();
            let refused = match options.refusal(&pair, CopyConditions { is_fan_in, ..terms }) {
                None if route.is_from_global() && !order.anew && !pair.is_target_empty() => {
                    Some(NOT_EMPTY.to_owned())
                }
                None if order.anew => self.refuse_if_tied(&pair.into).await?,
                refused => refused,
            };
            let old = pair.target.as_mut().filter(|_| order.anew).map(|target| target.rows = 0);
            let PlannedJob { job, refused: obstacle, target_rows, deletes } = self.job(&pair, terms);
            let aside = format!("old_{}_{}_{}", now.0 / 1_000, planned.len(), job.into.table);
            let aside = old.map(|()| TableName::new(WEFT_SCHEMA, aside.chars().take(56).collect::<String>()));
            let job = TableJob { bridges, aside, right: order.right.clone(), ..job };
            planned.push(PlannedJob { job, refused: refused.or(obstacle), target_rows, deletes });
        }
        if order.tables.is_empty() && order.right.as_ref().is_none_or(|right| right == from) {
            planned.extend(self.object_jobs().await?);
        }
        Ok(planned)
    }

    /// Why the target's table cannot be renamed to make room for a new one.
    async fn refuse_if_tied(self, table: &TableName) -> Result<Option<String>, CopyError> {
        let to = &self.route.direction.to;
        let is_tied: bool = self.look(to, TableQuestion::IsTied(table.clone())).await?;
        Ok(is_tied.then(|| {
            format!(
                "the table's triggers and foreign keys would stay with the renamed old table; empty the \
                 table at {to}, and omit --anew"
            )
        }))
    }

    /// Runs `plan`, and makes its jobs follow the source's DDL from before the planning began.
    ///
    /// # Errors
    /// Also fails if a table was renamed meanwhile, because the plan may have missed it under both names.
    pub async fn followed(
        self,
        plan: impl Future<Output = Result<Vec<PlannedJob>, CopyError>>,
    ) -> Result<Vec<PlannedJob>, CopyError> {
        let Some(before) = self.moves(None).await?.map(|moves| moves.upto) else { return plan.await };
        let mut planned = plan.await?;
        let moves = self.moves(Some(before)).await?.unwrap_or_default();
        if let Some(table) = moves.renamed().find(|table| self.route.carries(table)) {
            return Err(moved(table));
        }
        planned.iter_mut().for_each(|planned| planned.job.followed_to = Some(before));
        Ok(planned)
    }

    /// See [`CopyRequest::Moves`].
    pub async fn moves(self, after: Option<Scn>) -> Result<Option<TableMoves>, CopyError> {
        self.sites.ask(&self.route.direction.from, CopyRequest::Moves(after)).await
    }

    /// Inspects these tables at both instances, and omits those that the source lacks.
    pub async fn inspect(self, tables: &[TableName]) -> Result<Vec<TablePair>, CopyError> {
        let CopyRoute { channel, direction, .. } = self.route;
        let (transforms, mut pairs) = (channel.transforms(direction), Vec::new());
        for tables in tables.chunks(INSPECTED_AT_ONCE) {
            let there = tables.iter().map(|table| self.route.target_of(table)).collect();
            let (from, to): (Inspection, Inspection) = tokio::try_join!(
                self.look(&direction.from, TableQuestion::Inspect(tables.to_vec())),
                self.look(&direction.to, TableQuestion::Inspect(there))
            )?;
            for ((table, source), target) in tables.iter().cloned().zip(from.tables).zip(to.tables) {
                let Some(source) = source else { continue };
                let statement = create_statement(&table, &source.definition, &transforms);
                let by_hand = statement
                    .as_deref()
                    .map_or(Some(UNREADABLE), |text| may_be_garbled(text).then_some(GARBLED));
                let by_hand = by_hand.or((from.flavour != to.flavour).then_some(UNTRANSLATED));
                pairs.push(TablePair {
                    into: self.route.target_of(&table),
                    table,
                    source,
                    target,
                    statement,
                    by_hand,
                });
            }
        }
        Ok(pairs)
    }

    fn job(self, pair: &TablePair, terms: CopyConditions) -> PlannedJob {
        let rows = (pair.source.rows, pair.target.as_ref().map(|target| target.rows));
        let job = TableJob::plan(pair.table.clone(), pair.into.clone(), rows, terms);
        let (refused, target_rows) = (pair.obstacle(&self.route.direction.to), rows.1.unwrap_or_default());
        let is_fan_in = terms.is_fan_in && pair.source.is_keyless && pair.source.rows > 0;
        let refused = refused.or_else(|| is_fan_in.then(|| keyless_fan_in(&self.route.direction.to)));
        PlannedJob { job, refused, target_rows, deletes: Vec::new() }
    }

    /// Describes a job for the operator.
    pub fn shown(self, PlannedJob { job, refused, deletes, .. }: &PlannedJob) -> PlannedTable {
        let from = &self.route.direction.from;
        let compared = match job.right.as_ref().or((!self.route.channel.is_two_way()).then_some(from)) {
            Some(right) => format!(
                "compared: {right} has the correct rows, and rows that it does not have will be deleted"
            ),
            None => format!(
                "compared: rows that only one site has will be copied to the other, and {from} wins if the \
                 newer row is unknown"
            ),
        };
        let steps = [
            job.aside.as_ref().map(|aside| format!("renamed to {aside}")),
            (job.makes || job.aside.is_some()).then(|| "created".to_owned()),
            job.fills.then(|| "copied".to_owned()),
            job.compares.then_some(compared),
        ];
        let what = steps.into_iter().flatten().collect::<Vec<_>>().join(" and ");
        PlannedTable {
            table: job.table.to_string(),
            rows: job.rows_expected,
            what,
            refused: refused.clone(),
            deletes: DeletedRows::of(deletes),
            needs_approval: deletes.iter().any(SurplusRows::needs_approval),
        }
    }

    pub(super) async fn look<T: DeserializeOwned>(
        self,
        instance: &str,
        question: TableQuestion,
    ) -> Result<T, CopyError> {
        let (channel, tables) = (self.route.channel.name.clone(), self.route.channel.tables_at(instance));
        self.sites.ask(instance, CopyRequest::Look { channel, tables, question }).await
    }
}
