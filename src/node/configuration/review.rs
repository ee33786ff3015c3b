//! Decides whether the errors of `weft check` prevent a configuration from being applied.
//!
//! Only the channels, feeds and global instances that the configuration adds or changes are judged, so an old error in one channel never
//! blocks work on another.

use std::collections::{BTreeMap, BTreeSet};

use crate::admin::Acceptance;
use crate::check::acceptance::{accept_flags, codes_of, quote};
use crate::check::{Finding, Level};
use crate::config::changes::{ChangeExtent, Changes};
use crate::config::{Channel, Deployment};

/// The result of comparing the findings with what the operator accepts.
#[derive(Debug, Default)]
pub struct Review<'a> {
    /// The findings that prevent the change.
    pub blocking: Vec<&'a Finding<String>>,
    /// The complete new `accept` list of each channel for which the request accepts another error.
    pub accepted: BTreeMap<String, BTreeSet<String>>,
}

impl<'a> Review<'a> {
    pub fn of(
        new: &Deployment,
        changes: &Changes,
        findings: &'a [Finding<String>],
        acceptance: &Acceptance,
    ) -> Review<'a> {
        let mut review = Review::default();
        // Warnings decide nothing, and thousands of channels can have several each.
        for finding in findings.iter().filter(|one| one.level == Level::Error || one.is_inconclusive()) {
            let is_accepted = acceptance.codes.contains(&finding.code);
            let mut feeds = new.feeds.values().filter(|feed| changes.feeds.contains(&feed.name));
            let mut blocks = finding.level == Level::Error && feeds.any(|feed| finding.concerns_feed(feed));
            let is_of_changed =
                finding.instance.as_ref().is_some_and(|name| changes.instances.contains(name));
            blocks |= finding.level == Level::Error && finding.channel.is_none() && is_of_changed;
            blocks |= finding.level == Level::Error
                && changes.apps.iter().any(|name| finding.concerns_app(&new.apps[name]));
            let open = |channel: &&Channel| finding.concerns(channel) && !finding.is_accepted_by(channel);
            for channel in new.channels.values().filter(open) {
                blocks |=
                    changes.channels.get(&channel.name).is_some_and(|extent| prevents(finding, *extent));
                // An instance that could not be checked is accepted for this request only.
                let is_stored = finding.level == Level::Error && !finding.is_inconclusive();
                if is_accepted && is_stored && acceptance.covers(&channel.name) {
                    let codes = review.accepted.entry(channel.name.clone());
                    codes.or_insert_with(|| channel.accept.clone()).insert(finding.code.clone());
                }
            }
            review.blocking.extend((blocks && !is_accepted).then_some(finding));
        }
        review
    }

    /// Returns why the configuration is refused, or `None` if it may be applied.
    pub fn refusal(&self) -> Option<String> {
        let (errors, codes) = (quote(&self.blocking), codes_of(&self.blocking));
        (!codes.is_empty()).then(|| {
            format!(
                "nothing was applied, because weft check reports errors for what this change adds or alters. {errors} \
                 Fix the errors, or accept them with {} (over HTTP: accept={})",
                accept_flags(&codes),
                codes.join(",")
            )
        })
    }
}

