//! Validates and checks a new configuration before any site agrees on it.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::task::spawn_blocking;

use super::ClusterSettings;
use crate::admin::{Acceptance, Applied, ApplyDepth, CommandError, Edit};
use crate::check::Level;
use crate::check::acceptance::{codes_of, downgrade_accepted};
use crate::config::changes::{Changes, keep_accepted};
use crate::config::edit::set_accepted;
use crate::config::{ConfigProblem, Deployment, difference};
use crate::node::configuration::database_checks::DatabaseCheck;
use crate::node::configuration::removal::refuse_site_without_nodes;
use crate::node::configuration::review::Review;

/// A change does not wait longer than this for a database that hangs.
const CHECK_MAX: Duration = Duration::from_secs(8);

/// A valid configuration that may replace the running one.
pub(super) struct Proposal {
    new: Deployment,
    /// One line for each key that changes.
    pub lines: Vec<String>,
    changes: Changes,
}

/// Runs [`judge`] on another thread, because a large configuration takes seconds.
pub(super) async fn propose(
    present: Arc<Deployment>,
    before: String,
    edit: Edit,
) -> Result<Proposal, CommandError> {
    let judged = spawn_blocking(move || judge(&present, &before, &edit)).await;
    judged.map_err(|error| {
        CommandError::Conflict(format!("the configuration could not be validated: {error}"))
    })?
}

impl ClusterSettings {
    /// Asks the nodes and databases about a proposal. Returns the configuration to apply, which includes the errors that
    /// the request accepts. Unless it is a dry run, this also frees the names of removed channels that the proposal reuses.
    ///
    /// # Errors
    /// A node cannot use the configuration, or it has errors that nobody accepts. A dry run reports those instead.
    pub(super) async fn examine(
        &self,
        mut proposal: Proposal,
        before: String,
        acceptance: &Acceptance,
        depth: ApplyDepth,
    ) -> Result<(Deployment, Applied), CommandError> {
        let new = &proposal.new;
        let reused = self.reused_names(new).await;
        // The check asks each site for its facts, and then about its tables.
        let patience = CHECK_MAX + 3 * self.current.broker_delay();
        let database_check = DatabaseCheck { trial: &self.trial, heard: &self.heard, new, patience };
        let examined = database_check.findings(&proposal.lines, !acceptance.codes.is_empty()).map(Ok);
        let ((), mut findings) =
            tokio::try_join!(self.trial.of_all(new, &reused), examined).map_err(CommandError::Conflict)?;
        let review = Review::of(new, &proposal.changes, &findings, acceptance);
        if let Some(refusal) = review.refusal().filter(|_| depth == ApplyDepth::Whole) {
            return Err(CommandError::Conflict(refusal));
        }
        let unaccepted = codes_of(&review.blocking);
        if !review.accepted.is_empty() {
            let text = set_accepted(new.text().to_owned(), &review.accepted)?;
            let present = self.current.get().neighbours.deployment.clone();
            proposal = propose(present, before, Edit::new(move |_| Ok(text.clone()))).await?;
            // A node of an earlier release does not know the key.
            self.trial.of_all(&proposal.new, &reused).await.map_err(CommandError::Conflict)?;
        }
        if depth == ApplyDepth::Whole {
            self.clear_removed(&proposal.new, &reused).await?;
        }
        let accepted = findings.iter_mut().filter(|finding| acceptance.codes.contains(&finding.code));
        accepted.for_each(|finding| finding.level = finding.level.max(Level::Warning));
        downgrade_accepted(&proposal.new, &mut findings);
        Ok((proposal.new, Applied { changes: proposal.lines, findings, unaccepted, ..Applied::default() }))
    }
}

/// Applies `edit` to the configuration `before`, and works out what changes.
///
/// # Errors
/// The result is not a valid configuration, or must not replace the running one.
fn judge(present: &Deployment, before: &str, edit: &Edit) -> Result<Proposal, CommandError> {
    let refused = |why: String| CommandError::Conflict(why);
    let text = keep_accepted(before, edit.apply_to(before)?)?;
    // This check comes first, because the parser would only report a missing key.
    refuse_site_without_nodes(before, &text).map_err(refused)?;
    let unfit =
        |problem: ConfigProblem| refused(format!("the new configuration cannot be applied: {problem}"));
    let new = Deployment::parse(&present.file, &text).map_err(unfit)?;
    if new.cluster != present.cluster {
        let (new, present) = (&new.cluster, &present.cluster);
        return Err(refused(format!(
            "the new configuration is for cluster {new}, but this node belongs to cluster {present}. Check \
             the key cluster and the node's address"
        )));
    }
    // If the old configuration cannot be parsed, nothing is running, so any transition is safe.
    let mut changes = Changes::between(before, &text);
    if let Ok(running) = Deployment::parse(&present.file, before) {
        running.check_transition(&new).map_err(unfit)?;
        changes.instances = running.changed_globals(&new);
    }
    Ok(Proposal { new, lines: difference(before, &text), changes })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const TWO_SITES: &str = include_str!("../../../../tests/data/two-sites.toml");

    /// The old channel's changes in transit would be lost, whether the request comes from a file, a command
    /// or the console.
    #[test]
    fn a_new_configuration_is_judged_by_the_one_that_runs_also_when_it_is_only_asked_about() {
        let running = Deployment::parse(Path::new("weft.toml"), TWO_SITES).expect("the contract's file");
        let judged = |text: String| judge(&running, TWO_SITES, &Edit::new(move |_| Ok(text.clone())));
        let changes = judged(format!("{TWO_SITES}\nshards = 4\n")).expect("a sound change").lines;
        assert_eq!(changes, ["+ channels.orders.shards = 4"]);
        let refused = judged(TWO_SITES.replace("channels.orders", "channels.sales")).map(|_| ());
        let why = refused.expect_err("it takes over from a channel that runs").to_string();
        assert!(why.contains("channels.sales"), "{why}");
    }

    #[test]
    fn to_remove_the_last_node_of_a_site_is_refused_with_what_to_do() {
        let running = Deployment::parse(Path::new("weft.toml"), TWO_SITES).expect("the contract's file");
        let removal = Edit::new(|text| crate::config::edit::remove_node(text, "bj-1"));
        let why = judge(&running, TWO_SITES, &removal).map(|_| ()).expect_err("it is the last").to_string();
        assert!(why.contains("last node of site bj") && why.contains("remove-a-site.md"), "{why}");
    }
}
