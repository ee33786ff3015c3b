//! Decides when an alert starts firing and when it is resolved, and which node sends the notification. An
//! episode is one period during which an alert fires.
//!
//! This cannot rely on a site's consensus, because the loss of a majority is itself a reason to alert.
//! Instead, every node stores all episodes and merges the other nodes' episodes into its own, with the same
//! result in any order. The live nodes form a queue. The first sends a notification at once, and each later
//! one sends it if it is still unsent when that node's turn comes. A notification can therefore arrive twice,
//! especially during a network partition. It is lost only if all nodes that knew of it are lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::rules::{self, Alert, SITE_DOWN, SITES_DIFFER, WITHOUT_LEADER};
use super::symptoms::{Health, Symptom};

/// Each node in the queue waits this much longer than the one before it.
const TURN: Duration = Duration::from_secs(30);
/// The time within which one node's information reaches the others.
const SPREAD: Duration = Duration::from_secs(5);
/// An alert is resolved when no node has detected it for this long. That is longer than work takes to move to
/// another node.
const RESOLVE_AFTER: Duration = Duration::from_secs(20);
/// A restarted node detects an existing problem again within this time.
const FOUND_AGAIN: Duration = Duration::from_secs(60);
/// A node loses the results of its comparisons when it exits. That must not resolve the alert, so it lasts
/// this long.
const DAY: Duration = Duration::from_secs(86_400);
/// The maximum number of resolved episodes that are kept. They are also dropped after a day.
const ENDED_MAX: usize = 100;
/// The maximum number of symptoms that a node reports per rule, so that a thousand differing tables do not
/// cause a thousand messages.
const SYMPTOMS_MAX: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AlertReceiver {
    Webhook,
    Email,
}

/// Where one message goes. Each email recipient gets a message of their own, so that one who is refused blocks nobody.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Addressee {
    Webhook,
    Email(String),
}

impl std::fmt::Display for Addressee {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Addressee::Webhook => f.write_str("webhook"),
            Addressee::Email(address) => f.write_str(address),
        }
    }
}

/// The last notification about an episode that a receiver has accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NotifiedState {
    Nothing,
    Firing,
    Resolved,
}

/// One period during which an alert fires. Times are milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Episode {
    pub alert: Alert,
    /// The sequence number of this episode among those of its alert.
    pub round: u64,
    pub value: f64,
    pub since_ms: u64,
    pub ended_ms: Option<u64>,
    /// What each receiver has been sent. For email, this is what all recipients have been sent.
    pub told: BTreeMap<AlertReceiver, NotifiedState>,
    /// What each email recipient has been sent, by address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mailed: BTreeMap<String, NotifiedState>,
}

impl Episode {
    fn to_tell(&self) -> NotifiedState {
        if self.ended_ms.is_some() { NotifiedState::Resolved } else { NotifiedState::Firing }
    }

    /// Returns whether this addressee has yet to be notified of an episode that is [due](AlertTracker::due).
    pub fn is_news_to(&self, addressee: &Addressee) -> bool {
        match addressee {
            Addressee::Webhook => true,
            Addressee::Email(address) => self.mailed.get(address).is_none_or(|told| *told < self.to_tell()),
        }
    }

    fn merge(&mut self, other: &Episode) {
        if other.round > self.round {
            self.clone_from(other);
        } else if other.round == self.round {
            self.since_ms = self.since_ms.min(other.since_ms);
            self.ended_ms = self.ended_ms.into_iter().chain(other.ended_ms).min();
            keep_most(&mut self.told, &other.told);
            keep_most(&mut self.mailed, &other.mailed);
        }
    }
}

fn keep_most<K: Ord + Clone>(own: &mut BTreeMap<K, NotifiedState>, other: &BTreeMap<K, NotifiedState>) {
    for (receiver, theirs) in other {
        let own = own.entry(receiver.clone()).or_insert(*theirs);
        *own = (*own).max(*theirs);
    }
}

