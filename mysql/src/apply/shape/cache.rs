//! The cache of table shapes that all sessions of a target share.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tokio::sync::Mutex;
use weft_core::common::tables::TableName;

use super::open_counter::OpenCounter;
use super::{Shape, read};
use crate::apply::dictionary::DictionarySession;
use crate::apply::errors::StepFailure;
use crate::collation::CollationCache;
use crate::definition::create_table::DefinitionDigest;

/// Shapes by table. Stale entries are detected by their table-definition digest.
#[derive(Debug, Default)]
pub(in crate::apply) struct ShapeCache {
    shapes: Mutex<BTreeMap<TableName, CachedShape>>,
    collations: CollationCache,
}

#[derive(Debug)]
struct CachedShape {
    shape: Arc<Shape>,
    /// The server's counter of opened definitions when the shape was last verified, if it was read.
    compared: Option<OpenCounter>,
}

impl ShapeCache {
    /// Returns the shapes of tables that the session has locked, given their digests. Concurrent sessions
    /// read a missing shape only once, and tables with the same digest share one reading.
    pub(super) async fn of(
        &self,
        mut dictionary: DictionarySession<'_>,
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
                known.insert(table.clone(), CachedShape { shape, compared: None });
            }
        }
        Ok(tables.iter().map(|(table, _)| Arc::clone(&known[*table].shape)).collect())
    }

    /// Returns the cached shapes of these tables, or `None` if any is missing.
    pub(super) async fn all(&self, tables: &BTreeSet<&TableName>) -> Option<Vec<(TableName, Arc<Shape>)>> {
        let known = self.shapes.lock().await;
        let shape = |table: &&TableName| Some(((*table).clone(), Arc::clone(&known.get(*table)?.shape)));
        tables.iter().map(shape).collect()
    }

    /// Splits the tables into the cached ones and the others.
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

    /// If all tables were verified at the same value of the server's counter, returns that value and their
    /// shapes.
    pub(super) async fn compared_together(
        &self,
        tables: &[&TableName],
    ) -> Option<(OpenCounter, Vec<(TableName, Arc<Shape>)>)> {
        let known = self.shapes.lock().await;
        let opened = known.get(*tables.first()?)?.compared?;
        let shape = |table: &&TableName| {
            let known = known.get(*table).filter(|known| known.compared == Some(opened))?;
            Some(((*table).clone(), Arc::clone(&known.shape)))
        };
        Some((opened, tables.iter().map(shape).collect::<Option<_>>()?))
    }

    /// Returns the shapes that were verified at the counter value `opened`. The session must have locked the
    /// tables.
    pub(super) async fn unchanged(
        &self,
        tables: &[&TableName],
        opened: OpenCounter,
    ) -> Vec<(TableName, Arc<Shape>)> {
        let known = self.shapes.lock().await;
        let known = tables.iter().filter_map(|table| known.get_key_value(*table));
        known
            .filter(|(_, known)| known.compared == Some(opened))
            .map(|(table, known)| (table.clone(), Arc::clone(&known.shape)))
            .collect()
    }

    /// Records that these shapes were verified, with their tables locked, at the counter value `opened`.
    pub(super) async fn compared(
        &self,
        tables: impl Iterator<Item = (&TableName, &Arc<Shape>)>,
        opened: OpenCounter,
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
