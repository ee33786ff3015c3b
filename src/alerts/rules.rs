//! The critical rules, read from the file that Prometheus gets: there is one wording.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use weft_core::lines::plain;

const FILE: &str = include_str!("../../grafana/alerts.yml");

pub const SITE_DOWN: &str = "WeftSiteDown";
pub const WITHOUT_LEADER: &str = "WeftSiteWithoutLeader";
pub const DISK_FULL: &str = "WeftDiskFull";
pub const NOT_READ: &str = "WeftDatabaseNotRead";
pub const CHANNEL_STOPPED: &str = "WeftChannelStopped";
pub const TABLES_HELD: &str = "WeftTablesHeld";
pub const FEED_STOPPED: &str = "WeftFeedStopped";
pub const SITES_DIFFER: &str = "WeftSitesDiffer";

/// One rule about one thing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Alert {
    pub rule: String,
    /// Where it was found; for a site that is down, that one.
    pub site: String,
    /// As Prometheus would have them, but that `instance` is a node's id.
    pub labels: BTreeMap<String, String>,
}

impl Alert {
    pub fn new<'a>(rule: &str, site: &str, labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Alert {
        let labels = labels.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Alert { rule: rule.to_owned(), site: site.to_owned(), labels }
    }

    /// A rule's summary or runbook, about this.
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

/// A rule as the file has it.
#[derive(Debug, Default)]
pub struct AlertRule {
    pub name: &'static str,
    pub expression: &'static str,
    /// It is told once it has held for so long.
    pub after: Duration,
    pub summary: &'static str,
    pub runbook: String,
    is_critical: bool,
}

/// All that are critical.
pub fn critical() -> &'static [AlertRule] {
    static RULES: LazyLock<Vec<AlertRule>> = LazyLock::new(|| read(FILE));
    &RULES
}

/// None: a later release has it.
pub fn named(name: &str) -> Option<&'static AlertRule> {
    critical().iter().find(|rule| rule.name == name)
}

/// Reads as much of YAML as the file is written in.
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
