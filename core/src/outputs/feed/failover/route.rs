//! Finds the path between two instances, and translates an SCN along it for a feed failover.
//!
//! Each step goes to a neighbour. If `from` had applied `to` up to some SCN, then it had everything that `to`
//! had at that SCN:
//!
//! | The change came to `to` | Why `from` had it |
//! |---|---|
//! | from an application, or from a site for which `to` relays | `from` has applied it |
//! | from `from` | it was at `from` first |
//! | from a neighbour of both | this is not certain, so the SCN is lowered until `to` had received no more from that neighbour than `from` had applied |

use std::collections::{BTreeSet, VecDeque};

use super::report::ProgressReport;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::transport::channel::routes::Routes;

#[derive(Debug, Clone, PartialEq, Eq)]
struct RouteStep {
    from: InstanceId,
    to: InstanceId,
    /// The neighbours from which both get the changes of some origin.
    shared: Vec<InstanceId>,
}

/// How the changes of an origin reach the new instance, unless they pass it on their way to the old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OriginWay {
    ThroughOld,
    /// From this neighbour, which they also pass on their way to the old instance.
    ThroughShared(InstanceId),
    Separate,
}

/// From the old instance to the new one, over the two-way channels of one set of tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverRoute {
    steps: Vec<RouteStep>,
    origins: Vec<(InstanceId, OriginWay)>,
}

/// Why there is no route.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoFailoverRoute {
    #[error("no two-way channels connect {old} and {new} for the feed's tables")]
    Unconnected { old: String, new: String },
    #[error(
        "{from} and {to} receive the changes of {origin} from different neighbours, because the channels \
         form a ring"
    )]
    Ring { from: String, to: String, origin: String },
}

/// The changes of an origin, after this SCN of the old instance, that the new instance may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnreceivedAfter {
    pub origin: InstanceId,
    pub after: Scn,
}

/// Up to which SCNs of the old instance the new one has its changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReceivedUpTo {
    /// Those that reach the new instance through the old one.
    pub relayed: Scn,
    pub all: Scn,
}

impl FailoverRoute {
    /// `directions` are pairs of full names, as (from, to).
    ///
    /// # Errors
    /// Positions cannot be translated in this topology.
    pub fn new<'a>(
        directions: &[(&'a str, &'a str)],
        old: &'a str,
        new: &'a str,
    ) -> Result<FailoverRoute, NoFailoverRoute> {
        let routes = Routes::new(directions.iter().copied());
        let instances: BTreeSet<&'a str> = directions.iter().map(|(from, _)| *from).collect();
        // From the target back to the origin, both included.
        let way = |origin: &'a str, target: &'a str| -> Vec<&'a str> {
            std::iter::successors(Some(target), |at| routes.before(origin, *at)).collect()
        };
        let path = way(old, new);
        if path.len() < 2 {
            return Err(NoFailoverRoute::Unconnected { old: old.to_owned(), new: new.to_owned() });
        }
        let mut steps = Vec::new();
        for pair in path.windows(2).rev() {
            let (to, from, mut shared) = (pair[0], pair[1], BTreeSet::new());
            for origin in instances.iter().copied() {
                match (routes.before(origin, from), routes.before(origin, to)) {
                    (into_from, into_to) if into_from == Some(to) || into_to == Some(from) => {}
                    (Some(one), Some(other)) if one == other => shared.extend([InstanceId::of(one)]),
                    _ => {
                        let [from, to, origin] = [from, to, origin].map(str::to_owned);
                        return Err(NoFailoverRoute::Ring { from, to, origin });
                    }
                }
            }
            let (from, to) = (InstanceId::of(from), InstanceId::of(to));
            steps.push(RouteStep { from, to, shared: shared.into_iter().collect() });
        }
        let mut origins = Vec::new();
        for origin in instances {
            let (to_old, to_new) = (way(origin, old), way(origin, new));
            let kind = match to_new.get(1) {
                _ if to_old.contains(&new) => continue,
                _ if to_new.ends_with(&to_old) && to_new.starts_with(&path) => OriginWay::ThroughOld,
                Some(neighbour) if to_old.contains(neighbour) => {
                    OriginWay::ThroughShared(InstanceId::of(neighbour))
                }
                _ => OriginWay::Separate,
            };
            origins.push((InstanceId::of(origin), kind));
        }
        Ok(FailoverRoute { steps, origins })
    }

    /// Finds where a reader continues that has read the old instance up to `read`.
    pub fn forward(&self, read: Scn) -> ScnTranslation {
        let steps = self.steps.iter().cloned().collect();
        ScnTranslation { steps, scn: read, limits: Vec::new(), last_epoch: Scn::EPOCH_MAX }
    }

    /// Finds the two SCNs of [`ReceivedUpTo`], in the order of its fields. `tip` is the newest SCN of the new instance.
    pub fn backward(&self, tip: Scn, read: Scn) -> [ScnTranslation; 2] {
        [false, true].map(|with_shared| {
            let reversed = |step: &RouteStep| RouteStep {
                from: step.to,
                to: step.from,
                shared: if with_shared { step.shared.clone() } else { Vec::new() },
            };
            // A later epoch of the old instance need not have what the reader has read.
            let steps = self.steps.iter().rev().map(reversed).collect();
            ScnTranslation { steps, scn: tip, limits: Vec::new(), last_epoch: read.epoch }
        })
    }

    /// What the new instance may lack of the changes up to `read`. `own` is its newest report, and the reader came at `asked`.
    pub fn unreceived(
        &self,
        read: Scn,
        received: ReceivedUpTo,
        own: Option<&ProgressReport>,
        asked: Micros,
    ) -> Vec<UnreceivedAfter> {
        let is_current =
            |neighbour| own.and_then(|own| own.source(neighbour)).is_some_and(|known| known.time > asked);
        let lacks = |&(origin, way): &(InstanceId, OriginWay)| {
            let after = match way {
                OriginWay::ThroughOld => received.relayed,
                OriginWay::ThroughShared(neighbour) if is_current(neighbour) => return None,
                OriginWay::ThroughShared(_) | OriginWay::Separate => received.all,
            };
            (after < read).then_some(UnreceivedAfter { origin, after })
        };
        self.origins.iter().filter_map(lacks).collect()
    }
}

