//! Loads and watches the target's [cascading foreign keys](weft_core::transport::cascade) for one incarnation of a
//! queue. An incarnation orders its changes by a fixed set of keys, so it restarts when the target's keys
//! change.

use std::sync::Arc;
use std::time::Duration;

use ractor::ActorRef;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use weft_core::apply::hold::delete_guard::CascadeDeleteGuard;
use weft_core::apply::hold::queue::{ChangeRange, HeldQueues, QueueOrder};

use crate::applier::cascades::{CascadeGuard, QueueCascades};
use crate::direction::args::DirectionArgs;
use crate::direction::message::{DirectionMessage, Incarnation};
use crate::ports::Target;
use crate::shared_cell::SharedCell;
use crate::task;

const LOOK_EVERY: Duration = Duration::from_secs(60);
const UPGRADE_LOOK_EVERY: Duration = Duration::from_millis(200);
/// MariaDB opens every table to list its keys. The pause is at least this many times as long as the last
/// query.
const REST_TIMES: u32 = 200;

/// The cascades for a new incarnation, as the recovery has just found them.
pub(super) fn of_incarnation(args: &DirectionArgs, lines: &HeldQueues) -> QueueCascades {
    let graph = args.target.cascades();
    let guard = args.holding.as_ref().filter(|_| !graph.is_empty()).and_then(|holding| {
        let orders = args
            .held_queue()
            .and_then(|held_queue| lines.get(held_queue.id))
            .into_iter()
            .flat_map(|line| &line.orders);
        let decided = orders.filter_map(|order| match order {
            QueueOrder::PassDeletes(of) | QueueOrder::SkipDeletes(of) => {
                Some(ChangeRange { table: args.at_target(&of.table), ..of.clone() })
            }
            _ => None,
        });
        let fuse = SharedCell::new(CascadeDeleteGuard::new(holding.fuse?, decided.collect()));
        Some(CascadeGuard { fuse, target: holding.target.clone() })
    });
    QueueCascades { graph, guard }
}

/// Starts a task that notices keys which are changed only at the target. Such a change is noticed sooner if
/// the source has a statement about the keys, or changes a row of their table.
pub(super) fn watching(
    args: &DirectionArgs,
    line: &ActorRef<DirectionMessage>,
    incarnation: Incarnation,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    task::spawn_in(&mut tasks, watch(args.target.clone(), line.clone(), incarnation));
    tasks
}

async fn watch(target: Arc<dyn Target>, line: ActorRef<DirectionMessage>, incarnation: Incarnation) {
    let mut rest = LOOK_EVERY;
    let mut awaits_upgrade = target.cascades().is_dormant();
    loop {
        if awaits_upgrade {
            let _ = timeout(rest, upgraded(&*target)).await;
            awaits_upgrade = !target.may_correct();
        } else {
            sleep(rest).await;
        }
        let began = Instant::now();
        // Errors are ignored, because the shards report an unreachable target.
        if target.has_other_cascades().await == Ok(true) {
            let _ = line.cast(DirectionMessage::Retry(Some(incarnation)));
            return;
        }
        rest = LOOK_EVERY.max(began.elapsed().min(LOOK_EVERY) * REST_TIMES);
    }
}

async fn upgraded(target: &dyn Target) {
    while !target.may_correct() {
        sleep(UPGRADE_LOOK_EVERY).await;
    }
}
