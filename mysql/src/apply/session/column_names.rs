//! Renames the columns of a step's rows to [the target's names](weft_core::apply::applier::names), because all later
//! code matches columns by name.

use std::collections::HashMap;
use std::sync::Arc;

use weft_core::apply::applier::names::{TargetAlters, TargetNames};
use weft_core::apply::applier::step::Step;
use weft_core::capture::ddl::lineage::Lineage;
use weft_core::common::catalog::TableVersion;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::transport::delivery::Delivery;

use super::TargetSession;
use crate::apply::TargetOptions;
use crate::apply::errors::StepFailure;
use crate::apply::shape::Shape;

/// The number of versions that are cached for each table.
const VERSIONS_MAX: usize = 8;

/// A session's cache of renamed table versions.
#[derive(Default)]
pub(super) struct ColumnNameCache(HashMap<TableName, TableNames>);

struct TableNames {
    shape: Arc<Shape>,
    lineage: Arc<Lineage>,
    versions: Vec<NamedVersion>,
}

struct NamedVersion {
    source: Arc<TableVersion>,
    /// The entry is valid for rows written from this time on. An old column name is accepted only for a
    /// limited time.
    written: Micros,
    renamed: Option<Arc<TableVersion>>,
}

/// A version of a table in a step.
struct UsedVersion {
    table: Arc<TableVersion>,
    /// The time of its oldest row. `None` if its rows were read from a table, and so have the current names.
    written: Option<Micros>,
}

/// Loads the shapes of the step's tables, and renames the columns that have other names at the target.
pub(super) async fn meet(session: &mut TargetSession, step: &mut Step) -> Result<(), StepFailure> {
    let (used, rows) = versions_of(step);
    if rows > 0 {
        session.know(rows, used.iter().map(|one| &one.table.name)).await?;
    }
    let mut renamed = Vec::new();
    for UsedVersion { table, written } in used {
        let shape = session.shape(&table.name).await?;
        let known = session.names.of(&session.options, shape)?;
        if let Some(written) = written {
            renamed.extend(known.rename(&session.options, &table, written)?.map(|new| (table, new)));
        }
    }
    if !renamed.is_empty() {
        replace(step, &renamed);
    }
    Ok(())
}

/// One version of a table with the target's names, for rows that were written at this time.
pub(super) async fn at_target(
    session: &mut TargetSession,
    table: &Arc<TableVersion>,
    written: Micros,
) -> Result<Arc<TableVersion>, StepFailure> {
    let shape = session.shape(&table.name).await?;
    let renamed = session.names.of(&session.options, shape)?.rename(&session.options, table, written)?;
    Ok(renamed.unwrap_or_else(|| Arc::clone(table)))
}

/// Returns the table versions that the step uses, and the number of its rows.
fn versions_of(step: &mut Step) -> (Vec<UsedVersion>, usize) {
    let (mut used, mut rows): (Vec<UsedVersion>, usize) = (Vec::new(), 0);
    step.each_row(|delivery, table| {
        rows += 1;
        let table = &delivery.tables[usize::from(table)];
        let written = delivery.is_logged().then_some(delivery.transaction.header.commit_time);
        match used.binary_search_by_key(&Arc::as_ptr(table), |one| Arc::as_ptr(&one.table)) {
            Ok(at) => used[at].written = used[at].written.min(written),
            Err(at) => used.insert(at, UsedVersion { table: table.clone(), written }),
        }
    });
    (used, rows)
}

fn replace(step: &mut Step, renamed: &[(Arc<TableVersion>, Arc<TableVersion>)]) {
    let new_for = |table: &Arc<TableVersion>| {
        renamed.iter().find(|(old, _)| Arc::ptr_eq(old, table)).map_or(table, |(_, new)| new).clone()
    };
    let mut copies: HashMap<*const Delivery, Arc<Delivery>> = HashMap::new();
    step.each_row(|delivery, _| {
        let copy = || {
            Arc::new(Delivery {
                tables: delivery.tables.iter().map(new_for).collect(),
                ..Delivery::clone(delivery)
            })
        };
        *delivery = copies.entry(Arc::as_ptr(delivery)).or_insert_with(copy).clone();
    });
}

impl ColumnNameCache {
    /// Whether this version was renamed, so that its events have other column names.
    pub(super) fn is_renamed(&self, table: &TableVersion) -> bool {
        let mut versions = self.0.get(&table.name).into_iter().flat_map(|known| &known.versions);
        versions.any(|one| one.renamed.as_deref().is_some_and(|renamed| std::ptr::eq(renamed, table)))
    }

    fn of(&mut self, options: &TargetOptions, shape: Arc<Shape>) -> Result<&mut TableNames, StepFailure> {
        let lineage = options.history.lineage(&shape.table.name);
        let anew = || TableNames { shape: shape.clone(), lineage: lineage.clone(), versions: Vec::new() };
        let known = self.0.entry(shape.table.name.clone()).or_insert_with(anew);
        if !Arc::ptr_eq(&known.shape, &shape) {
            *known = anew();
        } else if known.lineage != lineage {
            // The target's binlog is awaited after rows are locked and read, and it may then reveal an ALTER.
            *known = anew();
            return Err(StepFailure::Reshaped);
        }
        Ok(known)
    }
}

impl TableNames {
    fn rename(
        &mut self,
        options: &TargetOptions,
        source: &Arc<TableVersion>,
        written: Micros,
    ) -> Result<Option<Arc<TableVersion>>, StepFailure> {
        let holds = |one: &&NamedVersion| Arc::ptr_eq(&one.source, source) && one.written <= written;
        if let Some(known) = self.versions.iter().find(holds) {
            return Ok(known.renamed.clone());
        }
        let alters = match (options.replicates && !options.by_version, options.history.is_captured()) {
            (true, _) => TargetAlters::InStep,
            (false, true) => TargetAlters::Captured,
            (false, false) => TargetAlters::Unknown,
        };
        let lingers_until = &|scn| options.history.lingers_until(scn);
        let target = TargetNames { table: &self.shape.table, lineage: &self.lineage, lingers_until, alters };
        let renamed = target
            .rename(source, written)
            .map_err(|why| StepFailure::does_not_fit(why.reason().context(options.place())))?
            .map(Arc::new);
        self.versions.truncate(VERSIONS_MAX - 1);
        self.versions.insert(0, NamedVersion { source: source.clone(), written, renamed: renamed.clone() });
        Ok(renamed)
    }
}
