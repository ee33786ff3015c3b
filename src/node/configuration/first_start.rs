//! Runs `weft check` before a direction applies its first change.
//!
//! A channel in a node's file has passed no `weft apply`, and one that was applied may have had an instance that could
//! not be checked. A direction that has run before has a position at its target, and is never checked here.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::Mutex;
use tokio::time::Instant;
use weft_actors::direction::args::StartObstacle;

use super::database_checks::DatabaseCheck;
use super::settings::ClusterSettings;
use crate::check::acceptance::{accept_flags, codes_of, quote};
use crate::check::{Finding, Level};
use crate::config::{Channel, Deployment};
use crate::node::serving::context::StartChecks;

/// Nobody waits at a terminal, so a large schema may take this long.
const PATIENCE: Duration = Duration::from_secs(55);
/// Findings are reused for at least this long.
const REUSE_MIN: Duration = Duration::from_millis(500);

/// Findings that the directions of one configuration share, so that many channels cost one check.
struct RecentCheck {
    deployment: Arc<Deployment>,
    findings: Vec<Finding<String>>,
    expires: Instant,
}

/// Checks the channels that start for the first time at this node.
pub struct FirstStarts {
    settings: Arc<ClusterSettings>,
    recent: Mutex<Option<RecentCheck>>,
}

impl FirstStarts {
    pub fn new(settings: Arc<ClusterSettings>) -> FirstStarts {
        FirstStarts { settings, recent: Mutex::default() }
    }

    async fn run(&self, deployment: Arc<Deployment>) -> RecentCheck {
        let (trial, heard, began) = (&self.settings.trial, &self.settings.heard, Instant::now());
        let findings =
            DatabaseCheck { trial, heard, new: &deployment, patience: PATIENCE }.of_instances().await;
        RecentCheck { deployment, findings, expires: Instant::now() + began.elapsed().max(REUSE_MIN) }
    }
}

impl StartChecks for FirstStarts {
    fn check<'a>(
        &'a self,
        deployment: &'a Arc<Deployment>,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<(), StartObstacle>> {
        Box::pin(async move {
            let mut recent = self.recent.lock().await;
            let is_current = |check: &RecentCheck| {
                Arc::ptr_eq(&check.deployment, deployment) && Instant::now() < check.expires
            };
            let check = match recent.take().filter(is_current) {
                Some(check) => check,
                None => self.run(deployment.clone()).await,
            };
            admit(&deployment.channels[channel], &recent.insert(check).findings)
        })
    }
}

/// Whether the findings allow the channel to start.
fn admit(channel: &Channel, findings: &[Finding<String>]) -> Result<(), StartObstacle> {
    let name = &channel.name;
    let open =
        findings.iter().filter(|finding| finding.concerns(channel) && !finding.is_accepted_by(channel));
    let (inconclusive, mut errors): (Vec<_>, Vec<_>) = open.partition(|finding| finding.is_inconclusive());
    errors.retain(|finding| finding.level == Level::Error);
    if !errors.is_empty() {
        let codes = codes_of(&errors);
        return Err(StartObstacle::Refused(format!(
            "channel {name} has not started, because weft check reports errors. {} The channel starts by itself when \
             the errors are fixed. To start it with these errors, run weft apply with {}, or set accept = {codes:?} \
             in channels.{name}",
            quote(&errors),
            accept_flags(&codes)
        )));
    }
    if !inconclusive.is_empty() {
        let why = quote(&inconclusive);
        return Err(StartObstacle::NotChecked(format!(
            "channel {name} starts after it has been checked. {why}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::check::acceptance::{NOT_CHECKED, UNREACHABLE};

    fn admitted(accept: &str, finding: Finding) -> Result<(), StartObstacle> {
        let text = format!("{}\naccept = [{accept}]\n", include_str!("../../../tests/data/two-sites.toml"));
        let deployment = Deployment::parse(Path::new("weft.toml"), &text).expect("a valid configuration");
        admit(&deployment.channels["orders"], &[finding.into()])
    }

    #[test]
    fn a_channel_starts_only_with_errors_that_it_accepts() {
        let keyless =
            |channel| Finding::error("no-primary-key", "sh.main", "no key", "add one").of_channel(channel);
        let refused = admitted("'collation'", keyless("orders"));
        assert!(
            matches!(refused, Err(StartObstacle::Refused(why)) if why.contains("--accept no-primary-key"))
        );
        assert_eq!(admitted("'no-primary-key'", keyless("orders")), Ok(()));
        assert_eq!(admitted("", keyless("crm")), Ok(()));
        assert_eq!(admitted("", Finding::warning("clocks", "sh.main", "apart", "use NTP")), Ok(()));
    }

    #[test]
    fn a_channel_waits_while_one_of_its_own_instances_cannot_be_checked() {
        let down = |instance| Finding::error(UNREACHABLE, instance, "down", "start it");
        let waits = |result: Result<(), StartObstacle>| matches!(result, Err(StartObstacle::NotChecked(_)));
        assert!(waits(admitted("'unreachable'", down("bj.main"))));
        assert!(waits(admitted("", Finding::warning(NOT_CHECKED, "sh.main", "no node", "start one"))));
        assert_eq!(admitted("", down("gz.main")), Ok(()));
        let standby = Finding { level: Level::Warning, ..down("bj.main") };
        assert_eq!(admitted("", standby), Ok(()), "the primary was checked");
    }
}
