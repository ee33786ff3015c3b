//! Announces this node's state through gossip: its role for each instance, its CPU load, its configuration,
//! and the formats that it can read.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use weft_actors::node::facts::holdings;
use weft_actors::task;
use weft_core::cluster::gossip::announcement::NodeAnnouncement;
use weft_core::cluster::site::SiteState;
use weft_core::common::formats::Formats;

use crate::gossip::Gossip;
use crate::node::runtime::CurrentRuntime;

const SAY_EVERY: Duration = Duration::from_millis(200);

/// Starts the announcing task, which runs until the handle is aborted. It also excludes the nodes that `site`
/// has removed from gossip.
pub fn tell(
    gossip: Arc<Gossip>,
    current: CurrentRuntime,
    site: watch::Receiver<Arc<SiteState>>,
) -> JoinHandle<()> {
    task::spawn(task::vital("announcing this node's state to other nodes", async move {
        let (mut looked, mut used, mut load_percent) = (Instant::now(), cpu_time(), 0);
        loop {
            if looked.elapsed() >= Duration::from_secs(5) {
                let now = cpu_time();
                let share = now.saturating_sub(used).as_secs_f64() / looked.elapsed().as_secs_f64();
                load_percent = (share * 100.0) as u32;
                (looked, used) = (Instant::now(), now);
            }
            let runtime = current.get();
            gossip.leave_out(&site.borrow().removed);
            gossip.say(NodeAnnouncement {
                sources: holdings(&runtime.workers),
                load_percent,
                config: runtime.config(),
                formats: Formats::Current,
            });
            tokio::time::sleep(SAY_EVERY).await;
        }
    }))
}

/// CPU time that this process used.
fn cpu_time() -> Duration {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(used.tv_sec.unsigned_abs(), u32::try_from(used.tv_nsec).unwrap_or_default())
}
