//! `/v1/instances/{name}/migrations`: approves the statements of a migration in advance, and reports where they have run.

use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_core::apply::hold::approval::{Approval, ApprovalState};

use super::access::Caller;
use super::audit::{Change, Outcome, carry_out};
use super::problem::Refusal;
use super::{AdminState, CommandError, input, uncached_json};
use crate::config::Role;

/// The node's operations that these routes need. `instance` is the full name of the instance where the
/// migration runs.
pub trait Migrations: Send + Sync {
    /// Starts an approval at the current end of the instance's binlog.
    fn start(&self, instance: String, request: NewApproval)
    -> BoxFuture<'_, Result<Migration, CommandError>>;
    /// Extends the approval to the current end of the binlog.
    fn renew(&self, instance: String, renewal: Renewal) -> BoxFuture<'_, Result<Migration, CommandError>>;
    fn progress(
        &self,
        instance: String,
        id: String,
    ) -> BoxFuture<'_, Result<MigrationProgress, CommandError>>;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewApproval {
    pub channel: String,
    pub who: String,
    pub may_destroy: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    pub id: String,
    /// Only the caller that started an approval can renew it.
    pub who: String,
    /// The migration's command has ended.
    pub is_last: bool,
}

/// A request to start a migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartMigration {
    /// The channel whose tables the migration changes.
    pub channel: String,
}

/// The approval of a migration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Migration {
    pub id: String,
    pub channel: String,
    /// The full name of the instance where the migration runs.
    pub from: String,
    /// The name of the token that started it.
    pub who: String,
    /// True if statements that delete rows or drop tables are approved too. This requires the role `admin`.
    pub may_destroy: bool,
    pub state: MigrationState,
    /// The approved statements are those after this SCN.
    pub after: String,
    /// They end with this SCN, which each renewal moves to the end of the binlog.
    pub through: String,
}

/// An approval expires if it is not renewed for 60 seconds. What it has approved until then stays approved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum MigrationState {
    Running,
    Finished,
    Expired,
}

impl Migration {
    pub fn of(instance: &str, approval: Approval) -> Migration {
        let Approval { id, channel, who, may_destroy, after, through, state, .. } = approval;
        let state = match state {
            ApprovalState::Running => MigrationState::Running,
            ApprovalState::Finished => MigrationState::Finished,
            ApprovalState::Expired => MigrationState::Expired,
        };
        let (from, after, through) = (instance.to_owned(), after.to_string(), through.to_string());
        Migration { id, channel, from, who, may_destroy, state, after, through }
    }
}

impl Outcome for Migration {
    fn outcome(&self) -> String {
        let Migration { id, after, through, .. } = self;
        match self.state {
            MigrationState::Running => format!("started as migration {id}, after SCN {after}"),
            _ => format!("approved the statements after SCN {after}, up to SCN {through}"),
        }
    }
}

/// How far a migration has come at the other instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct MigrationProgress {
    pub migration: Migration,
    /// The number of approved statements on the channel's tables.
    pub statements: u64,
    /// True if the migration is finished, and every target is `applied` or `not-awaited`.
    pub applied: bool,
    /// Every direction that carries the channel's tables from the instance, directly or through relays.
    pub targets: Vec<MigrationTarget>,
}

/// A migration at the target of one direction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct MigrationTarget {
    pub channel: String,
    /// The full name of the target instance.
    pub to: String,
    pub state: MigrationTargetState,
    /// Why the target has not applied the migration, or is not awaited.
    pub why: Option<String>,
    /// The statements that are not known to have run at the target.
    pub missing: Vec<String>,
}

impl MigrationTarget {
    /// Whether the target needs the migration, and is not known to have all of it.
    pub fn lacks_migration(&self) -> bool {
        !matches!(self.state, MigrationTargetState::Applied | MigrationTargetState::NotAwaited)
    }
}

/// A target is `skipped` if an operator skipped a statement, or a gap that may have had one. It is `not-replicated` if its
/// channel does not replicate DDL. It is `not-awaited` if such a channel, or a delayed one, has none of the changed tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationTargetState {
    Applied,
    Waiting,
    Skipped,
    NotReplicated,
    NotAwaited,
}

pub(super) async fn start(
    caller: Caller,
    instance: web::Path<String>,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let StartMigration { channel } = input::json(&body, r#"{"channel": "orders"}"#)?;
    let (instance, may_destroy) = (instance.into_inner(), caller.role >= Role::Admin);
    let scope = if may_destroy { "all statements" } else { "statements that delete no rows" };
    let change = Change {
        action: "migrate",
        subject: format!("channel {channel}"),
        detail: format!("{scope} at {instance}"),
    };
    let request = NewApproval { channel, who: caller.who().to_owned(), may_destroy };
    let work = |state: Arc<dyn AdminState>| async move { state.migrations().start(instance, request).await };
    Ok(uncached_json(StatusCode::CREATED, carry_out(&state, &caller, change, work).await?))
}

/// Renewals come several times a second, so only the start and the finish are in the audit log.
pub(super) async fn renew(
    caller: Caller,
    path: web::Path<(String, String)>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (instance, id) = path.into_inner();
    let renewal = Renewal { id, who: caller.who().to_owned(), is_last: false };
    Ok(uncached_json(StatusCode::OK, state.migrations().renew(instance, renewal).await?))
}

pub(super) async fn finish(
    caller: Caller,
    path: web::Path<(String, String)>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (instance, id) = path.into_inner();
    let change =
        Change { action: "finish", subject: format!("migration {id}"), detail: format!("at {instance}") };
    let renewal = Renewal { id, who: caller.who().to_owned(), is_last: true };
    let work = |state: Arc<dyn AdminState>| async move {
        let migration = state.migrations().renew(instance, renewal).await?;
        match migration.state {
            MigrationState::Expired => Err(CommandError::Conflict(expired(&migration))),
            _ => Ok(migration),
        }
    };
    Ok(uncached_json(StatusCode::OK, carry_out(&state, &caller, change, work).await?))
}

pub(super) async fn show(
    path: web::Path<(String, String)>,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let (instance, id) = path.into_inner();
    Ok(uncached_json(StatusCode::OK, state.migrations().progress(instance, id).await?))
}

/// The message for an approval that has expired.
pub fn expired(Migration { id, from, through, .. }: &Migration) -> String {
    format!(
        "the approval of migration {id} has expired, because it was not renewed in time. The statements at {from} after \
         SCN {through} are not approved. Look for them with weft held list"
    )
}
