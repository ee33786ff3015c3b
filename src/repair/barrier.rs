//! Waits until everything that was committed anywhere has arrived everywhere.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::scn::Scn;
use weft_core::site::DirectionName;

use super::scope::TableScope;
use super::sites::{RepairAnswer, RepairError, RepairRequest, RepairSites};

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// A direction is waited for as long as it gets on, and then so long.
const STILL_MAX: Duration = Duration::from_secs(60);

/// So that nobody learns it only behind a comparison of hours.
pub(super) async fn require_running(sites: &dyn RepairSites, scope: &TableScope) -> Result<(), RepairError> {
    for direction in &scope.directions {
        watermark(sites, scope, direction).await?;
    }
    Ok(())
}

pub async fn pass(sites: &dyn RepairSites, scope: &TableScope) -> Result<(), RepairError> {
    for _ in 0..scope.hops {
        let all: Vec<_> = scope.directions.iter().map(|direction| arrival(sites, scope, direction)).collect();
        futures::future::try_join_all(all).await?;
    }
    Ok(())
}

async fn arrival(
    sites: &dyn RepairSites,
    scope: &TableScope,
    direction: &DirectionName,
) -> Result<(), RepairError> {
    let tip = scn(sites.ask(&direction.from, RepairRequest::Tip).await?)?;
    let mut moved = (None, Instant::now());
    loop {
        match watermark(sites, scope, direction).await? {
            now if now >= tip => return Ok(()),
            now if now != moved.0 => moved = (now, Instant::now()),
            _ if moved.1.elapsed() > STILL_MAX => {
                let DirectionName { from, to, .. } = direction;
                return Err(RepairError::Away(format!(
                    "nothing gets from {from} to {to}; look at weft status"
                )));
            }
            _ => {}
        }
        sleep(LOOK_EVERY).await;
    }
}

async fn watermark(
    sites: &dyn RepairSites,
    scope: &TableScope,
    direction: &DirectionName,
) -> Result<Option<Scn>, RepairError> {
    let DirectionName { channel, from, to } = direction.clone();
    let table = scope.copies.iter().find(|copy| copy.instance == from).map(|copy| copy.table.clone());
    scn(sites.ask(&to, RepairRequest::Watermark { channel, from, table }).await?)
}

fn scn(answer: RepairAnswer) -> Result<Option<Scn>, RepairError> {
    match answer {
        RepairAnswer::Scn(scn) => Ok(scn),
        other => Err(other.into()),
    }
}
