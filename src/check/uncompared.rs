//! Reports the channels and tables that no comparison covers, so that a difference in them would go
//! unnoticed.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::InstanceFacts;
use super::finding::Finding;
use crate::config::Deployment;
use crate::phrases::counted;
use crate::repair::scope::TableScope;

/// Tables that are named; the rest is counted.
const NAMED_MAX: usize = 3;

/// One note for each delayed channel, and for each one-way channel with tables that also receive rows from elsewhere.
pub(super) fn look(deployment: &Deployment, facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    let mut sources: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (_, direction) in deployment.directions() {
        sources.entry(&direction.to).or_default().insert(&direction.from);
    }
    let mut findings = Vec::new();
    for (channel, direction) in deployment.directions().filter(|(channel, _)| !channel.is_two_way()) {
        let (from, to) = (&direction.from, &direction.to);
        let note = |what: String| Finding::note("not-compared", to, what).of_channel(&channel.name);
        if channel.delay.is_some() {
            findings.push(note(format!(
                "the channel is delayed, so Weft never compares {to} with {from}, and would not report a difference"
            )));
        } else if let Some(source) = facts.get(from).filter(|_| sources[to.as_str()].len() > 1) {
            let filter = channel.tables_at(from);
            let shared: Vec<String> = source
                .chosen(&filter)
                .filter(|table| TableScope::to_compare(deployment, &channel.name, &table.name).is_err())
                .map(|table| table.name.to_string())
                .collect();
            if !shared.is_empty() {
                findings.push(note(format!(
                    "{to} also receives rows from another source for {}, which Weft therefore never compares with \
                     {from}: {}{}",
                    counted(shared.len(), "table"),
                    shared[..shared.len().min(NAMED_MAX)].join(", "),
                    if shared.len() > NAMED_MAX { ", and others" } else { "" }
                )));
            }
        }
    }
    findings
}
