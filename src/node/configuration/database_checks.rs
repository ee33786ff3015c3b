//! Runs `weft check` on a configuration that is about to be applied. Each instance is checked by a node of
//! its own site, because other sites may not know its password.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use weft_actors::node::fill::CopyError;
use weft_actors::ports::Clock;
use weft_core::cluster::site::Member;

use crate::check::acceptance::NOT_CHECKED;
use crate::check::{self, CheckedSites, DirectSites, Finding, InstanceSurvey, PlanRequest};
use crate::config::Deployment;
use crate::node::configuration::trial::ConfigurationTrial;
use crate::node::neighbours::reports::PeerReports;
use crate::node::rpc::{NodeRequest, RequestKind};
use crate::node::wall_clock::WallClock;

const OTHER_RELEASE: &str = "the node at its site runs a different release of Weft";

/// A request to check one instance against a configuration that is not running yet.
#[derive(Serialize, Deserialize)]
pub struct CheckRequest {
    text: String,
    instance: String,
    /// `None` requests a [`Surveyed`].
    question: Option<PlanRequest>,
}

impl NodeRequest for CheckRequest {
    const KIND: RequestKind = RequestKind::Findings;
    const IS_SLOW: bool = true;
    type Answer = Result<Value, String>;
}

/// The survey of an instance, and the clock of the node that made it, in microseconds since 1970. The
/// server's clock was compared with that node's clock.
type Surveyed = (InstanceSurvey<String>, u64);

/// Handles a [`CheckRequest`] from another node.
pub async fn answer(trial: &ConfigurationTrial, request: CheckRequest) -> Result<Value, String> {
    let CheckRequest { text, instance, question } = request;
    let file = trial.file.file.clone();
    let parsed = spawn_blocking(move || Deployment::parse(&file, &text)).await;
    let new = parsed.map_err(|error| error.to_string())?.map_err(|problem| problem.to_string())?;
    look_here(&new, &instance, question).await
}

async fn look_here(new: &Deployment, name: &str, question: Option<PlanRequest>) -> Result<Value, String> {
    let instance =
        new.instances.get(name).ok_or_else(|| format!("the new configuration has no instance {name}"))?;
    match question {
        Some(question) => DirectSites(new).question(name, question).await.map_err(|error| error.to_string()),
        None => {
            let survey = check::survey(new, instance).await.map_err(|error| error.problem.to_string())?;
            Ok(json!((survey, WallClock.now().0)))
        }
    }
}

/// One check of a new configuration, coordinated by this node.
pub struct DatabaseCheck<'a> {
    pub trial: &'a ConfigurationTrial,
    pub heard: &'a PeerReports,
    pub new: &'a Deployment,
    /// An instance that takes longer to respond is reported as not checked.
    pub patience: Duration,
}

