//! The HTTP handlers for `/v1/held`. They list the held tables, whose changes wait for an operator, and pass
//! or skip the change that holds them.

mod selection;

use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use weft_actors::status::HeldStatus;
use weft_core::apply::hold::release::WayOut;
use weft_core::cluster::site::audit::AuditEffect;

use super::access::{Caller, Denied};
use super::audit::{Change, carry_out, refused};
use super::problem::Refusal;
use super::{AdminState, ChannelCommand, ChannelVerb, CommandError, uncached_json};
use crate::config::Role;
pub(super) use selection::pass_selection;
pub use selection::{HeldSelection, PassedChanges, SelectedStatement};

/// The maximum number of characters of a statement in the audit log.
const STATEMENT_CHARS_MAX: usize = 200;
const FOUND_AGAIN_WITHIN: Duration = Duration::from_secs(5);
/// Long enough for a statement to time out on a lock, and for the status to show that at another site.
const REFUSED_WITHIN: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// A group of tables that are held together, and their direction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HeldTables {
    pub channel: String,
    /// The full name of the source instance.
    pub from: String,
    /// The full name of the target instance.
    pub to: String,
    #[serde(flatten)]
    pub held: HeldStatus,
    /// The sizes of those held tables that the target has.
    #[serde(default)]
    pub sizes: Vec<HeldTableSize>,
    /// The statements that these tables have yet to run, oldest first, without the one that has the `number`.
    #[serde(default)]
    pub waiting: Vec<WaitingStatement>,
    /// Why `waiting` is incomplete.
    #[serde(default)]
    pub problem: Option<String>,
}

/// The size of a held table at the target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct HeldTableSize {
    pub table: String,
    /// The number of rows, as estimated by the server.
    pub rows: u64,
}

/// A statement that waits for a held table. When its turn comes, it either runs or is held in turn.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct WaitingStatement {
    pub scn: String,
    pub statement: String,
    /// True if it deletes rows or drops tables. Passing it then requires the role `admin`.
    pub destroys: bool,
}

/// The node's operations that these routes need, besides its status.
pub trait HeldDetails: Send + Sync {
    /// Fills in `sizes`, `waiting` and `problem`, within a few seconds.
    fn describe(&self, all: Vec<HeldTables>) -> BoxFuture<'_, Vec<HeldTables>>;
    /// Passes the statements in the group's `waiting`.
    fn pass_waiting<'a>(&'a self, one: &'a HeldTables) -> BoxFuture<'a, Result<(), CommandError>>;
}

/// Returns the held tables of all sites, oldest first.
fn all(state: &dyn AdminState) -> Vec<HeldTables> {
    let mut all = Vec::new();
    for one in state.status().channels {
        let (channel, from, to) = (&one.name, &one.from, &one.to);
        let of = |held| HeldTables {
            channel: channel.clone(),
            from: from.clone(),
            to: to.clone(),
            held,
            sizes: Vec::new(),
            waiting: Vec::new(),
            problem: None,
        };
        all.extend(one.held.into_iter().map(of));
    }
    all.sort_by_key(|one| one.held.since_ms);
    all
}

pub(super) async fn list(state: web::Data<dyn AdminState>) -> HttpResponse {
    uncached_json(StatusCode::OK, state.held().describe(all(state.as_ref())).await)
}

/// Passes or skips one held change, and responds with its description.
pub(super) async fn command(
    caller: Caller,
    path: web::Path<(String, String)>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (number, verb) = path.into_inner();
    let way = [WayOut::Pass, WayOut::Skip].into_iter().find(|way| way.as_str() == verb).ok_or_else(|| {
        Refusal::new(
            StatusCode::NOT_FOUND,
            "no such command",
            format!("{verb:?} is not a command for a held change; use pass or skip"),
        )
    })?;
    let mut one = find(state.as_ref(), &number).await?;
    let what = one.held.statement.as_ref().unwrap_or(&one.held.why).chars().take(STATEMENT_CHARS_MAX);
    let detail = format!("{} to {}: {}", one.channel, one.to, what.collect::<String>());
    let change = Change { action: way.as_str(), subject: format!("held {number}"), detail };
    if way == WayOut::Pass && one.held.destroys {
        require_admin(state.as_ref(), &caller, &change).await?;
    }
    let command = command_for(&one, way);
    let passes_statement = way == WayOut::Pass && one.held.statement.is_some();
    let passed = passes_statement.then(|| one.clone());
    let effect = AuditEffect::Decided {
        channel: one.channel.clone(),
        number: one.held.number.unwrap_or_default(),
        is_skip: way == WayOut::Skip,
    };
    let work = |state: Arc<dyn AdminState>| async move {
        tell(state.as_ref(), command?).await?;
        if let Some(passed) = passed {
            await_result(state.as_ref(), &passed).await?;
        }
        Ok(effect)
    };
    carry_out(&state, &caller, change, work).await?;
    if passes_statement && still_waiting(state.as_ref(), &one).is_some() {
        let outcome = one.held.pass.take();
        one.held.pass = outcome.map(|outcome| {
            format!("{outcome}; the statement has not finished yet, so check it with weft held list")
        });
    }
    Ok(uncached_json(StatusCode::OK, one))
}

