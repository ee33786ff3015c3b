//! Reports an instance's unverified and differing tables in the status and in the metrics.

use std::collections::BTreeSet;

use weft_actors::metrics;
use weft_actors::status::unverified::{DifferenceStatus, UnverifiedStatus};
use weft_core::common::unverified::{DoubtCause, StoredDoubt};

use super::InstanceMarks;

/// The maximum number of marks of one kind that are listed for a channel, because nodes send each other their
/// status every second.
const LISTED_MAX: usize = 100;
const ALL_TABLES: &str = "*";

pub(super) fn table_of(mark: &StoredDoubt) -> String {
    mark.table.as_ref().map_or_else(|| ALL_TABLES.to_owned(), ToString::to_string)
}

/// A mark, and why its table could not be compared.
type Listed = (StoredDoubt, Option<String>);

impl InstanceMarks {
    pub fn unverified(&self) -> Vec<UnverifiedStatus> {
        let shown = |(channel, (mark, problem)): (&str, Listed)| UnverifiedStatus {
            channel: channel.to_owned(),
            instance: self.instance.clone(),
            table: table_of(&mark),
            cause: mark.cause.as_str().to_owned(),
            reason: mark.cause.reason().to_owned(),
            since_ms: mark.since.0 / 1_000,
            problem: match mark.cause {
                DoubtCause::MergedTwice => Some(format!(
                    "a comparison cannot find a sum that is wrong at all sites; check the sums yourself, and then \
                     run weft verify dismiss {channel}"
                )),
                DoubtCause::TriggerFired => Some(format!(
                    "what the triggers wrote may be doubled at all sites; check it yourself, and then run weft verify \
                     dismiss {channel}"
                )),
                _ => mark.problem.or(problem),
            },
        };
        self.listed(false).into_iter().map(shown).collect()
    }

    pub fn differences(&self) -> Vec<DifferenceStatus> {
        let shown = |(channel, (mark, _)): (&str, Listed)| DifferenceStatus {
            channel: channel.to_owned(),
            instance: self.instance.clone(),
            table: table_of(&mark),
            rows: mark.rows,
            since_ms: mark.since.0 / 1_000,
            problem: mark.problem,
        };
        self.listed(true).into_iter().map(shown).collect()
    }

    /// Lists the differing or the unverified tables of each channel. One last entry summarizes those beyond
    /// the limit.
    fn listed(&self, differences: bool) -> Vec<(&str, Listed)> {
        let mut listed = Vec::new();
        for (name, channel) in &self.channels {
            channel.agenda.update(|agenda| {
                let mut marks =
                    agenda.marks().filter(|(mark, _)| (mark.cause == DoubtCause::Difference) == differences);
                for (mark, problem) in marks.by_ref().take(LISTED_MAX) {
                    listed.push((name.as_str(), (mark.clone(), problem.map(str::to_owned))));
                }
                let rest: Vec<&StoredDoubt> = marks.map(|(mark, _)| mark).collect();
                if let Some(&first) = rest.first() {
                    let (count, instance) = (rest.len(), &self.instance);
                    let problem =
                        Some(format!("{count} more tables are listed in weft.unverified at {instance}"));
                    let rows = rest.iter().map(|mark| mark.rows).sum();
                    listed.push((
                        name.as_str(),
                        (StoredDoubt { table: None, rows, problem, ..first.clone() }, None),
                    ));
                }
            });
        }
        listed
    }

    pub(super) fn measure(&self) {
        for (name, channel) in &self.channels {
            let count = |differences: bool| {
                channel.agenda.update(|agenda| {
                    let marks = agenda
                        .marks()
                        .filter(|(mark, _)| (mark.cause == DoubtCause::Difference) == differences);
                    marks.map(|(mark, _)| &mark.table).collect::<BTreeSet<_>>().len() as f64
                })
            };
            let labels = [("channel", name.as_str()), ("database", self.instance.as_str())];
            metrics::VERIFY_UNVERIFIED_TABLES.gauge(&labels).set(count(false));
            metrics::VERIFY_DIFFERENT_TABLES.gauge(&labels).set(count(true));
        }
    }
}