/// The alert state that a node sends to the others along with its status.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct AlertNews {
    /// The sites in which this node can reach a node, and whether one of the reachable nodes is that site's
    /// leader.
    pub hears: BTreeMap<String, bool>,
    pub symptoms: Vec<Symptom>,
    pub episodes: Vec<Episode>,
}

/// Another live node, and its alert state.
#[derive(Debug, Clone)]
pub struct PeerAlerts {
    pub node: String,
    pub site: String,
    pub leads: bool,
    pub news: AlertNews,
}

/// The input of one step: everything that a node knows at that moment.
pub struct AlertInputs<'a> {
    pub leads: bool,
    /// This node's own symptoms.
    pub symptoms: &'a [Symptom],
    /// The other nodes that this node can reach.
    pub others: &'a [PeerAlerts],
    /// All sites that have nodes.
    pub sites: &'a BTreeSet<String>,
    pub receivers: &'a [AlertReceiver],
    /// The time since the node started.
    pub now: Duration,
    /// Milliseconds since 1970.
    pub now_ms: u64,
}

/// This node's recent observations of an alert's condition.
struct AlertObservation {
    wrong_since: Option<Duration>,
    /// The time at which the alert is resolved, unless it is detected again.
    resolves_at: Duration,
}

/// One node's state machine for alerts, which tracks the episodes and decides which notifications the node
/// must send.
pub struct AlertTracker {
    node: String,
    site: String,
    episodes: BTreeMap<Alert, Episode>,
    observations: BTreeMap<Alert, AlertObservation>,
    /// When each pending notification became necessary.
    pending_since: BTreeMap<(Alert, AlertReceiver, NotifiedState), Duration>,
    /// The sites and ids of the other live nodes.
    living: Vec<(String, String)>,
}

impl AlertTracker {
    /// `saved` has the episodes that the node saved before it last exited.
    pub fn new(node: &str, site: &str, saved: Vec<Episode>) -> AlertTracker {
        AlertTracker {
            node: node.to_owned(),
            site: site.to_owned(),
            episodes: saved.into_iter().map(|episode| (episode.alert.clone(), episode)).collect(),
            observations: BTreeMap::new(),
            pending_since: BTreeMap::new(),
            living: Vec::new(),
        }
    }

    /// Processes the current observations, and returns the state to send to the other nodes. Call it about
    /// once a second.
    pub fn step(&mut self, around: &AlertInputs<'_>) -> AlertNews {
        self.living = around.others.iter().map(|other| (other.site.clone(), other.node.clone())).collect();
        for theirs in around.others.iter().flat_map(|other| &other.news.episodes) {
            let own = self.episodes.entry(theirs.alert.clone()).or_insert_with(|| theirs.clone());
            let was_open = own.ended_ms.is_none();
            own.merge(theirs);
            if was_open && own.ended_ms.is_some() {
                // The evidence for the alert may be older than its resolution.
                self.observations.remove(&theirs.alert);
            }
        }
        let mut hears = BTreeMap::from([(self.site.clone(), around.leads)]);
        around.others.iter().for_each(|other| *hears.entry(other.site.clone()).or_default() |= other.leads);
        let symptoms = self.shown(around.symptoms);
        // While a site has a leader, only the leader starts alerts. Nodes with different views would
        // otherwise undo each other's decisions.
        let may_begin = around.leads || !hears[&self.site];
        for symptom in self.gathered(around, &hears, &symptoms).into_values() {
            self.observe(symptom, may_begin, around);
        }
        self.resolve_cleared(around);
        self.forget_old(around);
        self.update_pending(around);
        AlertNews { hears, symptoms, episodes: self.episodes.values().cloned().collect() }
    }

