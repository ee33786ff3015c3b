//! Carries out the steps of a [cascade](weft_core::transport::cascade).
//!
//! Only the columns that a cascade needs are read and written. The server finds the rest of a row by its primary key, and
//! logs all of it.
//!
//! | file | what |
//! |---|---|
//! | `lock` | finds and locks the children of some rows |
//! | `record` | records orphans, and children that are lost |
//! | `write` | deletes or updates them |

mod lock;
mod record;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use weft_core::apply::applier::step::Outcome;
use weft_core::capture::binlog::pack::MapHead;
use weft_core::common::catalog::TableVersion;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::transport::cascade::{CascadeKey, CascadeStep};

use super::TargetSession;
use crate::apply::TargetOptions;
use crate::apply::errors::StepFailure;
use crate::apply::row_packer::PackedTable;
use crate::apply::shape::Shape;

/// Caches how a session reads and writes child tables, by table and column indexes.
#[derive(Default)]
pub(super) struct ChildLayouts(HashMap<(TableName, Vec<usize>), Arc<ChildLayout>>);

/// Some columns of a table, as if it had no others.
struct ChildLayout {
    /// The shape of the whole table.
    shape: Arc<Shape>,
    packed: PackedTable,
    version: Arc<TableVersion>,
}

pub(super) async fn carry_out(
    session: &mut TargetSession,
    step: CascadeStep,
) -> Result<Outcome, StepFailure> {
    let (key, outcome) = match &step {
        CascadeStep::Lock(query) => (&query.key, lock::children(session, query).await.map(Outcome::Children)),
        CascadeStep::Write(rows) => (&rows.key, write::children(session, rows).await.map(|()| Outcome::Ok)),
        CascadeStep::NoteOrphans { key, rows } => {
            (key, record::orphans(session, key, rows).await.map(|()| Outcome::Ok))
        }
        CascadeStep::RecordLost(rows) => (&rows.key, record::lost(session, rows).await.map(|()| Outcome::Ok)),
        CascadeStep::Admit(_) => unreachable!("the caller carries this out itself"),
    };
    outcome.map_err(|failure| failure.about([&key.parent, &key.child]))
}

/// Returns the layout of the columns with these indexes, which must be ascending.
async fn layout(
    session: &mut TargetSession,
    shape: &Arc<Shape>,
    places: Vec<usize>,
) -> Result<Arc<ChildLayout>, StepFailure> {
    let of = (shape.table.name.clone(), places);
    if let Some(known) = session.child_layouts.0.get(&of).filter(|known| Arc::ptr_eq(&known.shape, shape)) {
        return Ok(Arc::clone(known));
    }
    session.run_deferred().await?;
    let (flavour, server_id) = (session.dialect.flavour(), session.server_id);
    let head = MapHead { flavour, server_id, timestamp: 0, has_hidden_key: false };
    let packed =
        PackedTable::new(&mut session.conn, &session.options, Arc::new(shape.narrowed(&of.1)), head).await?;
    let layout =
        Arc::new(ChildLayout { shape: Arc::clone(shape), version: Arc::new(packed.table.clone()), packed });
    session.child_layouts.0.insert(of, Arc::clone(&layout));
    Ok(layout)
}

/// Returns the indexes of a foreign key's columns in the table.
fn places_of(
    options: &TargetOptions,
    key: &CascadeKey,
    table: &TableVersion,
    names: &[String],
) -> Result<Vec<usize>, StepFailure> {
    let missing = |name: &str| {
        StepFailure::does_not_fit(StopCode::TableDiffers.because(format!(
            "foreign key {} of {} at {} needs column {name} of {}, which the changed rows do not have. Give both tables \
             the same columns and foreign keys as at the source. Weft then continues automatically",
            key.name,
            key.child,
            options.place(),
            table.name
        )))
    };
    names.iter().map(|name| table.column(name).ok_or_else(|| missing(name))).collect()
}
