//! Checks that the tables which a feed masks or filters can be followed.
//!
//! Masks follow a table through the statements in the schema history. A table that was renamed before that history began, for
//! example during a gap in the binlog, would be delivered unmasked under its new name.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::timeout;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::select::FeedView;

use crate::copy::source::TableOrigin;

const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The tables that were found, each with its instance and the start of the schema history that covers it from then on.
static FOUND: Mutex<BTreeSet<(String, Option<Scn>, TableName)>> = Mutex::new(BTreeSet::new());

/// Asks the database only about tables that the schema history does not mention, and only until they are found.
pub(super) async fn require_traceable(
    args: &ReplicatorArgs,
    origin: &TableOrigin,
    view: &FeedView,
) -> Result<(), FeedError> {
    if !view.transforms.hides_data() {
        return Ok(());
    }
    let (catalog, instance) = (args.buffer.catalog(), &view.instance);
    let key = |table: &TableName| (instance.clone(), catalog.first().map(|entry| entry.began), table.clone());
    let found = || FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    let mut tables = view.transforms.untraced(&catalog);
    tables.retain(|table| !found().contains(&key(table)));
    if tables.is_empty() {
        return Ok(());
    }
    let inspect = async {
        let mut session = origin.open(instance).await?;
        session.inspect(&tables).await
    };
    let Ok(Ok(inspection)) = timeout(SILENCE_MAX, inspect).await else {
        let detail = format!(
            "{instance} does not respond, so the masked and filtered tables cannot be checked. Try again"
        );
        return Err(FeedErrorKind::Unavailable.error(detail));
    };
    for (table, inspected) in tables.iter().zip(inspection.tables) {
        if inspected.is_none() {
            return Err(FeedErrorKind::Unreadable.error(format!(
                "the feed masks or filters {table}, but {instance} has no such table, and the schema history does not say \
                 whether it was renamed. Correct or remove the transform, or create the table"
            )));
        }
        found().insert(key(table));
    }
    Ok(())
}
