//! Fetches what a batch needs in order to [follow its tables](weft_core::apply::applier::rekey) to their present names
//! and primary keys.
//!
//! The results are cached for all shards that apply one queue of changes. They stay valid until the target's
//! schema history grows, or until the queue passes a DDL statement of its source.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_core::apply::applier::rekey::{
    KeyChanges, RekeyedUnits, RenameProgress, TableRekey, TableRekeys, TableRename, UnfitKey, rekey_units,
};
use weft_core::common::catalog::CatalogId;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Stop, StopCode, StopKind};
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::transport::delivery::Unit;

use crate::binlog::ledger::SharedLedger;
use crate::ports::EventBuffer;
use crate::ports::holding::{HoldingTarget, SourceTables};
use crate::shared_cell::SharedCell;

/// Prepares the batches of one queue, in a two-way channel that replicates DDL.
pub struct Rekeyer {
    pub direction: DirectionName,
    pub tables: TableFilter,
    /// See [`KeyChanges::rekey_for`]. A mark cannot carry such a row, so the target must neither relay nor merge rows.
    pub may_keep_key: bool,
    pub target: Arc<dyn HoldingTarget>,
    pub source: Arc<dyn SourceTables>,
    /// The target's schema history and ledger.
    pub history: Arc<dyn EventBuffer>,
    pub ledger: Arc<SharedLedger>,
    pub known: SharedCell<Option<Arc<KnownRekeys>>>,
}

pub struct KnownRekeys {
    changes: KeyChanges,
    /// By the source's table names. `None` means that the table's rows are applied unchanged.
    tables: SharedCell<BTreeMap<TableName, Option<Arc<TableRekey>>>>,
}

/// The units of one batch, before and after rekeying.
pub struct RekeyedBatch<'a> {
    rekeyer: &'a Rekeyer,
    known: Arc<KnownRekeys>,
    as_pulled: Arc<Vec<Unit>>,
    pub rekeyed: RekeyedUnits,
}

impl RekeyedBatch<'_> {
    /// Whether the target's history has a newer statement that may have renamed or rekeyed a table of the batch.
    pub fn is_outdated(&self) -> bool {
        let ids = self.known.changes.next_entry().0..;
        ids.map_while(|id| self.rekeyer.history.catalog_entry(CatalogId(id))).any(|entry| {
            let units = self.as_pulled.iter().chain(self.rekeyed.units.iter().flatten());
            KeyChanges::rekeys(&entry, units.flat_map(tables_of))
        })
    }
}

impl Rekeyer {
    /// Clears the cache after the queue has passed a DDL statement, because later rows may have other table
    /// names.
    pub fn forget(&self) {
        self.known.set(None);
    }

