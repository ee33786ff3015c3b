//! `weft verify`, which compares a channel's tables at two instances while applications keep writing.
//!
//! [`weft_core::apply::verify`] chooses the key ranges and decides what differs. This module reads the definitions
//! ([`tables`]), builds the queries ([`sql`]), runs them ([`session`]) and reports the results ([`report`]).

mod condition;
mod json_documents;
pub mod keyless;
pub mod pairs;
pub mod report;
pub mod session;
mod side;
mod sql;
pub mod survey;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use weft_core::apply::verify::compare::{Comparison, ComparisonQuery, ComparisonReply};
use weft_core::apply::verify::recheck::RecheckLimits;
use weft_core::apply::verify::{Difference, Side as Which};
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::transport::filter::transform::{TableTransform, Transforms};

use report::{Report, RowDifference, ShownRow, TableReport};
use session::{OpenError, SideServer};
use side::{Side, compared_tables};
use tables::{ComparisonPlan, TableInfo};

/// The two instances of a channel, and its tables.
#[derive(Debug, Clone)]
pub struct PairToCompare {
    pub channel: String,
    /// Full name, and where its statements are run.
    pub left: (String, SideServer),
    pub right: (String, SideServer),
    /// The channel's tables, by their names at each side.
    pub left_tables: TableFilter,
    pub right_tables: TableFilter,
    /// What is done to rows on their way from left to right.
    pub transforms: Transforms,
    /// Views, triggers, stored routines and events are compared too.
    pub stored_objects: bool,
}

/// The overall result of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Identical,
    /// Differences were found. Some tables may not have been compared.
    Different,
    CouldNotCompare,
}

impl Verdict {
    /// The exit status of `weft verify`.
    pub const fn exit_status(self) -> u8 {
        match self {
            Verdict::Identical => 0,
            Verdict::Different => 1,
            Verdict::CouldNotCompare => 3,
        }
    }
}

/// Receives the progress and results of a comparison.
pub trait ComparisonListener: Send {
    /// Receives a line of output for the operator.
    fn line(&mut self, _text: String) {}
    /// These tables of a pair are compared next, in this order.
    fn tables(&mut self, _pair: &PairToCompare, _tables: &BTreeSet<TableName>) {}
    /// Receives the results for a table so far.
    fn on_progress(&mut self, _pair: &PairToCompare, _found: &TableReport) {}
    /// Receives the final results for a table.
    fn compared(&mut self, _pair: &PairToCompare, _found: &TableReport) {}
    /// Whether the values of rows that differ are read too.
    fn wants_values(&self) -> bool {
        false
    }
    /// Called when everything is compared, before the summary line.
    fn ends(&mut self, _report: &Report) {}
    /// The comparison of a table stops at this many differing keys, because each is looked up separately and
    /// kept in memory.
    fn differences_max(&self) -> usize {
        usize::MAX
    }
}

/// A listener that only prints the lines.
struct LinePrinter<'a>(&'a mut (dyn FnMut(String) + Send));

impl ComparisonListener for LinePrinter<'_> {
    fn line(&mut self, text: String) {
        (self.0)(text);
    }
}

/// Why a pair or a table could not be compared.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The table's definitions or contents prevent a comparison.
    #[error("{0}")]
    Unfit(String),
    #[error(transparent)]
    Connect(#[from] OpenError),
    #[error("{doing} failed at {side}: {error}")]
    Query { side: String, doing: String, error: String },
    #[error(
        "{table} at {side} has a row that is too large to be hashed; increase max_allowed_packet at {side}"
    )]
    TooLong { side: String, table: TableName },
}

/// Compares all pairs; lines of text go to `print` as they are known.
pub async fn compare(
    pairs: Vec<PairToCompare>,
    patience: RecheckLimits,
    print: &mut (dyn FnMut(String) + Send),
) -> Report {
    compare_for(pairs, patience, &mut LinePrinter(print)).await
}

/// Compares all pairs, and reports the progress to `listener`.
pub async fn compare_for(
    pairs: Vec<PairToCompare>,
    patience: RecheckLimits,
    listener: &mut dyn ComparisonListener,
) -> Report {
    let mut report = Report::default();
    let are_several = pairs.len() > 1;
    for pair in pairs {
        if are_several {
            listener.line(format!("channel {}, {} and {}:", pair.channel, pair.left.0, pair.right.0));
        }
        let mut channel = report::ChannelReport::new(&pair);
        if let Err(error) = compare_pair(&pair, patience, &mut channel, listener).await {
            let problem = error.to_string().replace(['\n', '\r'], " ");
            listener.line(format!("could not compare: channel {}: {problem}", pair.channel));
            channel.problems.push(problem);
        }
        report.channels.push(channel);
    }
    listener.ends(&report);
    listener.line(report.summary());
    report
}

