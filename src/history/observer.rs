//! Derives the history from successive status reports. Each direction gets about one point of figures per
//! minute, and changes such as a stop or a failover become events.

use std::collections::{BTreeMap, BTreeSet};

use weft_actors::status::{ChannelState, ChannelStatus, SourceRole, StatusReport};
use weft_core::common::scn::Scn;

use super::report::HistoryEventKind::{Failover, Pause, Recovery, Stop};
use super::report::{HistoryEvent, HistoryPoint};

const MINUTE_MS: u64 = 60_000;
/// A point covers one more minute for each group of this many directions, so that the files do not grow with
/// their number.
const DIRECTIONS_A_MINUTE: usize = 200;
/// A node that has just started needs this long to get the reports of the others.
const HEARD_WITHIN_MS: u64 = 5_000;

/// A point with the name of its channel.
pub type ChannelPoint = (String, HistoryPoint);

/// What was last seen of a direction.
struct SeenDirection {
    node: String,
    rows: u64,
    conflicts: u64,
    /// `Running`, `Paused` or `Stopped`.
    state: ChannelState,
    held: BTreeSet<String>,
    point: Option<HistoryPoint>,
}

/// Looks at the status about once a second.
#[derive(Default)]
pub struct Observer {
    began_ms: Option<u64>,
    /// The directions, by channel and target.
    directions: BTreeMap<(String, String), SeenDirection>,
    dead_nodes: BTreeSet<String>,
    dead_databases: BTreeSet<String>,
    /// For each instance, the node that read it last, and the epoch of its SCNs, which increases with each
    /// change of server.
    readers: BTreeMap<String, (String, Option<u32>)>,
}

impl Observer {
    /// Processes a status. Returns the points that are now complete, and the events since the last call.
    pub fn look(&mut self, status: &StatusReport, now_ms: u64) -> (Vec<ChannelPoint>, Vec<HistoryEvent>) {
        let (mut points, mut events) = (Vec::new(), Vec::new());
        let step_ms = MINUTE_MS * status.channels.len().div_ceil(DIRECTIONS_A_MINUTE).max(1) as u64;
        for ((channel, _), seen) in &mut self.directions {
            let done = seen.point.take_if(|point| point.time_ms / step_ms != now_ms / step_ms);
            points.extend(done.map(|point| (channel.clone(), point)));
        }
        // While a direction moves, two nodes may briefly report it. The node that reported it before is
        // preferred.
        let mut heard: BTreeMap<(String, String), &ChannelStatus> = BTreeMap::new();
        for direction in status.channels.iter().filter(|one| one.last_heard_ms.is_none()) {
            let key = (direction.name.clone(), direction.to.clone());
            let is_seen = self.directions.get(&key).is_some_and(|seen| seen.node == direction.node);
            if is_seen || !heard.contains_key(&key) {
                heard.insert(key, direction);
            }
        }
        for (key, direction) in heard {
            let seen = self.directions.entry(key).or_insert_with(|| SeenDirection::first(direction));
            seen.note_changes(direction, now_ms, &mut events);
            seen.count(direction, now_ms);
        }
        if now_ms >= *self.began_ms.get_or_insert(now_ms) + HEARD_WITHIN_MS {
            self.look_at_nodes(status, now_ms, &mut events);
        }
        self.look_at_instances(status, now_ms, &mut events);
        (points, events)
    }

    /// Returns the points that are not complete yet.
    pub fn open_points(&self) -> Vec<ChannelPoint> {
        let open = self.directions.iter();
        open.filter_map(|((channel, _), seen)| Some((channel.clone(), seen.point.clone()?))).collect()
    }

    fn look_at_nodes(&mut self, status: &StatusReport, now_ms: u64, events: &mut Vec<HistoryEvent>) {
        for node in &status.nodes {
            if !node.alive && self.dead_nodes.insert(node.id.clone()) {
                events.push(HistoryEvent::new(now_ms, Stop, format!("Node {} is unreachable", node.id)));
            } else if node.alive && self.dead_nodes.remove(&node.id) {
                events.push(HistoryEvent::new(
                    now_ms,
                    Recovery,
                    format!("Node {} is reachable again", node.id),
                ));
            }
        }
    }