    /// Returns the episodes that this node must send to the receiver now.
    pub fn due(&self, receiver: AlertReceiver, now: Duration) -> Vec<Episode> {
        let is_due = |episode: &&Episode| {
            let since = self.pending_since.get(&(episode.alert.clone(), receiver, episode.to_tell()));
            let turn = self.place_in_line(&episode.alert).map(|place| TURN * place);
            let is_untold = episode.told.get(&receiver).is_some_and(|told| *told < episode.to_tell());
            // A node that has just started does not know yet which nodes are alive, and what they have sent.
            is_untold && now >= SPREAD && since.zip(turn).is_some_and(|(since, turn)| now >= *since + turn)
        };
        self.episodes.values().filter(is_due).cloned().collect()
    }

    /// Records that the addressee has accepted a message with these episodes.
    pub fn told(&mut self, addressee: &Addressee, episodes: Vec<Episode>) {
        for mut episode in episodes {
            match addressee {
                Addressee::Webhook => episode.told.insert(AlertReceiver::Webhook, episode.to_tell()),
                Addressee::Email(address) => episode.mailed.insert(address.clone(), episode.to_tell()),
            };
            self.episodes.entry(episode.alert.clone()).and_modify(|own| own.merge(&episode));
        }
    }

    /// Marks the emails as complete that all of these recipients have received, whichever nodes sent them.
    pub fn complete_emails(&mut self, recipients: &[Addressee]) {
        for episode in self.episodes.values_mut().filter(|episode| !episode.mailed.is_empty()) {
            if !recipients.is_empty() && !recipients.iter().any(|recipient| episode.is_news_to(recipient)) {
                episode.told.insert(AlertReceiver::Email, episode.to_tell());
            }
        }
    }

    /// Returns this node's place in the queue of senders, in which the nodes of the alert's site come first.
    /// Returns `None` for the alert that this node's own site is down.
    fn place_in_line(&self, alert: &Alert) -> Option<u32> {
        let may_tell = |site: &str| alert.rule != SITE_DOWN || site != alert.site;
        let own = (self.site != alert.site, &self.node);
        let before = |(site, node): &&(String, String)| may_tell(site) && (*site != alert.site, node) < own;
        may_tell(&self.site).then(|| self.living.iter().filter(before).count() as u32)
    }

    fn is_open(&self, alert: &Alert) -> bool {
        self.episodes.get(alert).is_some_and(|episode| episode.ended_ms.is_none())
    }

    /// Selects the symptoms to report: all that concern an open episode, and further problems up to
    /// [`SYMPTOMS_MAX`] per rule.
    fn shown(&self, own: &[Symptom]) -> Vec<Symptom> {
        let (mut shown, more): (Vec<_>, Vec<_>) = own.iter().partition(|one| self.is_open(&one.alert));
        for symptom in more.into_iter().filter(|one| one.health == Health::Wrong) {
            if shown.iter().filter(|one| one.alert.rule == symptom.alert.rule).count() < SYMPTOMS_MAX {
                shown.push(symptom);
            }
        }
        shown.into_iter().cloned().collect()
    }

    /// Returns the worst symptom of each alert among this site's nodes, and the health of each site. A site
    /// that any node can reach is not down, even if the link between two sites is cut.
    fn gathered(
        &self,
        around: &AlertInputs<'_>,
        hears: &BTreeMap<String, bool>,
        own: &[Symptom],
    ) -> BTreeMap<Alert, Symptom> {
        let ears = || around.others.iter().map(|other| &other.news.hears).chain([hears]);
        let of_sites = around.sites.iter().map(|site| {
            let (rule, is_well) = match *site == self.site {
                true => (WITHOUT_LEADER, ears().any(|hears| hears.get(site) == Some(&true))),
                false => (SITE_DOWN, ears().any(|hears| hears.contains_key(site))),
            };
            let health = if is_well { Health::Well } else { Health::Wrong };
            Symptom { alert: Alert::new(rule, site, []), health, value: 0.0 }
        });
        let here = around.others.iter().filter(|other| other.site == self.site);
        let mut all: Vec<Symptom> =
            here.flat_map(|other| &other.news.symptoms).chain(own).cloned().chain(of_sites).collect();
        all.sort_by_key(|symptom| symptom.health);
        all.into_iter().map(|symptom| (symptom.alert.clone(), symptom)).collect()
    }

