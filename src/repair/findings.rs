//! Publishes the result of any comparison to `weft.unverified`, so that the status shows a difference until
//! the table is equal.
//!
//! The target of a channel's first direction stores the channel's differences.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use weft_core::common::tables::TableName;

use super::sites::{ComparisonResult, RepairRequest, RepairSites};
use crate::config::Channel;
use crate::verify::report::{ChannelReport, TableReport};

/// The name at `instance` of a table of the channel's first instance.
pub fn name_at(channel: &Channel, instance: &str, table: &TableName) -> TableName {
    let first = &channel.directions[0];
    let transforms = channel.transforms(first);
    let transform = transforms.of(table).filter(|_| instance != first.from);
    transform.map_or(table, |transform| transform.target()).clone()
}

/// The reverse of [`name_at`].
pub fn name_at_first(channel: &Channel, instance: &str, table: &TableName) -> TableName {
    let first = &channel.directions[0];
    let transforms = channel.transforms(first);
    let transform = transforms.into_target(table).filter(|_| instance != first.from);
    transform.map_or(table, |transform| &transform.table).clone()
}

/// Every instance that the channel reads from or writes to.
pub fn instances(channel: &Channel) -> BTreeSet<&str> {
    channel.directions.iter().flat_map(|direction| [&*direction.from, &*direction.to]).collect()
}

/// Reports the finding to the instances that need it. `table` is the name at the channel's first instance. A failure is
/// only logged: it must not fail the comparison, and a node of an earlier release does not understand the request.
pub async fn publish(
    sites: &dyn RepairSites,
    channel: &Channel,
    table: &TableName,
    finding: &ComparisonResult,
) {
    let receivers = match finding {
        // A delayed channel differs from its source by design.
        _ if channel.delay.is_some() => BTreeSet::new(),
        ComparisonResult::Different { .. } => BTreeSet::from([&*channel.directions[0].to]),
        ComparisonResult::EqualRows { .. } | ComparisonResult::Repaired => instances(channel),
    };
    for instance in receivers {
        let request = RepairRequest::Found {
            channel: channel.name.clone(),
            table: name_at(channel, instance, table),
            finding: finding.clone(),
        };
        if let Err(error) = sites.ask_once(instance, request).await.and_then(|answer| answer.handled()) {
            tracing::warn!(channel = channel.name, %table, instance, %error, "the result of a comparison was not stored");
        }
    }
}

/// The difference that a comparison of two instances found in a table, if any.
pub fn difference_in(table: &TableReport) -> Option<ComparisonResult> {
    let (rows, problem) = (table.differences.len() as u64, table.shape.first().cloned());
    // The status lists only what a comparison of rows can clear again.
    let is_listed = (rows > 0 || problem.is_some()) && !table.table.is_stored_objects();
    is_listed.then_some(ComparisonResult::Different { rows, problem })
}

/// The findings of a comparison of all pairs of the channel's instances, by the names at the first one.
pub fn of_pairs(
    channel: &Channel,
    pairs: &[ChannelReport],
    took: Duration,
) -> BTreeMap<TableName, ComparisonResult> {
    let is_whole = pairs.iter().all(|pair| pair.problems.is_empty());
    let (mut findings, mut incomplete) = (BTreeMap::new(), BTreeSet::new());
    for (pair, table) in pairs.iter().flat_map(|pair| pair.tables.iter().map(move |table| (pair, table))) {
        let name = name_at_first(channel, &pair.right, &table.table);
        if let Some(difference) = difference_in(table) {
            findings.insert(name, difference);
        } else if is_whole && table.problems.is_empty() && !name.is_stored_objects() {
            findings.entry(name).or_insert(ComparisonResult::EqualRows { took });
        } else {
            incomplete.insert(name);
        }
    }
    findings.retain(|name, finding| {
        matches!(finding, ComparisonResult::Different { .. }) || !incomplete.contains(name)
    });
    findings
}
