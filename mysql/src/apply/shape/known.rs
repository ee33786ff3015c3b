//! What all sessions of a target know of its tables.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tokio::sync::Mutex;
use weft_core::tables::TableName;

use super::opened::Opened;
use super::{Shape, read};
use crate::apply::dictionary::Dictionary;
use crate::apply::errors::StepFailure;
use crate::collation::KnownCollations;
use crate::definition::create_table::DefinitionDigest;

/// Shapes by table, shared by all sessions of a target. Their definitions make a stale one harmless.
#[derive(Debug, Default)]
pub(in crate::apply) struct KnownShapes {
    shapes: Mutex<BTreeMap<TableName, Known>>,
    collations: KnownCollations,
}

#[derive(Debug)]
struct Known {
    shape: Arc<Shape>,
    /// What the server had opened when the shape was compared last, if that was asked.
    compared: Option<Opened>,
}

impl KnownShapes {
    /// The shapes of tables that the session has locked, each with its definition. Of sessions that want the same ones
    /// one reads, and of tables with one definition one is read.
    pub(super) async fn of(
        &self,
        mut dictionary: Dictionary<'_>,
        tables: &[(&TableName, DefinitionDigest)],
        failed: impl FnOnce(mysql_async::Error) -> StepFailure,
    ) -> Result<Vec<Arc<Shape>>, StepFailure> {
        let mut known = self.shapes.lock().await;
        let is_known = |(table, definition): &(&TableName, DefinitionDigest)| {
            known.get(*table).is_some_and(|known| known.shape.definition == *definition)
        };
        let new: Vec<(&TableName, DefinitionDigest)> =
            tables.iter().copied().filter(|one| !is_known(one)).collect();
        if !new.is_empty() {
            let mut alike: HashMap<DefinitionDigest, Arc<Shape>> =
                known.values().map(|known| (known.shape.definition, Arc::clone(&known.shape))).collect();
            let unread: HashMap<DefinitionDigest, &TableName> = new
                .iter()
                .filter(|(_, definition)| !alike.contains_key(definition))
                .map(|(table, definition)| (*definition, *table))
                .collect();
            if !unread.is_empty() {
                let read =
                    read::read(dictionary.conn().await?, &self.collations, &unread).await.map_err(failed)?;
                alike.extend(read.into_iter().map(|shape| (shape.definition, Arc::new(shape))));
            }
            for (table, definition) in new {
                let shape = Arc::new(alike[&definition].of_table(table));
                known.insert(table.clone(), Known { shape, compared: None });
            }
        }
        Ok(tables.iter().map(|(table, _)| Arc::clone(&known[*table].shape)).collect())
    }

    /// The shapes that these tables had; None: one of them is unknown.
    pub(super) async fn all(&self, tables: &BTreeSet<&TableName>) -> Option<Vec<(TableName, Arc<Shape>)>> {
        let known = self.shapes.lock().await;
        let shape = |table: &&TableName| Some(((*table).clone(), Arc::clone(&known.get(*table)?.shape)));
        tables.iter().map(shape).collect()
    }

    /// The tables whose shapes are known, and the others.
    pub(super) async fn parted<'a>(
        &self,
        tables: &[&'a TableName],
    ) -> (Vec<&'a TableName>, Vec<&'a TableName>) {
        let known = self.shapes.lock().await;
        tables.iter().partition(|table| known.contains_key(**table))
    }

    pub(super) async fn forget(&self) {
        self.shapes.lock().await.clear();
    }

    /// The shapes of the tables, if all were compared when the server had opened as many definitions, and how many.
    pub(super) async fn compared_together(
        &self,
        tables: &[&TableName],
    ) -> Option<(Opened, Vec<(TableName, Arc<Shape>)>)> {
        let known = self.shapes.lock().await;
        let opened = known.get(*tables.first()?)?.compared?;
        let shape = |table: &&TableName| {
            let known = known.get(*table).filter(|known| known.compared == Some(opened))?;
            Some(((*table).clone(), Arc::clone(&known.shape)))
        };
        Some((opened, tables.iter().map(shape).collect::<Option<_>>()?))
    }

    /// Those of the tables that were compared when the server had opened as many definitions as now. The session has
    /// locked them.
    pub(super) async fn unchanged(
        &self,
        tables: &[&TableName],
        opened: Opened,
    ) -> Vec<(TableName, Arc<Shape>)> {
        let known = self.shapes.lock().await;
        let known = tables.iter().filter_map(|table| known.get_key_value(*table));
        known
            .filter(|(_, known)| known.compared == Some(opened))
            .map(|(table, known)| (table.clone(), Arc::clone(&known.shape)))
            .collect()
    }

    /// Notes that these are the shapes of tables that were locked when the server had opened so much.
    pub(super) async fn compared(
        &self,
        tables: impl Iterator<Item = (&TableName, &Arc<Shape>)>,
        opened: Opened,
    ) {
        let mut known = self.shapes.lock().await;
        for (table, shape) in tables {
            // Another session may have read a newer one: this session's locks may be those of another table of
            // that name.
            if let Some(known) = known.get_mut(table).filter(|known| Arc::ptr_eq(&known.shape, shape)) {
                known.compared = Some(opened);
            }
        }
    }
}
