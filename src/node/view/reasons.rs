//! Explains why a node, a capture or a direction is not working. Everything that shows a state uses these
//! functions, so that the wording is the same everywhere.

use weft_actors::direction_report::status::{DirectionStatus, Outage, Phase};
use weft_actors::node::direction::RunningDirection;
use weft_actors::node::instance_worker::{InstanceWorker, Role};
use weft_actors::site::{Group, removed_line};
use weft_actors::status::{ChannelState, SourceRole, SourceStatus, StatusReport};
use weft_core::common::stop::{Reason, StopCode, StopKind};

use crate::node::runtime::Runtime;

/// The fields `code` and `reason` of a direction in the status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// `None` if the text reports progress, or comes from a node whose release has no codes.
    pub code: Option<StopCode>,
    pub text: String,
}

/// Returns the problems of the node itself that keep it from working for its site, regardless of its
/// databases.
pub fn of_node(site: &str, node: &str, group: &Group, runtime: &Runtime) -> Vec<String> {
    if group.view().borrow().is_removed {
        return vec![removed_line(site, node)];
    }
    let disagree = || {
        format!(
            "node {node} is not in contact with a majority of the nodes of site {site}. A majority must be \
             running and able to reach each other"
        )
    };
    let lost = group.view().borrow().lost_majority.clone();
    let disagree = (!group.has_lease()).then(|| lost.unwrap_or_else(disagree));
    disagree.into_iter().chain(runtime.trouble.clone()).collect()
}

/// Returns why the instance's changes are not reaching this node's event buffer.
pub fn of_source(worker: &InstanceWorker) -> Option<Reason> {
    let meanwhile = if worker.is_served() {
        "the node is still connecting to the database"
    } else {
        "the node is still copying the event buffer from the serving node"
    };
    let health = worker.captured.as_ref()?.args.status_cell.get();
    health
        .is_interrupted()
        .then(|| health.reason.unwrap_or_else(|| StopCode::NodeNotReady.because(meanwhile)))
}

/// Returns why the node is not doing its work for the instance, not counting its directions.
pub fn of_worker(worker: &InstanceWorker) -> Option<String> {
    let instance = &worker.instance;
    let role = worker.role.borrow().clone();
    match role {
        Role::Serve { .. } => {
            of_source(worker).map(|why| format!("the binlog of {instance} is not being read: {why}"))
        }
        Role::Follow => of_source(worker)
            .map(|why| format!("this node has no copy of the event buffer of {instance} yet: {why}")),
        Role::Rest => Some(format!("no node has been assigned to serve {instance} yet")),
        Role::Leave => Some("the node is shutting down".to_owned()),
    }
}

/// Explains a direction's own state. If it is stopped at a mismatched row or a statement, the text adds that
/// only that table would have to wait under another DDL policy.
pub fn of_direction(status: &DirectionStatus) -> Option<Explanation> {
    if let Some(outage) = status.stall() {
        return Some(Explanation { code: outage.code, text: outage.reason.clone() });
    }
    let Some(mut reason) = status.reason.clone() else {
        return status.note.clone().map(|text| Explanation { code: None, text }).or_else(|| of_held(status));
    };
    let could_be_held = status.stop_kind.is_some_and(|kind| kind.is_of_rows() || kind == StopKind::Ddl);
    if status.phase == Phase::Stopped && status.stopped_at.is_some() && could_be_held {
        reason = reason.and(
            "The channel's other tables wait too. They would keep replicating with ddl = \"replicate\" or \
             \"ignore\" in the channel",
        );
    }
    Some(Explanation { code: Some(reason.code), text: reason.to_string() })
}

