//! Tests of when alerts fire and who sends them, on a model of three sites with three nodes each that runs in
//! steps of one second.

use super::*;

struct ModelNode {
    said: PeerAlerts,
    tracker: AlertTracker,
    began: u64,
    symptoms: Vec<Symptom>,
    is_alive: bool,
    reaches_receiver: bool,
}

struct ModelSites {
    nodes: Vec<ModelNode>,
    /// Two sites that cannot reach each other.
    cut: [&'static str; 2],
    second: u64,
    recipients: Vec<Addressee>,
    /// The recipient whom the relay refuses.
    refused: Option<Addressee>,
}

impl ModelSites {
    fn new() -> ModelSites {
        let node = |site: &str, number| {
            let node = format!("{site}-{number}");
            let tracker = AlertTracker::new(&node, site, Vec::new());
            let said =
                PeerAlerts { node, site: site.to_owned(), leads: number == 2, news: AlertNews::default() };
            ModelNode {
                said,
                tracker,
                began: 0,
                symptoms: Vec::new(),
                is_alive: true,
                reaches_receiver: true,
            }
        };
        let nodes = ["bj", "gz", "sh"].iter().flat_map(|site| (1..=3).map(move |number| node(site, number)));
        let recipients = vec![Addressee::Email("dba@example.com".to_owned())];
        let mut sites =
            ModelSites { nodes: nodes.collect(), cut: ["", ""], second: 0, recipients, refused: None };
        assert!(sites.run(100).is_empty());
        sites
    }

    /// Changes the nodes whose ids start with `ids`.
    fn change(&mut self, ids: &str, change: impl Fn(&mut ModelNode)) {
        self.nodes.iter_mut().filter(|node| node.said.node.starts_with(ids)).for_each(change);
    }

    fn restart(&mut self, ids: &str) {
        let second = self.second;
        self.change(ids, |node| {
            node.tracker =
                AlertTracker::new(&node.said.node, &node.said.site, node.said.news.episodes.clone());
            (node.began, node.is_alive, node.symptoms) = (second, true, Vec::new());
        });
    }

    fn find(&mut self, node: &str, rule: &str, health: Health) {
        let alert = Alert::new(rule, &node[..2], [("channel", "orders")]);
        self.change(node, |node| node.symptoms = vec![Symptom { alert: alert.clone(), health, value: 1.0 }]);
    }