impl DatabaseCheck<'_> {
    /// Returns the findings, with errors first. The databases are checked only if an application, channel, feed, home map or global
    /// instance changes, or `is_forced` is set, so that a switch to another server does not wait for the one that has
    /// failed.
    pub async fn findings(&self, changes: &[String], is_forced: bool) -> Vec<Finding<String>> {
        let mut keys = changes.iter().filter_map(|change| change.split(' ').nth(1));
        let running = self.trial.current.get().neighbours.deployment.clone();
        let is_needed = is_forced
            || !running.changed_globals(self.new).is_empty()
            || keys.any(|key| {
                ["apps.", "channels.", "feeds.", "homes."].iter().any(|section| key.starts_with(section))
            });
        let mut findings = if is_needed { self.of_instances().await } else { Vec::new() };
        if running.accounts.is_empty() && !self.new.accounts.is_empty() {
            findings.push(first_tokens());
        }
        findings.sort_by_key(|finding| finding.level);
        findings
    }

    /// What `weft check` reports for the databases.
    pub async fn of_instances(&self) -> Vec<Finding<String>> {
        let (mut findings, mut facts) = (Vec::new(), BTreeMap::new());
        let names = self.new.instances.keys();
        for (name, surveyed) in names.clone().zip(join_all(names.map(|name| self.survey(name))).await) {
            match surveyed {
                Ok(survey) => {
                    findings.extend(survey.findings);
                    facts.extend(survey.facts.map(|read| (name.clone(), read)));
                }
                Err(why) => {
                    findings.push(not_looked_at(name, &format!("the instance was not checked: {why}")))
                }
            }
        }
        let running = self.trial.current.get().neighbours.deployment.clone();
        findings.extend(check::rerouted(&running, self.new, &facts).into_iter().map(Into::into));
        match timeout(self.patience, check::judge(self.new, None, &facts, self)).await {
            Ok(judged) => findings.extend(judged.into_iter().map(Into::into)),
            Err(_) => {
                let late = |name: &String| {
                    not_looked_at(name, "the instance was not checked: reading its tables took too long")
                };
                findings.extend(facts.keys().map(late));
            }
        }
        findings
    }

    async fn survey(&self, instance: &str) -> Result<InstanceSurvey<String>, String> {
        let answer = self.ask(instance, None).await?;
        let (mut survey, theirs): Surveyed = Deserialize::deserialize(answer).map_err(|_| OTHER_RELEASE)?;
        if let Some(facts) = &mut survey.facts {
            let node_ahead_us = theirs.wrapping_sub(WallClock.now().0) as i64;
            facts.clock_ahead_us = facts.clock_ahead_us.saturating_add(node_ahead_us);
        }
        Ok(survey)
    }

    async fn ask(&self, instance: &str, question: Option<PlanRequest>) -> Result<Value, String> {
        let site = &self.new.instances[instance].site;
        let asking = async {
            if *site == self.trial.node.site {
                return look_here(self.new, instance, question).await;
            }
            let node = self.node_of(site).ok_or_else(|| format!("no node of site {site} is reachable"))?;
            let request =
                CheckRequest { text: self.new.text().to_owned(), instance: instance.to_owned(), question };
            let unanswered = |error| {
                format!("node {}, which runs the check at site {site}, does not respond: {error}", node.name)
            };
            self.trial.rpc.ask(&node, &request).await.map_err(unanswered)?
        };
        timeout(self.patience, asking).await.unwrap_or_else(|_| Err("the check timed out".to_owned()))
    }

    /// Returns a live node of the site. For a new site, it returns the first node in the new configuration.
    fn node_of(&self, site: &str) -> Option<Member> {
        let known = self.trial.current.get().neighbours.members_of(site);
        if known.is_empty() {
            let node = self.new.nodes_of_site(site).next()?;
            return Some(Member {
                name: node.id.clone(),
                peer: self.trial.current.get().neighbours.address_of(node),
                zone: String::new(),
            });
        }
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        let is_alive = |node: &&Member| heard.get(&node.name).is_some_and(|(_, at)| at.is_recent());
        // Just after a start, a node that runs may not have been heard from yet.
        let is_unheard = |node: &&Member| !heard.contains_key(&node.name);
        known.iter().find(is_alive).or_else(|| known.iter().find(is_unheard)).cloned()
    }
}

impl CheckedSites for DatabaseCheck<'_> {
    fn question<'a>(
        &'a self,
        instance: &'a str,
        question: PlanRequest,
    ) -> BoxFuture<'a, Result<Value, CopyError>> {
        async move { self.ask(instance, Some(question)).await.map_err(CopyError::Interrupted) }.boxed()
    }
}

fn not_looked_at(instance: &str, what: &str) -> Finding<String> {
    let fix = format!("start a node at the site of {instance}, and make sure that it can reach the database");
    Finding::warning(NOT_CHECKED, instance, what, fix).into()
}

fn first_tokens() -> Finding<String> {
    let what = "this change adds the first access tokens. Nodes will then reject Prometheus scrapes without \
                a token, and alerts will report their sites as down";
    let fix = "give Prometheus a token with the role viewer, as shown in grafana/prometheus.yml";
    Finding { instance: None, ..Finding::warning("first-tokens", "", what, fix) }.into()
}
