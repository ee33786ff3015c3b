//! The JSON of `GET /v1/status`, which describes the whole deployment. Nodes also send parts of it to each
//! other. Users' scripts depend on the names and the order of the fields.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use weft_core::common::stop::StopCode;

pub mod app;
pub mod archive;
pub mod broker;
pub mod feed;
pub mod unverified;

use app::AppStatus;
use archive::ArchiveStatus;
use broker::BrokerStatus;
use feed::FeedStatus;
use unverified::{DifferenceStatus, UnverifiedStatus};

/// The whole deployment as one node knows it. Anything that cannot be reached is shown with its last known state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct StatusReport {
    pub cluster: String,
    /// The site of the node that responds.
    pub site: String,
    /// The id of the node that responds.
    pub node: String,
    /// The version of Weft on that node.
    pub version: String,
    /// The leader of that node's site. It is null while the site has no leader.
    pub leader: Option<String>,
    pub nodes: Vec<NodeStatus>,
    pub sources: Vec<SourceStatus>,
    pub channels: Vec<ChannelStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub feeds: Vec<FeedStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub archives: Vec<ArchiveStatus>,
    /// The applications of the sync gateway, once for each reachable node that serves them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apps: Vec<AppStatus>,
    /// Tables that may differ, until they have been found equal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unverified: Vec<UnverifiedStatus>,
    /// Tables that are known to differ, until they have been found equal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<DifferenceStatus>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct NodeStatus {
    pub id: String,
    pub site: String,
    /// True if the node has responded within the last few seconds.
    pub alive: bool,
    /// True if the node is the leader of its site.
    pub leader: bool,
    /// True if an operator has drained the node.
    #[serde(default, skip_serializing_if = "is_false")]
    pub drained: bool,
    /// The digest of the configuration that the node runs, as 16 hexadecimal digits. It is absent if the node has none
    /// yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// Why the node is doing no work, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The instances that this node serves for which no server has responded as the primary for several seconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases_down: Vec<String>,
    /// The message brokers through which the node reaches other sites.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub brokers: Vec<BrokerStatus>,
}

fn is_false(value: &bool) -> bool {
    !value
}

/// The capture of one instance's binlog on one node, and its event buffer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct SourceStatus {
    /// The instance's full name.
    pub instance: String,
    pub role: SourceRole,
    pub node: String,
    /// The SCN of the newest captured change, or null before the first. SCNs sort as text.
    pub scn: Option<String>,
    /// The oldest SCN in the event buffer, or null if the buffer is empty.
    pub oldest_scn: Option<String>,
    /// The captured GTID position, in the server's format. It is empty if the server has none.
    pub gtid: String,
    /// The position in the source's binlog as `file:position`, or null before the first connection.
    pub file: Option<String>,
    pub buffer_bytes: u64,
    pub buffer_transactions: u64,
    /// The time from a commit at the source until the change is in the event buffer. It is null until it has been
    /// measured.
    pub lag_ms: Option<u64>,
    /// Why no changes are being captured, and what to do. It is absent while capture works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The stable code of `reason`, which docs/troubleshooting/stop-codes.md explains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "binlog-purged")]
    pub code: Option<StopCode>,
    /// By channel: which changes to its tables the server does not write to the binlog, and what to do.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unlogged: BTreeMap<String, String>,
    /// By channel: a warning that the instance recently inserted an AUTO_INCREMENT value outside its own series.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub auto_increment: BTreeMap<String, String>,
    /// Present while the instance is fenced by a switchover, or a switchover to it is not finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switchover: Option<String>,
    /// Present if the node is unreachable. The other fields are then this many milliseconds old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_heard_ms: Option<u64>,
}

/// `master` is the serving node, which reads the instance's binlog. A `follower` copies the serving node's event
/// buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SourceRole {
    /// Reads the instance's binlog.
    Master,
    /// Copies the master's buffer.
    Follower,
}

impl SourceRole {
    /// As the JSON spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            SourceRole::Master => "master",
            SourceRole::Follower => "follower",
        }
    }
}

/// One direction of a channel.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct ChannelStatus {
    pub name: String,
    /// The full name of the source instance.
    pub from: String,
    /// The full name of the target instance.
    pub to: String,
    /// The node that applies the direction's changes.
    pub node: String,
    pub state: ChannelState,
    /// Why the direction is stopped, and what to do. A stopped direction always has a reason. A running direction has
    /// one if changes are not arriving, or if some will be lost.
    pub reason: Option<String>,
    /// The stable code of `reason`, which docs/troubleshooting/stop-codes.md explains.
    /// It is absent for warnings and progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "table-missing")]
    pub code: Option<StopCode>,
    /// The SCN up to which all changes have been applied. It is null until the start position is known.
    pub watermark: Option<String>,
    /// The time from a change's original commit to its commit at the target. It is also valid while the direction is
    /// idle or stopped, and is null until it has been measured.
    pub lag_ms: Option<u64>,
    /// The bytes in the source's event buffer after the watermark, or null if that is unknown.
    pub lag_bytes: Option<u64>,
    pub transactions_applied: u64,
    pub rows_applied: u64,
    pub rows_skipped: u64,
    pub conflicts: u64,
    /// The conflicts recorded at the target in the last 24 hours. It is absent until they have been counted. The other
    /// counters restart when the configuration or the serving node changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflicts_24h: Option<u64>,
    /// The SCN of the change that stopped the direction, until the direction has moved past it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_at: Option<String>,
    /// The tables whose changes wait while the other tables keep replicating.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<HeldStatus>,
    /// The result of continuous comparison. It is reported with the channel's first direction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<VerifyStatus>,
    /// Present if the channel can never be compared. It says why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_compared: Option<String>,
    /// The instance whose failure keeps changes from arriving: a source that is unreachable or not being read, or a
    /// target that is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// Present if the node is unreachable. The other fields are then this many milliseconds old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_heard_ms: Option<u64>,
}

