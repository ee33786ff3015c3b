//! Detects that the catalog was replaced while a reader was using it.
//!
//! Nodes may number their catalog entries differently, and a node's history can be replaced while a reader is
//! paused for hours. The ids that the reader knows would then refer to other tables.

use std::sync::Arc;

use weft_core::common::catalog::{CatalogEntry, CatalogId};

use crate::ports::EventBuffer;

/// Remembers the catalog that a reader saw first.
#[derive(Default)]
pub(crate) struct CatalogIdentity {
    /// It is compared by address. A rebuilt catalog has a new first entry, even if the contents are equal.
    first_entry: Option<Arc<CatalogEntry>>,
}

impl CatalogIdentity {
    /// Whether the buffer's catalog ids still have the same meaning. Call it after reading them. Once false,
    /// it stays false.
    pub fn holds(&mut self, buffer: &dyn EventBuffer) -> bool {
        let now = buffer.catalog_entry(CatalogId(0));
        let Some(known) = &self.first_entry else {
            self.first_entry = now;
            return true;
        };
        now.is_some_and(|now| Arc::ptr_eq(known, &now))
    }
}
