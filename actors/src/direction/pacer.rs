//! The background tasks of a throttled direction. One wakes the direction regularly, so that it can use its
//! rate limit. The other checks whether a replica of the target lags by more than `replica_lag_max`.

use std::time::Duration;

use ractor::ActorRef;
use tokio::task::JoinSet;
use tokio::time::sleep;
use weft_core::apply::applier::delay_reason::ApplyDelay;
use weft_core::common::stop::{Reason, StopCode};
use weft_core::transport::channel::throttle::RateLimit;

use super::args::DirectionArgs;
use super::message::DirectionMessage;
use crate::panics::catch_panic;
use crate::shared_cell::SharedCell;
use crate::task;

const WAKE_EVERY: Duration = Duration::from_millis(50);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Dropping it ends the tasks.
#[derive(Default)]
pub(super) struct Pacer {
    /// The reason that names the lagging replica, if there is one.
    lagging: SharedCell<Option<Reason>>,
    tasks: JoinSet<()>,
}

impl Pacer {
    pub fn start(direction: &ActorRef<DirectionMessage>, args: &DirectionArgs) -> Pacer {
        let mut pacer = Pacer::default();
        if let Some(lag_max) = args.replica_lag_max {
            let (target, name, lagging) =
                (args.target.clone(), args.target_name.clone(), pacer.lagging.clone());
            task::spawn_in(&mut pacer.tasks, async move {
                loop {
                    let reason = match catch_panic(async { target.lagging_replica(lag_max).await }).await {
                        Ok(None) => None,
                        Ok(Some(address)) => Some(StopCode::Throttled.because(format!(
                            "replica {address} of {name} lags by more than replica_lag_max. The direction \
                             resumes when that replica has caught up, or is removed from the instance's \
                             urls"
                        ))),
                        Err(panicked) => {
                            Some(Reason::internal(format!("checking the replicas of {name}"), panicked))
                        }
                    };
                    lagging.update(|known| *known = reason);
                    sleep(LOOK_EVERY).await;
                }
            });
        }
        if args.replica_lag_max.is_some() || args.limit != RateLimit::default() {
            let direction = direction.clone();
            task::spawn_in(&mut pacer.tasks, async move {
                while direction.cast(DirectionMessage::Wake).is_ok() {
                    sleep(WAKE_EVERY).await;
                }
            });
        }
        pacer
    }

    pub fn waits_for_replica(&self) -> bool {
        self.lagging.get().is_some()
    }

    /// The reason to show while the throttle holds rows back.
    pub fn held_up(&self) -> ApplyDelay {
        match self.lagging.get() {
            Some(reason) => ApplyDelay { reason, is_stalled: true },
            None => ApplyDelay {
                reason: StopCode::Throttled.because("changes are throttled by the channel's limit"),
                is_stalled: false,
            },
        }
    }
}