/// The result of a channel's continuous comparison. Points in time are milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct VerifyStatus {
    pub tables: u64,
    /// The number of tables that differ or could not be compared.
    pub tables_unequal: u64,
    /// How many of those could not be compared, for example because several sources write to them.
    #[serde(default)]
    pub tables_not_compared: u64,
    /// The number of keys that differ.
    pub different: u64,
    /// Every table has been compared since this time. It is null if some table has never been compared.
    pub compared_ms: Option<u64>,
    /// Every table has been found equal since this time. It is null if some table has never been found equal.
    pub equal_ms: Option<u64>,
    /// The number of rows in one pass over all tables, as measured so far.
    pub round_rows: Option<u64>,
    /// The duration of one pass over all tables, as measured so far.
    pub round_ms: Option<u64>,
    /// If a pass takes longer than the setting `every`: the `load` that would make it fit, in percent.
    pub load_needed: Option<u64>,
    /// Why the comparison is making no progress.
    pub problem: Option<String>,
}

/// A group of tables that are held together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HeldStatus {
    /// The number to use with `weft held pass` and `weft held skip`. It is null if the tables are not waiting for an
    /// operator.
    pub number: Option<u32>,
    /// The tables' names at the source. `*` means all tables.
    pub tables: Vec<String>,
    /// When the tables were first held, in milliseconds since 1970.
    pub since_ms: u64,
    /// The SCN of the held change. It is null if the tables are catching up.
    pub scn: Option<String>,
    /// Why the tables are held.
    pub why: String,
    /// The stable code of `why`, which docs/troubleshooting/stop-codes.md explains.
    /// It is absent while the tables catch up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "mass-delete")]
    pub code: Option<StopCode>,
    pub statement: Option<String>,
    /// How many rows the change would delete at the target. For a statement, counting stops at one million.
    pub rows: Option<u64>,
    /// What passing the change would do, or null if it cannot be passed.
    pub pass: Option<String>,
    /// What skipping the change would do, or null if it cannot be skipped.
    pub skip: Option<String>,
    /// True if the change deletes rows or drops tables. Passing it then requires the role `admin`.
    pub destroys: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ChannelState {
    Starting,
    Copying,
    Running,
    Paused,
    Stopped,
}

impl ChannelState {
    /// As the JSON spells it.
    pub const fn as_str(self) -> &'static str {
        match self {
            ChannelState::Starting => "starting",
            ChannelState::Copying => "copying",
            ChannelState::Running => "running",
            ChannelState::Paused => "paused",
            ChannelState::Stopped => "stopped",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_has_the_names_and_the_order_of_the_contract() {
        let report = StatusReport {
            feeds: Vec::new(),
            archives: Vec::new(),
            apps: Vec::new(),
            unverified: Vec::new(),
            differences: Vec::new(),
            cluster: "shop".to_owned(),
            site: "sh".to_owned(),
            node: "sh-1".to_owned(),
            version: "1".to_owned(),
            leader: None,
            nodes: vec![NodeStatus {
                id: "sh-1".to_owned(),
                site: "sh".to_owned(),
                alive: true,
                leader: true,
                drained: false,
                config: None,
                databases_down: Vec::new(),
                brokers: Vec::new(),
                reason: None,
            }],
            sources: vec![SourceStatus {
                instance: "sh.main".to_owned(),
                role: SourceRole::Master,
                node: "sh-1".to_owned(),
                scn: Some("s".to_owned()),
                oldest_scn: None,
                gtid: "0-1-2".to_owned(),
                file: Some("binlog.000002:1234".to_owned()),
                buffer_bytes: 1,
                buffer_transactions: 2,
                lag_ms: Some(3),
                reason: None,
                code: None,
                unlogged: BTreeMap::new(),
                auto_increment: BTreeMap::new(),
                switchover: None,
                last_heard_ms: None,
            }],
            channels: vec![ChannelStatus {
                name: "orders".to_owned(),
                from: "sh.main".to_owned(),
                to: "bj.main".to_owned(),
                node: "bj-1".to_owned(),
                state: ChannelState::Running,
                reason: None,
                code: None,
                watermark: None,
                lag_ms: Some(0),
                lag_bytes: Some(0),
                transactions_applied: 0,
                rows_applied: 0,
                rows_skipped: 0,
                conflicts: 0,
                conflicts_24h: None,
                stopped_at: None,
                held: Vec::new(),
                verify: None,
                not_compared: None,
                waits_for: None,
                last_heard_ms: None,
            }],
        };
        let json = serde_json::to_string(&report).expect("plain data");
        assert_eq!(
            json,
            concat!(
                r#"{"cluster":"shop","site":"sh","node":"sh-1","version":"1","leader":null,"#,
                r#""nodes":[{"id":"sh-1","site":"sh","alive":true,"leader":true}],"#,
                r#""sources":[{"instance":"sh.main","role":"master","node":"sh-1","scn":"s","oldest_scn":null,"#,
                r#""gtid":"0-1-2","file":"binlog.000002:1234","buffer_bytes":1,"buffer_transactions":2,"lag_ms":3}],"#,
                r#""channels":[{"name":"orders","from":"sh.main","to":"bj.main","node":"bj-1","state":"running","#,
                r#""reason":null,"watermark":null,"lag_ms":0,"lag_bytes":0,"transactions_applied":0,"#,
                r#""rows_applied":0,"rows_skipped":0,"conflicts":0}]}"#
            )
        );
        assert_eq!(serde_json::from_str::<StatusReport>(&json).ok(), Some(report));
    }
}
