//! Evaluates the alert rules against the metrics of one node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use weft_actors::metrics;

use super::rules::{Alert, CHANNEL_STOPPED, DISK_FULL, FEED_STOPPED, NOT_READ, SITES_DIFFER, TABLES_HELD};
use super::samples::MetricSample;

/// The alert fires if a database's binlog has not been read for longer than this.
const NOT_READ_AFTER: Duration = Duration::from_secs(60);
/// The alert fires if less than this share of a disk is free.
const FREE_SHARE_MIN: f64 = 0.05;
const QUARTER_HOUR: Duration = Duration::from_secs(900);
const DISK_FREE: &str = metrics::NODE_DISK_FREE.name;
const DISK_SIZE: &str = metrics::NODE_DISK_SIZE.name;
/// A stalled direction counts as stopped, but its cause has an alert of its own.
const STALLED: &str = metrics::CHANNEL_STALLED.name;

/// One node's observation of an alert's condition. Most healthy conditions are not reported at all.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Symptom {
    pub alert: Alert,
    pub health: Health,
    /// The rule's `$value`.
    pub value: f64,
}

/// If two nodes disagree, the greater value counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Health {
    Well,
    /// It is too early to tell. This neither starts an alert nor lets one end.
    Unsure,
    Wrong,
}

/// The condition under which a series is a problem.
#[derive(Clone, Copy)]
enum SeriesTest {
    AboveZero,
    Zero,
    /// A counter has increased within this time.
    Rose(Duration),
}

