//! Generates docs/alerts.md, the page of alerts and runbooks, from `grafana/alerts.yml`. It also checks that
//! every alert has a test.

use std::fmt::Write;
use std::path::Path;

use crate::reference::assert_page_is_current;

const BEGINNING: &str = "\
# Alerts

This page lists the alerts in `grafana/alerts.yml` and what to do about each. A *critical* alert needs attention now. A
*warning* can wait until the morning, unless it gets worse. Words in capitals, such as CHANNEL, stand for the names in
your alert.

To receive these alerts, [set up Prometheus](guides/monitor-with-prometheus.md), or let the nodes
[send the critical ones by webhook or email](guides/send-alerts.md).
";

/// An alert as its file has it.
#[derive(Debug, Default)]
struct Alert {
    name: String,
    severity: String,
    summary: String,
    runbook: String,
}

fn alerts(file: &str) -> Vec<Alert> {
    let mut alerts: Vec<Alert> = Vec::new();
    let mut in_runbook = false;
    for line in file.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("- alert: ") {
            alerts.push(Alert { name: name.to_owned(), ..Alert::default() });
        }
        let Some(alert) = alerts.last_mut() else { continue };
        if line == "runbook: >-" {
            in_runbook = true;
        } else if line.is_empty() || line.starts_with("- ") {
            in_runbook = false;
        } else if in_runbook {
            alert.runbook.push_str(&format!("{line}\n"));
        } else if let Some(summary) = line.strip_prefix("summary: ") {
            alert.summary = summary.trim_matches('"').to_owned();
        } else if let Some(labels) = line.strip_prefix("labels: { severity: ") {
            alert.severity = labels.trim_end_matches(" }").to_owned();
        }
    }
    alerts
}

/// `{{ $labels.site }}` as SITE, and values as an ellipsis.
fn without_templates(text: &str) -> String {
    let mut parts = text.split("{{");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (template, rest) = part.split_once("}}").expect("a template ends");
        match template.trim().strip_prefix("$labels.") {
            Some(label) => plain.push_str(&label.to_uppercase()),
            None => plain.push('…'),
        }
        plain.push_str(rest);
    }
    plain
}

fn read(name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("grafana").join(name)).expect("there")
}

#[test]
fn every_alert_fires_in_a_case_of_its_tests() {
    let cases = read("alerts_test.yml");
    for Alert { name, .. } in alerts(&read("alerts.yml")) {
        let fires = [format!("alertname=\"{name}\", alertstate=\"firing\""), format!("alertname: {name}\n")];
        assert!(
            fires.iter().any(|text| cases.contains(text)),
            "{name} fires in no case of grafana/alerts_test.yml"
        );
    }
}

#[test]
fn the_page_of_alerts_is_what_the_alerts_say() {
    let mut page = BEGINNING.to_owned();
    let alerts = alerts(&read("alerts.yml"));
    assert!(alerts.len() > 15, "{alerts:#?}");
    for Alert { name, severity, summary, runbook } in alerts {
        assert!(
            ![&severity, &summary, &runbook].iter().any(|text| text.is_empty()),
            "{name} lacks something"
        );
        let (summary, runbook) = (without_templates(&summary), without_templates(&runbook));
        write!(page, "\n## {name}\n\n*{severity}*: {summary}.\n\n{runbook}")
            .expect("a string takes everything");
    }
    assert_page_is_current("docs/alerts.md", &page, "the_page_of_alerts");
}