/// Explains the first hold that waits for an operator, or else the first hold.
fn of_held(status: &DirectionStatus) -> Option<Explanation> {
    const NAMED_MAX: usize = 3;
    let held = status.held.iter().map(|held| &held.shown).min_by_key(|held| held.number.is_none())?;
    let others = status.held.iter().map(|held| held.line.tables.len()).sum::<usize>()
        - held.tables.len().min(NAMED_MAX);
    let more = if others > 0 { format!(" and {others} more") } else { String::new() };
    let tables = held.tables[..held.tables.len().min(NAMED_MAX)].join(", ");
    let text = format!("changes to {tables}{more} are held: {}. For details, see weft held list", held.why);
    Some(Explanation { code: held.code, text })
}

/// Returns why a direction of this node is not running. A stalled one counts as running, so that the node
/// stays ready while another site is down.
pub fn of_stopped_direction(direction: &RunningDirection) -> Option<String> {
    let status = direction.status_cell.get();
    let is_stopped = matches!(status.phase, Phase::Starting | Phase::Stopped);
    let why = of_direction(&status).map_or_else(|| "it is still starting".to_owned(), |why| why.text);
    is_stopped.then(|| format!("channel {} is not running: {why}", direction.name()))
}

/// Returns the status from the instance's serving node. Reports of dead nodes are ignored.
pub(super) fn master<'a>(report: &'a StatusReport, instance: &str) -> Option<&'a SourceStatus> {
    let mut masters = report.sources.iter().filter(|source| source.role == SourceRole::Master);
    masters.find(|source| source.instance == instance && source.last_heard_ms.is_none())
}

fn down(report: &StatusReport, instance: &str) -> Option<Outage> {
    let instance =
        report.nodes.iter().flat_map(|node| &node.databases_down).find(|down| *down == instance)?;
    let reason = format!(
        "{instance} does not answer, or does not accept writes. Bring the database back up, or promote a \
         replica"
    );
    Some(Outage { instance: instance.clone(), code: Some(StopCode::DatabaseUnavailable), reason })
}

fn unread(report: &StatusReport, instance: &str) -> Option<Outage> {
    let Some(SourceStatus { reason: Some(why), code, .. }) = master(report, instance) else {
        return down(report, instance);
    };
    Some(Outage {
        instance: instance.to_owned(),
        code: *code,
        reason: format!("the binlog of {instance} is not being read: {why}"),
    })
}

/// Returns the outage for which a direction of this node is waiting.
pub fn outage(
    report: &StatusReport,
    direction: &RunningDirection,
    status: &DirectionStatus,
) -> Option<Outage> {
    let from = &direction.from;
    let unreached = || {
        // A starting direction has a reason only while the source's node has not told it where to start.
        let why = status.reason.as_ref().filter(|_| status.is_cut_off || status.phase == Phase::Starting)?;
        let reason = format!(
            "the node that serves {from} cannot be reached: {why}. Start a node at the site of {from}, or \
             allow connections to its peer address. Replication then resumes automatically"
        );
        Some(Outage { instance: from.clone(), code: Some(StopCode::NodeUnreachable), reason })
    };
    down(report, &direction.to).or_else(|| unread(report, from)).or_else(unreached)
}

/// Adds to each direction the problems that it cannot see itself. If its source's binlog is not being read,
/// that becomes its reason. So does a warning about changes that the source does not log.
pub fn pass_on(report: &mut StatusReport) {
    let mut channels = std::mem::take(&mut report.channels);
    for channel in channels.iter_mut().filter(|channel| channel.last_heard_ms.is_none()) {
        let (unread, target_down) = (unread(report, &channel.from), down(report, &channel.to));
        let waited_for = match channel.state {
            ChannelState::Paused => None,
            ChannelState::Stopped => target_down.as_ref(),
            _ => target_down.as_ref().or(unread.as_ref()),
        };
        if let Some(outage) = waited_for {
            channel.waits_for = Some(outage.instance.clone());
        }
        if channel.reason.is_none() {
            let source = master(report, &channel.from);
            let mut warnings =
                source.into_iter().flat_map(|source| [&source.unlogged, &source.auto_increment]);
            let warning = warnings.find_map(|by_channel| by_channel.get(&channel.name));
            let warning = warning.map(|warning| format!("at {}, {warning}", channel.from));
            let outage = waited_for.or(unread.as_ref());
            channel.code = outage.and_then(|outage| outage.code);
            channel.reason = outage.map(|outage| outage.reason.clone()).or(warning);
        }
    }
    report.channels = channels;
}

