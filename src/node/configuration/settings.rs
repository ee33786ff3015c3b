//! Manages the configuration that the nodes of a site have agreed on. At startup, it chooses between that
//! configuration and the node's own file. For `weft apply`, it validates the new configuration, has every
//! site agree on it, and waits until all nodes run it.

mod leaving;
mod members;
mod proposal;
mod reuse;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::PoisonError;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use weft_actors::ports::Clock;
use weft_actors::site::{Group, removed_line};
use weft_core::cluster::site::rollout::{LateNode, Rollout};
use weft_core::cluster::site::{
    CommandRefusal, CommandVerdict, ConfigVersion, Configured, Member, PublishedConfig, SiteCommand,
    SiteState, file_digest, takes_file,
};

use crate::admin::{Applied, ApplyDepth, CommandError, Edit};
use crate::check;
use crate::config::{ConfigError, Deployment, Node, difference};
use crate::node::configuration::removal::removed_by;
use crate::node::configuration::trial::ConfigurationTrial;
use crate::node::error::NodeError;
use crate::node::neighbours::reports::{PeerReports, config_text};
use crate::node::rpc::{NodeRequest, RequestKind, Rpc};
use crate::node::runtime::CurrentRuntime;
use crate::node::wall_clock::WallClock;
use proposal::propose;

const LOOK_EVERY: Duration = Duration::from_millis(100);
const CHANGED_SINCE_PREVIEW: &str = "nothing was applied, because somebody changed the configuration after your \
    preview; preview the change again";

/// The configuration with which a node starts.
pub enum StartupConfiguration {
    /// The node's own file, which is to replace the site's configuration with the revision `over`. That is 0
    /// if the site has none.
    File { over: u64 },
    /// The configuration that the node's site had agreed on.
    Agreed(String),
}

/// Chooses between the node's file and what its site had agreed on.
///
/// # Errors
/// The file was changed so that rows would be lost.
pub async fn begin(
    file: &Deployment,
    node: &Node,
    group: &Group,
) -> Result<StartupConfiguration, ConfigError> {
    let state = group.state().borrow().clone();
    let agreed = state.config.as_ref();
    let alone = file.nodes_of_site(&node.site).count() == 1 && group.view().borrow().members.len() <= 1;
    match agreed.filter(|_| !takes_file(agreed, file.text(), alone)) {
        None => {
            if let Some(running) = agreed.and_then(|agreed| Deployment::parse(&file.file, &agreed.text).ok())
            {
                running.check_transition(file).map_err(|problem| file.error(problem))?;
                check::refuse_ran_before(&running, file, &node.site, &BTreeSet::new()).await?;
            }
            Ok(StartupConfiguration::File { over: agreed.map_or(0, |agreed| agreed.revision) })
        }
        Some(agreed) => {
            let changes = difference(&agreed.text, file.text());
            if let Some(first) = changes.first() {
                tracing::warn!(
                    differences = changes.len(),
                    first,
                    "{} differs from the configuration that the site is running, so the node uses the \
                     site's configuration. To use the file, run weft apply",
                    file.file.display()
                );
            }
            Ok(StartupConfiguration::Agreed(agreed.text.clone()))
        }
    }
}

/// Proposes the node's file as the site's configuration, because the site has none yet or the node has
/// started with a new file.
pub async fn propose_file(group: Group, node: Node, text: String, over: u64) {
    let file = Some(file_digest(&text));
    let mut lease = group.lease();
    // The proposal ends as soon as the site agrees on anything else, because a file must not override the
    // site.
    while group.state().borrow().config.as_ref().map_or(0, |config| config.revision) == over {
        if lease.wait_for(|has_lease| *has_lease).await.is_err() {
            return;
        }
        let mut removed = removed_by(&text, &group.state().borrow(), &node.site);
        removed.remove(&node.id);
        let command = SiteCommand::Configure { text: text.clone(), file, edition: None, removed, over };
        match group.propose(command).await {
            Ok(_) => return,
            Err(error) => tracing::debug!(%error, "the site has not agreed on the configuration yet"),
        }
    }
}