    fn look_at_instances(&mut self, status: &StatusReport, now_ms: u64, events: &mut Vec<HistoryEvent>) {
        let mut tell = |instance: &str, kind, text| {
            let touching = status.channels.iter().filter(|one| one.from == instance || one.to == instance);
            let channels: BTreeSet<String> = touching.map(|one| one.name.clone()).collect();
            events.push(HistoryEvent::new(now_ms, kind, text).about(channels));
        };
        let down: BTreeSet<&String> = status.nodes.iter().flat_map(|node| &node.databases_down).collect();
        for instance in down.iter().filter(|instance| self.dead_databases.insert((**instance).clone())) {
            tell(instance, Stop, format!("Database {instance} does not respond"));
        }
        // A database also disappears from the list while its site is unreachable, which is not a recovery.
        let is_served = |instance: &String| {
            status.channels.iter().any(|one| one.to == *instance && one.last_heard_ms.is_none())
                || status.sources.iter().any(|one| one.instance == *instance && one.last_heard_ms.is_none())
        };
        for instance in self.dead_databases.extract_if(.., |one| !down.contains(one) && is_served(one)) {
            tell(&instance, Recovery, format!("Database {instance} responds again"));
        }
        let masters = || {
            status.sources.iter().filter(|one| one.role == SourceRole::Master && one.last_heard_ms.is_none())
        };
        for source in masters() {
            let instance = &source.instance;
            let epoch = source.scn.as_ref().and_then(|scn| scn.parse::<Scn>().ok()).map(|scn| scn.epoch);
            let (node, known) = self.readers.entry(instance.clone()).or_insert((source.node.clone(), epoch));
            if !masters().any(|one| one.instance == *instance && one.node == *node) {
                tell(
                    instance,
                    Failover,
                    format!("Node {} took over {instance} from node {node}", source.node),
                );
                node.clone_from(&source.node);
            }
            if known.is_some() && epoch > *known {
                tell(
                    instance,
                    Failover,
                    format!("{instance} is now read from another server or from a new binlog"),
                );
            }
            *known = epoch.max(*known);
        }
    }
}

impl SeenDirection {
    fn first(direction: &ChannelStatus) -> SeenDirection {
        SeenDirection {
            node: direction.node.clone(),
            rows: direction.rows_applied,
            conflicts: direction.conflicts,
            state: ChannelState::Running,
            held: BTreeSet::new(),
            point: None,
        }
    }

    fn note_changes(&mut self, now: &ChannelStatus, now_ms: u64, events: &mut Vec<HistoryEvent>) {
        let mut tell = |kind, what: &str, detail: Option<&str>| {
            let text = format!("{} from {} to {} {what}", now.name, now.from, now.to);
            events.push(HistoryEvent::new(now_ms, kind, text).about([now.name.clone()]).with_detail(detail));
        };
        let state = match now.state {
            // A direction passes through this state at each retry and with each new configuration.
            ChannelState::Starting => return,
            ChannelState::Copying => ChannelState::Running,
            state => state,
        };
        match state {
            _ if state == std::mem::replace(&mut self.state, state) => {}
            ChannelState::Paused => tell(Pause, "is paused", None),
            ChannelState::Stopped => tell(Stop, "is stopped", now.reason.as_deref()),
            _ => tell(Recovery, "is running again", None),
        }
        let waiting = now.held.iter().filter(|held| held.number.is_some());
        let held: BTreeMap<String, &str> = waiting.map(|held| (held.tables.join(", "), &*held.why)).collect();
        for (tables, why) in held.iter().filter(|(tables, _)| self.held.insert((*tables).clone())) {
            tell(Stop, &format!("holds {tables}"), Some(why));
        }
        for tables in self.held.extract_if(.., |tables| !held.contains_key(tables)) {
            tell(Recovery, &format!("no longer holds {tables}"), None);
        }
    }

