//! Declares all of Weft's Prometheus metrics, each with its labels and help text.
//!
//! Names have the form `weft_<stage>_<noun>_<unit>[_total]`, in base units. Label values come from closed
//! sets, such as configured names and enums, and never from rows, GTIDs or error texts. The label `database`
//! holds an instance's full name, because Prometheus has its own label `instance`.

use ::metrics::{Counter, Gauge, Histogram, Label};

/// The Prometheus type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// Only rises; the name ends in `_total`.
    Counter,
    Gauge,
    Histogram,
}

/// One metric.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    pub name: &'static str,
    pub kind: MetricKind,
    /// Label names; each use gives all of them, in this order.
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

impl Metric {
    /// The counter with these labels; look it up once and keep it.
    pub fn counter(&self, labels: &[(&'static str, &str)]) -> Counter {
        self.check(MetricKind::Counter, labels);
        ::metrics::counter!(self.name, owned(labels))
    }

    /// The gauge with these labels; look it up once and keep it.
    pub fn gauge(&self, labels: &[(&'static str, &str)]) -> Gauge {
        self.check(MetricKind::Gauge, labels);
        ::metrics::gauge!(self.name, owned(labels))
    }

    /// The histogram with these labels; look it up once and keep it.
    pub fn histogram(&self, labels: &[(&'static str, &str)]) -> Histogram {
        self.check(MetricKind::Histogram, labels);
        ::metrics::histogram!(self.name, owned(labels))
    }

    fn check(&self, kind: MetricKind, labels: &[(&'static str, &str)]) {
        debug_assert_eq!(self.kind, kind, "{}", self.name);
        debug_assert!(
            labels.iter().map(|(name, _)| name).eq(self.labels),
            "{} has the labels {:?}",
            self.name,
            self.labels
        );
    }
}

fn owned(labels: &[(&'static str, &str)]) -> Vec<Label> {
    labels.iter().map(|(name, value)| Label::new(*name, (*value).to_owned())).collect()
}

/// Registers the help texts. Call it once, after the recorder is installed.
pub fn describe_all() {
    for metric in ALL {
        match metric.kind {
            MetricKind::Counter => ::metrics::describe_counter!(metric.name, metric.help),
            MetricKind::Gauge => ::metrics::describe_gauge!(metric.name, metric.help),
            MetricKind::Histogram => ::metrics::describe_histogram!(metric.name, metric.help),
        }
    }
}

/// The metric with this name.
pub fn by_name(name: &str) -> Option<&'static Metric> {
    ALL.iter().copied().find(|metric| metric.name == name)
}

macro_rules! declare {
    ($($id:ident = $kind:ident $name:literal [$($label:literal),*] $help:literal;)*) => {
        $(
            #[doc = $help]
            pub const $id: Metric =
                Metric { name: $name, kind: MetricKind::$kind, labels: &[$($label),*], help: $help };
        )*
        /// All metrics.
        pub const ALL: &[&Metric] = &[$(&$id),*];
    };
}

declare! {
    NODE_START = Gauge "weft_node_start_timestamp_seconds" ["version"]
        "Time at which this process started, in seconds since the Unix epoch. The label is its Weft version.";
    NODE_CLOCK = Gauge "weft_node_clock_timestamp_seconds" []
        "This node's clock at the time of the scrape, in seconds since the Unix epoch.";
    NODE_DISK_FREE = Gauge "weft_node_disk_free_bytes" []
        "Bytes available to the node on the disk of its data directory.";
    NODE_DISK_SIZE = Gauge "weft_node_disk_size_bytes" []
        "Size of the disk of the node's data directory.";
    NODE_ACTOR_DEATHS = Counter "weft_node_actor_deaths_total" ["actor"]
        "Actors that crashed because of a bug in Weft and were restarted, by kind: replicator, follower, \
         channel, referee.";
    BINLOG_EVENTS = Counter "weft_binlog_events_total" ["database"]
        "Binlog events read from the instance.";
    BINLOG_BYTES = Counter "weft_binlog_read_bytes_total" ["database"]
        "Bytes of binlog events read from the instance.";
    BINLOG_TRANSACTIONS = Counter "weft_binlog_transactions_total" ["database"]
        "Transactions captured from the binlog, heartbeats included.";
    BINLOG_ROWS = Counter "weft_binlog_rows_total" ["database", "kind"]
        "Row changes captured, by kind: insert, update, delete, evict.";
    BINLOG_RECONNECTS = Counter "weft_binlog_reconnects_total" ["database"]
        "Reconnections of the binlog dump.";
    BINLOG_SOURCE_SWITCHES = Counter "weft_binlog_source_switches_total" ["database"]
        "Times that capture switched to another server of the instance and started a new SCN epoch.";
    BINLOG_LAG = Gauge "weft_binlog_lag_seconds" ["database"]
        "Age of the newest change read from the instance. Before the first change, the time for which the \
         node has been trying to read.";
    BINLOG_CLOCK_SKEW = Gauge "weft_binlog_clock_skew_seconds" ["database"]
        "The instance's clock minus this node's clock, measured by heartbeats.";
    STAMP_BUMPS = Counter "weft_stamp_bumps_total" ["database"]
        "Transactions that were given a version later than their commit time, so that it exceeds an \
         earlier version.";
    STAMP_AHEAD = Gauge "weft_stamp_ahead_seconds" ["database"]
        "How far the newest row version is ahead of the last heartbeat in the same binlog, or 0 if it is \
         not ahead.";
    LEDGER_KEYS = Gauge "weft_ledger_keys" ["database"]
        "Row keys whose newest version is recorded in the ledger.";
    LEDGER_HORIZON = Gauge "weft_ledger_horizon_timestamp_seconds" ["database"]
        "Conflicts can no longer be resolved for changes older than this time, in seconds since the Unix \
         epoch.";
    BUFFER_BYTES = Gauge "weft_buffer_held_bytes" ["database"]
        "Bytes stored in the event buffer.";
    BUFFER_LIMIT = Gauge "weft_buffer_limit_bytes" ["database"]
        "Maximum size of the event buffer.";
    BUFFER_TRANSACTIONS = Gauge "weft_buffer_transactions" ["database"]
        "Transactions stored in the event buffer.";
    BUFFER_OLDEST_AGE = Gauge "weft_buffer_oldest_age_seconds" ["database"]
        "Age of the oldest transaction in the event buffer.";
    BUFFER_WRITE_FAILURES = Counter "weft_buffer_write_failures_total" ["database"]
        "Failed writes to the event buffer, for example on a full disk. Capture waits until a write \
         succeeds.";
    LINK_FRAMES_SENT = Counter "weft_link_sent_frames_total" ["channel"]
        "Frames (transactions, or parts of large ones) sent to the nodes that apply them.";
    LINK_BYTES_SENT = Counter "weft_link_sent_bytes_total" ["channel"]
        "Bytes of frames sent to the nodes that apply them.";
    LINK_BYTES_UNPACKED = Counter "weft_link_uncompressed_bytes_total" ["channel"]
        "Bytes sent to the nodes that apply changes, before compression.";
    LINK_BYTES_PACKED = Counter "weft_link_compressed_bytes_total" ["channel"]
        "Bytes sent over the network to the nodes that apply changes, after any compression.";
    LINK_ROWS_FILTERED = Counter "weft_link_filtered_rows_total" ["channel"]
        "Rows that were not sent to a target because a filter excluded them.";
    LINK_REFILLS = Counter "weft_link_refills_total" ["channel"]
        "Times that changes were read from the source's binlog again, because the event buffer no longer \
         had them.";
    LINK_FRAMES_RECEIVED = Counter "weft_link_received_frames_total" ["channel", "source"]
        "Frames (transactions, or parts of large ones) received from the source's node.";
    LINK_BYTES_RECEIVED = Counter "weft_link_received_bytes_total" ["channel", "source"]
        "Bytes of frames received from the source's node.";
    LINK_RECONNECTS = Counter "weft_link_reconnects_total" ["channel", "source", "reason"]
        "Connections to the source's node that failed or ended, by reason: unreachable, refused, silent, protocol.";
    LINK_CONNECTED = Gauge "weft_link_connected" ["channel", "source"]
        "1 while the connection to the source's node can deliver changes, otherwise 0.";
    LINK_STRANGERS = Counter "weft_link_strangers_total" ["reason"]
        "Peer connections that were rejected during the handshake, by reason: token, tls, silent.";
    LINK_PEERS = Gauge "weft_link_peers" []
        "Open connections from other nodes.";
    BROKER_UP = Gauge "weft_broker_up" ["broker"]
        "1 while this node is connected to the message broker through which it reaches other sites, otherwise 0.";
    BROKER_SENT = Counter "weft_broker_sent_messages_total" ["broker"]
        "Messages that this node sent to other nodes through the broker.";
    BROKER_INVALID = Counter "weft_broker_invalid_messages_total" ["broker", "reason"]
        "Messages from the broker that were discarded, by reason: corrupt, foreign (of another cluster or an \
         unknown node), repeated.";
    BROKER_LOST = Counter "weft_broker_lost_packets_total" ["broker"]
        "Packets that the broker lost or delivered late, so that this node sent their contents again.";
    BROKER_ROUND_TRIP = Gauge "weft_broker_round_trip_seconds" ["broker", "peer"]
        "Smoothed time for a message through the broker to another node and back. NaN while there is no \
         connection to that node.";
    GOSSIP_MEMBERS = Gauge "weft_gossip_members" ["state"]
        "Nodes of all sites that this node knows, including itself, by state: alive, dead.";
    GOSSIP_REFUSED = Counter "weft_gossip_refused_packets_total" ["reason"]
        "Gossip packets that were discarded, by reason: forged (wrong token or cluster), malformed, \
         version, stale (late or repeated).";
    FEED_STATE = Gauge "weft_feed_state" ["feed", "state"]
        "1 for the current state of a feed (starting, copying, running, paused, stopped), at the node that \
         serves its instance.";
    FEED_READERS = Gauge "weft_feed_readers" ["feed"]
        "Readers that are currently streaming the feed from this node.";
    FEED_READER_LAG = Gauge "weft_feed_reader_lag_seconds" ["feed"]
        "Lag of the slowest reader of the feed at this node, or 0 if it is below 1.5 seconds.";
    FEED_PAUSES = Counter "weft_feed_pauses_total" []
        "Times that lagging feed readers and sinks were paused, so that a channel could catch up on a busy \
         machine.";
    FEED_RECORDS = Counter "weft_feed_read_records_total" ["feed"]
        "Rows and statements that this node sent to readers of the feed.";
    FEED_BYTES = Counter "weft_feed_read_bytes_total" ["feed"]
        "Bytes that this node sent to readers of the feed.";
    FEED_REFUSALS = Counter "weft_feed_refusals_total" ["feed", "code"]
        "Feed requests that were rejected or ended with an error, by status: 409 (lost), 410 (too old), \
         422 (unreadable), 503 (temporarily unavailable).";
    FEED_SINK_LAG = Gauge "weft_feed_sink_lag_seconds" ["feed"]
        "Lag of the feed's sink at the node that sends to it, or 0 if it is below 1.5 seconds.";
    FEED_MESSAGES = Counter "weft_feed_sent_messages_total" ["feed"]
        "Messages that a feed's sink has acknowledged, tombstones included.";
    ARCHIVE_BYTES = Gauge "weft_archive_stored_bytes" ["database"]
        "Disk space used by this node's binlog archive of the instance.";
    ARCHIVE_STOPPED = Gauge "weft_archive_stopped" ["database"]
        "1 while this node's binlog archive is not being updated or clients cannot connect to it, \
         otherwise 0.";
    ARCHIVE_REPLICAS = Gauge "weft_archive_replicas" ["database"]
        "Clients that are reading a binlog dump from this node's archive.";
    ARCHIVE_REPLICA_LAG = Gauge "weft_archive_replica_lag_seconds" ["database"]
        "How far the slowest binlog client is behind the database, or behind the archive while the \
         database is down.";
    ARCHIVE_SENT_BYTES = Counter "weft_archive_sent_bytes_total" ["database"]
        "Bytes of binlog events sent to clients of this node's archive.";
    ARCHIVE_REFUSALS = Counter "weft_archive_refused_dumps_total" ["database"]
        "Binlog dumps that ended with error 1236, which stops a replica until an operator intervenes.";
    GLOBAL_MERGING = Gauge "weft_global_merging" ["database"]
        "1 on the node that merges the global binlog, otherwise 0.";
    GLOBAL_STALLED = Gauge "weft_global_stalled" ["database"]
        "1 if the global binlog has been waiting for a member, an XA transaction or a schema change for 10 seconds, \
         otherwise 0.";
    GLOBAL_MEMBER_LAG = Gauge "weft_global_member_lag_seconds" ["database", "member"]
        "How far the global binlog is behind a member.";
    GLOBAL_UNFINISHED = Gauge "weft_global_unfinished_schema_changes" ["database"]
        "Merged tables with a schema change that has not reached all of their shards.";
    GLOBAL_OMITTED_TABLES = Gauge "weft_global_omitted_tables" ["database"]
        "Merged tables whose rows are left out of the global binlog after a skip.";
    GLOBAL_TRANSACTIONS = Counter "weft_global_transactions_total" ["database"]
        "Transactions with rows that were written to the global binlog, including XA transactions.";
    GLOBAL_XA_TRANSACTIONS = Counter "weft_global_xa_transactions_total" ["database"]
        "XA transactions that were written to the global binlog.";
    GLOBAL_ROWS = Counter "weft_global_rows_total" ["database"]
        "Row changes that were written to the global binlog.";
    GLOBAL_STATEMENTS = Counter "weft_global_statements_total" ["database"]
        "DDL statements that were written to the global binlog.";
    GLOBAL_OMITTED = Counter "weft_global_omitted_transactions_total" ["database"]
        "Transactions that were left out of the global binlog, because they wrote to weft.omit.";
    GLOBAL_PARTIAL_XA = Counter "weft_global_partial_xa_transactions_total" ["database"]
        "XA transactions of which one branch was committed and another was rolled back.";
    GLOBAL_INEXACT = Counter "weft_global_inexact_transactions_total" ["database"]
        "Merged transactions for which a member's binlog may not show everything that they wrote.";
    ADMIN_DENIED = Counter "weft_admin_denied_requests_total" ["reason"]
        "Requests to the admin address that were denied, by reason: credentials, page (sent by a page of \
         another web site), role.";
    SITE_LEASE = Gauge "weft_site_lease" []
        "1 while this node can reach a majority of its site's nodes and may serve instances, otherwise 0.";
    SITE_LEADER = Gauge "weft_site_leader" []
        "1 while this node is the leader of its site, otherwise 0.";
    SITE_TERM = Gauge "weft_site_term" []
        "Current Raft term of the site. Each leader election increases it.";
    SITE_ASSIGNMENTS = Counter "weft_site_assignments_total" []
        "Instances that this node assigned to another node while it was the leader.";
    CHANNEL_LAG = Gauge "weft_channel_lag_seconds" ["channel", "source", "target"]
        "End-to-end lag: the current time minus the source time up to which all changes are applied. It \
         stays accurate when the direction is idle or stopped. NaN at a node that does not apply the \
         direction.";
    CHANNEL_STATE = Gauge "weft_channel_state" ["channel", "source", "target", "state"]
        "1 for the current state of the direction (starting, copying, running, paused, stopped), and 0 for \
         the others. All are 0 at a node that does not apply the direction.";
    CHANNEL_STALLED = Gauge "weft_channel_stalled" ["channel", "source", "target"]
        "1 while the direction is stopped only because its source is not captured or is unreachable, or \
         its target does not respond.";
    CHANNEL_WATERMARK_AGE = Gauge "weft_channel_watermark_age_seconds" ["channel", "source", "target"]
        "Time since the watermark last advanced. NaN at a node that does not apply the direction.";
    CHANNEL_HELD = Gauge "weft_channel_held_tables" ["channel", "source", "target"]
        "Held tables, which wait for an operator while the other tables keep replicating. A whole schema \
         counts as one.";
    CHANNEL_QUEUED = Gauge "weft_channel_queued_bytes" ["channel", "source", "target"]
        "Bytes received and not applied yet.";
    CHANNEL_BEHIND = Gauge "weft_channel_behind_bytes" ["channel", "source", "target"]
        "Bytes of the source's binlog that were not received yet.";
    CHANNEL_TRANSACTIONS = Counter "weft_channel_transactions_total" ["channel", "source", "target"]
        "Source transactions applied or skipped.";
    CHANNEL_RECOVERIES = Counter "weft_channel_recoveries_total" ["channel", "source", "target"]
        "Times that the direction recovered its position from the target, which it does at every start and \
         reconnection.";
    SHARD_BATCHES = Counter "weft_shard_batches_total" ["channel", "source", "target"]
        "Target transactions committed.";
    SHARD_ROWS_APPLIED = Counter "weft_shard_applied_rows_total" ["channel", "source", "target"]
        "Row changes written to the target.";
    SHARD_ROWS_SKIPPED = Counter "weft_shard_skipped_rows_total" ["channel", "source", "target"]
        "Row changes skipped because they were already applied or the target's row is newer.";
    SHARD_ROWS_ADJUSTED = Counter "weft_shard_mended_rows_total" ["channel", "source", "target"]
        "Harmless differences that were skipped: deletes of rows that were already deleted, and inserts of \
         rows that already existed.";
    SHARD_VALUES_DROPPED = Counter "weft_shard_dropped_values_total" ["channel", "source", "target"]
        "Values skipped because the target has dropped their column.";
    SHARD_CONFLICTS = Counter "weft_shard_conflicts_total" ["channel", "source", "target", "verdict"]
        "Conflicts by verdict: incoming-won, local-won, incoming-evicted, local-evicted, merged, parent-deleted, restricted.";
    SHARD_INSERTS_MET = Counter "weft_shard_inserts_met_total" ["channel", "source", "target"]
        "Conflicts in which two sites inserted a row with the same key, so that one of the rows was lost.";
    SHARD_LOSSES = Counter "weft_shard_losses_total" ["channel", "source", "target"]
        "Rows that lost a write in a conflict, in the tables listed in alert_losses.";
    SHARD_ORPHANING_EVICTIONS = Counter "weft_shard_orphaning_evictions_total" ["channel", "source", "target"]
        "Evicted rows that child rows still referred to, counted once for each foreign key.";
    SHARD_MERGES_UNFIT = Counter "weft_shard_merges_unfit_total" ["channel", "source", "target"]
        "Merged rows in which part of a change was discarded, because it violated a CHECK constraint or \
         made a sum overflow its column.";
    SHARD_BATCH_DURATION = Histogram "weft_shard_batch_duration_seconds" ["channel", "source", "target"]
        "Time from the first statement of a target transaction to its commit.";
    SHARD_FENCE_WAIT = Histogram "weft_shard_fence_wait_seconds" ["channel", "source", "target"]
        "Time that a batch waited, after locking its rows, for the ledger to read the target's earlier \
         commits.";
    SHARD_RETRIES = Counter "weft_shard_retries_total" ["channel", "source", "target", "cause"]
        "Batches rolled back and run again, by cause: raced, fence-timed-out, deadlock.";
    SHARD_STOPS = Counter "weft_shard_stops_total" ["channel", "source", "target", "reason"]
        "Times that a shard stopped at a change, by reason.";
    REFEREE_OPEN = Gauge "weft_referee_open_conflicts" ["database"]
        "Conflicts that the channel's rule has not resolved yet. Last-write-wins applies until it does.";
    REFEREE_OLDEST_AGE = Gauge "weft_referee_oldest_open_age_seconds" ["database"]
        "Age of the oldest open conflict, or 0 if none is open.";
    REFEREE_RULINGS = Counter "weft_referee_rulings_total" ["database", "ruling"]
        "Conflicts resolved by a channel's rule, by ruling: upheld, overturned, superseded, abandoned.";
    REFEREE_WEBHOOK_FAILURES = Counter "weft_referee_webhook_failures_total" ["channel", "database", "reason"]
        "Calls to the conflict webhook that returned no usable result, by reason: timeout, unreachable, \
         status, bad-answer.";
    REFEREE_FALLBACKS = Counter "weft_referee_fallbacks_total" ["channel", "database"]
        "Conflicts resolved by the webhook's fallback rule.";
    HOME_MISROUTED = Counter "weft_home_misrouted_rows_total" ["database", "map", "kind"]
        "Row changes that applications made at a site that was not their home, by kind: misrouted, unmapped, \
         late.";
    TRACE_SENT = Counter "weft_trace_sent_spans_total" []
        "Spans that the trace collector accepted.";
    TRACE_DROPPED = Counter "weft_trace_dropped_spans_total" ["reason"]
        "Spans that never reached the trace collector, by reason: full (the send queue overflowed), \
         unreachable, refused.";
    COPY_ROWS = Counter "weft_copy_rows_total" ["channel", "source", "target"]
        "Rows that copies have read or compared.";
    COPY_ROWS_LEFT = Gauge "weft_copy_left_rows" ["channel", "source", "target"]
        "Estimated number of rows that copies still have to read or compare.";
    COPY_TABLES_LEFT = Gauge "weft_copy_left_tables" ["channel", "source", "target"]
        "Tables whose copy has not finished.";
    REPAIR_ROWS = Counter "weft_repair_rows_total" ["channel"]
        "Rows that differed, and were made equal at all sites by a `weft repair` or a copy that this node \
         ran.";
    VERIFY_DIFFERENT = Gauge "weft_verify_different_keys" ["channel", "source", "target"]
        "Differing row keys, plus tables and columns that exist at only one site, as last reported to this \
         node by `weft verify --admin`.";
    VERIFY_TABLE_EQUAL = Gauge "weft_verify_table_equal_timestamp_seconds" ["channel", "table"]
        "Time at which continuous verification last found the whole table equal, in seconds since the Unix \
         epoch. NaN if it never has, or if it runs on another node.";
    VERIFY_TABLE_DIFFERENT = Gauge "weft_verify_table_different_keys" ["channel", "table"]
        "Row keys of the table that continuous verification has found to differ.";
    VERIFY_UNVERIFIED_TABLES = Gauge "weft_verify_unverified_tables" ["channel", "database"]
        "Tables that are marked as unverified at this instance and have not been found equal since.";
    ORPHANS_UNRESOLVED = Gauge "weft_orphans_unresolved" ["channel", "database"]
        "Rows at this instance that lack their parent, and that Weft may neither delete nor set to NULL.";
    VERIFY_DIFFERENT_TABLES = Gauge "weft_verify_different_tables" ["channel", "database"]
        "Tables in which any comparison found a difference, and that have not been found equal since.";
    VERIFY_ROUND = Gauge "weft_verify_round_seconds" ["channel"]
        "Time that a round of continuous verification takes at the channel's configured load, based on the \
         measurements so far.";
    VERIFY_EVERY = Gauge "weft_verify_every_seconds" ["channel"]
        "Configured time within which a round of continuous verification should finish.";
    VERIFY_LOAD_NEEDED = Gauge "weft_verify_load_needed_ratio" ["channel"]
        "Load at which a round of continuous verification would finish in time. NaN if it already does.";
    GATEWAY_READY = Gauge "weft_gateway_ready" ["app"]
        "1 if this node's gateway receives the application's changes and can serve its clients, otherwise 0.";
    GATEWAY_SUBSCRIPTIONS = Gauge "weft_gateway_subscriptions" ["app"]
        "Shape requests and listeners of the tree that are open at this node.";
    GATEWAY_LAG = Gauge "weft_gateway_lag_seconds" ["app"]
        "How long after their commit changes reach the application's window, beyond the first second.";
    GATEWAY_WINDOW = Gauge "weft_gateway_window_bytes" ["app"]
        "Estimated memory of the recent changes that this node keeps for the application.";
    GATEWAY_BROKEN_TABLES = Gauge "weft_gateway_broken_tables" ["app"]
        "Tables that are not served, because they are missing or do not match the configured columns and rules.";
    GATEWAY_SNAPSHOTS = Counter "weft_gateway_snapshots_total" ["app"]
        "Snapshots that were started for clients and for membership subqueries.";
    GATEWAY_RESETS = Counter "weft_gateway_resets_total" ["app", "reason"]
        "Times that a client needed a new snapshot, by reason: offset, rules, schema, evicted, backlog, history.";
    GATEWAY_DELIVERED = Counter "weft_gateway_changes_delivered_total" ["app"]
        "Row changes that were sent to clients, without the rows of snapshots.";
    GATEWAY_WRITES = Counter "weft_gateway_writes_total" ["app", "outcome"]
        "Writes of clients, by outcome: ok, rejected, limited, failed. A failed write could not reach the database.";
    GATEWAY_REFUSALS = Counter "weft_gateway_refusals_total" ["app", "reason"]
        "HTTP requests that were refused, by reason: connections, origin, unauthorized, forbidden, too_large, limited.";
    GATEWAY_CONNECTIONS = Gauge "weft_gateway_connections" ["app", "kind"]
        "Open connections of the tree, by kind: websocket, event_stream.";
    GATEWAY_SLOW_CLIENTS = Counter "weft_gateway_slow_clients_closed_total" ["app"]
        "Connections that were closed because their clients did not read their messages.";
    VERIFY_END = Gauge "weft_verify_end_timestamp_seconds" ["channel", "source", "target"]
        "Time at which `weft verify --admin` last reported its result to this node, in seconds since the \
         Unix epoch.";
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn names_follow_the_convention_and_are_unique() {
        let stages = [
            "node", "binlog", "stamp", "ledger", "buffer", "link", "broker", "gossip", "site", "channel",
            "shard", "referee", "trace", "verify", "repair", "copy", "feed", "archive", "admin", "home",
            "orphans", "gateway", "global",
        ];
        let mut seen = HashSet::new();
        for metric in ALL {
            let parts: Vec<&str> = metric.name.split('_').collect();
            assert_eq!(parts[0], "weft", "{}", metric.name);
            assert!(stages.contains(&parts[1]), "{}", metric.name);
            assert_eq!(parts.last() == Some(&"total"), metric.kind == MetricKind::Counter, "{}", metric.name);
            assert!(
                metric.kind != MetricKind::Histogram || metric.name.ends_with("_seconds"),
                "{}",
                metric.name
            );
            assert!(metric.help.ends_with('.') && seen.insert(metric.name), "{}", metric.name);
        }
    }
}
