//! Publishes a feed to its sink while this node serves the feed's instance.
//!
//! The progress is stored in the site's shared state every second, so a node that takes over repeats at most a second of
//! messages. If the sink commits the progress together with the messages, the sink's record wins.
//!
//! | file | what |
//! |---|---|
//! | `ports` | opens the sink and the feed |
//! | `status` | what the publisher reports |
//! | `interruption` | why an attempt ended, and the advice for the operator |
//! | `sending` | the attempts of one assignment: recovers the position, sends batches and stores the progress |

mod interruption;
pub mod ports;
mod sending;
pub mod status;

use std::sync::Arc;

use weft_core::cluster::site::SiteState;
use weft_core::cluster::site::feed::FeedState;
use weft_core::common::tables::TableFilter;
use weft_core::outputs::feed::batching::BatchRules;
use weft_core::outputs::feed::outbox::{Routing, SinkProgress};

use crate::job::{self, Job};
use crate::node::instance_worker::{InstanceWorker, Role};
use crate::ports::Clock;
use crate::shared_cell::SharedCell;
use crate::site::Group;
use crate::status::ChannelState;
use ports::SinkPorts;
use sending::Sending;
use status::SinkStatus;

pub struct PublisherArgs {
    /// The name of the feed.
    pub feed: String,
    /// The feed starts with the existing rows of its tables.
    pub copies: bool,
    pub routing: Routing,
    /// See [`Outbox::for_tables`](weft_core::outputs::feed::outbox::Outbox::for_tables).
    pub topic_tables: Vec<TableFilter>,
    /// The digest of the feed's tables and transforms.
    pub digest: u64,
    /// The sink commits the progress together with the messages.
    pub is_exact: bool,
    pub batching: BatchRules,
    /// The instance that the feed reads.
    pub worker: Arc<InstanceWorker>,
    pub group: Group,
    pub clock: Arc<dyn Clock>,
    pub ports: Arc<dyn SinkPorts>,
    pub status_cell: SharedCell<SinkStatus>,
}

/// Runs until it is dropped.
pub async fn run(args: PublisherArgs) {
    let args = &args;
    args.status_cell.set(SinkStatus::default());
    job::run(&args.worker.role, Role::eq, move |role: Role| args.job(&role)).await;
}

/// Changes with each command of an operator: pause, resume, rewind and skip.
fn commands(state: &FeedState) -> (bool, u64, usize) {
    (state.is_paused, state.moves, state.skipped.len())
}

impl PublisherArgs {
    fn state_in(&self, site: &SiteState) -> FeedState {
        site.feeds.get(&self.feed).cloned().unwrap_or_default()
    }

    /// The job ends at the next command of an operator, so that it restarts from the new state.
    fn job(&self, role: &Role) -> Job<'_> {
        let mut site = self.group.state();
        let agreed = self.state_in(&site.borrow_and_update());
        let stored = agreed.progress.as_deref().and_then(SinkProgress::from_json);
        self.status_cell.update(|status| {
            status.state = if agreed.is_paused { ChannelState::Paused } else { ChannelState::Starting };
            (status.reason, status.skip, status.position) =
                (None, None, stored.map(|stored| stored.position));
            status.time = Some(status.time.unwrap_or(self.clock.now())).filter(|_| self.worker.is_served());
        });
        let before = commands(&agreed);
        let next_command = async move {
            // No command follows once the node has left its site. Returning would restart the job without end.
            if site.wait_for(|site| commands(&self.state_in(site)) != before).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        let sending = match role {
            Role::Serve { epoch } if !agreed.is_paused => Arc::new(Sending::new(self, *epoch, agreed)),
            _ => return Job::new(next_command),
        };
        let ended = sending.clone();
        let work = async move {
            tokio::select! {
                () = sending.run() => {}
                () = next_command => {}
            }
        };
        Job::new(work).with_cleanup(async move { ended.hand_over().await })
    }
}
