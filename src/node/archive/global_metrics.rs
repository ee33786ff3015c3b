//! Publishes the status of a global binlog as metrics.

use weft_actors::metrics;
use weft_core::outputs::global::status::MergerStatus;

/// A log that has waited for this many seconds counts as stalled.
const STALLED_AFTER_S: u64 = 10;

/// `status` is `None` if another node merges. The gauges of this node are then 0.
pub(super) fn show(instance: &str, members: &[String], status: Option<&MergerStatus>) {
    let (labels, idle) = ([("database", instance)], MergerStatus::default());
    metrics::GLOBAL_MERGING.gauge(&labels).set(f64::from(status.is_some()));
    let MergerStatus { wait, members: merged, unfinished, counters, .. } = status.unwrap_or(&idle);
    let is_stalled = wait.as_ref().is_some_and(|wait| wait.since_s >= STALLED_AFTER_S);
    metrics::GLOBAL_STALLED.gauge(&labels).set(f64::from(is_stalled));
    metrics::GLOBAL_UNFINISHED.gauge(&labels).set(unfinished.len() as f64);
    metrics::GLOBAL_OMITTED_TABLES
        .gauge(&labels)
        .set(unfinished.iter().filter(|one| one.is_omitted).count() as f64);
    for member in members {
        let lag = merged.iter().find(|one| one.name == *member).map_or(0.0, |one| one.lag_seconds);
        metrics::GLOBAL_MEMBER_LAG.gauge(&[("database", instance), ("member", member.as_str())]).set(lag);
    }
    metrics::GLOBAL_TRANSACTIONS.counter(&labels).absolute(counters.transactions);
    metrics::GLOBAL_XA_TRANSACTIONS.counter(&labels).absolute(counters.xa_transactions);
    metrics::GLOBAL_ROWS.counter(&labels).absolute(counters.rows);
    metrics::GLOBAL_STATEMENTS.counter(&labels).absolute(counters.statements);
    metrics::GLOBAL_OMITTED.counter(&labels).absolute(counters.omitted);
    metrics::GLOBAL_PARTIAL_XA.counter(&labels).absolute(counters.partial_xa);
    metrics::GLOBAL_INEXACT.counter(&labels).absolute(counters.inexact);
}