async fn compare_pair(
    pair: &PairToCompare,
    patience: RecheckLimits,
    channel: &mut report::ChannelReport,
    listener: &mut dyn ComparisonListener,
) -> Result<(), VerifyError> {
    let mut left = Side::connect(&pair.left, &pair.channel).await?;
    let mut right = Side::connect(&pair.right, &pair.channel).await?;
    let [left_tables, on_right] = compared_tables(pair, (&mut left, &mut right)).await?;
    // Keyed by the tables' names on the right side.
    let mut on_left: BTreeMap<TableName, Option<&TableTransform>> = BTreeMap::new();
    for table in left_tables {
        let transform = pair.transforms.of(&table);
        on_left.insert(transform.map_or(table, |transform| transform.target().clone()), transform);
    }
    let mut all: BTreeSet<TableName> = on_left.keys().chain(&on_right).cloned().collect();
    if pair.stored_objects {
        all.extend(left.stored_object_names(&pair.left_tables).await?);
        all.extend(right.stored_object_names(&pair.right_tables).await?);
    }
    listener.tables(pair, &all);
    for table in all {
        let mut found = TableReport::new(table.clone());
        match (on_left.get(&table), on_right.contains(&table)) {
            (None, false) => {
                side::objects::compare((&mut left, &mut right), pair, &mut found, listener).await?
            }
            (Some(transform), true) => {
                let tables = (pair, &table, *transform);
                match compare_table(&mut left, &mut right, tables, patience, &mut found, listener).await {
                    // The session can go on with the next table.
                    Err(error @ VerifyError::TooLong { .. }) => {
                        listener.line(format!("could not compare: {error}"));
                        found.problems.push(error.to_string());
                    }
                    result => result?,
                }
            }
            (there, _) => {
                let missing = if there.is_some() { &right.name } else { &left.name };
                found.shape.push(format!("the table is missing at {missing}"));
                listener.line(format!("{table}: the table is missing at {missing}"));
            }
        }
        listener.compared(pair, &found);
        channel.tables.push(found);
    }
    Ok(())
}

async fn compare_table(
    left: &mut Side,
    right: &mut Side,
    (pair, table, transform): (&PairToCompare, &TableName, Option<&TableTransform>),
    patience: RecheckLimits,
    found: &mut TableReport,
    listener: &mut dyn ComparisonListener,
) -> Result<(), VerifyError> {
    let at_left = transform.map_or(table, |transform| &transform.table);
    let (on_left, on_right) = (left.facts(at_left).await?, right.facts(table).await?);
    let on_left = on_left.transformed(transform);
    for line in tables::shape_differences((&left.name, &on_left), (&right.name, &on_right)) {
        listener.line(format!("{table}: {line}"));
        found.shape.push(line);
    }
    let plan = match ComparisonPlan::new([at_left, table], &on_left, &on_right, transform) {
        Ok(plan) => plan,
        Err(problem) => {
            listener.line(format!("could not compare: {table}: {problem}"));
            found.problems.push(problem);
            return Ok(());
        }
    };
    if !plan.is_keyless() {
        compare_rows(left, right, (pair, &plan), patience, found, listener).await?;
    } else if let Err(error) = keyless::compare((left, right), &plan, patience, found).await {
        let VerifyError::Unfit(problem) = error else { return Err(error) };
        listener.line(format!("{table}: {problem}"));
        found.problems.push(problem);
    }
    listener.line(found.summary());
    Ok(())
}

