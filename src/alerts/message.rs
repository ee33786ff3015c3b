//! Builds one notification from all alerts that are due, as text for people and as JSON for programs.

use serde_json::{Value, json};
use weft_actors::status::StatusReport;
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

use super::causes::stop_codes;
use super::episodes::Episode;
use super::rules;

/// No message follows to say that a test alert has ended, so it names its own end.
const TEST_LASTS_MS: u64 = 60_000;

/// A notification in all the forms that receivers need.
#[derive(Debug, Clone, PartialEq)]
pub struct AlertMessage {
    /// One line.
    pub subject: String,
    pub text: String,
    /// The text without the runbooks, for a chat that takes only short messages.
    pub headlines: String,
    /// The applicable fields of Alertmanager's webhook format, and `text` for chat services.
    pub json: Value,
}

impl AlertMessage {
    /// Builds the message that `node` sends for these episodes, of which there must be at least one. The stop
    /// codes are taken from `report`.
    pub fn of(cluster: &str, node: &str, episodes: &[Episode], report: &StatusReport) -> AlertMessage {
        let mut episodes: Vec<&Episode> = episodes.iter().collect();
        episodes.sort_by_key(|episode| episode.ended_ms.is_some());
        let (mut text, mut headlines, mut alerts) = (String::new(), Vec::new(), Vec::new());
        for episode in &episodes {
            let Episode { alert, value, since_ms, ended_ms, .. } = episode;
            let (summary, runbook) = match rules::named(&alert.rule) {
                Some(rule) => (alert.fill(rule.summary, *value), alert.fill(&rule.runbook, *value)),
                None => (alert.rule.clone(), String::new()),
            };
            let headline = format!("{}: {summary}", status(episode).to_uppercase());
            let (rule, since) = (&alert.rule, time(*since_ms));
            let mut annotations = json!({ "summary": summary, "runbook": runbook });
            let codes =
                Vec::from_iter(stop_codes(alert, report).into_iter().map(StopCode::as_str)).join(", ");
            let mut cause = String::new();
            if ended_ms.is_none() && !codes.is_empty() {
                cause = format!("Code: {codes} (see docs/troubleshooting/stop-codes.md)\n");
                annotations["stop_code"] = json!(codes);
            }
            text += &match ended_ms {
                None => format!("{headline}\n{rule}, since {since}\n{cause}{runbook}\n\n"),
                Some(ended) => format!("{headline}\n{rule}, from {since} to {}\n\n", time(*ended)),
            };
            headlines.push(headline);
            let mut labels = alert.labels.clone();
            let more = [
                ("alertname", &**rule),
                ("severity", "critical"),
                ("cluster", cluster),
                ("site", &alert.site),
            ];
            labels.extend(more.map(|(name, value)| (name.to_owned(), value.to_owned())));
            alerts.push(json!({
                "status": status(episode),
                "labels": labels,
                "annotations": annotations,
                "startsAt": since,
                "endsAt": ended_ms.map_or_else(|| "0001-01-01T00:00:00Z".to_owned(), time),
            }));
        }
        let sender = format!("Sent by node {node} of cluster {cluster}.\n");
        text += &sender;
        let subject = match headlines.len() {
            1 => format!("[{cluster}] {}", headlines[0]),
            all => format!("[{cluster}] {}, and {} more", headlines[0], all - 1),
        };
        let json = json!({ "version": "4", "status": status(episodes[0]), "alerts": alerts, "text": text });
        AlertMessage { subject, text, headlines: format!("{}\n\n{sender}", headlines.join("\n")), json }
    }

    /// What `weft alerts test` sends.
    pub fn test(cluster: &str, now_ms: u64) -> AlertMessage {
        let summary = format!("This is a test alert for the Weft cluster {cluster}");
        let runbook = "Somebody ran `weft alerts test`. Nothing is wrong, and you need not do anything.";
        let text = format!("TEST: {summary}\nWeftTestAlert, at {}\n{runbook}\n", time(now_ms));
        let alert = json!({
            "status": "firing",
            "labels": { "alertname": "WeftTestAlert", "severity": "none", "cluster": cluster },
            "annotations": { "summary": summary, "runbook": runbook },
            "startsAt": time(now_ms),
            "endsAt": time(now_ms + TEST_LASTS_MS),
        });
        let json = json!({ "version": "4", "status": "firing", "alerts": [alert], "text": text });
        AlertMessage { subject: format!("[{cluster}] TEST: {summary}"), headlines: text.clone(), text, json }
    }
}

fn status(episode: &Episode) -> &'static str {
    if episode.ended_ms.is_some() { "resolved" } else { "firing" }
}

/// Formats a time according to RFC 3339.
fn time(ms: u64) -> String {
    let text = Micros(ms / 1_000 * 1_000_000).utc().to_string();
    format!("{}Z", text.replace(' ', "T"))
}
