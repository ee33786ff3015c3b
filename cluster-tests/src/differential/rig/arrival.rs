//! Waits until all writes of a differential test case have arrived at every site, detects stalled directions,
//! and gets them running again for the next case.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use weft_actors::status::{ChannelState, ChannelStatus, HeldStatus};
use weft_core::common::stop::StopCode;

use super::packets::SET_PACKET;
use super::progress::TransactionProgress;
use super::{TestRig, must};
use crate::differential::case::{CaseDirection, Channel, Side};
use crate::differential::report::Difference;

/// The table for the marker that each site writes last. Once the marker has arrived, so has everything before
/// it, because a DDL statement acts as a barrier.
pub(super) const FENCE: &str =
    "CREATE TABLE fence (number INT, side CHAR(2), PRIMARY KEY (number, side)) CHARSET latin1";
const POLL: Duration = Duration::from_millis(4);
const STATUS_EVERY: Duration = Duration::from_millis(400);
/// Changes that may be skipped so that the next case runs on the same servers and nodes.
const SKIPS_MAX: u32 = 12;

/// While a large transaction makes progress, later changes may take this many times longer to arrive.
const LARGE_ARRIVALS: u32 = 5;

/// By channel, source and target.
type StoppedSince = HashMap<[String; 3], Instant>;

impl TestRig {
    /// Waits until each side has what the others wrote.
    pub(super) async fn exchange(&mut self, channel: Channel) -> Result<(), Difference> {
        for _ in 0..channel.ways.hops() {
            self.hop(channel).await?;
        }
        Ok(())
    }

