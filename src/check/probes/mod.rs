//! The probes of `weft check`. Each is a pure function that takes the facts of an instance, or of both ends
//! of a direction, and returns findings.

mod apply;
mod binlog;
mod capture;
mod cascades;
mod feed;
mod galera;
mod grants;
mod link;
mod managed;
mod merge;
mod numbers;
mod objects;
mod replay;
mod rows;
mod server;
mod tables;
mod transform;
mod two_ways;

use std::collections::BTreeMap;
use std::time::Duration;

use weft_core::filter::transform::Transforms;

use super::facts::InstanceFacts;
use super::finding::Finding;
use crate::config::{Channel, Direction, Feed};
pub use numbers::auto_increment;

/// Follows `SET GLOBAL` in a fix, because a restart undoes that statement.
const PERSIST: &str = "make the same change in the server's option file";
/// The alternative to fixing a table.
const EXCLUDE: &str = "exclude the table from the channel with a pattern that starts with \"!\"";

/// An instance's facts, and its roles in the deployment.
#[derive(Debug, Clone)]
pub struct Subject<'a> {
    pub facts: &'a InstanceFacts,
    /// Some channel or feed reads from it.
    pub is_source: bool,
    /// Some channel writes to it.
    pub is_target: bool,
    pub conflict_window: Duration,
    /// The channels that touch it.
    pub channels: Vec<&'a Channel>,
    pub feeds: Vec<&'a Feed>,
}

/// One direction of a channel with both its ends.
#[derive(Debug, Clone)]
pub struct CheckedDirection<'a> {
    pub channel: &'a Channel,
    pub from: &'a InstanceFacts,
    pub to: &'a InstanceFacts,
    /// This is the channel's first direction.
    pub first: bool,
    /// Instances from which channels lead to the source, directly or not.
    pub upstream: Vec<&'a InstanceFacts>,
}

impl CheckedDirection<'_> {
    /// What is done to rows on their way.
    fn transforms(&self) -> Transforms {
        let (from, to) = (self.from.instance.clone(), self.to.instance.clone());
        self.channel.transforms(&Direction { from, to })
    }
}

type Probe = fn(&Subject<'_>) -> Vec<Finding>;
type DirectionProbe = fn(&CheckedDirection<'_>) -> Vec<Finding>;

const PROBES: [Probe; 29] = [
    binlog::off_or_not_rows,
    binlog::row_image_not_full,
    binlog::native_changes_not_logged,
    binlog::filters,
    capture::binlog_in_engine,
    capture::binlog_in_one_file,
    capture::patterns_without_tables,
    binlog::metadata_not_full,
    binlog::short_retention,
    binlog::no_gtids,
    apply::read_only,
    apply::unfaithful_replay,
    apply::small_packets,
    grants::missing,
    objects::stored_objects,
    tables::keys_and_engines,
    tables::left_out,
    tables::deciding_columns,
    cascades::two_way,
    tables::unordered,
    tables::triggers,
    feed::tables,
    merge::sums,
    merge::triggers,
    tables::more_than_stay_open,
    server::settings_to_know,
    managed::service,
    managed::sql_proxy,
    galera::cluster,
];

const LINK_PROBES: [DirectionProbe; 12] = [
    link::native_circle,
    link::clocks_apart,
    link::packets,
    link::flavours,
    replay::replicated_triggers,
    link::schemas_that_differ,
    link::tables_that_differ,
    rows::left_behind,
    cascades::unrepeatable,
    transform::misfits,
    two_ways::contested_keys,
    two_ways::own_histories,
];

/// Runs all probes of one instance. An unsupported server gets only that finding.
pub fn instance(subject: &Subject<'_>) -> Vec<Finding> {
    let unsupported = server::unsupported(subject);
    if !unsupported.is_empty() {
        return unsupported;
    }
    PROBES.iter().flat_map(|probe| probe(subject)).collect()
}

/// Checks a standby server, which may be promoted to the instance's primary.
pub fn standby(facts: &InstanceFacts) -> Vec<Finding> {
    server::standby(facts)
}

/// Checks another node of the instance's Galera cluster. `earlier` are the nodes that were checked before it.
pub fn cluster_peer(subject: &Subject<'_>, earlier: &[&InstanceFacts]) -> Vec<Finding> {
    let of_binlog: [Probe; 4] =
        [binlog::off_or_not_rows, binlog::row_image_not_full, binlog::metadata_not_full, binlog::filters];
    let node = subject.facts.address();
    let named = |finding: Finding| Finding {
        what: format!("on the Galera node {node}, {}", finding.what),
        ..finding
    };
    of_binlog
        .iter()
        .flat_map(|probe| probe(subject))
        .map(named)
        .chain(galera::peer(subject, earlier))
        .collect()
}

/// Runs all probes that need both ends of a direction.
pub fn link(link: &CheckedDirection<'_>) -> Vec<Finding> {
    LINK_PROBES.iter().flat_map(|probe| probe(link)).collect()
}

/// Finds instances whose servers have the same `server_id`. `facts` is keyed by full name.
pub fn equal_server_ids(facts: &BTreeMap<String, InstanceFacts>) -> Vec<Finding> {
    server::equal_ids(facts)
}

#[cfg(test)]
mod tests;
