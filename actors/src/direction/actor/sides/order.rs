//! Keeps a direction's held-table queues from overtaking each other where their changes depend on each other,
//! for example through foreign keys. Each queue gets a [limit](weft_core::hold::limit).

use std::collections::BTreeSet;

use weft_core::hold::limit::LinePositions;
use weft_core::hold::line::LineId;
use weft_core::hold::report::SideReports;
use weft_core::hold::ties::ForeignKeyGraph;
use weft_core::stop::{Reason, StopCode};
use weft_core::tables::TableName;

use super::{DirectionState, reports_of};
use crate::direction::args::DirectionArgs;
use crate::direction::message::DirectionMessage;
use crate::direction::recovery::{Ready, RecoveryError};
use crate::ports::TargetError;

/// The target's foreign keys around these tables. All names are those at the source.
pub(super) async fn foreign_keys(
    args: &DirectionArgs,
    tables: &[TableName],
) -> Result<ForeignKeyGraph, TargetError> {
    let schemas: BTreeSet<String> =
        tables.iter().map(|table| args.at_target(table).schema.to_string()).collect();
    let mut graph = args.holding().target.foreign_keys(schemas).await?;
    for link in &mut graph.0 {
        (link.child, link.parent) = (args.at_source(&link.child), args.at_source(&link.parent));
    }
    Ok(graph)
}

/// Adds the foreign keys of the held tables to the result of the main queue's recovery.
pub(in crate::direction::actor) async fn with_foreign_keys(
    args: &DirectionArgs,
    mut ready: Ready,
) -> Result<Ready, RecoveryError> {
    if args.side().is_none() && !ready.lines.0.is_empty() {
        let held: Vec<TableName> = ready.lines.0.iter().flat_map(|line| line.tables.clone()).collect();
        ready.foreign_keys = foreign_keys(args, &held).await?;
    }
    Ok(ready)
}

impl DirectionState {
    pub(super) fn positions(&self) -> LinePositions<'_> {
        let reports = reports_of(&self.sides.running);
        SideReports { lines: &self.lines, ties: &self.sides.ties, reports }.positions()
    }

    /// The reason to show for a queue that must wait for another queue.
    pub(super) fn awaiting(&self, positions: &LinePositions<'_>, line: LineId) -> Option<Reason> {
        let first = self.lines.get(positions.awaited(line)?)?.tables.first()?;
        Some(StopCode::DdlInProgress.because(format!(
            "these changes must not overtake earlier changes of {first}, which are held at {}. They continue \
             automatically after those",
            self.args.target_name
        )))
    }

    /// Call it after each recovery and before the main queue advances, so that no queue overtakes a new one.
    pub(super) fn limit_sides(&self) {
        let positions = self.positions();
        for (id, side) in &self.sides.running {
            let limit = positions.limit(*id);
            if side.limit.update(|known| std::mem::replace(known, limit)) != limit {
                let _ = side.actor.cast(DirectionMessage::Wake);
            }
        }
    }
}