    /// Writes something last at each source, and waits until its neighbours have it.
    async fn hop(&mut self, channel: Channel) -> Result<(), Difference> {
        self.fences += 1;
        let number = self.fences;
        for side in channel.ways.sources() {
            let conn = &mut self.conns[*side as usize];
            must(conn, &format!("ALTER TABLE fence COMMENT = '{number}'")).await;
            must(conn, &format!("INSERT INTO fence VALUES ({number}, '{}')", side.name())).await;
        }
        let began = Instant::now();
        let (mut looked, mut got_on, mut stopped_since) = (began, began, StoppedSince::new());
        let mut headway: [TransactionProgress; 3] = Default::default();
        for CaseDirection { from, to, .. } in channel.directions() {
            while !self.has_arrived(from, to).await {
                if looked.elapsed() > STATUS_EVERY {
                    looked = Instant::now();
                    self.pass_held(channel).await;
                    let busy = self.making_headway(&mut headway).await;
                    if !busy.is_empty() {
                        got_on = looked;
                    }
                    self.time_stops(&mut stopped_since, &busy).await?;
                }
                let arrival = self.waits.arrival;
                if got_on.elapsed() > arrival || began.elapsed() > arrival * LARGE_ARRIVALS {
                    let waits = self.hold_reason(to).await;
                    return Err(waits.map_or(Difference::NotArriving(from), Difference::Stopped));
                }
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// The instances at which a large transaction gets on.
    async fn making_headway(&mut self, headway: &mut [TransactionProgress]) -> Vec<String> {
        let mut busy = Vec::new();
        for (node, (conn, headway)) in self.conns.iter_mut().zip(headway).enumerate() {
            if headway.is_made(conn, &self.deployment, node).await {
                busy.push(format!("{}.main", self.deployment.sites[node].name));
            }
        }
        busy
    }

    /// Whether a side has what another one wrote last.
    async fn has_arrived(&mut self, from: Side, to: Side) -> bool {
        let number = self.fences;
        let arrived = format!("SELECT 1 FROM fence WHERE number = {number} AND side = '{}'", from.name());
        let found: Result<Option<u8>, _> = self.conns[to as usize].query_first(&arrived).await;
        found.expect("the fence is there").is_some() && self.hold_reason(to).await.is_none()
    }

    /// Returns why a table is held at this site. The marker can overtake a held table.
    async fn hold_reason(&mut self, side: Side) -> Option<String> {
        const NO_SUCH_TABLE: u16 = 1146;
        match self.conns[side as usize].query_first("SELECT why FROM weft.line").await {
            Err(mysql_async::Error::Server(error)) if error.code == NO_SUCH_TABLE => None,
            why => why.expect("the server answers"),
        }
    }

    /// Retries failed statements at once, and raises `max_allowed_packet` where needed. Any other hold fails
    /// the case.
    async fn pass_held(&self, channel: Channel) {
        for CaseDirection { name, from, to } in channel.directions() {
            let status =
                self.deployment.direction(to as usize, &name, &format!("{}.main", from.name())).await;
            for HeldStatus { number, code, why, .. } in status.into_iter().flat_map(|status| status.held) {
                self.raise_packets(to.name(), &why).await;
                if let Some(number) = number.filter(|_| code == Some(StopCode::DdlFailed)) {
                    let url = format!("{}/v1/held/{number}/pass", self.deployment.admin_url(to as usize));
                    // It may have gone on by itself meanwhile.
                    let _ = self.deployment.client.post(url).send().await;
                }
            }
        }
    }

    /// Waits until every direction of any channel has recovered from a killed node or session.
    pub(super) async fn recover(&mut self) -> Result<(), Difference> {
        let mut stopped_since = StoppedSince::new();
        while self.is_recovering {
            self.time_stops(&mut stopped_since, &[]).await?;
            match stopped_since.is_empty() {
                true => self.is_recovering = false,
                false => tokio::time::sleep(STATUS_EVERY).await,
            }
        }
        Ok(())
    }

    /// Times each stopped direction separately, because they notice killed sessions one after the other. The
    /// timer of a direction that waits for locks restarts while its target is `busy` with a large
    /// transaction.
    async fn time_stops(&self, since: &mut StoppedSince, busy: &[String]) -> Result<(), Difference> {
        let (now, before) = (Instant::now(), std::mem::take(since));
        for ChannelStatus { name, from, to, reason, code, stopped_at, .. } in self.stopped().await? {
            let (is_busy, reason) = (busy.contains(&to), reason.unwrap_or_default());
            if self.raise_packets(&to, &reason).await {
                continue;
            }
            let direction = [name, from, to];
            // It shows so for as long as the transaction takes.
            if code == Some(StopCode::TransactionRestarted) || is_busy && code == Some(StopCode::TargetBusy) {
                continue;
            }
            let began = before.get(&direction).copied().unwrap_or(now);
            // Hundreds of sessions connect again at once, which takes as long as the machine is busy.
            let recovers = self.is_recovering && stopped_at.is_none();
            // The reason shows until the megabytes are through.
            let is_large = reason.contains(SET_PACKET);
            if now - began > if recovers || is_large { self.waits.arrival } else { self.waits.stop } {
                let [name, from, to] = direction;
                return Err(Difference::Stopped(format!("{name}, {from} > {to}: {reason}")));
            }
            since.insert(direction, began);
        }
        Ok(())
    }

    /// The directions that stand still.
    async fn stopped(&self) -> Result<Vec<ChannelStatus>, Difference> {
        let mut stopped = Vec::new();
        for index in 0..self.servers.len() {
            let report = self.deployment.status(index).await.map_err(|error| {
                Difference::Stopped(format!("node {index}: {error}\n{}", self.deployment.log(index)))
            })?;
            let own = |one: &ChannelStatus| one.to.starts_with(self.deployment.sites[index].name.as_str());
            let channels = report.channels.into_iter();
            stopped.extend(channels.filter(|one| own(one) && one.state == ChannelState::Stopped));
        }
        Ok(stopped)
    }

    /// Skips the changes at which directions have stopped, since their tables are no longer needed. Returns
    /// whether another case can run.
    pub async fn go_on(&mut self) -> bool {
        for _ in 0..SKIPS_MAX {
            let Ok(stopped) = self.stopped().await else { return false };
            if let Some(stopped) = stopped.first() {
                self.skip(stopped).await;
            }
            let mut arrived = true;
            for channel in self.channels.clone() {
                for conn in &mut self.conns {
                    must(conn, &format!("USE {}", channel.name)).await;
                }
                arrived = arrived && self.exchange(channel).await.is_ok();
            }
            if arrived {
                return true;
            }
        }
        false
    }

    async fn skip(&self, stopped: &ChannelStatus) {
        let url = format!("{}/v1/channels/{}/skip", self.deployment.admin_url(0), stopped.name);
        let asked = self.deployment.client.post(url).query(&[("to", &stopped.to)]).send().await;
        if let Err(error) = asked {
            eprintln!("cannot skip: {error}");
        }
    }
}