/// Waits until the site agrees on a configuration that is newer than revision `over` and differs from `text`,
/// and returns it.
pub async fn other_than(group: &Group, text: &str, over: u64) -> String {
    let mut state = group.state();
    loop {
        let agreed = state.borrow_and_update().config.clone();
        if let Some(agreed) = agreed.filter(|agreed| agreed.revision > over && agreed.text != text) {
            return agreed.text;
        }
        if state.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Hands this node's instances to other nodes, because it cannot use the site's configuration. The node
/// becomes eligible again once it has loaded a configuration and resumed its membership. This function never
/// returns.
pub async fn drain_self(group: &Group, node: &str) -> Infallible {
    let leaves = group.state().borrow().draining.contains(node);
    if !leaves && let Err(error) = group.propose(SiteCommand::Drain { node: node.to_owned() }).await {
        tracing::debug!(%error, "cannot ask the other nodes of the site to take over");
    }
    std::future::pending().await
}

/// Explains to the operator why the node cannot use its site's configuration.
pub fn unusable(Node { id, site, .. }: &Node, error: &NodeError) -> String {
    let cause = match error {
        NodeError::Buffer(_) | NodeError::Store(_) => {
            return format!("{error}. Node {id} retries automatically");
        }
        // The file name is left out, because it is the node's own file, whose contents may differ.
        NodeError::Config(ConfigError { problem, .. }) => problem.to_string(),
        error => error.to_string(),
    };
    format!(
        "node {id} cannot use the configuration of site {site}: {cause}. The node retries automatically. To \
         change the configuration, run weft apply"
    )
}

/// Changes the configuration of all sites while they run.
pub struct ClusterSettings {
    pub node: Node,
    pub group: Group,
    pub current: CurrentRuntime,
    pub rpc: Rpc,
    pub trial: ConfigurationTrial,
    /// The latest status reports of the other nodes.
    pub heard: PeerReports,
}

/// Sends a new configuration to another site. With `None`, it changes nothing, and only asks why removed
/// nodes have not left that site's group yet.
#[derive(Serialize, Deserialize)]
pub struct ProposedConfiguration(pub Option<PublishedConfig>);

impl NodeRequest for ProposedConfiguration {
    const KIND: RequestKind = RequestKind::Settings;
    type Answer = Result<Option<String>, String>;

    fn not_understood(refusal: String) -> Option<Self::Answer> {
        Some(Err(refusal))
    }
}

impl ClusterSettings {
    /// Edits the running configuration and applies the result. Depending on `depth`, it may only report what
    /// would change.
    ///
    /// # Errors
    /// A node cannot use the new configuration, or this site does not agree on it. Nothing has then changed
    /// at any site.
    pub async fn apply(&self, edit: Edit, depth: ApplyDepth) -> Result<Applied, CommandError> {
        let present = self.current.get().neighbours.deployment.clone();
        let refused = |why: String| CommandError::Conflict(why);
        // A real change starts from the site's newest state, so that it cannot silently undo somebody else's
        // change.
        let running = match depth {
            ApplyDepth::Difference | ApplyDepth::DryRun => SiteState::clone(&self.group.state().borrow()),
            ApplyDepth::Whole => self.group.read().await.map_err(|error| refused(error.to_string()))?,
        };
        let before = running.config.as_ref().map_or(present.text(), |config| &config.text).to_owned();
        let version = config_text(file_digest(&before));
        if edit.version.as_ref().is_some_and(|previewed| *previewed != version) {
            return Err(refused(CHANGED_SINCE_PREVIEW.to_owned()));
        }
        let acceptance = edit.acceptance.clone();
        let proposal = propose(present.clone(), before.clone(), edit).await?;
        if depth == ApplyDepth::Difference {
            return Ok(Applied { changes: proposal.lines, version, ..Applied::default() });
        }
        let (new, applied) = self.examine(proposal, before, &acceptance, depth).await?;
        let mut applied = Applied { version, ..applied };
        if depth == ApplyDepth::DryRun {
            return Ok(applied);
        }
        self.drain_leaving_members(&present, &new, &acceptance).await?;
        let edition = ConfigVersion::after(running.config.as_ref(), WallClock.now(), &self.node.site);
        let published = PublishedConfig { text: new.text().to_owned(), edition };
        match self.agree(&published, &running).await? {
            CommandVerdict::Refused(refusal) => return Err(refused(refusal.to_string())),
            CommandVerdict::Changed | CommandVerdict::Unchanged => {}
        }
        let mut sites: Vec<&String> = new.sites.iter().chain(&present.sites).collect();
        sites.sort_unstable();
        sites.dedup();
        sites.retain(|site| **site != self.node.site);
        let told = join_all(sites.iter().map(|site| self.tell(site, &new, Some(&published)))).await;
        let missed: BTreeMap<String, String> = sites
            .into_iter()
            .zip(told)
            .filter_map(|(site, told)| Some((site.clone(), told.err()?)))
            .collect();
        let late = self.wait_until_all_run(&new, &published, |site| missed.contains_key(site)).await?;
        let kept = self.wait_until_removed_left(&new, |site| missed.contains_key(site)).await;
        applied.missed = missed.into_iter().map(|(site, why)| format!("{site}: {why}")).collect();
        applied.missed.extend(late.into_iter().chain(kept));
        applied.missed.extend(self.await_joining_members(&present, &new).await);
        Ok(applied)
    }

    /// Waits until all nodes report that they run the new configuration. Until then, changes to a newly added
    /// table could be lost at a site that still uses the old one. Returns a line for each node that is late,
    /// except at the sites that did not receive the configuration.
    ///
    /// # Errors
    /// Somebody has applied another configuration, which takes precedence.
    async fn wait_until_all_run(
        &self,
        new: &Deployment,
        published: &PublishedConfig,
        missed_by: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, CommandError> {
        let (began, mut rollout) = (Instant::now(), Rollout::default());
        loop {
            if let Some(held) = &self.group.state().borrow().config {
                refuse_overruled(held, published)?;
            }
            let late = self.late(new, &missed_by);
            if !rollout.goes_on(late.iter().map(|(node, _)| node), began.elapsed()) {
                return Ok(late.into_iter().map(|(_, line)| line).collect());
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the nodes that do not run `new`, each with a line for the operator.
    fn late(&self, new: &Deployment, missed_by: &impl Fn(&str) -> bool) -> Vec<(LateNode, String)> {
        let runtime = self.current.get();
        let wanted = config_text(file_digest(new.text()));
        let heard = self.heard.lock().unwrap_or_else(PoisonError::into_inner);
        let says = |site: &str, node: &str, reason: Option<&String>| match reason {
            // A node that was removed and is listed again may not have rechecked its membership yet.
            Some(reason) => (format!("reports: {reason}"), *reason != removed_line(site, node)),
            None => ("has not loaded the new configuration yet".to_owned(), false),
        };
        let late = |id: String| {
            let site = runtime.neighbours.site_of(&id).filter(|site| !missed_by(site))?;
            let report = heard.get(&id).filter(|(_, at)| at.is_recent());
            let (why, is_hindered) = match report.and_then(|(report, _)| report.nodes.first()) {
                None => {
                    ("does not respond, and will load the new configuration when it is back".to_owned(), true)
                }
                Some(node) if node.config.as_ref() == Some(&wanted) => return None,
                Some(node) => says(&site, &id, node.reason.as_ref()),
            };
            let line = format!("{site}: node {id} {why}");
            Some((LateNode { id, is_hindered }, line))
        };
        let mut late: Vec<(LateNode, String)> =
            runtime.neighbours.under(new).into_keys().filter_map(late).collect();
        if !runtime.run(new.text()) {
            let Node { site, id, .. } = &self.node;
            let (why, is_hindered) = says(site, id, runtime.trouble.as_ref());
            late.push((LateNode { id: id.clone(), is_hindered }, format!("{site}: node {id} {why}")));
        }
        late
    }

    /// Handles a [`ProposedConfiguration`] from another site. If that has no configuration, the reply says
    /// why removed nodes are still in this site's group, if any are.
    pub async fn answer(&self, proposed: ProposedConfiguration) -> Result<Option<String>, String> {
        match proposed.0 {
            None => Ok(self.what_keeps_removed().await),
            Some(published) => self.adopt(&published).await.map(|()| None).map_err(|error| error.to_string()),
        }
    }

    /// Asks the nodes of another site to adopt the configuration. Without a configuration, it asks why
    /// removed nodes are still in that site's group.
    pub async fn tell(
        &self,
        site: &str,
        new: &Deployment,
        published: Option<&PublishedConfig>,
    ) -> Result<Option<String>, String> {
        let proposed = ProposedConfiguration(published.cloned());
        let neighbours = self.current.get().neighbours.clone();
        let mut nodes = neighbours.all();
        nodes.retain(|id, _| neighbours.site_of(id).as_deref() == Some(site));
        nodes.extend(new.nodes_of_site(site).map(|node| (node.id.clone(), neighbours.address_of(node))));
        // All nodes are asked at once, because each dead node would cost a timeout, and a duplicate request
        // is harmless.
        let mut answers: FuturesUnordered<_> = nodes
            .into_iter()
            .map(|(name, peer)| self.tell_node(Member { name, peer, zone: String::new() }, &proposed))
            .collect();
        let mut last = "the site has no nodes".to_owned();
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(kept) => return Ok(kept),
                Err(why) => last = why,
            }
        }
        Err(last)
    }

    async fn tell_node(
        &self,
        to: Member,
        proposed: &ProposedConfiguration,
    ) -> Result<Option<String>, String> {
        self.rpc.ask(&to, proposed).await.map_err(|error| error.to_string())?
    }

    /// Makes this site adopt a configuration that was applied at another site.
    ///
    /// # Errors
    /// This site's configuration was applied later and takes precedence at all sites, or this site does not
    /// agree.
    pub async fn adopt(&self, published: &PublishedConfig) -> Result<(), CommandError> {
        loop {
            let present = self.group.read().await;
            let present = present.map_err(|error| CommandError::Conflict(error.to_string()))?;
            if let Some(held) = &present.config {
                refuse_overruled(held, published)?;
                if held.renews(published) {
                    return Ok(());
                }
                let lost = difference(&held.text, &published.text);
                if let Some(first) = lost.first() {
                    let (differences, site) = (lost.len(), &published.edition.site);
                    tracing::warn!(
                        differences,
                        first,
                        "the configuration that was applied at site {site} replaces this site's \
                         configuration"
                    );
                }
            }
            match self.agree(published, &present).await? {
                // Another configuration was agreed on first. It may be newer than this one, so compare again.
                CommandVerdict::Refused(CommandRefusal::Reconfigured { .. }) => {}
                CommandVerdict::Refused(refusal) => return Err(CommandError::Conflict(refusal.to_string())),
                CommandVerdict::Changed | CommandVerdict::Unchanged => return Ok(()),
            }
        }
    }

    /// Proposes the configuration to this site's group, as the replacement for the one in `present`.
    async fn agree(
        &self,
        published: &PublishedConfig,
        present: &SiteState,
    ) -> Result<CommandVerdict, CommandError> {
        let PublishedConfig { text, edition } = published.clone();
        let removed = removed_by(&text, present, &self.node.site);
        let over = present.config.as_ref().map_or(0, |config| config.revision);
        let command = SiteCommand::Configure { text, file: None, edition: Some(edition), removed, over };
        self.group.propose(command).await.map_err(|error| CommandError::Conflict(error.to_string()))
    }
}

/// If two configurations are applied concurrently, the later one wins. This returns an error to whoever
/// applied the other.
fn refuse_overruled(held: &Configured, published: &PublishedConfig) -> Result<(), CommandError> {
    if !held.overrules(published) {
        return Ok(());
    }
    let by = held.edition.as_ref().map_or("(unknown)", |edition| &edition.site);
    Err(CommandError::Conflict(format!(
        "another configuration was applied at site {by} at the same time, and all sites use that one. Run \
         weft apply --dry-run to see the differences, and apply again the changes that you still need"
    )))
}
