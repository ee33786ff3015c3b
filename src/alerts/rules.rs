//! Reads the critical alert rules from `grafana/alerts.yml`, which is compiled into the program. Nodes and
//! Prometheus therefore use the same names and texts.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use weft_core::common::terminal_text::plain;

const FILE: &str = include_str!("../../grafana/alerts.yml");

pub const SITE_DOWN: &str = "WeftSiteDown";
pub const WITHOUT_LEADER: &str = "WeftSiteWithoutLeader";
pub const DISK_FULL: &str = "WeftDiskFull";
pub const NOT_READ: &str = "WeftDatabaseNotRead";
pub const CHANNEL_STOPPED: &str = "WeftChannelStopped";
pub const TABLES_HELD: &str = "WeftTablesHeld";
pub const FEED_STOPPED: &str = "WeftFeedStopped";
pub const SITES_DIFFER: &str = "WeftSitesDiffer";

/// The identity of an alert: a rule, and the object to which it applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Alert {
    pub rule: String,
    /// The site where it was detected. For the alert that a site is down, this is the site that is down.
    pub site: String,
    /// The labels as in Prometheus, except that `instance` is a node's id.
    pub labels: BTreeMap<String, String>,
}

impl Alert {
    pub fn new<'a>(rule: &str, site: &str, labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Alert {
        let labels = labels.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Alert { rule: rule.to_owned(), site: site.to_owned(), labels }
    }

    /// Fills a rule's summary or runbook template with this alert's labels and the value.
    pub fn fill(&self, template: &str, value: f64) -> String {
        let mut parts = template.split("{{");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for (field, rest) in parts.filter_map(|part| part.split_once("}}")) {
            text += &match field.trim() {
                "$labels.site" => self.site.clone(),
                "$value" => value.to_string(),
                "$value | humanize1024" => in_1024s(value),
                "$value | humanizeDuration" => as_duration(value as u64),
                other => {
                    let label = other.strip_prefix("$labels.").and_then(|name| self.labels.get(name));
                    label.map_or_else(|| "?".to_owned(), |label| plain(label))
                }
            };
            text += rest;
        }
        text
    }
}

fn in_1024s(mut value: f64) -> String {
    let mut prefix = "";
    for next in ["ki", "Mi", "Gi", "Ti"] {
        if value >= 1024.0 {
            (value, prefix) = (value / 1024.0, next);
        }
    }
    format!("{}{prefix}", (value * 10.0).round() / 10.0)
}

fn as_duration(seconds: u64) -> String {
    match (seconds / 3_600, seconds / 60 % 60, seconds % 60) {
        (0, 0, seconds) => format!("{seconds}s"),
        (0, minutes, seconds) => format!("{minutes}m {seconds}s"),
        (hours, minutes, seconds) => format!("{hours}h {minutes}m {seconds}s"),
    }
}

/// A rule as the file defines it.
#[derive(Debug, Default)]
pub struct AlertRule {
    pub name: &'static str,
    pub expression: &'static str,
    /// How long the condition must hold before the alert fires.
    pub after: Duration,
    pub summary: &'static str,
    pub runbook: String,
    is_critical: bool,
}

/// Returns all rules with the severity `critical`.
pub fn critical() -> &'static [AlertRule] {
    static RULES: LazyLock<Vec<AlertRule>> = LazyLock::new(|| read(FILE));
    &RULES
}

/// Returns `None` for an unknown rule, which a node of a later release may report.
pub fn named(name: &str) -> Option<&'static AlertRule> {
    critical().iter().find(|rule| rule.name == name)
}

/// Parses the small subset of YAML that the file uses.
fn read(file: &'static str) -> Vec<AlertRule> {
    let (mut rules, mut in_runbook) = (Vec::<AlertRule>::new(), false);
    for line in file.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("- alert: ") {
            rules.push(AlertRule { name, ..AlertRule::default() });
        }
        let Some(rule) = rules.last_mut() else { continue };
        in_runbook &= !line.is_empty() && !line.starts_with("- ");
        if in_runbook {
            rule.runbook.extend([if rule.runbook.is_empty() { "" } else { " " }, line]);
            continue;
        }
        match line.split_once(": ") {
            Some(("expr", expression)) => rule.expression = expression,
            Some(("for", span)) => rule.after = span_of(span),
            Some(("labels", labels)) => rule.is_critical = labels.contains("severity: critical"),
            Some(("summary", summary)) => rule.summary = summary.trim_matches('"'),
            Some(("runbook", _)) => in_runbook = true,
            _ => {}
        }
    }
    rules.retain(|rule| rule.is_critical);
    rules
}

fn span_of(text: &str) -> Duration {
    let of = |(unit, seconds)| Some(text.strip_suffix(unit)?.parse::<u64>().ok()? * seconds);
    let seconds = [('s', 1), ('m', 60), ('h', 3_600)].into_iter().find_map(of);
    Duration::from_secs(seconds.expect("the rules are part of the program, and tests read them"))
}
