//! Nodes may number the entries of their catalogs differently, and a node's history can be replaced under a reader that
//! stands for hours. What that reader knows by id would then be another table's.

use std::sync::Arc;

use weft_core::catalog::{CatalogEntry, CatalogId};

use crate::ports::EventBuffer;

/// The catalog by which a reader goes: the first one that it is shown.
#[derive(Default)]
pub(crate) struct Numbering {
    /// A catalog that is made anew has another one, however equal.
    first_entry: Option<Arc<CatalogEntry>>,
}

impl Numbering {
    /// Whether the buffer's ids mean what they did. To be asked after reading them: once false, it stays so.
    pub fn holds(&mut self, buffer: &dyn EventBuffer) -> bool {
        let now = buffer.catalog_entry(CatalogId(0));
        let Some(known) = &self.first_entry else {
            self.first_entry = now;
            return true;
        };
        now.is_some_and(|now| Arc::ptr_eq(known, &now))
    }
}
