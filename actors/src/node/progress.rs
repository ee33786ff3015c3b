//! Builds the [progress reports](weft_core::outputs::feed::failover::report) that an instance writes with its
//! heartbeats. They record how far it has applied the other sites' changes, so that a feed reader can move
//! between sites.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};

use weft_core::capture::binlog::classify::ALL_TABLES;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{NameCase, TableFilter, TableName, may_be_chosen};
use weft_core::outputs::feed::failover::report::{ProgressReport, SourceProgress, to_rows};

use super::captured::{Inbound, InboundDirection};
use crate::direction_report::status::DirectionStatus;
use crate::ports::EventBuffer;

/// What the reports of one instance are about.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportScope {
    /// The directions into the instance that carry tables of feeds which can fail over.
    pub directions: BTreeSet<InboundDirection>,
    /// The tables of those feeds.
    pub tables: Vec<TableFilter>,
    /// The instances whose reports are passed on.
    pub instances: BTreeSet<InstanceId>,
}

pub struct ProgressReporter {
    pub instance: InstanceId,
    pub scope: ReportScope,
    pub inbound: Inbound,
    pub buffer: Arc<dyn EventBuffer>,
}

impl ProgressReporter {
    /// The rows for a heartbeat that is written after this call.
    pub fn rows(&self) -> Vec<(String, String)> {
        // This is read first, so that everything up to it was committed before the directions are examined.
        let Some(captured) = self.buffer.newest() else { return Vec::new() };
        let server_id = CapturedServer::newest_of(&self.buffer.catalog()).map(|server| server.server_id);
        let statuses = self.inbound.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut sources: BTreeMap<&str, Option<SourceProgress>> = BTreeMap::new();
        let mut heard = Vec::new();
        for name in &self.scope.directions {
            let status =
                statuses.iter().find(|(known, _)| known == name).map(|(_, status_cell)| status_cell.get());
            // A promoted server may lack what the direction applied to the one before it.
            let progress = status
                .as_ref()
                .filter(|status| Some(status.extent.server_id) == server_id)
                .and_then(|status| self.scope.progress(InstanceId::of(&name.1), status));
            sources
                .entry(name.1.as_str())
                .and_modify(|known| *known = known.zip(progress).map(|(known, more)| known.with(more)))
                .or_insert(progress);
            heard.extend(status.map(|status| status.extent.heard));
        }
        let sources = sources.into_values().flatten().collect();
        let own = ProgressReport { instance: self.instance, at: Scn::ZERO, captured, sources };
        let heard = heard.iter().flat_map(|reports| reports.iter());
        to_rows(&own, heard.filter(|report| self.scope.instances.contains(&report.instance)))
    }
}

impl ReportScope {
    /// Returns `None` if nothing certain is known. During a copy, the watermark says nothing about the rows
    /// still to come.
    fn progress(&self, source: InstanceId, status: &DirectionStatus) -> Option<SourceProgress> {
        let (mut applied, received) = status.extent.bounds.filter(|_| !status.extent.is_copying)?;
        for (id, begins) in &status.extent.parted {
            match status.held.iter().find(|held| held.line.id == *id) {
                Some(held) if !held.line.tables.iter().any(|table| self.may_have(table)) => {}
                Some(held) => applied = applied.min(held.watermark),
                None => applied = applied.min(*begins),
            }
        }
        let (applied, received) = (applied.transaction(), received.transaction());
        (applied != Scn::ZERO).then_some(SourceProgress {
            source,
            applied,
            received,
            time: status.passed_time,
        })
    }

    fn may_have(&self, table: &TableName) -> bool {
        let lower = NameCase::Ignored.name(table.clone());
        let has = |tables: &TableFilter| {
            may_be_chosen(tables, table) || may_be_chosen(&tables.in_lower_case(), &lower)
        };
        table.schema == ALL_TABLES || self.tables.iter().any(has)
    }
}

#[cfg(test)]
mod tests {
    use weft_core::apply::hold::queue::QueueId;

    use super::*;

    #[test]
    fn a_report_claims_nothing_of_a_side_line_that_is_not_shown_yet_or_during_a_copy() {
        let scn = |log_pos| Scn::of_transaction(1, 1, log_pos);
        let applied = |status: &DirectionStatus| {
            ReportScope::default().progress(InstanceId(1), status).map(|progress| progress.applied)
        };
        let mut status = DirectionStatus::default();
        assert_eq!(applied(&status), None);
        status.extent.bounds = Some((scn(500), scn(600)));
        assert_eq!(applied(&status), Some(scn(500)));
        status.extent.parted.push((QueueId(1), scn(300)));
        assert_eq!(applied(&status), Some(scn(300)));
        status.extent.is_copying = true;
        assert_eq!(applied(&status), None);
    }
}
