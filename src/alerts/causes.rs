//! Finds the stop codes that explain an alert. They are looked up when a message is sent, so a changing code
//! does not start a new alert.

use std::collections::BTreeSet;

use weft_actors::status::{ChannelStatus, StatusReport};
use weft_core::common::stop::StopCode;

use super::rules::{Alert, CHANNEL_STOPPED, FEED_STOPPED, NOT_READ, TABLES_HELD};

/// The codes that the status has for the subject of the alert. Alerts that are not about a stop or a hold have none.
pub fn stop_codes(alert: &Alert, status: &StatusReport) -> BTreeSet<StopCode> {
    let has = |label: &str, value: &str| alert.labels.get(label).is_some_and(|own| own == value);
    let is_meant = |one: &&ChannelStatus| {
        has("channel", &one.name) && has("source", &one.from) && has("target", &one.to)
    };
    let directions = status.channels.iter().filter(is_meant);
    match alert.rule.as_str() {
        CHANNEL_STOPPED => directions.filter_map(|one| one.code).collect(),
        // A hold without a number needs no operator.
        TABLES_HELD => {
            directions.flat_map(|one| &one.held).filter_map(|held| held.number.and(held.code)).collect()
        }
        FEED_STOPPED => {
            status.feeds.iter().filter(|feed| has("feed", &feed.name)).filter_map(|feed| feed.code).collect()
        }
        NOT_READ => {
            let sources = status.sources.iter().filter(|source| source.last_heard_ms.is_none());
            sources
                .filter(|source| has("database", &source.instance))
                .filter_map(|source| source.code)
                .collect()
        }
        _ => BTreeSet::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::alerts::episodes::Episode;
    use crate::alerts::message::AlertMessage;

    fn status() -> StatusReport {
        let held = |number: Option<u32>, code: &str| json!({ "number": number, "tables": ["shop.t"], "since_ms": 1, "why": "", "code": code, "destroys": false });
        let direction = |from: &str, to: &str, code: &str| {
            json!({
                "name": "orders", "from": from, "to": to, "node": "bj-1", "state": "stopped", "code": code,
                "transactions_applied": 0, "rows_applied": 0, "rows_skipped": 0, "conflicts": 0,
                "held": [held(Some(1), "mass-delete"), held(Some(2), "ddl-failed"), held(None, "ddl-in-progress")],
            })
        };
        let report = json!({
            "cluster": "shop", "site": "bj", "node": "bj-1", "version": "1", "nodes": [], "sources": [],
            "channels": [direction("bj.main", "sh.main", "read-only"), direction("sh.main", "bj.main", "table-missing")],
        });
        serde_json::from_value(report).expect("a status")
    }

    fn message(rule: &str, ended_ms: Option<u64>) -> AlertMessage {
        let labels = [("channel", "orders"), ("source", "sh.main"), ("target", "bj.main")];
        let (alert, told, mailed) = (Alert::new(rule, "bj", labels), Default::default(), Default::default());
        let episode = Episode { alert, round: 1, value: 1.0, since_ms: 7, ended_ms, told, mailed };
        AlertMessage::of("shop", "bj-1", &[episode], &status())
    }

    #[test]
    fn a_firing_alert_has_the_codes_of_its_own_direction() {
        let codes = |message: &AlertMessage| message.json["alerts"][0]["annotations"]["stop_code"].clone();
        let stopped = message(CHANNEL_STOPPED, None);
        assert_eq!(codes(&stopped), "table-missing");
        assert!(stopped.text.contains("table-missing"), "{}", stopped.text);
        assert_eq!(codes(&message(TABLES_HELD, None)), "ddl-failed, mass-delete");
        assert!(codes(&message(CHANNEL_STOPPED, Some(9))).is_null());
        assert!(codes(&message("WeftWriteLost", None)).is_null());
    }
}
