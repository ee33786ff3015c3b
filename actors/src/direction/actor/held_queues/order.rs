//! Keeps a direction's held-table queues from overtaking each other where their changes depend on each other,
//! for example through foreign keys. Each queue gets a [limit](weft_core::apply::hold::limit).

use std::collections::BTreeSet;

use weft_core::apply::hold::limit::QueuePositions;
use weft_core::apply::hold::queue::QueueId;
use weft_core::apply::hold::report::HeldQueueReports;
use weft_core::apply::hold::ties::ForeignKeyGraph;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::common::tables::TableName;

use super::{DirectionState, reports_of};
use crate::direction::args::DirectionArgs;
use crate::direction::message::DirectionMessage;
use crate::direction::recovery::{RecoveredStart, RecoveryError};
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
    mut ready: RecoveredStart,
) -> Result<RecoveredStart, RecoveryError> {
    if args.held_queue().is_none() && !ready.lines.0.is_empty() {
        let held: Vec<TableName> = ready.lines.0.iter().flat_map(|line| line.tables.clone()).collect();
        ready.foreign_keys = foreign_keys(args, &held).await?;
    }
    Ok(ready)
}

impl DirectionState {
    pub(super) fn positions(&self) -> QueuePositions<'_> {
        let reports = reports_of(&self.held_actors.running);
        HeldQueueReports { lines: &self.lines, ties: &self.held_actors.ties, reports }.positions()
    }

    /// The reason to show for a queue that must wait for another queue.
    pub(super) fn awaiting(&self, positions: &QueuePositions<'_>, line: QueueId) -> Option<Reason> {
        let first = self.lines.get(positions.awaited(line)?)?.tables.first()?;
        Some(StopCode::DdlInProgress.because(format!(
            "these changes must not overtake earlier changes of {first}, which are held at {}. They continue \
             automatically after those",
            self.args.target_name
        )))
    }

    /// Call it after each recovery and before the main queue advances, so that no queue overtakes a new one.
    pub(super) fn limit_queues(&self) {
        let positions = self.positions();
        for (id, held_queue) in &self.held_actors.running {
            let limit = positions.limit(*id);
            if held_queue.limit.update(|known| std::mem::replace(known, limit)) != limit {
                let _ = held_queue.actor.cast(DirectionMessage::Wake);
            }
        }
    }
}