/// Why an SCN cannot be translated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Untranslatable {
    /// The history has no report of this instance that is early enough.
    NoReport(InstanceId),
    /// This instance changed its primary, and the reports from before and after that cannot be compared.
    NewPrimary(InstanceId),
}

/// The translation of an SCN along a route. The caller repeatedly supplies the newest report that
/// [fits](ScnTranslation::fits).
#[derive(Debug, Clone)]
pub struct ScnTranslation {
    steps: VecDeque<RouteStep>,
    scn: Scn,
    /// In the second half of a step: how far `from` had applied each shared neighbour.
    limits: Vec<(InstanceId, Scn)>,
    /// The result must not be of a later epoch.
    last_epoch: u32,
}

impl ScnTranslation {
    /// Returns the translated SCN, or `None` if another report is needed.
    pub fn result(&self) -> Option<Scn> {
        self.steps.is_empty().then_some(self.scn)
    }

    /// Returns the report of one heartbeat that is needed next, and whether it is early enough. If it is not,
    /// no later report is. Returns `None` if the heartbeat has no usable report.
    pub fn fits<'a>(&self, reports: &'a [ProgressReport]) -> Option<(&'a ProgressReport, bool)> {
        let step = self.steps.front()?;
        let instance = if self.limits.is_empty() { step.from } else { step.to };
        let report = reports.iter().find(|report| report.instance == instance)?;
        let is_late = if self.limits.is_empty() {
            let is_of_later_epoch = |scn: Scn| self.steps.len() == 1 && scn.epoch > self.last_epoch;
            report.at > self.scn || is_of_later_epoch(report.source(step.to)?.applied)
        } else {
            let is_beyond = |(source, limit): &(InstanceId, Scn)| {
                report.source(*source).is_some_and(|known| known.received > *limit)
            };
            self.limits.iter().any(is_beyond)
        };
        let has_shared = step.shared.iter().all(|source| report.source(*source).is_some());
        (is_late || has_shared).then_some((report, !is_late))
    }

    /// Takes a report that fits, or `None` if there is none. The newer the report is, the fewer changes are
    /// repeated.
    ///
    /// # Errors
    /// See [`Untranslatable`].
    pub fn take(&mut self, report: Option<&ProgressReport>) -> Result<(), Untranslatable> {
        let Some(step) = self.steps.front() else { return Ok(()) };
        let missing = Untranslatable::NoReport(if self.limits.is_empty() { step.from } else { step.to });
        let report = report.ok_or(missing)?;
        let progress = |source: InstanceId| report.source(source).ok_or(missing);
        // A promoted server may send transactions again under later SCNs, so SCNs of different epochs prove nothing.
        if self.limits.is_empty() {
            if report.at.epoch != self.scn.epoch {
                return Err(Untranslatable::NewPrimary(step.from));
            }
            self.scn = progress(step.to)?.applied;
            for source in &step.shared {
                self.limits.push((*source, progress(*source)?.applied));
            }
        } else {
            for (source, limit) in std::mem::take(&mut self.limits) {
                if progress(source)?.received.epoch != limit.epoch {
                    return Err(Untranslatable::NewPrimary(source));
                }
            }
            self.scn = self.scn.min(report.captured);
        }
        if self.limits.is_empty() {
            self.steps.pop_front();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::SourceProgress;
    use super::*;

    fn route(links: &[(&str, &str)], old: &str, new: &str) -> Result<FailoverRoute, NoFailoverRoute> {
        let directions: Vec<_> = links.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).collect();
        FailoverRoute::new(&directions, old, new)
    }

    #[test]
    fn rings_and_unconnected_instances_have_no_route() {
        let ring = [("a", "b"), ("b", "c"), ("c", "d"), ("d", "a")];
        assert!(matches!(route(&ring, "b", "c"), Err(NoFailoverRoute::Ring { .. })));
        assert!(matches!(route(&ring[..1], "c", "a"), Err(NoFailoverRoute::Unconnected { .. })));
        assert!(route(&ring[..3], "a", "d").is_ok());
    }

    #[test]
    fn a_report_from_before_a_change_of_primary_does_not_translate_a_later_position() {
        let (a, b, applied) = (InstanceId::of("a"), InstanceId::of("b"), Scn::of_transaction(1, 1, 50));
        let sources = vec![SourceProgress { source: b, applied, received: applied, time: Micros(1) }];
        let at = Scn::of_transaction(1, 1, 900);
        let report = ProgressReport { instance: a, at, captured: at, sources };
        let translate = |read: Scn| {
            let mut translation = route(&[("a", "b")], "a", "b").expect("neighbours").forward(read);
            translation.take(Some(&report)).map(|()| translation.result())
        };
        assert_eq!(translate(at), Ok(Some(applied)));
        assert_eq!(translate(Scn::of_transaction(2, 1, 4)), Err(Untranslatable::NewPrimary(a)));
    }
}