/// Refuses a caller with a lower role, and records the attempt in the audit log.
pub(super) async fn require_admin(
    state: &dyn AdminState,
    caller: &Caller,
    change: &Change,
) -> Result<(), Refusal> {
    if caller.role >= Role::Admin {
        return Ok(());
    }
    let denied =
        Denied::Role { who: caller.who().to_owned(), has: caller.role, needs: Role::Admin }.refusal();
    state.note(refused(state, caller.who(), change.clone(), &denied.detail)).await;
    Err(denied)
}

fn command_for(one: &HeldTables, way: WayOut) -> Result<ChannelCommand, CommandError> {
    if way == WayOut::Pass && one.held.pass.is_none() {
        let number = one.held.number.unwrap_or_default();
        return Err(CommandError::Conflict(format!(
            "held change {number} cannot be passed: {}",
            one.held.why
        )));
    }
    Ok(ChannelCommand {
        channel: one.channel.clone(),
        verb: if way == WayOut::Pass { ChannelVerb::PassHeld } else { ChannelVerb::SkipHeld },
        to: Some(one.to.clone()),
        scn: None,
        since: None,
        held: one.held.number,
    })
}

/// Returns the current status of the statement that was passed, or `None` if its tables have moved past it.
fn still_waiting(state: &dyn AdminState, passed: &HeldTables) -> Option<HeldStatus> {
    let is_same = |one: &HeldTables| {
        (&one.channel, &one.to, &one.held.scn) == (&passed.channel, &passed.to, &passed.held.scn)
    };
    all(state).into_iter().find(is_same).map(|one| one.held)
}

/// Fails if the target refuses the statement that was passed. One that is still running after a few seconds is not waited for.
async fn await_result(state: &dyn AdminState, passed: &HeldTables) -> Result<(), CommandError> {
    let (to, until) = (&passed.to, Instant::now() + REFUSED_WITHIN);
    while let Some(held) = still_waiting(state, passed)
        && Instant::now() < until
    {
        if held.statement.is_some() && held.skip.is_some() && held.pass.is_none() {
            return Err(CommandError::Conflict(format!("the statement has not run at {to}: {}", held.why)));
        }
        sleep(AGAIN_AFTER).await;
    }
    Ok(())
}

/// Sends the command, with retries. A node that has just taken the direction over needs a moment to find the
/// held change again, under the same number.
async fn tell(state: &dyn AdminState, command: ChannelCommand) -> Result<Option<String>, CommandError> {
    let until = Instant::now() + FOUND_AGAIN_WITHIN;
    loop {
        match state.channel_command(command.clone()).await {
            Err(CommandError::Conflict(_)) if Instant::now() < until => sleep(AGAIN_AFTER).await,
            answer => return answer,
        }
    }
}

/// Finds the held change with this number. It waits briefly, because the operator may have seen it at another
/// node first.
async fn find(state: &dyn AdminState, number: &str) -> Result<HeldTables, CommandError> {
    let until = Instant::now() + FOUND_AGAIN_WITHIN;
    while Instant::now() < until {
        let mut meant = all(state);
        meant.retain(|one| one.held.number.is_some_and(|known| known.to_string() == number));
        match (meant.pop(), meant.is_empty()) {
            (Some(one), true) => return Ok(one),
            (Some(_), false) => {
                let line =
                    "is the number of two different held changes; run one of them manually at its target";
                return Err(CommandError::Conflict(format!("{number} {line}")));
            }
            (None, _) => sleep(AGAIN_AFTER).await,
        }
    }
    Err(CommandError::NotFound(format!(
        "there is no held change {number}; run weft held list to see the current numbers"
    )))
}
