//! Which errors keep a channel from starting, and how an operator accepts them.

use std::collections::BTreeSet;

use super::finding::{Finding, Level};
use crate::config::{App, Channel, Deployment, Feed};

/// The code of the finding for an instance whose database does not answer.
pub const UNREACHABLE: &str = "unreachable";
/// The code of the finding for an instance that no node could check.
pub const NOT_CHECKED: &str = "not-checked";

/// Codes that are about a feed when the finding names no channel.
const FEED_CODES: [&str; 3] = ["grant-feed", "feed-transform", "cascade"];
/// Codes that are about the binlog server, which no channel uses.
const ARCHIVE_CODES: [&str; 2] = ["archive-account", "archive-galera"];
/// Starts the codes that are about an application of the sync gateway.
const APP_PREFIX: &str = "app-";
/// A refusal quotes this many errors, and counts the rest.
const QUOTED_MAX: usize = 5;

impl<Code: AsRef<str>> Finding<Code> {
    /// Whether the finding is about the channel, or about an instance that the channel uses.
    pub fn concerns(&self, channel: &Channel) -> bool {
        let (code, instance) = (self.code.as_ref(), self.instance.as_deref());
        let is_at_an_end = instance.is_none_or(|instance| channel.instances().any(|end| end == instance));
        match &self.channel {
            // It is reported once for an instance, however many channels write there.
            Some(_) if code == "max-allowed-packet" => {
                channel.directions.iter().any(|direction| Some(direction.to.as_str()) == instance)
            }
            Some(name) => *name == channel.name,
            None if code.starts_with(APP_PREFIX) => false,
            None => is_at_an_end && !FEED_CODES.contains(&code) && !ARCHIVE_CODES.contains(&code),
        }
    }

    /// Whether the finding is about the feeds of the instance that this feed reads.
    pub fn concerns_feed(&self, feed: &Feed) -> bool {
        self.channel.is_none()
            && self.instance.as_ref() == Some(&feed.from)
            && FEED_CODES.contains(&self.code.as_ref())
    }

    /// Whether the finding is about an application of an instance that this application uses.
    pub fn concerns_app(&self, app: &App) -> bool {
        self.code.as_ref().starts_with(APP_PREFIX)
            && self.instance.as_ref().is_some_and(|own| app.instances.contains(own))
    }

    /// Whether the channel's `accept` lists the finding. An unreachable database cannot be accepted there, because it
    /// has not been checked.
    pub fn is_accepted_by(&self, channel: &Channel) -> bool {
        self.code.as_ref() != UNREACHABLE && channel.accept.contains(self.code.as_ref())
    }

    /// Whether the finding says that an instance could not be checked.
    pub fn is_inconclusive(&self) -> bool {
        self.code.as_ref() == NOT_CHECKED || (self.code.as_ref() == UNREACHABLE && self.level == Level::Error)
    }
}

/// Turns an error into a warning when every channel that it concerns accepts it.
pub fn downgrade_accepted<Code: AsRef<str>>(deployment: &Deployment, findings: &mut [Finding<Code>]) {
    for finding in findings.iter_mut().filter(|finding| finding.level == Level::Error) {
        let concerned = Vec::from_iter(deployment.channels.values().filter(|one| finding.concerns(one)));
        if !concerned.is_empty() && concerned.iter().all(|channel| finding.is_accepted_by(channel)) {
            finding.level = Level::Warning;
        }
    }
    findings.sort_by_key(|finding| finding.level);
}

/// The distinct codes of the findings, sorted.
pub fn codes_of(findings: &[&Finding<String>]) -> Vec<String> {
    BTreeSet::from_iter(findings.iter().map(|finding| finding.code.clone())).into_iter().collect()
}

/// The first few findings as sentences, each with its code and its fix.
pub fn quote(findings: &[&Finding<String>]) -> String {
    let sentence = |finding: &&Finding<String>| {
        let place = finding.instance.as_ref().map(|instance| format!(" at {instance}")).unwrap_or_default();
        format!("[{}]{place}: {}; fix: {}.", finding.code, finding.what, finding.fix)
    };
    let mut sentences = Vec::from_iter(findings.iter().take(QUOTED_MAX).map(sentence));
    if findings.len() > QUOTED_MAX {
        sentences.push(format!("weft check lists {} more.", findings.len() - QUOTED_MAX));
    }
    sentences.join(" ")
}

/// The command-line flags that accept these codes.
pub fn accept_flags(codes: &[String]) -> String {
    Vec::from_iter(codes.iter().map(|code| format!("--accept {code}"))).join(" ")
}