/// Whether a finding about a channel prevents a change of this extent.
fn prevents(finding: &Finding<String>, extent: ChangeExtent) -> bool {
    match extent {
        // A new site's nodes may not run yet. They check the channel before it applies its first change.
        ChangeExtent::Added => finding.level == Level::Error,
        // Nothing checks a running channel again.
        ChangeExtent::Redefined => finding.level == Level::Error || finding.is_inconclusive(),
        // An operator must be able to throttle a channel during an outage.
        ChangeExtent::Tuned => finding.level == Level::Error && !finding.is_inconclusive(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::check::acceptance::{NOT_CHECKED, UNREACHABLE};

    const RUNNING: &str = include_str!("../../../tests/data/two-sites.toml");
    const CRM: &str = "\n[channels.crm]\nbetween = ['sh.main', 'bj.main']\ntables = ['crm.*']\n";

    fn error(code: &'static str, channel: Option<&str>) -> Finding<String> {
        Finding { channel: channel.map(str::to_owned), ..Finding::error(code, "bj.main", "bad", "fix it") }
            .into()
    }

    fn not_checked() -> Finding<String> {
        Finding::warning(NOT_CHECKED, "bj.main", "no node answers", "start one").into()
    }

    /// The blocking codes, and the stored acceptances as `channel:code`.
    fn review(text: &str, findings: &[Finding<String>], codes: &[&str]) -> (Vec<String>, Vec<String>) {
        let new = Deployment::parse(Path::new("weft.toml"), text).expect("a valid configuration");
        let acceptance = Acceptance { codes: codes.iter().map(ToString::to_string).collect(), channel: None };
        let review = Review::of(&new, &Changes::between(RUNNING, text), findings, &acceptance);
        let stored =
            review.accepted.iter().flat_map(|(name, all)| all.iter().map(move |one| format!("{name}:{one}")));
        (codes_of(&review.blocking), stored.collect())
    }

    #[test]
    fn a_new_channel_is_refused_until_each_of_its_errors_is_accepted() {
        let text = format!("{RUNNING}{CRM}");
        let findings = [error("no-primary-key", Some("crm")), error("collation", Some("crm"))];
        assert_eq!(review(&text, &findings, &[]).0, ["collation", "no-primary-key"]);
        assert_eq!(review(&text, &findings, &["collation"]).0, ["no-primary-key"]);
        let (blocking, stored) = review(&text, &findings, &["collation", "no-primary-key", "unused"]);
        assert!(blocking.is_empty());
        assert_eq!(stored, ["crm:collation", "crm:no-primary-key"]);
        assert_eq!(review(&format!("{text}accept = ['collation']"), &findings, &[]).0, ["no-primary-key"]);
    }

    #[test]
    fn errors_of_an_instance_count_and_those_of_unchanged_channels_and_feeds_do_not() {
        let findings =
            [error("collation", Some("orders")), error("grant-feed", None), error("grant-replay", None)];
        assert_eq!(review(&format!("{RUNNING}{CRM}"), &findings, &[]).0, ["grant-replay"]);
        assert!(review(RUNNING, &findings, &[]).0.is_empty());
    }

    #[test]
    fn a_new_feed_is_refused_for_the_errors_of_feeds() {
        let text = format!("{RUNNING}\n[feeds.crm]\nfrom = 'bj.main'\ntables = ['crm.*']\n");
        let findings = [error("cascade", None), error("collation", Some("orders"))];
        assert_eq!(review(&text, &findings, &[]).0, ["cascade"]);
        assert!(review(&text, &findings, &["cascade"]).0.is_empty());
    }

    #[test]
    fn an_instance_that_was_not_checked_does_not_count_as_fine() {
        let (added, unreachable) = (format!("{RUNNING}{CRM}"), [error(UNREACHABLE, None)]);
        assert_eq!(review(&added, &unreachable, &[]).0, [UNREACHABLE]);
        assert_eq!(review(&format!("{added}accept = ['unreachable']"), &unreachable, &[]).0, [UNREACHABLE]);
        assert_eq!(review(&added, &unreachable, &[UNREACHABLE]), (vec![], vec![]), "it is not stored");
        let widened = RUNNING.replace("\"shop.*\"", "\"shop.*\", \"crm.*\"");
        assert_eq!(review(&widened, &[not_checked()], &[]).0, [NOT_CHECKED]);
    }

    #[test]
    fn a_channel_can_be_tuned_during_an_outage() {
        let tuned = format!("{RUNNING}\nshards = 4\n");
        assert!(review(&tuned, &[error(UNREACHABLE, None), not_checked()], &[]).0.is_empty());
        assert_eq!(review(&tuned, &[error("collation", Some("orders"))], &[]).0, ["collation"]);
    }
}