/// A rule that looks at one metric.
struct SeriesRule {
    rule: &'static str,
    metric: &'static str,
    /// Limits the rule to the series in which this label has one of these values.
    only: Option<(&'static str, &'static [&'static str])>,
    test: SeriesTest,
    /// Whether the alert gets a label that names the node.
    of_node: bool,
}

const fn series(rule: &'static str, metric: &'static str, test: SeriesTest) -> SeriesRule {
    SeriesRule { rule, metric, only: None, test, of_node: false }
}

const SERIES_RULES: [SeriesRule; 18] = {
    use SeriesTest::{AboveZero, Rose, Zero};
    let stopped: Option<(&str, &[&str])> = Some(("state", &["stopped"]));
    let minute = Duration::from_secs(60);
    [
        SeriesRule {
            of_node: true,
            ..series("WeftBufferNotWritable", metrics::BUFFER_WRITE_FAILURES.name, Rose(minute))
        },
        SeriesRule { only: stopped, ..series(CHANNEL_STOPPED, metrics::CHANNEL_STATE.name, AboveZero) },
        SeriesRule { of_node: true, ..series("WeftBrokerUnreachable", metrics::BROKER_UP.name, Zero) },
        series(TABLES_HELD, metrics::CHANNEL_HELD.name, AboveZero),
        series("WeftInsertsMeet", metrics::SHARD_INSERTS_MET.name, Rose(QUARTER_HOUR)),
        series("WeftWriteLost", metrics::SHARD_LOSSES.name, Rose(QUARTER_HOUR)),
        series("WeftRowsOrphaned", metrics::SHARD_ORPHANING_EVICTIONS.name, Rose(QUARTER_HOUR)),
        series("WeftOrphanRows", metrics::ORPHANS_UNRESOLVED.name, AboveZero),
        series("WeftMergeLeftOut", metrics::SHARD_MERGES_UNFIT.name, Rose(QUARTER_HOUR)),
        series(SITES_DIFFER, metrics::VERIFY_DIFFERENT.name, AboveZero),
        series("WeftTableDiffers", metrics::VERIFY_TABLE_DIFFERENT.name, AboveZero),
        series("WeftGlobalLogStalled", metrics::GLOBAL_STALLED.name, AboveZero),
        series("WeftGlobalTableOmitted", metrics::GLOBAL_OMITTED_TABLES.name, AboveZero),
        series("WeftGlobalPartialXa", metrics::GLOBAL_PARTIAL_XA.name, Rose(QUARTER_HOUR)),
        series("WeftTablesUnverified", metrics::VERIFY_UNVERIFIED_TABLES.name, AboveZero),
        series("WeftGatewayTableUnavailable", metrics::GATEWAY_BROKEN_TABLES.name, AboveZero),
        SeriesRule { only: stopped, ..series(FEED_STOPPED, metrics::FEED_STATE.name, AboveZero) },
        SeriesRule {
            only: Some(("code", &["409", "410", "422"])),
            ..series("WeftFeedReadersRefused", metrics::FEED_REFUSALS.name, Rose(QUARTER_HOUR))
        },
    ]
};

/// Whether [`SymptomFinder::find`] needs the samples of this metric.
pub fn is_watched(metric: &str) -> bool {
    [DISK_FREE, DISK_SIZE, STALLED].contains(&metric) || SERIES_RULES.iter().any(|rule| rule.metric == metric)
}

/// Evaluates the rules repeatedly for one node. Times are measured from the node's start.
pub struct SymptomFinder {
    node: String,
    site: String,
    /// Each counter's last value, and when it last increased.
    counters: BTreeMap<Alert, (f64, Duration)>,
    /// The instances from which nothing has been read yet, and since when this node has served them.
    unread: BTreeMap<String, Duration>,
}

impl SymptomFinder {
    pub fn new(node: &str, site: &str) -> SymptomFinder {
        let (node, site) = (node.to_owned(), site.to_owned());
        SymptomFinder { node, site, counters: BTreeMap::new(), unread: BTreeMap::new() }
    }

    /// Returns the current symptoms. `lags` has the lag of each instance that the node serves, or `None` if
    /// nothing was read from it yet.
    pub fn find(
        &mut self,
        samples: Vec<MetricSample>,
        lags: &BTreeMap<String, Option<Duration>>,
        now: Duration,
    ) -> Vec<Symptom> {
        let mut found = self.of_databases(lags, now);
        let (mut free, mut size) = (f64::NAN, f64::NAN);
        let mut stalled = BTreeSet::new();
        for MetricSample { metric, mut labels, value } in samples {
            match metric {
                DISK_FREE => free = value,
                DISK_SIZE => size = value,
                STALLED if value > 0.0 => {
                    labels.insert("state".to_owned(), "stopped".to_owned());
                    stalled.insert(labels);
                }
                _ => {
                    let rule = SERIES_RULES.iter().find(|rule| rule.metric == metric);
                    found.extend(rule.and_then(|rule| self.of_series(rule, labels, value, now)));
                }
            }
        }
        found.retain(|Symptom { alert, .. }| {
            alert.rule != CHANNEL_STOPPED || !stalled.contains(&alert.labels)
        });
        if free < FREE_SHARE_MIN * size {
            let alert = Alert::new(DISK_FULL, &self.site, [("instance", &*self.node)]);
            found.push(Symptom { alert, health: Health::Wrong, value: free });
        }
        found.sort_by(|a, b| a.alert.cmp(&b.alert));
        found
    }

    fn of_series(
        &mut self,
        rule: &SeriesRule,
        mut labels: BTreeMap<String, String>,
        value: f64,
        now: Duration,
    ) -> Option<Symptom> {
        if let Some((name, wanted)) = rule.only {
            labels.get(name).filter(|has| wanted.contains(&has.as_str()))?;
        }
        if rule.of_node {
            labels.insert("instance".to_owned(), self.node.clone());
        }
        let alert = Alert { rule: rule.rule.to_owned(), site: self.site.clone(), labels };
        let is_wrong = match rule.test {
            SeriesTest::AboveZero => value > 0.0,
            SeriesTest::Zero => value == 0.0,
            SeriesTest::Rose(within) if value > 0.0 => {
                let (last, rose) = self.counters.entry(alert.clone()).or_insert((value, now));
                if std::mem::replace(last, value) < value {
                    *rose = now;
                }
                now - *rose < within
            }
            SeriesTest::Rose(_) => false,
        };
        match is_wrong {
            true => Some(Symptom { alert, health: Health::Wrong, value }),
            // For other rules, a zero proves nothing, because a node that has handed its work over also
            // reports zero.
            false => {
                (rule.rule == SITES_DIFFER).then_some(Symptom { alert, health: Health::Well, value: 0.0 })
            }
        }
    }

    /// Checks the capture lag. A node that takes over a dead database knows no lag, so it counts from the
    /// takeover.
    fn of_databases(&mut self, lags: &BTreeMap<String, Option<Duration>>, now: Duration) -> Vec<Symptom> {
        self.unread.retain(|instance, _| lags.get(instance) == Some(&None));
        let mut found = Vec::new();
        for (instance, known) in lags {
            let lag = known.unwrap_or_else(|| now - *self.unread.entry(instance.clone()).or_insert(now));
            let health = match known {
                _ if lag > NOT_READ_AFTER => Health::Wrong,
                None => Health::Unsure,
                Some(_) => continue,
            };
            let alert = Alert::new(NOT_READ, &self.site, [("database", &**instance)]);
            found.push(Symptom { alert, health, value: lag.as_secs_f64() });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::rules::{self, SITE_DOWN, WITHOUT_LEADER};

    const DIRECTION: [(&str, &str); 3] =
        [("channel", "orders"), ("source", "sh.main"), ("target", "bj.main")];

    fn sample(metric: &'static str, labels: &[(&str, &str)], value: f64) -> MetricSample {
        assert!(is_watched(metric), "{metric}");
        let labels = labels.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        MetricSample { metric, labels, value }
    }

    fn channel_state(state: &str) -> MetricSample {
        let [channel, source, target] = DIRECTION;
        sample("weft_channel_state", &[channel, source, target, ("state", state)], 1.0)
    }

    fn find(finder: &mut SymptomFinder, samples: Vec<MetricSample>, second: u64) -> Vec<Symptom> {
        finder.find(samples, &BTreeMap::new(), Duration::from_secs(second))
    }

    /// Fails if a critical rule is added or changed without the same change to what the nodes evaluate.
    #[test]
    fn the_nodes_look_for_what_each_critical_rule_asks() {
        let mut judged = BTreeMap::from([
            (SITE_DOWN, "(up{job=\"weft\"}) == 0".to_owned()),
            (WITHOUT_LEADER, "(weft_site_leader) == 0".to_owned()),
            (DISK_FULL, format!("weft_node_disk_free_bytes < {FREE_SHARE_MIN} * weft_node_disk_size_bytes")),
            (NOT_READ, format!("(weft_binlog_lag_seconds) > {}", NOT_READ_AFTER.as_secs())),
        ]);
        for SeriesRule { rule, metric, only, test, .. } in SERIES_RULES {
            let asked = match (test, only) {
                _ if rule == SITES_DIFFER => format!("{metric}[1d] > 0"),
                _ if rule == CHANNEL_STOPPED => {
                    format!("{metric}{{state=\"stopped\"}} == 1 unless ignoring (state) {STALLED} == 1")
                }
                (SeriesTest::Zero, _) => format!("{metric} == 0"),
                (SeriesTest::AboveZero, None) => format!("{metric} > 0"),
                (SeriesTest::AboveZero, Some((name, of))) => format!("{metric}{{{name}=\"{}\"}} == 1", of[0]),
                (SeriesTest::Rose(within), only) => {
                    let only = only.map(|(name, of)| format!("{{{name}=~\"{}\"}}", of.join("|")));
                    format!("increase({metric}{}[{}m]) > 0", only.unwrap_or_default(), within.as_secs() / 60)
                }
            };
            judged.insert(rule, asked);
        }
        assert_eq!(rules::critical().len(), judged.len(), "{:#?}", rules::critical());
        for rule in rules::critical() {
            let bare = |text: &str| text.replace(['(', ')'], "");
            let asked = judged.get(rule.name).unwrap_or_else(|| panic!("no node looks for {}", rule.name));
            assert!(bare(rule.expression).ends_with(&bare(asked)), "{}: nodes ask {asked}", rule.name);
        }
    }

    #[test]
    fn every_symptom_has_what_the_words_of_its_rule_name() {
        let (channel, database) = (("channel", "orders"), ("database", "bj.main"));
        let samples = vec![
            sample("weft_node_disk_free_bytes", &[], 3_145_728.0),
            sample("weft_node_disk_size_bytes", &[], 1e9),
            sample("weft_buffer_write_failures_total", &[database], 1.0),
            channel_state("stopped"),
            channel_state("running"),
            sample("weft_channel_held_tables", &DIRECTION, 2.0),
            sample("weft_shard_inserts_met_total", &DIRECTION, 1.0),
            sample("weft_shard_losses_total", &DIRECTION, 1.0),
            sample("weft_shard_orphaning_evictions_total", &DIRECTION, 1.0),
            sample("weft_shard_merges_unfit_total", &DIRECTION, 1.0),
            sample("weft_verify_different_keys", &DIRECTION, 3.0),
            sample("weft_verify_table_different_keys", &[channel, ("table", "shop.a, \"b\"\nc")], 4.0),
            sample("weft_verify_table_different_keys", &[channel, ("table", "shop.gone")], f64::NAN),
            sample("weft_verify_unverified_tables", &[channel, database], 1.0),
            sample("weft_global_stalled", &[database], 1.0),
            sample("weft_global_omitted_tables", &[database], 1.0),
            sample("weft_global_partial_xa_transactions_total", &[database], 1.0),
            sample("weft_broker_up", &[("broker", "bus")], 0.0),
            sample("weft_orphans_unresolved", &[channel, database], 1.0),
            sample("weft_gateway_broken_tables", &[("app", "shop")], 1.0),
            sample("weft_feed_state", &[("feed", "f"), ("state", "stopped")], 1.0),
            sample("weft_feed_refusals_total", &[("feed", "f"), ("code", "410")], 1.0),
            sample("weft_feed_refusals_total", &[("feed", "f"), ("code", "503")], 1.0),
        ];
        let lags = BTreeMap::from([("bj.main".to_owned(), Some(Duration::from_secs(125)))]);
        let found = SymptomFinder::new("bj-1", "bj").find(samples, &lags, Duration::ZERO);
        assert_eq!(found.len() + 2, rules::critical().len(), "{found:#?}");
        let mut summaries = Vec::new();
        for Symptom { alert, value, .. } in found {
            let rule = rules::named(&alert.rule).expect("it is critical");
            let (summary, runbook) = (alert.fill(rule.summary, value), alert.fill(&rule.runbook, value));
            assert!(
                runbook.ends_with('.') && !format!("{summary}{runbook}").contains(['?', '{']),
                "{runbook}"
            );
            summaries.push(summary);
        }
        for said in [
            "The disk of node bj-1 has 3MiB left",
            "Nothing was read from bj.main for 2m 5s",
            "Channel orders from sh.main to bj.main holds 2 of its tables",
            "Table shop.a, \"b\" c of channel orders differs between sites in 4 keys",
        ] {
            assert!(summaries.iter().any(|summary| summary == said), "{said}: {summaries:#?}");
        }
    }

    #[test]
    fn a_direction_that_is_stopped_for_a_link_or_a_database_is_no_second_alert() {
        for (stalled, alerts) in [(0.0, 1), (1.0, 0)] {
            let samples = vec![channel_state("stopped"), sample(STALLED, &DIRECTION, stalled)];
            assert_eq!(find(&mut SymptomFinder::new("bj-1", "bj"), samples, 0).len(), alerts);
        }
    }

    #[test]
    fn a_counter_is_wrong_for_a_while_after_each_rise() {
        let mut finder = SymptomFinder::new("bj-1", "bj");
        for (count, second, wrong) in [(0, 0, 0), (1, 5, 1), (1, 904, 1), (1, 905, 0), (2, 2_000, 1)] {
            let samples = vec![sample("weft_shard_losses_total", &DIRECTION, f64::from(count))];
            assert_eq!(find(&mut finder, samples, second).len(), wrong, "at {second}");
        }
    }

    #[test]
    fn a_database_that_was_dead_when_the_node_took_it_over_is_not_read() {
        let (mut finder, lags) = (SymptomFinder::new("bj-1", "bj"), [("bj.main".to_owned(), None)].into());
        let mut health = |second| finder.find(Vec::new(), &lags, Duration::from_secs(second))[0].health;
        assert_eq!([100, 160, 161].map(&mut health), [Health::Unsure, Health::Unsure, Health::Wrong]);
    }
}
