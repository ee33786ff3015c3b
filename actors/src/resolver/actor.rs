//! The conflict resolver's actor. It polls the conflict log for open conflicts, and starts one task for each
//! key that is not being resolved yet.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::stop::Reason;
use weft_core::transport::filter::resolver::WebhookReplies;

use super::args::ResolverArgs;
use super::attempt::{self, AttemptEnd};
use super::message::ResolverMessage;
pub use super::metrics::ResolverMetrics;
use super::ports::{ConflictBacklog, OpenCase};
use crate::panics::{Panicked, catch_panic};
use crate::ports::TargetError;
use crate::task;

/// How often the conflict log is polled.
const TICK: Duration = Duration::from_millis(250);
/// The maximum number of keys that one poll takes for each channel.
const CASES_MAX: usize = 64;

/// The maximum number of rows that a resolver locks at a time. Each needs its own session.
pub const SESSIONS_MAX: usize = 4;

pub struct Resolver;

pub struct ResolverState {
    args: Arc<ResolverArgs>,
    listing: bool,
    in_hand: HashSet<KeyHash>,
    /// The webhook's replies for the cases whose last attempt closed nothing.
    replies: HashMap<KeyHash, WebhookReplies>,
    /// The last error from the instance, which has been logged.
    trouble: Option<TargetError>,
}

impl Actor for Resolver {
    type Msg = ResolverMessage;
    type State = ResolverState;
    type Arguments = Arc<ResolverArgs>;

    async fn pre_start(
        &self,
        myself: ActorRef<ResolverMessage>,
        args: Arc<ResolverArgs>,
    ) -> Result<ResolverState, ActorProcessingErr> {
        myself.send_interval(TICK, || ResolverMessage::Tick);
        Ok(ResolverState {
            args,
            listing: false,
            in_hand: HashSet::new(),
            replies: HashMap::new(),
            trouble: None,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<ResolverMessage>,
        message: ResolverMessage,
        state: &mut ResolverState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            ResolverMessage::Tick => state.list(&myself),
            ResolverMessage::Listed(listed) => state.listed(&myself, listed),
            ResolverMessage::AttemptEnd(key, replies, result) => state.heard(key, replies, result),
        }
        Ok(())
    }

    /// Resets the backlog metrics, which would otherwise show waiting conflicts for ever. The next node that
    /// serves the instance reports them.
    async fn post_stop(
        &self,
        _myself: ActorRef<ResolverMessage>,
        state: &mut ResolverState,
    ) -> Result<(), ActorProcessingErr> {
        state.args.metrics.backlog(ConflictBacklog::default());
        Ok(())
    }
}

impl ResolverState {
    fn list(&mut self, myself: &ActorRef<ResolverMessage>) {
        if std::mem::replace(&mut self.listing, true) {
            return;
        }
        let (args, myself) = (self.args.clone(), myself.clone());
        task::spawn(async move {
            let look = async {
                Ok((args.pending_conflicts.open(CASES_MAX).await?, args.pending_conflicts.backlog().await?))
            };
            let listed = catch_panic(look).await.unwrap_or_else(|panicked| Err(broken(&panicked)));
            let _ = myself.cast(ResolverMessage::Listed(listed));
        });
    }

    fn listed(
        &mut self,
        myself: &ActorRef<ResolverMessage>,
        listed: Result<(Vec<OpenCase>, ConflictBacklog), TargetError>,
    ) {
        self.listing = false;
        match listed {
            Ok((cases, backlog)) => {
                self.trouble = None;
                self.args.metrics.backlog(backlog);
                // Drop the replies for cases that are no longer listed, because something else has closed
                // them.
                let mut replies = std::mem::take(&mut self.replies);
                for case in cases {
                    if self.in_hand.insert(case.key) {
                        let replies = replies.remove(&case.key).unwrap_or_default();
                        spawn_attempt(&self.args, myself, case, replies);
                    }
                }
            }
            Err(error) => self.tell(error),
        }
    }

    fn heard(&mut self, key: KeyHash, replies: WebhookReplies, result: Result<AttemptEnd, TargetError>) {
        self.in_hand.remove(&key);
        match result {
            Ok(AttemptEnd::Closed(closes)) => return self.args.metrics.closed(&closes),
            Ok(AttemptEnd::Later) => {}
            Err(error) => self.tell(error),
        }
        self.replies.insert(key, replies);
    }

    /// Logs an error once, although a lasting one recurs at every tick.
    fn tell(&mut self, error: TargetError) {
        if self.trouble.as_ref() != Some(&error) {
            tracing::warn!(instance = self.args.instance, %error,
                "cannot resolve open conflicts; Weft will retry");
        }
        self.trouble = Some(error);
    }
}

fn spawn_attempt(
    args: &Arc<ResolverArgs>,
    myself: &ActorRef<ResolverMessage>,
    case: OpenCase,
    mut replies: WebhookReplies,
) {
    let (args, myself) = (args.clone(), myself.clone());
    task::spawn(async move {
        let heard = catch_panic(attempt::resolve_case(&args, &case, &mut replies)).await;
        let result = heard.unwrap_or_else(|panicked| Err(broken(&panicked)));
        let _ = myself.cast(ResolverMessage::AttemptEnd(case.key, replies, result));
    });
}

fn broken(panicked: &Panicked) -> TargetError {
    TargetError::Refused(Reason::internal("resolving a conflict", panicked))
}
