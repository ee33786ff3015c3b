//! Runs [`crate::alerts`] on a node: samples its metrics, saves the alerts across restarts, and sends the messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep};
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::ports::Clock;
use weft_actors::shared_cell::SharedCell;
use weft_actors::task;
use weft_actors::timing::Backoff;
use weft_storage::data::records::{self, FileKind, RecordReader};
use weft_storage::data::write_atomically;

use crate::admin::AdminState;
use crate::alerts::episodes::{Addressee, AlertInputs, AlertReceiver, AlertTracker, Episode, PeerAlerts};
use crate::alerts::message::AlertMessage;
use crate::alerts::samples::SampleStore;
use crate::alerts::send::AlertSender;
use crate::alerts::symptoms::{Symptom, SymptomFinder};
use crate::config::Deployment;
use crate::node::node_metrics;
use crate::node::view::status::NodeState;
use crate::node::wall_clock::WallClock;

const STEP: Duration = Duration::from_secs(1);
/// About as often as Prometheus would scrape the node.
const MEASURE_EVERY: Duration = Duration::from_secs(5);
/// The pause before an alert is sent again.
const RETRY: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));
const BEAT_EVERY: Duration = Duration::from_secs(60);
/// The file format of the saved alerts. Its only record holds the episodes as JSON.
const FILE: FileKind = FileKind { magic: *b"WEFTALRT", version: 1 };

/// When a message that failed is sent again.
#[derive(Clone, Copy)]
struct Retry {
    at: Instant,
    backoff: Backoff,
}

struct Alerting {
    state: Arc<NodeState>,
    began: Instant,
    tracker: Mutex<AlertTracker>,
    symptoms: SharedCell<Vec<Symptom>>,
    /// `None` if the configuration has no `[alerts]` section, in which case nothing is checked.
    alert_sender: SharedCell<Option<Arc<AlertSender>>>,
}

/// Starts the alerting task, which runs until the handle is aborted. `data` is the node's data directory.
pub fn start(state: Arc<NodeState>, metrics: SampleStore, data: &Path) -> JoinHandle<()> {
    let file = data.join("alerts");
    let tracker =
        Mutex::new(AlertTracker::new(&state.node.id, &state.node.site, load(&file).unwrap_or_default()));
    let (symptoms, alert_sender) = (SharedCell::default(), SharedCell::default());
    let alerting = Alerting { state, began: Instant::now(), tracker, symptoms, alert_sender };
    task::spawn(task::vital("checking for alerts", async move {
        tokio::join!(
            alerting.keep_evaluating(file),
            alerting.keep_measuring(metrics),
            alerting.keep_notifying(AlertReceiver::Webhook),
            alerting.keep_notifying(AlertReceiver::Email),
            alerting.keep_sending_heartbeats(),
        );
    }))
}

impl Alerting {
    fn tracker(&self) -> MutexGuard<'_, AlertTracker> {
        self.tracker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn keep_evaluating(&self, file: PathBuf) {
        let (mut known, mut saved) = (None::<Arc<Deployment>>, Vec::new());
        loop {
            let deployment = self.state.current.get().neighbours.deployment.clone();
            if known.replace(deployment.clone()).is_none_or(|before| !Arc::ptr_eq(&before, &deployment)) {
                match AlertSender::open(&deployment) {
                    Ok(alert_sender) => self.alert_sender.set(alert_sender.map(Arc::new)),
                    Err(problem) => tracing::error!(
                        "this node cannot send alerts, because the [alerts] section cannot be used: \
                         {problem}"
                    ),
                }
            }
            let episodes = self
                .alert_sender
                .get()
                .map(|alert_sender| self.judge(&deployment, &alert_sender.receivers()));
            if let Some(episodes) = episodes.filter(|episodes| *episodes != saved) {
                saved.clone_from(&episodes);
                let file = file.clone();
                // The write is not awaited, because alerts must still be sent when the disk is full.
                drop(spawn_blocking(move || save(&file, &episodes)));
            }
            sleep(STEP).await;
        }
    }

    fn judge(&self, deployment: &Deployment, receivers: &[AlertReceiver]) -> Vec<Episode> {
        let sites: BTreeSet<String> = deployment.nodes.values().map(|node| node.site.clone()).collect();
        let (others, symptoms) = (self.peer_alerts(), self.symptoms.get());
        let leads = self.state.group.view().borrow().is_leader;
        let (now, now_ms) = (self.began.elapsed(), WallClock.now().0 / 1_000);
        let around = AlertInputs {
            leads,
            symptoms: &symptoms,
            others: &others,
            sites: &sites,
            receivers,
            now,
            now_ms,
        };
        let news = self.tracker().step(&around);
        let episodes = news.episodes.clone();
        self.state.news.own.update(|own| own.alerts = news);
        episodes
    }

    fn peer_alerts(&self) -> Vec<PeerAlerts> {
        let news = self.state.news.others.get();
        let heard = self.state.heard.lock().unwrap_or_else(PoisonError::into_inner);
        let living = heard.iter().filter(|(_, (_, at))| at.is_recent());
        let peer_alerts = living.map(|(node, (report, _))| PeerAlerts {
            node: node.clone(),
            site: report.site.clone(),
            leads: report.nodes.first().is_some_and(|itself| itself.leader),
            news: news.get(node).map(|news| news.alerts.clone()).unwrap_or_default(),
        });
        peer_alerts.collect()
    }

