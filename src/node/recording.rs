//! Records the node's [`crate::history`], which the console shows. Once a second, it samples the status and
//! collects new DDL statements from the binlogs that the node reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::sleep;
use weft_actors::ports::Clock;
use weft_actors::task;
use weft_core::capture::binlog::classify::{Statement, classify};
use weft_core::capture::ddl::origin::{OF_A_COPY, StatementId};
use weft_core::common::catalog::CatalogItem;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{TableName, WEFT_SCHEMA};
use weft_core::common::transaction::names_chosen_table;

use crate::admin::AdminState;
use crate::config::Deployment;
use crate::history::observer::{ChannelPoint, Observer};
use crate::history::report::{HistoryEvent, HistoryEventKind};
use crate::history::store::HistoryStore;
use crate::node::view::status::NodeState;
use crate::node::wall_clock::WallClock;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The maximum number of statements in this node's report to other nodes. Each stays in it for
/// [`TOLD_FOR_MS`].
const TOLD_MAX: usize = 20;
const TOLD_FOR_MS: u64 = 60_000;
/// How many statements of one sample are listed individually. The rest are only counted.
const NAMED_MAX: usize = 5;
/// How many samples may wait to be written to disk. Further ones are dropped.
const WAITING_MAX: usize = 64;

/// The points and events to write, and the current time in milliseconds.
type Findings = (Vec<ChannelPoint>, Vec<HistoryEvent>, u64);

struct Recorder {
    state: Arc<NodeState>,
    observer: Observer,
    to_disk: SyncSender<Findings>,
    /// For each instance, the SCN up to which its statements have been collected.
    read_to: BTreeMap<String, Scn>,
    /// The statements that nodes reported at the last sample.
    told: BTreeSet<HistoryEvent>,
}

/// Starts the recording task. Aborting the handle ends it, and writes the unfinished minute too.
pub fn start(state: Arc<NodeState>) -> JoinHandle<()> {
    let (to_disk, findings) = sync_channel::<Findings>(WAITING_MAX);
    let mut store = HistoryStore::new(state.insights.directory());
    // Writing has its own thread, so that a hanging disk blocks nothing else.
    std::thread::spawn(move || {
        let mut fails = false;
        for (points, events, now_ms) in findings {
            let failure = store.append(&points, &events, now_ms).err();
            if let (false, Some(error)) = (std::mem::replace(&mut fails, failure.is_some()), failure) {
                tracing::warn!(%error, "the console's history cannot be saved. Replication is not affected");
            }
        }
    });
    let (observer, read_to, told) = Default::default();
    let mut recorder = Recorder { state, observer, to_disk, read_to, told };
    task::spawn(async move {
        let began = format!("Node {} was started", recorder.state.node.id);
        recorder.keep(Vec::new(), vec![HistoryEvent::new(now_ms(), HistoryEventKind::Recovery, began)]);
        loop {
            recorder.look();
            sleep(LOOK_EVERY).await;
        }
    })
}

fn now_ms() -> u64 {
    WallClock.now().0 / 1_000
}

impl Recorder {
    fn look(&mut self) {
        let (points, mut events) = self.observer.look(&self.state.status(), now_ms());
        self.state.insights.open_points.set(self.observer.open_points());
        let read = self.read_statements();
        let mut told = BTreeSet::new();
        self.state.news.own.update(|own| {
            own.statements.extend(read);
            own.statements.retain(|event| event.time_ms + TOLD_FOR_MS > now_ms());
            own.statements.drain(..own.statements.len().saturating_sub(TOLD_MAX));
            told.extend(own.statements.iter().cloned());
        });
        told.extend(self.state.news.others.get().values().flat_map(|news| news.statements.iter().cloned()));
        events.extend(told.difference(&self.told).cloned());
        self.told = told;
        self.keep(points, events);
    }

    fn keep(&self, points: Vec<ChannelPoint>, events: Vec<HistoryEvent>) {
        if !points.is_empty() || !events.is_empty() {
            let _ = self.to_disk.try_send((points, events, now_ms()));
        }
    }

    /// Returns the statements since the last sample, at the instances that this node serves.
    fn read_statements(&mut self) -> Vec<HistoryEvent> {
        let (runtime, mut events) = (self.state.current.get(), Vec::new());
        for worker in &runtime.workers {
            let Some(captured) = &worker.captured else { continue };
            let catalog = captured.args.buffer.catalog();
            let newest = catalog.last().map_or(Scn::ZERO, |entry| entry.began);
            let before = self.read_to.insert(worker.instance.clone(), newest);
            let Some(before) = before.filter(|before| *before < newest && worker.is_served()) else {
                continue;
            };
            let new = catalog.iter().filter(|entry| entry.began > before);
            let deployment = &runtime.neighbours.deployment;
            let mut found: Vec<_> =
                new.filter_map(|entry| statement(deployment, &worker.instance, &entry.what)).collect();
            if found.len() > NAMED_MAX + 1 {
                let rest = found.split_off(NAMED_MAX);
                let text = format!("{} more statements at {}", rest.len(), worker.instance);
                let channels: BTreeSet<String> = rest.into_iter().flat_map(|event| event.channels).collect();
                found.push(HistoryEvent::new(now_ms(), HistoryEventKind::Statement, text).about(channels));
            }
            events.extend(found);
        }
        events
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.keep(self.observer.open_points(), Vec::new());
    }
}

/// Returns `None` unless the statement concerns a table of a channel. Statements about accounts are therefore
/// never shown.
fn statement(deployment: &Deployment, instance: &str, item: &CatalogItem) -> Option<HistoryEvent> {
    let CatalogItem::Ddl { schema, statement } = item else { return None };
    let Statement::Ddl(ddl) = classify(schema, statement) else { return None };
    let reading = deployment.directions().filter(|(channel, direction)| {
        direction.from == instance && names_chosen_table(&ddl, &channel.tables_at(instance))
    });
    let (text, statement) = match (StatementId::signed(&ddl), statement.strip_prefix(OF_A_COPY)) {
        (Some(id), _) => {
            let origin = deployment.instances.values().find(|origin| origin.id == id.origin);
            let origin = origin.map_or("another instance", |origin| origin.name.as_str());
            (format!("Weft ran a statement from {origin} at {instance}"), unsigned(statement, id))
        }
        (None, Some(plain)) => (format!("Weft ran a statement for a copy at {instance}"), plain.to_owned()),
        (None, None) => (format!("Statement at {instance}"), statement.clone()),
    };
    let event = HistoryEvent::new(now_ms(), HistoryEventKind::Statement, text);
    let event = event.about(reading.map(|(channel, _)| channel.name.clone())).with_detail(Some(&statement));
    Some(event).filter(|event| !event.channels.is_empty())
}

/// The statement without Weft's signature, which is a comment, or in a `DROP TABLE` the name of a further table.
fn unsigned(statement: &str, id: StatementId) -> String {
    let table = TableName::new(WEFT_SCHEMA, id.to_string()).quoted();
    statement.replace(&format!("/* weft {id} */ "), "").replace(&format!(",{table}"), "")
}