    /// # Errors
    /// The target or the source cannot be asked, or a row cannot get its present key.
    pub async fn prepare(&self, units: Arc<Vec<Unit>>) -> Result<RekeyedBatch<'_>, Stop> {
        let known = self.current().await?;
        let mut tables = TableRekeys::new();
        for (table, first) in concerned(&known.changes, &units) {
            if let Some(rekey) = self.rekey_of(&known, &table, first).await? {
                tables.insert(table, rekey);
            }
        }
        let rekeyed = match tables.is_empty() {
            true => RekeyedUnits::default(),
            false => rekey_units(&units, &tables, &*self.ledger.read()).map_err(|unfit| self.unfit(unfit))?,
        };
        Ok(RekeyedBatch { rekeyer: self, known, as_pulled: units, rekeyed })
    }

    async fn current(&self) -> Result<Arc<KnownRekeys>, Stop> {
        if let Some(known) = self.known.get()
            && self.history.catalog_entry(known.changes.next_entry()).is_none()
        {
            return Ok(known);
        }
        let catalog = self.history.catalog();
        let mut changes = KeyChanges::of(catalog, InstanceId::of(&self.direction.to), &*self.ledger.read());
        if !changes.is_empty() {
            changes.spell(self.target.name_case().await?);
        }
        let known = Arc::new(KnownRekeys { changes, tables: SharedCell::default() });
        self.known.set(Some(known.clone()));
        Ok(known)
    }

    /// For the source's rows of this table, of which the first has the SCN `row`.
    async fn rekey_of(
        &self,
        known: &KnownRekeys,
        table: &TableName,
        row: Scn,
    ) -> Result<Option<Arc<TableRekey>>, Stop> {
        if let Some(rekey) = known.tables.update(|tables| tables.get(table).cloned()) {
            return Ok(rekey);
        }
        let (mut name, mut after) = (table.clone(), Scn::ZERO);
        let mut progress = RenameProgress::LeftOut;
        while let Some(rename) = known.changes.rename_of(&name, after) {
            // A row from before one rename is also from before all later ones.
            if progress == RenameProgress::LeftOut {
                progress = self.progress(table, row, &rename).await?;
            }
            after = rename.scn;
            if progress != RenameProgress::LeftOut {
                name = rename.to;
            }
        }
        let present = match self.tables.chooses(&name) {
            true => self.target.definition(&name).await?,
            false => None,
        };
        let rekey = present.map(|present| Arc::new(known.changes.rekey_for(present, self.may_keep_key)));
        // The source may still skip the statement.
        if progress != RenameProgress::NotReached {
            known.tables.update(|tables| tables.insert(table.clone(), rekey.clone()));
        }
        Ok(rekey)
    }

    /// Whether the source's row is from before the rename. It is not if this returns [`RenameProgress::LeftOut`].
    async fn progress(
        &self,
        table: &TableName,
        row: Scn,
        rename: &TableRename,
    ) -> Result<RenameProgress, Stop> {
        if !self.target.accounted(rename.ended_by.clone()).await?.is_empty() {
            return Ok(RenameProgress::LeftOut);
        }
        // Only if another table has taken the name can the row mean anything else.
        if self.target.definition(table).await?.is_none() {
            return Ok(RenameProgress::RanLater);
        }
        let DirectionName { from, to, .. } = &self.direction;
        self.source.rename_progress(&self.direction, table, (row, rename.scn)).await.map_err(|why| {
            let reason = StopCode::NodeUnreachable.because(format!(
                "{table} was renamed and replaced at {to}, and {from} cannot be asked which of the two tables \
                 its rows are for: {why}"
            ));
            Stop { scn: Some(row), reason: reason.about([table]), kind: StopKind::DoesNotFit }
        })
    }

    fn unfit(&self, UnfitKey { scn, table }: UnfitKey) -> Stop {
        let DirectionName { from, to, .. } = &self.direction;
        let reason = StopCode::ValueDoesNotFit.because(format!(
            "the primary key of {table} was altered at {to}, and cannot hold the key of a row that {from} wrote \
             before. Correct that row at {from}, skip this change, and repair the table"
        ));
        Stop { scn: Some(scn), reason: reason.about([&table]), kind: StopKind::DoesNotFit }
    }
}

/// The tables that any of the statements names, each with the SCN of its first unit.
fn concerned(changes: &KeyChanges, units: &[Unit]) -> Vec<(TableName, Scn)> {
    if changes.is_empty() {
        return Vec::new();
    }
    let mut first: BTreeMap<&TableName, Scn> = BTreeMap::new();
    for unit in units {
        for table in tables_of(unit) {
            first.entry(table).or_insert(unit.scn);
        }
    }
    first
        .into_iter()
        .filter(|(table, _)| changes.concern(table))
        .map(|(table, scn)| (table.clone(), scn))
        .collect()
}

/// The unit's tables. This is empty for a chunk of a copy, whose rows have the present names.
fn tables_of(unit: &Unit) -> impl Iterator<Item = &TableName> {
    unit.delivery.tables.iter().filter(|_| unit.delivery.is_logged()).map(|table| &table.name)
}
