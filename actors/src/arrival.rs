//! Waits until the changes of a source have arrived at a target, even if the source's primary changes meanwhile.

use futures::future::{BoxFuture, try_join_all};
use weft_core::apply::repair::BarrierState;
use weft_core::common::scn::Scn;

/// One direction, as [`arrival`] observes it.
pub trait ArrivalProbe: Sync {
    type Error;

    /// The SCN that covers everything that the source has committed until now.
    fn position(&self) -> BoxFuture<'_, Result<Option<Scn>, Self::Error>>;
    /// Waits until the direction's watermark is at or after `wanted`, and returns it.
    fn watermark(&self, wanted: Option<Scn>) -> BoxFuture<'_, Result<Option<Scn>, Self::Error>>;
}

/// Waits until the direction has applied everything up to `wanted`, and returns the position that it has passed. That is a
/// later one if the source's primary has changed, because the changes may then have been captured again under later SCNs.
///
/// # Errors
/// Those of the probe.
pub async fn arrival<P: ArrivalProbe>(probe: &P, mut wanted: Option<Scn>) -> Result<Option<Scn>, P::Error> {
    let mut seen_before = None;
    loop {
        let watermark = probe.watermark(wanted).await?;
        match BarrierState::of(wanted, seen_before, watermark) {
            BarrierState::Arrived => return Ok(wanted),
            BarrierState::TipIsStale => (wanted, seen_before) = (probe.position().await?, watermark),
            BarrierState::Behind => {}
        }
    }
}

/// The SCN epoch of each direction's source, in the order of the probes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SourceEpochs(pub Vec<Option<u32>>);

impl SourceEpochs {
    fn of(positions: &[Option<Scn>]) -> SourceEpochs {
        SourceEpochs(positions.iter().map(|position| position.map(|scn| scn.epoch)).collect())
    }
}

/// Waits until everything that was committed anywhere has arrived everywhere, and returns the epochs in which it arrived.
/// A change travels over at most `hops` directions.
///
/// # Errors
/// Those of the probes.
pub async fn arrival_everywhere<P: ArrivalProbe>(
    probes: &[P],
    hops: usize,
) -> Result<SourceEpochs, P::Error> {
    let mut positions = Vec::new();
    for _ in 0..hops {
        let all: Vec<_> = probes.iter().map(arrival_of_all).collect();
        positions = try_join_all(all).await?;
    }
    Ok(SourceEpochs::of(&positions))
}

/// If the current epochs are not those of the last arrival, a replica was promoted since. It may lack changes that had
/// arrived.
///
/// # Errors
/// Those of the probes.
pub async fn current_epochs<P: ArrivalProbe>(probes: &[P]) -> Result<SourceEpochs, P::Error> {
    let all: Vec<_> = probes.iter().map(P::position).collect();
    let positions = try_join_all(all).await?;
    Ok(SourceEpochs::of(&positions))
}

async fn arrival_of_all<P: ArrivalProbe>(probe: &P) -> Result<Option<Scn>, P::Error> {
    let wanted = probe.position().await?;
    arrival(probe, wanted).await
}