    /// Runs the model, and returns the notifications that arrive meanwhile.
    fn run(&mut self, seconds: u64) -> Vec<String> {
        let (sites, mut got) = (["bj", "gz", "sh"].map(str::to_owned).into(), Vec::new());
        for _ in 0..seconds {
            self.second += 1;
            let living = self.nodes.iter().filter(|node| node.is_alive);
            let said: Vec<PeerAlerts> = living.map(|node| node.said.clone()).collect();
            for node in self.nodes.iter_mut().filter(|node| node.is_alive) {
                let is_heard = |other: &&PeerAlerts| {
                    let ends = [&*other.site, &*node.said.site];
                    other.node != node.said.node && !self.cut.iter().all(|site| ends.contains(site))
                };
                let now = Duration::from_secs(self.second - node.began);
                node.said.news = node.tracker.step(&AlertInputs {
                    leads: node.said.leads,
                    symptoms: &node.symptoms,
                    others: &said.iter().filter(is_heard).cloned().collect::<Vec<_>>(),
                    sites: &sites,
                    receivers: &[AlertReceiver::Email],
                    now,
                    now_ms: self.second * 1_000,
                });
                for to in self
                    .recipients
                    .iter()
                    .filter(|to| node.reaches_receiver && self.refused.as_ref() != Some(*to))
                {
                    let mut due = node.tracker.due(AlertReceiver::Email, now);
                    due.retain(|episode| episode.is_news_to(to));
                    let line = |one: &Episode| {
                        format!(
                            "{}: {:?} {} {}",
                            node.said.node,
                            one.to_tell(),
                            one.alert.rule,
                            one.alert.site
                        )
                    };
                    got.extend(due.iter().map(line));
                    node.tracker.told(to, due);
                }
                node.tracker.complete_emails(&self.recipients);
            }
        }
        got
    }
}

const STOPPED: &str = "WeftChannelStopped";

#[test]
fn one_node_of_another_site_tells_of_a_site_whose_nodes_are_all_dead() {
    let mut sites = ModelSites::new();
    for _ in 0..2 {
        sites.change("bj", |node| node.is_alive = false);
        assert!(sites.run(29).is_empty());
        assert_eq!(sites.run(300), ["gz-1: Firing WeftSiteDown bj"]);
        sites.restart("bj");
        assert_eq!(sites.run(300), ["gz-1: Resolved WeftSiteDown bj"]);
    }
}

#[test]
fn a_site_that_a_third_one_hears_is_not_down() {
    let mut sites = ModelSites::new();
    sites.cut = ["bj", "sh"];
    assert!(sites.run(300).is_empty());
}

#[test]
fn the_last_node_of_a_site_tells_that_it_has_no_leader() {
    let mut sites = ModelSites::new();
    ["sh-1", "sh-2"].iter().for_each(|id| sites.change(id, |node| node.is_alive = false));
    assert_eq!(sites.run(300), ["sh-3: Firing WeftSiteWithoutLeader sh"]);
    sites.restart("sh-2");
    assert_eq!(sites.run(300), ["sh-2: Resolved WeftSiteWithoutLeader sh"]);
}

#[test]
fn an_alert_is_told_once_though_its_work_moves_and_nodes_are_restarted() {
    let mut sites = ModelSites::new();
    sites.find("sh-3", STOPPED, Health::Wrong);
    assert!(sites.run(59).is_empty());
    assert_eq!(sites.run(10), ["sh-1: Firing WeftChannelStopped sh"]);
    sites.restart("");
    assert!(sites.run(40).is_empty());
    sites.find("sh-1", STOPPED, Health::Wrong);
    assert!(sites.run(300).is_empty());
    sites.find("sh-1", STOPPED, Health::Unsure);
    assert!(sites.run(300).is_empty());
    sites.change("sh-1", |node| node.symptoms.clear());
    assert_eq!(sites.run(300), ["sh-1: Resolved WeftChannelStopped sh"]);
}

#[test]
fn what_passes_before_its_time_is_not_told() {
    let mut sites = ModelSites::new();
    sites.find("sh-3", STOPPED, Health::Wrong);
    assert!(sites.run(50).is_empty());
    sites.change("sh-3", |node| node.symptoms.clear());
    assert!(sites.run(300).is_empty());
}

#[test]
fn another_site_tells_what_one_cannot_get_to_the_receiver() {
    let mut sites = ModelSites::new();
    sites.change("sh", |node| node.reaches_receiver = false);
    sites.find("sh-3", STOPPED, Health::Wrong);
    assert_eq!(sites.run(400), ["bj-1: Firing WeftChannelStopped sh"]);
}

#[test]
fn a_receiver_that_was_away_throughout_is_told_afterwards() {
    let mut sites = ModelSites::new();
    sites.change("", |node| node.reaches_receiver = false);
    sites.find("sh-3", "WeftWriteLost", Health::Wrong);
    sites.run(10);
    sites.change("sh-3", |node| node.symptoms.clear());
    sites.run(100);
    sites.change("sh-1", |node| node.reaches_receiver = true);
    assert_eq!(sites.run(3), ["sh-1: Resolved WeftWriteLost sh"]);
    sites.change("", |node| node.reaches_receiver = true);
    assert!(sites.run(300).is_empty());
}

#[test]
fn a_refused_recipient_is_tried_until_it_is_accepted_while_the_others_get_each_email_once() {
    let (mut sites, gone) = (ModelSites::new(), Addressee::Email("gone@example.com".to_owned()));
    sites.recipients.insert(0, gone.clone());
    sites.refused = Some(gone);
    sites.find("sh-3", STOPPED, Health::Wrong);
    assert_eq!(sites.run(400), ["sh-1: Firing WeftChannelStopped sh"]);
    sites.restart("sh-1");
    sites.change("sh-3", |node| node.symptoms.clear());
    assert_eq!(sites.run(400), ["sh-1: Resolved WeftChannelStopped sh"]);
    sites.refused = None;
    sites.change("", |node| node.reaches_receiver = node.said.node == "gz-2");
    assert_eq!(sites.run(3), ["gz-2: Resolved WeftChannelStopped sh"]);
    let now = Duration::from_secs(sites.second);
    assert!(sites.nodes.iter().all(|node| node.tracker.due(AlertReceiver::Email, now).is_empty()));
}

#[test]
fn sites_differ_until_a_comparison_says_otherwise() {
    let mut sites = ModelSites::new();
    sites.find("sh-3", SITES_DIFFER, Health::Wrong);
    assert_eq!(sites.run(10), ["sh-1: Firing WeftSitesDiffer sh"]);
    sites.restart("sh");
    assert!(sites.run(300).is_empty());
    sites.find("sh-3", SITES_DIFFER, Health::Well);
    assert_eq!(sites.run(100), ["sh-1: Resolved WeftSitesDiffer sh"]);
}

#[test]
fn of_a_thousand_tables_that_differ_some_are_told() {
    let mut sites = ModelSites::new();
    let symptom = |number: u32| {
        let alert = Alert::new("WeftTableDiffers", "sh", [("table", &*number.to_string())]);
        Symptom { alert, health: Health::Wrong, value: 1.0 }
    };
    sites.change("sh-3", |node| node.symptoms = (0..1_000).map(symptom).collect());
    assert_eq!(sites.run(10).len(), SYMPTOMS_MAX);
}
