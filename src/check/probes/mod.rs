//! The probes of `weft check`. Each is a pure function that takes the facts of an instance, or of both ends
//! of a direction, and returns findings.

mod apply;
mod auto_increment_settings;
mod binlog;
mod both_ends;
mod capture;
mod cascades;
mod existing_rows;
mod feed;
mod galera;
mod grants;
mod managed;
mod merge;
mod objects;
mod replay;
mod server;
mod tables;
mod transform;
mod two_way_notes;

use std::collections::BTreeMap;
use std::time::Duration;

use weft_core::transport::filter::transform::Transforms;

use super::facts::InstanceFacts;
use super::finding::Finding;
use crate::config::{Channel, Direction, Feed};
pub use auto_increment_settings::auto_increment;

/// Follows `SET GLOBAL` in a fix, because a restart undoes that statement.
const PERSIST: &str = "make the same change in the server's option file";
/// The alternative to fixing a table.
const EXCLUDE: &str = "exclude the table from the channel with a pattern that starts with \"!\"";

/// An instance's facts, and its roles in the deployment.
#[derive(Debug, Clone)]
pub struct CheckedInstance<'a> {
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

type Probe = fn(&CheckedInstance<'_>) -> Vec<Finding>;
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
    apply::unsafe_replica_settings,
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
    tables::small_table_cache,
    server::settings_to_know,
    managed::service,
    managed::sql_proxy,
    galera::cluster,
];

const LINK_PROBES: [DirectionProbe; 12] = [
    both_ends::native_circle,
    both_ends::clocks_apart,
    both_ends::packets,
    both_ends::flavours,
    replay::replicated_triggers,
    both_ends::schemas_that_differ,
    both_ends::tables_that_differ,
    existing_rows::uncopied_rows,
    cascades::unrepeatable,
    transform::misfits,
    two_way_notes::contested_keys,
    two_way_notes::versioned_tables,
];

/// Runs all probes of one instance. An unsupported server gets only that finding.
pub fn instance(subject: &CheckedInstance<'_>) -> Vec<Finding> {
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
pub fn cluster_peer(subject: &CheckedInstance<'_>, earlier: &[&InstanceFacts]) -> Vec<Finding> {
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
