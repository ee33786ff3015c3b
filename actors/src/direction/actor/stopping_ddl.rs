//! Handles a DDL statement that would stop the whole direction. The direction continues if an operator has
//! skipped the statement in advance, or if the target has nothing that the statement would delete.

use std::sync::Arc;

use ractor::{ActorRef, RpcReplyPort};
use weft_core::capture::ddl::settlement::Settlement;
use weft_core::capture::ddl::statement::SchemaChange;
use weft_core::common::scn::Scn;
use weft_core::common::stop::{Reason, Stop, StopKind};
use weft_core::common::time::Micros;
use weft_core::common::transaction::{Body, Ddl};
use weft_core::transport::channel::statement::Direction;

use super::gate::{follow_up, noop_drop};
use super::{DirectionState, RunState};
use crate::direction::args::DirectionArgs;
use crate::direction::message::DirectionMessage;
use crate::panics::{Panicked, catch_panic};
use crate::task;

impl DirectionState {
    /// Starts to examine the statement at which the scheduler has stopped, once everything before it is
    /// applied.
    pub(super) fn look_at_statement(&mut self, myself: &ActorRef<DirectionMessage>) {
        let RunState::Running(run) = &mut self.run_state else { return };
        let Some(delivery) = run.take_statement() else { return };
        let (args, myself, incarnation) = (self.args.clone(), myself.clone(), self.incarnation);
        let is_skipped = delivery.transaction.header.scn <= self.skips_through;
        if let Body::Ddl(ddl) = &delivery.transaction.header.body {
            self.last_statement = Some((delivery.transaction.header.scn, ddl.clone()));
        }
        task::spawn(async move {
            let scn = delivery.transaction.header.scn;
            let stop = match &delivery.transaction.header.body {
                Body::Ddl(statement) => {
                    let time = delivery.transaction.header.commit_time;
                    let judged = catch_panic(judge(&args, (scn, time), statement, is_skipped)).await;
                    judged.unwrap_or_else(|panicked| Some(broken(scn, &panicked)))
                }
                Body::Rows(_) | Body::Heartbeat { .. } => None,
            };
            let _ = myself.cast(DirectionMessage::Judged(incarnation, stop));
        });
    }

    /// Stops at the statement, or continues after it.
    pub(super) fn judged(&mut self, myself: &ActorRef<DirectionMessage>, stop: Option<Stop>) {
        match (stop, &mut self.run_state) {
            (Some(stop), _) => self.stop(myself, stop),
            (None, RunState::Running(run)) => {
                run.pass_statement();
                self.drive(myself);
            }
            (None, RunState::Resting | RunState::Recovering { .. }) => {}
        }
    }

    /// Skips the current statement and all later ones up to `through`. Each is recorded in the conflict log.
    pub(super) fn skip_statements(
        &mut self,
        myself: &ActorRef<DirectionMessage>,
        through: Scn,
        reply: RpcReplyPort<Result<(), String>>,
    ) {
        if self.stopped_at.as_ref().is_none_or(|stop| stop.kind != StopKind::Ddl) {
            let _ =
                reply
                    .send(Err("the direction is not stopped at a statement. Check its state in weft status"
                        .to_owned()));
            return;
        }
        self.skips_through = self.skips_through.max(through);
        self.rest();
        let _ = reply.send(Ok(()));
        let _ = myself.cast(DirectionMessage::Begin);
    }
}

fn broken(scn: Scn, panicked: &Panicked) -> Stop {
    let reason = Reason::internal(format!("examining the statement at SCN {scn}"), panicked);
    Stop { scn: Some(scn), reason, kind: StopKind::Broken }
}

/// Returns why the direction stops at the statement, or `None` if the statement is skipped.
async fn judge(
    args: &Arc<DirectionArgs>,
    (scn, time): (Scn, Micros),
    statement: &Ddl,
    is_skipped: bool,
) -> Option<Stop> {
    let direction = Direction {
        channel: &args.channel,
        target: &args.target_name,
        tables: &args.schedule.tables,
        transforms: &args.transforms,
    };
    let stop = direction.stop_at(scn, statement);
    if is_skipped {
        let recording = async {
            follow_up::store(args, (scn, &SchemaChange::read(statement.clone())), Settlement::Skipped)
                .await?;
            args.target.record_skip(scn, &format!("skipped: {}", stop.reason)).await
        };
        let recorded = recording.await;
        return recorded.err().map(|error| Stop { reason: error.reason(), ..stop });
    }
    let Some(taken) = direction.taken_by(statement) else { return Some(stop) };
    let is_harmless = args.target.has_any(&taken).await == Ok(false)
        || noop_drop::passes(args, statement, (scn, time)).await == Ok(true);
    if !is_harmless {
        return Some(stop);
    }
    let (direction, statement) = (args.direction(), &statement.statement);
    tracing::info!(direction, %scn, statement, "ignoring a statement that removes nothing");
    None
}