    fn observe(&mut self, Symptom { alert, health, value }: Symptom, may_begin: bool, at: &AlertInputs<'_>) {
        let Some(rule) = rules::named(&alert.rule) else { return };
        let fresh = AlertObservation { wrong_since: None, resolves_at: at.now + SPREAD };
        let observation = self.observations.entry(alert.clone()).or_insert(fresh);
        if health == Health::Well {
            *observation = AlertObservation {
                wrong_since: None,
                resolves_at: observation.resolves_at.min(at.now + SPREAD),
            };
            return;
        }
        observation.resolves_at = at.now.max(FOUND_AGAIN) + resolve_delay(&alert);
        if health == Health::Unsure {
            return;
        }
        let held = at.now - *observation.wrong_since.get_or_insert(at.now);
        let (round, after) = match self.episodes.get(&alert) {
            Some(Episode { ended_ms: None, .. }) => return,
            Some(ended) => (ended.round + 1, rule.after.max(SPREAD)),
            None => (1, rule.after),
        };
        if held >= after && (may_begin || alert.rule == SITE_DOWN) {
            let since_ms = at.now_ms.saturating_sub(held.as_millis() as u64);
            let (told, mailed) = Default::default();
            self.episodes.insert(
                alert.clone(),
                Episode { alert, round, value, since_ms, ended_ms: None, told, mailed },
            );
        }
    }

    fn resolve_cleared(&mut self, at: &AlertInputs<'_>) {
        for episode in self.episodes.values_mut().filter(|episode| episode.ended_ms.is_none()) {
            let alert = &episode.alert;
            let is_removed = !at.sites.contains(&alert.site);
            if (alert.rule == SITE_DOWN) == (alert.site == self.site) && !is_removed {
                continue;
            }
            let unseen = AlertObservation {
                wrong_since: None,
                resolves_at: at.now.max(FOUND_AGAIN) + resolve_delay(alert),
            };
            let resolves_at = self.observations.entry(alert.clone()).or_insert(unseen).resolves_at;
            if at.now >= resolves_at && (at.leads || alert.rule == SITE_DOWN) {
                episode.ended_ms = Some(at.now_ms);
            }
        }
    }

    fn forget_old(&mut self, at: &AlertInputs<'_>) {
        let mut ends: Vec<u64> = self.episodes.values().filter_map(|episode| episode.ended_ms).collect();
        ends.sort_unstable();
        let too_many = ends.iter().rev().nth(ENDED_MAX).copied().unwrap_or(0);
        let too_old = at.now_ms.saturating_sub(DAY.as_millis() as u64).max(too_many);
        self.episodes.retain(|_, episode| episode.ended_ms.is_none_or(|ended| ended >= too_old));
        let mut observations = std::mem::take(&mut self.observations);
        observations.retain(|alert, observation| at.now < observation.resolves_at || self.is_open(alert));
        self.observations = observations;
    }

    /// Updates the pending notifications. A newly configured receiver is notified of open episodes, but not
    /// of resolved ones.
    fn update_pending(&mut self, at: &AlertInputs<'_>) {
        let before = std::mem::take(&mut self.pending_since);
        for episode in self.episodes.values_mut() {
            for receiver in at.receivers {
                if episode.ended_ms.is_none() {
                    episode.told.entry(*receiver).or_insert(NotifiedState::Nothing);
                }
                if episode.told.get(receiver).is_some_and(|told| *told < episode.to_tell()) {
                    let key = (episode.alert.clone(), *receiver, episode.to_tell());
                    let since = before.get(&key).copied().unwrap_or(at.now);
                    self.pending_since.insert(key, since);
                }
            }
        }
    }
}

fn resolve_delay(alert: &Alert) -> Duration {
    if alert.rule == SITES_DIFFER { DAY } else { RESOLVE_AFTER }
}

#[cfg(test)]
mod tests;
