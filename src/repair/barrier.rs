//! The [barrier](crate::barrier) for one table: waits until everything that was committed anywhere has arrived everywhere.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep_until};
use weft_actors::arrival::{ArrivalProbe, SourceEpochs, arrival_everywhere, current_epochs};
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;

use super::scope::TableScope;
use super::sites::{RepairError, RepairReply, RepairRequest, RepairSites};

/// A node of an older release does not wait for progress before it replies.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The wait for a direction ends once it has made no progress for this long.
const NO_PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Fails at once if a direction is stopped, instead of after a comparison that takes hours.
pub(super) async fn require_running(sites: &dyn RepairSites, scope: &TableScope) -> Result<(), RepairError> {
    for direction in &scope.directions {
        watermark(sites, scope, direction, None).await?;
    }
    Ok(())
}

/// Returns the epochs in which the changes arrived.
pub async fn pass(sites: &dyn RepairSites, scope: &TableScope) -> Result<SourceEpochs, RepairError> {
    let probes = probes(sites, scope);
    arrival_everywhere(&probes, scope.hops).await
}

/// See [`current_epochs`].
pub(super) async fn epochs(sites: &dyn RepairSites, scope: &TableScope) -> Result<SourceEpochs, RepairError> {
    let probes = probes(sites, scope);
    current_epochs(&probes).await
}

fn probes<'a>(sites: &'a dyn RepairSites, scope: &'a TableScope) -> Vec<TableProbe<'a>> {
    scope.directions.iter().map(|direction| TableProbe { sites, scope, direction }).collect()
}

/// Observes a direction for one table. Other tables may be held, but it gives up if the direction does not run.
struct TableProbe<'a> {
    sites: &'a dyn RepairSites,
    scope: &'a TableScope,
    direction: &'a DirectionName,
}

impl ArrivalProbe for TableProbe<'_> {
    type Error = RepairError;

    fn position(&self) -> BoxFuture<'_, Result<Option<Scn>, RepairError>> {
        tip(self.sites, self.direction).boxed()
    }

    fn watermark(&self, wanted: Option<Scn>) -> BoxFuture<'_, Result<Option<Scn>, RepairError>> {
        async move {
            let mut moved = (None, Instant::now());
            loop {
                let asked = Instant::now();
                let now = watermark(self.sites, self.scope, self.direction, wanted).await?;
                if now >= wanted {
                    return Ok(now);
                }
                if now != moved.0 {
                    moved = (now, Instant::now());
                } else if moved.1.elapsed() > NO_PROGRESS_TIMEOUT {
                    let DirectionName { from, to, .. } = self.direction;
                    return Err(RepairError::Away(format!(
                        "replication from {from} to {to} is making no progress; run weft status to see why"
                    )));
                }
                sleep_until(asked + LOOK_EVERY).await;
            }
        }
        .boxed()
    }
}

async fn tip(sites: &dyn RepairSites, direction: &DirectionName) -> Result<Option<Scn>, RepairError> {
    scn(sites.ask(&direction.from, RepairRequest::Tip).await?)
}

async fn watermark(
    sites: &dyn RepairSites,
    scope: &TableScope,
    direction: &DirectionName,
    until: Option<Scn>,
) -> Result<Option<Scn>, RepairError> {
    let DirectionName { channel, from, to } = direction.clone();
    let table = scope.copies.iter().find(|copy| copy.instance == from).map(|copy| copy.table.clone());
    let unless_copying = scope.waits_for_copies;
    scn(sites.ask(&to, RepairRequest::Watermark { channel, from, table, unless_copying, until }).await?)
}

fn scn(answer: RepairReply) -> Result<Option<Scn>, RepairError> {
    match answer {
        RepairReply::Scn(scn) => Ok(scn),
        other => Err(other.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::Mutex;

    use super::*;
    use crate::verify::session::SideServer;

    /// Replies with these positions, as epoch and offset, one after the other.
    struct Scripted {
        tips: Mutex<VecDeque<(u32, u64)>>,
        watermarks: Mutex<VecDeque<(u32, u64)>>,
    }

    impl RepairSites for Scripted {
        fn server(&self, _: &str) -> SideServer {
            unreachable!("a barrier reads no table")
        }

        fn replica(&self, _: &str) -> SideServer {
            unreachable!("a barrier reads no table")
        }

        fn ask<'a>(
            &'a self,
            _: &'a str,
            request: RepairRequest,
        ) -> BoxFuture<'a, Result<RepairReply, RepairError>> {
            let script = if matches!(request, RepairRequest::Tip) { &self.tips } else { &self.watermarks };
            let (epoch, offset) =
                script.lock().expect("nobody panicked").pop_front().expect("it has passed by now");
            std::future::ready(Ok(RepairReply::Scn(Some(Scn::of_transaction(epoch, 1, offset))))).boxed()
        }
    }

    /// Only the node that died had read the backlog. Its successor reads it again from the promoted replica, so the first
    /// watermark of the new epoch is above the old position although nearly all of the backlog is still in flight.
    #[tokio::test]
    async fn after_a_promotion_the_barrier_waits_for_the_backlog_in_the_new_epoch() {
        let sites = Scripted {
            tips: Mutex::new([(1, 900), (2, 800)].into()),
            watermarks: Mutex::new([(1, 100), (2, 10), (2, 400), (2, 800)].into()),
        };
        let direction =
            DirectionName { channel: "orders".into(), from: "bj.main".into(), to: "sh.main".into() };
        let scope = TableScope {
            copies: Vec::new(),
            writers: 2,
            directions: vec![direction],
            hops: 1,
            waits_for_copies: false,
        };
        assert_eq!(pass(&sites, &scope).await.expect("all answer"), SourceEpochs(vec![Some(2)]));
        assert_eq!(sites.watermarks.lock().expect("nobody panicked").len(), 0, "it passed too early");
    }
}