    /// Adds the status to the current point. Counters restart with each configuration, and those of different
    /// nodes cannot be compared.
    fn count(&mut self, now: &ChannelStatus, now_ms: u64) {
        let is_same = std::mem::replace(&mut self.node, now.node.clone()) == now.node;
        let more = |before: &mut u64, now: u64| {
            let before = std::mem::replace(before, now);
            if is_same { now.checked_sub(before).unwrap_or(now) } else { 0 }
        };
        let first = || HistoryPoint { to: now.to.clone(), time_ms: now_ms, ..HistoryPoint::default() };
        let point = self.point.get_or_insert_with(first);
        point.span_ms = now_ms.saturating_sub(point.time_ms) + 1_000;
        point.lag_ms = point.lag_ms.max(now.lag_ms.unwrap_or(0));
        point.rows += more(&mut self.rows, now.rows_applied);
        point.conflicts += more(&mut self.conflicts, now.conflicts);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn calm() -> StatusReport {
        let status = json!({
            "cluster": "shop", "site": "sh", "node": "sh-1", "version": "1",
            "nodes": [{ "id": "bj-1", "site": "bj", "alive": true, "leader": true }],
            "sources": [{
                "instance": "bj.main", "role": "master", "node": "bj-1", "gtid": "", "buffer_bytes": 0,
                "buffer_transactions": 0, "scn": Scn::of_transaction(1, 1, 4).to_string(),
            }],
            "channels": [{
                "name": "orders", "from": "sh.main", "to": "bj.main", "node": "bj-1", "state": "running", "lag_bytes": 0,
                "transactions_applied": 0, "rows_applied": 0, "rows_skipped": 0, "conflicts": 0,
            }],
        });
        serde_json::from_str(&status.to_string()).expect("it is a status")
    }

    #[test]
    fn a_point_has_the_greatest_lag_and_counts_on_where_counters_begin_anew() {
        let (mut observer, mut status) = (Observer::default(), calm());
        let looks = [
            (0, "bj-1", 100, 5),
            (1, "bj-1", 130, 900),
            (2, "bj-1", 7, 3),
            (3, "bj-2", 500, 3),
            (59, "bj-2", 501, 3),
        ];
        for (second, node, rows, lag) in looks {
            let direction = &mut status.channels[0];
            (direction.node, direction.rows_applied, direction.conflicts) = (node.to_owned(), rows, rows);
            direction.lag_ms = Some(lag);
            assert!(observer.look(&status, second * 1_000).0.is_empty());
        }
        status.channels[0].last_heard_ms = Some(5_000);
        let to = "bj.main".to_owned();
        let point = HistoryPoint { to, time_ms: 0, span_ms: 60_000, lag_ms: 900, rows: 38, conflicts: 38 };
        assert_eq!(observer.look(&status, 60_000).0, [("orders".to_owned(), point)]);
        assert!(observer.open_points().is_empty(), "what is not heard leaves a gap");
    }

    #[test]
    fn each_change_is_one_event() {
        let (mut observer, mut status, mut now_ms) = (Observer::default(), calm(), 0);
        let mut after = |change: fn(&mut StatusReport)| {
            change(&mut status);
            now_ms += 10_000;
            let events = [observer.look(&status, now_ms).1, observer.look(&status, now_ms + 1).1].concat();
            events
                .iter()
                .map(|event| format!("{:?}: {}", event.kind, event.text))
                .collect::<Vec<_>>()
                .join("; ")
        };
        let orders = "orders from sh.main to bj.main";
        assert_eq!(after(|_| {}), "");
        assert_eq!(
            after(|it| it.channels[0].state = ChannelState::Paused),
            format!("Pause: {orders} is paused")
        );
        assert_eq!(
            after(|it| it.channels[0].state = ChannelState::Stopped),
            format!("Stop: {orders} is stopped")
        );
        assert_eq!(after(|it| it.channels[0].state = ChannelState::Starting), "");
        assert_eq!(after(|it| it.channels[0].state = ChannelState::Stopped), "");
        assert_eq!(
            after(|it| it.channels[0].state = ChannelState::Copying),
            format!("Recovery: {orders} is running again")
        );
        assert_eq!(
            after(|it| it.nodes[0].databases_down = vec!["bj.main".to_owned()]),
            "Stop: Database bj.main does not respond"
        );
        assert_eq!(
            after(|it| it.nodes[0].databases_down.clear()),
            "Recovery: Database bj.main responds again"
        );
        assert_eq!(after(|it| it.nodes[0].alive = false), "Stop: Node bj-1 is unreachable");
        assert_eq!(
            after(|it| it.sources[0].node = "bj-2".to_owned()),
            "Failover: Node bj-2 took over bj.main from node bj-1"
        );
        assert_eq!(
            after(|it| it.sources[0].scn = Some(Scn::of_transaction(2, 1, 4).to_string())),
            "Failover: bj.main is now read from another server or from a new binlog"
        );
    }
}