#[cfg(test)]
mod tests {
    use weft_core::common::scn::Scn;

    use super::*;

    /// One mismatched table stops its whole channel, so the status must say that and not only the node's log.
    #[test]
    fn a_direction_that_is_stopped_at_a_change_says_that_other_tables_wait_and_how_they_would_not() {
        let reason = Some(StopCode::TableMissing.because("create the table"));
        let mut status = DirectionStatus { phase: Phase::Stopped, reason, ..DirectionStatus::default() };
        let plain =
            Some(Explanation { code: Some(StopCode::TableMissing), text: "create the table".to_owned() });
        assert_eq!(of_direction(&status), plain, "it is no change's fault");
        (status.stopped_at, status.stop_kind) = (Some(Scn::ZERO), Some(StopKind::ConnectionLost));
        assert_eq!(of_direction(&status), plain, "no key spares a large transaction its deadlock");
        status.stop_kind = Some(StopKind::DoesNotFit);
        let Explanation { code, text } = of_direction(&status).expect("it has one");
        assert_eq!(code, Some(StopCode::TableMissing));
        assert!(text.starts_with("create the table") && text.contains("ddl = "), "{text}");
    }

    /// If the disk of the source's node is full, the direction must not look healthy and 0 B behind.
    #[test]
    fn a_direction_whose_source_is_not_read_has_that_reason_and_others_have_their_own() {
        let source = r#"{ "instance": "sh.main", "role": "master", "node": "sh-1", "scn": null, "oldest_scn": null,
            "gtid": "", "file": null, "buffer_bytes": 0, "buffer_transactions": 0, "lag_ms": 0, "reason": "disk full",
            "code": "node-storage" }"#;
        let channel = |from: &str, reason: &str| {
            format!(
                r#"{{ "name": "orders", "from": "{from}", "to": "gz.main", "node": "gz-1", "state": "running",
                "reason": {reason}, "watermark": null, "lag_ms": 0, "lag_bytes": 0, "transactions_applied": 0,
                "rows_applied": 0, "rows_skipped": 0, "conflicts": 0 }}"#
            )
        };
        let channels =
            [channel("sh.main", "null"), channel("bj.main", "null"), channel("sh.main", "\"slow\"")]
                .join(",");
        let report = format!(
            r#"{{ "cluster": "shop", "site": "sh", "node": "sh-1", "version": "", "leader": null, "nodes": [],
            "sources": [{source}], "channels": [{channels}] }}"#
        );
        let mut report: StatusReport = serde_json::from_str(&report).expect("a report");
        let mut of_dead = report.clone();
        pass_on(&mut report);
        let reasons: Vec<Option<&str>> = report.channels.iter().map(|one| one.reason.as_deref()).collect();
        assert_eq!(reasons, [Some("the binlog of sh.main is not being read: disk full"), None, Some("slow")]);
        let codes: Vec<Option<StopCode>> = report.channels.iter().map(|one| one.code).collect();
        assert_eq!(codes, [Some(StopCode::NodeStorage), None, None]);
        let waits: Vec<Option<&str>> = report.channels.iter().map(|one| one.waits_for.as_deref()).collect();
        assert_eq!(waits, [Some("sh.main"), None, Some("sh.main")]);

        of_dead.sources[0].last_heard_ms = Some(60_000);
        pass_on(&mut of_dead);
        assert_eq!((&of_dead.channels[0].reason, &of_dead.channels[0].waits_for), (&None, &None));

        of_dead.channels[2].waits_for = Some("sh.main".to_owned());
        pass_on(&mut of_dead);
        assert_eq!(
            of_dead.channels[2].waits_for.as_deref(),
            Some("sh.main"),
            "its own node reaches none there"
        );
    }
}