async fn compare_rows(
    left: &mut Side,
    right: &mut Side,
    (pair, plan): (&PairToCompare, &ComparisonPlan),
    patience: RecheckLimits,
    found: &mut TableReport,
    listener: &mut dyn ComparisonListener,
) -> Result<(), VerifyError> {
    let table = found.table.clone();
    let began = Instant::now();
    let mut comparison = Comparison::new(patience);
    let mut ask = comparison.start();
    while ask != ComparisonQuery::Done && found.differences.len() < listener.differences_max() {
        let answer = answer(left, right, plan, &ask).await?;
        let now = Micros(began.elapsed().as_micros() as u64);
        ask = comparison.next(answer, now);
        for difference in comparison.take_differences() {
            if found.differences.len() < listener.differences_max()
                && let Some(mut named) = name_difference(left, right, plan, &difference).await?
            {
                listener.line(format!("{table}: {named}"));
                if listener.wants_values() {
                    for (side, which) in [(&mut *left, Which::Left), (&mut *right, Which::Right)] {
                        let values = side.values(plan, which, &difference.key, &named.columns).await?;
                        named
                            .rows
                            .extend((!values.is_empty()).then(|| ShownRow { at: side.name.clone(), values }));
                    }
                    named.rows.iter().for_each(|row| listener.line(format!("  {row}")));
                }
                found.differences.push(named);
            }
        }
        found.rows = comparison.findings().rows;
        listener.on_progress(pair, found);
    }
    let given_up = comparison.findings().given_up.iter();
    let mut problems: Vec<String> =
        given_up.map(|key| format!("the row with key ({}) kept changing", plan.key_text(key))).collect();
    if ask != ComparisonQuery::Done {
        problems.push(format!(
            "the remaining rows were not compared, because {} keys already differ",
            found.differences.len()
        ));
    }
    for problem in problems {
        listener.line(format!("could not compare: {table}: {problem}"));
        found.problems.push(problem);
    }
    Ok(())
}

async fn answer(
    left: &mut Side,
    right: &mut Side,
    plan: &ComparisonPlan,
    ask: &ComparisonQuery,
) -> Result<ComparisonReply, VerifyError> {
    Ok(match ask {
        ComparisonQuery::Boundary { side, after, rows } => {
            let asked = if *side == Which::Left { left } else { right };
            ComparisonReply::Boundary(asked.boundary(plan, *side, after.as_ref(), *rows).await?)
        }
        ComparisonQuery::Digests(range) => {
            let (left, right) = tokio::try_join!(
                left.digest(plan, Which::Left, range),
                right.digest(plan, Which::Right, range)
            )?;
            ComparisonReply::Digests { left, right }
        }
        ComparisonQuery::Rows(range) => {
            let (at_left, mut at_right) = tokio::try_join!(
                left.hashes(plan, Which::Left, range),
                right.hashes(plan, Which::Right, range)
            )?;
            json_documents::reconcile(left, right, plan, &at_left, &mut at_right).await?;
            ComparisonReply::Rows { left: at_left, right: at_right }
        }
        ComparisonQuery::Again { keys, wait_ms } => {
            tokio::time::sleep(Duration::from_millis(*wait_ms)).await;
            // Both sides are always asked, because each remembers the marks that it saw last.
            let (busy_left, busy_right) =
                tokio::try_join!(left.applied_anything(), right.applied_anything())?;
            let (at_left, mut at_right) = tokio::try_join!(
                left.hashes_of(plan, Which::Left, keys),
                right.hashes_of(plan, Which::Right, keys)
            )?;
            json_documents::reconcile(left, right, plan, &at_left, &mut at_right).await?;
            ComparisonReply::Again { left: at_left, right: at_right, busy: busy_left || busy_right }
        }
        ComparisonQuery::Done => unreachable!("the loop ends at it"),
    })
}

/// Names the columns that differ, where the row is on both sides; None if none does any more.
async fn name_difference(
    left: &mut Side,
    right: &mut Side,
    plan: &ComparisonPlan,
    difference: &Difference,
) -> Result<Option<RowDifference>, VerifyError> {
    let missing_at = difference.missing.map(|side| match side {
        Which::Left => left.name.clone(),
        Which::Right => right.name.clone(),
    });
    let mut columns = Vec::new();
    if missing_at.is_none() {
        let hashes =
            json_documents::column_hashes(left, right, plan, std::slice::from_ref(&difference.key)).await?;
        // The row may have been deleted meanwhile.
        let [there, here] =
            hashes.map(|mut rows| rows.pop().flatten().unwrap_or_else(|| vec![None; plan.columns.len()]));
        let pairs = plan.columns.iter().zip(there.iter().zip(&here));
        columns = pairs.filter(|(_, (a, b))| a != b).map(|(column, _)| column.name.clone()).collect();
        if columns.is_empty() {
            return Ok(None);
        }
    }
    Ok(Some(RowDifference { key: plan.named_key(&difference.key), missing_at, columns, rows: Vec::new() }))
}

/// Facts by name of the column.
type ByName<'a> = BTreeMap<&'a str, &'a tables::ColumnInfo>;

fn by_name(facts: &TableInfo) -> ByName<'_> {
    facts.columns.iter().map(|column| (column.known_as.as_str(), column)).collect()
}
