//! The progress reports in heartbeats, which say how far an instance has applied the changes of the other
//! instances. A feed failover uses them to translate positions between sites.
//!
//! Each heartbeat transaction has the instance's own report, and the newest report that it has received of
//! every other instance. A site's binlog therefore keeps the last report of a lost site. Format 1 is text,
//! split into rows of `weft.heartbeat` that are named `/feeds/0`, `/feeds/1` and so on. Earlier releases
//! ignore those rows.
//!
//! | Part | Separator | Contents |
//! |---|---|---|
//! | the text | `;` | `1`, then the reports, the writer's own one first |
//! | a report | `+` | its head, then its sources |
//! | a head | `,` | instance, `at`, `captured` |
//! | a source | `,` | instance, `applied`, `received`, `time` |

use std::collections::BTreeMap;

use crate::capture::binlog::format::Format;
use crate::capture::stamp::heartbeat_rows;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Transaction};

const FORMAT: &str = "1";
/// No instance can have a name that starts like this.
const ROW_PREFIX: &str = "/feeds/";
/// The width of the column `node`.
const ROW_BYTES: usize = 64;

/// How far one instance was when it wrote a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgressReport {
    pub instance: InstanceId,
    /// The SCN of the heartbeat. Its writer cannot know it, so whoever reads the heartbeat fills it in.
    pub at: Scn,
    /// An SCN of the instance that was committed before the sources were looked at.
    pub captured: Scn,
    /// A source is missing while nothing certain is known of one of its directions.
    pub sources: Vec<SourceProgress>,
}

/// How far the directions from one neighbour were, in that neighbour's SCNs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceProgress {
    pub source: InstanceId,
    /// Everything up to here (inclusive) was applied before the report's `at`.
    pub applied: Scn,
    /// Nothing after this was applied up to the report's `captured`.
    pub received: Scn,
    /// Everything that the source had at this time of its clock was applied.
    pub time: Micros,
}

impl SourceProgress {
    /// Combines the progress of two directions from the same source into bounds that hold for both.
    #[must_use]
    pub fn with(self, other: SourceProgress) -> SourceProgress {
        SourceProgress {
            source: self.source,
            applied: self.applied.min(other.applied),
            received: self.received.max(other.received),
            time: self.time.min(other.time),
        }
    }

    fn parse(text: &str) -> Option<SourceProgress> {
        let mut fields = text.split(',');
        Some(SourceProgress {
            source: InstanceId(fields.next()?.parse().ok()?),
            applied: fields.next()?.parse().ok()?,
            received: fields.next()?.parse().ok()?,
            time: Micros(fields.next()?.parse().ok()?),
        })
    }
}

impl ProgressReport {
    pub fn source(&self, source: InstanceId) -> Option<&SourceProgress> {
        self.sources.iter().find(|known| known.source == source)
    }

    fn text(&self) -> String {
        let short = |scn: Scn| format!("{}-{}-{}", scn.epoch, scn.log_index, scn.log_pos);
        let head = format!("{},{},{}", self.instance.0, short(self.at), short(self.captured));
        let sources = self.sources.iter().map(|one| {
            format!("{},{},{},{}", one.source.0, short(one.applied), short(one.received), one.time.0)
        });
        std::iter::once(head).chain(sources).collect::<Vec<_>>().join("+")
    }

    fn parse(text: &str) -> Option<ProgressReport> {
        let mut parts = text.split('+');
        let mut head = parts.next()?.split(',');
        Some(ProgressReport {
            instance: InstanceId(head.next()?.parse().ok()?),
            at: head.next()?.parse().ok()?,
            captured: head.next()?.parse().ok()?,
            sources: parts.map(SourceProgress::parse).collect::<Option<_>>()?,
        })
    }
}

/// The rows that an instance writes with its heartbeat, as the columns `instance` and `node`.
pub fn to_rows<'a>(
    own: &ProgressReport,
    heard: impl IntoIterator<Item = &'a ProgressReport>,
) -> Vec<(String, String)> {
    let mut newest: BTreeMap<InstanceId, &ProgressReport> = BTreeMap::new();
    for report in heard.into_iter().filter(|report| report.instance != own.instance) {
        let known = newest.entry(report.instance).or_insert(report);
        if report.at > known.at {
            *known = report;
        }
    }
    let others = newest.into_values().map(ProgressReport::text);
    let text = [FORMAT.to_owned(), own.text()].into_iter().chain(others).collect::<Vec<_>>().join(";");
    let row = |(index, part): (usize, &[u8])| {
        (format!("{ROW_PREFIX}{index}"), String::from_utf8_lossy(part).into_owned())
    };
    text.as_bytes().chunks(ROW_BYTES).enumerate().map(row).collect()
}

/// Returns the reports in the rows of the heartbeat with this SCN, or `None` if it has none that this release
/// can read.
pub fn from_rows(rows: &[(String, String)], at: Scn) -> Option<Vec<ProgressReport>> {
    let parts: BTreeMap<usize, &str> = rows
        .iter()
        .filter_map(|(name, part)| Some((name.strip_prefix(ROW_PREFIX)?.parse().ok()?, part.as_str())))
        .collect();
    let text: String = parts.into_values().collect();
    let mut texts = text.split(';');
    texts.next().filter(|format| *format == FORMAT)?;
    let mut reports: Vec<ProgressReport> = texts.map(ProgressReport::parse).collect::<Option<_>>()?;
    let own = reports.first_mut()?;
    own.at = at;
    // The report was made for a former primary, and the server that logged it may have applied less.
    if own.captured.epoch != at.epoch {
        own.sources.clear();
    }
    Some(reports)
}

/// Returns the reports in a frame, given its format description event, or `None` if it is not a heartbeat
/// with reports.
pub fn reports_in(frame: &Transaction, format: &[u8]) -> Option<Vec<ProgressReport>> {
    if !matches!(frame.header.body, Body::Heartbeat { .. }) {
        return None;
    }
    from_rows(&heartbeat_rows(&frame.raw, &Format::parse(format).ok()?)?, frame.header.scn)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Existing binlogs contain this format.
    #[test]
    fn reports_of_format_1_are_read_as_they_were_written() {
        let scn = |log_pos| Scn::of_transaction(1, 2, log_pos);
        let report = |instance, at, source| ProgressReport {
            instance: InstanceId(instance),
            at,
            captured: scn(300),
            sources: vec![SourceProgress {
                source: InstanceId(source),
                applied: scn(40),
                received: scn(50),
                time: Micros(6),
            }],
        };
        let heard = [report(8, scn(400), 7), report(8, scn(350), 7), report(7, scn(1), 8)];
        let mut rows = to_rows(&report(7, Scn::ZERO, 8), &heard);
        let text: String = rows.iter().map(|(_, part)| part.as_str()).collect();
        assert_eq!(text, "1;7,0-0-0,1-2-300+8,1-2-40,1-2-50,6;8,1-2-400,1-2-300+7,1-2-40,1-2-50,6");
        assert_eq!(rows.len(), 2);
        rows.push(("sh.main".to_owned(), "sh-1".to_owned()));
        rows.reverse();
        assert_eq!(from_rows(&rows, scn(900)), Some(vec![report(7, scn(900), 8), heard[0].clone()]));
        assert_eq!(from_rows(&rows[..1], scn(900)), None);
        let after_promotion = from_rows(&rows, Scn::of_transaction(2, 1, 4)).expect("they can be read");
        assert!(after_promotion[0].sources.is_empty());
    }
}
