//! Keeps the catalog's [note of cascading keys](weft_core::outputs::feed::cascades) up to date for the feeds of an instance.

use weft_core::capture::binlog::classify::{Statement, classify};
use weft_core::common::catalog::CatalogItem;
use weft_core::common::scn::Scn;
use weft_core::common::tables::NameCase;
use weft_core::outputs::feed::cascades::note;
use weft_core::transport::cascade::CascadeGraph;

use crate::binlog::args::ReplicatorArgs;

#[derive(Default)]
pub(super) struct FedCascades {
    graph: CascadeGraph,
    /// The keys were read, and no statement may have changed them since.
    is_current: bool,
}

impl FedCascades {
    /// Checks whether a new catalog entry is a statement that may change the foreign keys.
    pub(super) fn see(&mut self, item: &CatalogItem) {
        if let CatalogItem::Ddl { schema, statement } = item
            && let Statement::Ddl(ddl) = classify(schema, statement)
        {
            self.is_current &= !self.graph.may_be_changed_by(&ddl);
        }
    }

    /// Returns the note that the catalog needs before the next rows are captured, if any, and the SCN after
    /// which it applies.
    pub(super) async fn news(&mut self, args: &ReplicatorArgs) -> Option<(Scn, CatalogItem)> {
        if std::mem::replace(&mut self.is_current, true) {
            return None;
        }
        let tables = args.feeds.tables();
        let keys = match args.source.metadata.unlogged_cascades(&tables).await {
            Ok(keys) => keys,
            Err(error) => {
                tracing::warn!(instance = args.instance, %error,
                    "cannot read the foreign keys of the feeds' tables, so lines may lack unlogged_cascade");
                return None;
            }
        };
        let item = note(&keys, &args.buffer.catalog());
        self.graph = CascadeGraph::new(keys, NameCase::Ignored);
        Some((args.tip(), item?.for_formats(args.upgrade.formats())))
    }
}