    async fn keep_measuring(&self, metrics: SampleStore) {
        let mut finder = SymptomFinder::new(&self.state.node.id, &self.state.node.site);
        loop {
            if self.alert_sender.get().is_some() {
                let (state, metrics) = (self.state.clone(), metrics.clone());
                let samples = spawn_blocking(move || {
                    state.measure();
                    node_metrics::samples_without_removed(
                        &state.current.get().neighbours.deployment,
                        metrics.samples(),
                    )
                });
                if let Ok(samples) = samples.await {
                    self.symptoms.set(finder.find(samples, &self.lags(), self.began.elapsed()));
                }
            }
            sleep(MEASURE_EVERY).await;
        }
    }

    /// Returns the capture lag of each instance that this node serves, or `None` if its binlog is not being
    /// read.
    fn lags(&self) -> BTreeMap<String, Option<Duration>> {
        let lag = |worker: &Arc<InstanceWorker>| {
            let args = &worker.captured.as_ref().filter(|_| worker.is_served())?.args;
            let status = args.status_cell.get();
            let lag = Duration::from_micros(status.lag_us(WallClock.now()));
            Some((worker.instance.clone(), (!status.is_unread(args.heartbeat.is_some())).then_some(lag)))
        };
        self.state.current.get().workers.iter().filter_map(lag).collect()
    }

    /// Sends the alerts that are due. Each addressee has its own backoff after a failure.
    async fn keep_notifying(&self, receiver: AlertReceiver) {
        let mut retries: BTreeMap<Addressee, Retry> = BTreeMap::new();
        loop {
            sleep(STEP).await;
            let Some(alert_sender) = self.alert_sender.get() else { continue };
            let addressees = alert_sender.addressees(receiver);
            let tries =
                addressees.iter().map(|to| self.tell(&alert_sender, receiver, to, retries.get(to).copied()));
            let next = join_all(tries).await;
            if receiver == AlertReceiver::Email {
                self.tracker().complete_emails(&addressees);
            }
            retries = addressees.into_iter().zip(next).filter_map(|(to, retry)| Some((to, retry?))).collect();
        }
    }

    /// Sends what is due, unless it is too early for the `retry`. Returns when to try again after a failure.
    async fn tell(
        &self,
        alert_sender: &AlertSender,
        receiver: AlertReceiver,
        to: &Addressee,
        retry: Option<Retry>,
    ) -> Option<Retry> {
        let mut due = self.tracker().due(receiver, self.began.elapsed());
        due.retain(|episode| episode.is_news_to(to));
        if due.is_empty() {
            return None;
        } else if retry.is_some_and(|retry| Instant::now() < retry.at) {
            return retry;
        }
        let cluster = self.state.current.get().neighbours.deployment.cluster.clone();
        let report = self.state.status();
        let mut message = AlertMessage::of(&cluster, &self.state.node.id, &due, &report);
        // The rest goes into the next message.
        while due.len() > 1 && !alert_sender.has_room_for(to, &message) {
            due.truncate(due.len() * 3 / 4);
            message = AlertMessage::of(&cluster, &self.state.node.id, &due, &report);
        }
        let Err(error) = alert_sender.send(to, &message).await else {
            tracing::info!(%to, "alert sent: {}", message.subject);
            self.tracker().told(to, due);
            return None;
        };
        let mut backoff = retry.map_or(RETRY, |retry| retry.backoff);
        let pause = backoff.next_pause();
        tracing::warn!(%to, "alert not sent: {}; {error}; retrying in {pause:?}", message.subject);
        Some(Retry { at: Instant::now() + pause, backoff })
    }

    async fn keep_sending_heartbeats(&self) {
        loop {
            let Some(alert_sender) = self.alert_sender.get() else {
                sleep(STEP).await;
                continue;
            };
            if let Err(error) = alert_sender.beat().await {
                tracing::warn!("the alert heartbeat could not be sent, and is retried in a minute: {error}");
            }
            sleep(BEAT_EVERY).await;
        }
    }
}

/// Returns `None` if the file is missing or unreadable. The node then learns from the other nodes which
/// alerts were sent, or sends them again.
fn load(file: &Path) -> Option<Vec<Episode>> {
    let mut records = RecordReader::new(BufReader::new(File::open(file).ok()?), FILE).ok()?;
    serde_json::from_slice(&records.next()?.ok()?).ok()
}

fn save(file: &Path, episodes: &[Episode]) {
    /// Two concurrent saves would write to the same temporary file.
    static SAVING: Mutex<()> = Mutex::new(());
    let _alone = SAVING.lock().unwrap_or_else(PoisonError::into_inner);
    let write = || -> io::Result<()> {
        let mut bytes = FILE.head().to_vec();
        records::put(&mut bytes, &serde_json::to_vec(episodes)?)?;
        write_atomically(file, &bytes)
    };
    if let Err(error) = write() {
        tracing::warn!(path = %file.display(), %error, "the list of sent alerts could not be saved, so they may be sent again after a restart");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::episodes::NotifiedState;
    use crate::alerts::rules::{Alert, SITE_DOWN};

    #[test]
    fn episodes_come_back_from_their_file_and_a_damaged_one_has_none() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("alerts");
        let (alert, told) =
            (Alert::new(SITE_DOWN, "bj", []), [(AlertReceiver::Email, NotifiedState::Firing)].into());
        let mailed = [("dba@example.com".to_owned(), NotifiedState::Firing)].into();
        let episodes =
            vec![Episode { alert, round: 2, value: 0.0, since_ms: 7, ended_ms: None, told, mailed }];
        save(&file, &episodes);
        assert_eq!(load(&file), Some(episodes));
        std::fs::write(&file, FILE.head()).expect("writable");
        assert_eq!(load(&file), None);
    }
}
