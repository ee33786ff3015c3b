//! Watches a source for cascading foreign keys whose changes are not in the binlog, and that Weft cannot
//! reproduce. They make sites differ without stopping any direction, so the status warns about them.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_actors::node::instance_worker::InstanceWorker;
use weft_core::common::tables::TableFilter;
use weft_core::transport::cascade::CascadeKey;
use weft_core::transport::filter::transform::Transforms;
use weft_mysql::cascades::{self, UnloggedCascades};

use super::runtime::Runtime;
use crate::config::Deployment;

const CASCADES_EVERY: Duration = Duration::from_secs(2);
/// After each check, the task pauses for this multiple of its duration, so that frequent DDL does not keep
/// the server busy.
const REST_TIMES: u32 = 20;

/// Records the cascades that a source does not log and that Weft cannot reproduce. The check is repeated
/// after DDL, which shows in the schema history, and after capture reconnects, because the server's settings
/// may have changed.
pub async fn keep_looking(runtime: &Runtime, worker: &InstanceWorker) {
    let Some(captured) = &worker.captured else { return };
    let mut looked_at = None;
    loop {
        sleep(CASCADES_EVERY).await;
        if !worker.is_served() || !captured.args.status_cell.get().captures {
            looked_at = None;
            continue;
        }
        let (history, began) = (Some(captured.args.buffer.catalog().len()), Instant::now());
        if history == looked_at {
            continue;
        }
        if let Some(found) = cascades::look(&runtime.servers[&worker.instance]).await {
            let lines = by_channel(&runtime.neighbours.deployment, &worker.instance, &found);
            runtime.unlogged[&worker.instance].update(|known| *known = lines);
            looked_at = history;
        }
        sleep(began.elapsed() * REST_TIMES).await;
    }
}

/// Returns a warning about the first such cascade for each channel and feed that reads from the instance.
fn by_channel(deployment: &Deployment, instance: &str, found: &UnloggedCascades) -> BTreeMap<String, String> {
    let reading = deployment.directions().filter(|(_, direction)| direction.from == instance);
    let lines = reading.filter_map(|(channel, direction)| {
        let tables = found.keys.first().map(|_| found.case.filter(channel.tables_at(instance)))?;
        let line = obstacle(found, &tables, &channel.transforms(direction));
        let line = line.or_else(|| in_two_way(found, &tables).filter(|_| channel.is_two_way()));
        Some((channel.name.clone(), line?))
    });
    let of_feeds = deployment.feeds_from(instance).filter_map(|feed| {
        let line = obstacle(found, &found.case.filter(feed.tables.clone()), &feed.transforms)?;
        Some((format!("feed {}", feed.name), line))
    });
    lines.chain(of_feeds).collect()
}

fn in_two_way(found: &UnloggedCascades, tables: &TableFilter) -> Option<String> {
    let (what, fix) =
        found.keys.iter().filter(|key| tables.chooses(&key.child)).find_map(CascadeKey::two_way_obstacle)?;
    Some(format!("{what}; {fix}"))
}

fn obstacle(found: &UnloggedCascades, tables: &TableFilter, transforms: &Transforms) -> Option<String> {
    found.keys.iter().filter(|key| tables.chooses(&key.child)).find_map(|key| {
        let obstacle = transforms.obstacle_to(key, tables.chooses(&key.parent))?;
        Some(format!("{}; {}", obstacle.what(key), obstacle.fix(key)))
    })
}
