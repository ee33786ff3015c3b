//! Waiting until all that was written has arrived, and going on after a stop.

use std::time::{Duration, Instant};

use mysql_async::prelude::Queryable;
use weft_actors::status::{ChannelState, ChannelStatus};

use super::{Bench, must};
use crate::differential::case::{Channel, Side};
use crate::differential::report::Difference;

/// What is written last. When it has arrived, so has all before it: a statement that alters a table is
/// a barrier.
pub(super) const FENCE: &str =
    "CREATE TABLE fence (number INT, side CHAR(2), PRIMARY KEY (number, side)) CHARSET latin1";
const POLL: Duration = Duration::from_millis(4);
const STATUS_EVERY: Duration = Duration::from_millis(400);
/// Changes that may be skipped so that the next case runs on the same servers and nodes.
const SKIPS_MAX: u32 = 12;

impl Bench {
    /// Writes something last at each source, and waits until it has arrived.
    pub(super) async fn exchange(&mut self, channel: Channel) -> Result<(), Difference> {
        self.fences += 1;
        let number = self.fences;
        for side in channel.ways.sources() {
            let conn = &mut self.conns[*side as usize];
            must(conn, &format!("ALTER TABLE fence COMMENT = '{number}'")).await;
            must(conn, &format!("INSERT INTO fence VALUES ({number}, '{}')", side.name())).await;
        }
        let began = Instant::now();
        let (mut looked, mut stopped_since) = (began, None);
        for side in channel.ways.sources() {
            while !self.has_arrived(*side).await {
                if looked.elapsed() > STATUS_EVERY {
                    looked = Instant::now();
                    match self.stopped().await? {
                        None => stopped_since = None,
                        // It shows so for as long as the transaction takes.
                        Some(ChannelStatus { reason: Some(why), .. }) if why.contains("pulled again") => {
                            stopped_since = None
                        }
                        Some(stopped) => {
                            let since = *stopped_since.get_or_insert(looked);
                            if since.elapsed() > self.waits.stop {
                                let reason = stopped.reason.unwrap_or_default();
                                let text = format!("{} > {}: {reason}", stopped.from, stopped.to);
                                return Err(Difference::Stopped(text));
                            }
                        }
                    }
                }
                if began.elapsed() > self.waits.arrival {
                    let waits = self.side_line(side.other()).await;
                    return Err(waits.map_or(Difference::NotArriving(*side), Difference::Stopped));
                }
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Whether the other side has what this one wrote last.
    async fn has_arrived(&mut self, side: Side) -> bool {
        let number = self.fences;
        let arrived = format!("SELECT 1 FROM fence WHERE number = {number} AND side = '{}'", side.name());
        let found: Result<Option<u8>, _> = self.conns[side.other() as usize].query_first(&arrived).await;
        found.expect("the fence is there").is_some() && self.side_line(side.other()).await.is_none()
    }

    /// Why a table waits at this side, while the fence passes it.
    async fn side_line(&mut self, side: Side) -> Option<String> {
        const NO_SUCH_TABLE: u16 = 1146;
        match self.conns[side as usize].query_first("SELECT why FROM weft.line").await {
            Err(mysql_async::Error::Server(error)) if error.code == NO_SUCH_TABLE => None,
            why => why.expect("the server answers"),
        }
    }

    /// A direction that stands still.
    async fn stopped(&self) -> Result<Option<ChannelStatus>, Difference> {
        for index in 0..2 {
            let report = self.deployment.status(index).await.map_err(|error| {
                Difference::Stopped(format!("node {index}: {error}\n{}", self.deployment.log(index)))
            })?;
            let own = |one: &ChannelStatus| one.to.starts_with(self.deployment.sites[index].name.as_str());
            let mut stopped = report.channels.into_iter().filter(own);
            if let Some(stopped) = stopped.find(|one| one.state == ChannelState::Stopped) {
                return Ok(Some(stopped));
            }
        }
        Ok(None)
    }

    /// Skips the changes that stand still, whose tables nobody needs any more. Tells whether
    /// another case can run.
    pub async fn go_on(&mut self) -> bool {
        for _ in 0..SKIPS_MAX {
            match self.stopped().await {
                Err(_) => return false,
                Ok(Some(stopped)) => self.skip(&stopped).await,
                Ok(None) => {}
            }
            let mut arrived = true;
            for channel in Channel::ALL {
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
        let index = if stopped.to.starts_with(Side::Sh.name()) { 0 } else { 1 };
        let url = format!("{}/v1/channels/{}/skip", self.deployment.admin_url(index), stopped.name);
        let asked = self.deployment.client.post(url).query(&[("to", &stopped.to)]).send().await;
        if let Err(error) = asked {
            eprintln!("cannot skip: {error}");
        }
    }
}
