//! The conflict resolver's actor. It polls the conflict log for open conflicts, and starts one task for each
//! key that is not being resolved yet.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use weft_core::filter::referee::Answers;
use weft_core::key_hash::KeyHash;
use weft_core::stop::Reason;

use super::args::RefereeArgs;
use super::hearing::{self, Heard};
use super::message::RefereeMessage;
pub use super::metrics::RefereeMetrics;
use super::ports::{Backlog, OpenCase};
use crate::caught::{Panicked, caught};
use crate::ports::TargetError;
use crate::task;

/// How often the conflict log is polled.
const TICK: Duration = Duration::from_millis(250);
/// The maximum number of keys that one poll takes for each channel.
const CASES_MAX: usize = 64;

/// The maximum number of rows that a resolver locks at a time. Each needs its own session.
pub const SESSIONS_MAX: usize = 4;

pub struct Referee;

pub struct RefereeState {
    args: Arc<RefereeArgs>,
    listing: bool,
    in_hand: HashSet<KeyHash>,
    /// The webhook's replies for the cases whose last attempt closed nothing.
    answers: HashMap<KeyHash, Answers>,
    /// The last error from the instance, which has been logged.
    trouble: Option<TargetError>,
}

impl Actor for Referee {
    type Msg = RefereeMessage;
    type State = RefereeState;
    type Arguments = Arc<RefereeArgs>;

    async fn pre_start(
        &self,
        myself: ActorRef<RefereeMessage>,
        args: Arc<RefereeArgs>,
    ) -> Result<RefereeState, ActorProcessingErr> {
        myself.send_interval(TICK, || RefereeMessage::Tick);
        Ok(RefereeState {
            args,
            listing: false,
            in_hand: HashSet::new(),
            answers: HashMap::new(),
            trouble: None,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<RefereeMessage>,
        message: RefereeMessage,
        state: &mut RefereeState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            RefereeMessage::Tick => state.list(&myself),
            RefereeMessage::Listed(listed) => state.listed(&myself, listed),
            RefereeMessage::Heard(key, answers, result) => state.heard(key, answers, result),
        }
        Ok(())
    }

    /// Resets the backlog metrics, which would otherwise show waiting conflicts for ever. The next node that
    /// serves the instance reports them.
    async fn post_stop(
        &self,
        _myself: ActorRef<RefereeMessage>,
        state: &mut RefereeState,
    ) -> Result<(), ActorProcessingErr> {
        state.args.metrics.backlog(Backlog::default());
        Ok(())
    }
}

impl RefereeState {
    fn list(&mut self, myself: &ActorRef<RefereeMessage>) {
        if std::mem::replace(&mut self.listing, true) {
            return;
        }
        let (args, myself) = (self.args.clone(), myself.clone());
        task::spawn(async move {
            let look = async { Ok((args.docket.open(CASES_MAX).await?, args.docket.backlog().await?)) };
            let listed = caught(look).await.unwrap_or_else(|panicked| Err(broken(&panicked)));
            let _ = myself.cast(RefereeMessage::Listed(listed));
        });
    }

    fn listed(
        &mut self,
        myself: &ActorRef<RefereeMessage>,
        listed: Result<(Vec<OpenCase>, Backlog), TargetError>,
    ) {
        self.listing = false;
        match listed {
            Ok((cases, backlog)) => {
                self.trouble = None;
                self.args.metrics.backlog(backlog);
                // Drop the replies for cases that are no longer listed, because something else has closed
                // them.
                let mut answers = std::mem::take(&mut self.answers);
                for case in cases {
                    if self.in_hand.insert(case.key) {
                        let answers = answers.remove(&case.key).unwrap_or_default();
                        hold_hearing(&self.args, myself, case, answers);
                    }
                }
            }
            Err(error) => self.tell(error),
        }
    }

    fn heard(&mut self, key: KeyHash, answers: Answers, result: Result<Heard, TargetError>) {
        self.in_hand.remove(&key);
        match result {
            Ok(Heard::Closed(closes)) => return self.args.metrics.closed(&closes),
            Ok(Heard::Later) => {}
            Err(error) => self.tell(error),
        }
        self.answers.insert(key, answers);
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

fn hold_hearing(
    args: &Arc<RefereeArgs>,
    myself: &ActorRef<RefereeMessage>,
    case: OpenCase,
    mut answers: Answers,
) {
    let (args, myself) = (args.clone(), myself.clone());
    task::spawn(async move {
        let heard = caught(hearing::hear_case(&args, &case, &mut answers)).await;
        let result = heard.unwrap_or_else(|panicked| Err(broken(&panicked)));
        let _ = myself.cast(RefereeMessage::Heard(case.key, answers, result));
    });
}

fn broken(panicked: &Panicked) -> TargetError {
    TargetError::Refused(Reason::internal("resolving a conflict", panicked))
}
