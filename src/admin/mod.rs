//! The HTTP server at a node's admin address. It serves the API that commands use, the health checks, the
//! metrics, feeds and the web console.
//!
//! It reaches the node only through [`AdminState`], and itself decides only who may use which route.
//!
//! | Module | Purpose |
//! |---|---|
//! | `routes` | Lists every route with its required role, and builds the OpenAPI document. |
//! | `access` | Authenticates and authorizes callers. |
//! | `denials` | Rejects and reports unauthorized requests. |
//! | `state` | Health, status, metrics and the configuration. |
//! | `audit` | The audit log. |
//! | `channels` | Settings and commands of channels. |
//! | `held` | Held tables, which wait for an operator. |
//! | `migrations` | Approves the statements of a migration in advance. |
//! | `switchovers` | Moves all writes to another instance. |
//! | `homes` | Home maps, moves of buckets, and misrouted writes. |
//! | `feeds` | Streams changes to programs, and controls sinks. |
//! | `binlogs` | Binlog archives. |
//! | `nodes` | Drains and removes nodes. |
//! | `instances` | The servers and schema history of instances, and switching the primary. |
//! | `conflicts`, `verify`, `repairs`, `copies` | The conflict log, comparisons, repairs and copies. |
//! | `globals` | Waiting for a global binlog, and skipping what an instance waits for. |
//! | `waits` | Positions, and waiting until changes have arrived. |
//! | `insights` | The last day's history, table statistics, and the resources of nodes. |
//! | `console` | The files of the web console. |
//! | `log` | The log level. |
//! | `input` | Parses queries and JSON bodies, with readable errors. |
//! | `problem` | Error responses. |
//! | `server`, `tls`, `error` | The listener, its TLS, and its startup errors. |
//! | `metrics` | The recorder behind `/metrics`. |

mod access;
pub mod audit;
pub mod binlogs;
mod channels;
pub mod conflicts;
mod console;
pub mod copies;
mod denials;
mod error;
pub mod feeds;
pub mod globals;
pub mod held;
pub mod homes;
mod input;
pub mod insights;
pub mod instances;
mod log;
pub mod metrics;
pub mod migrations;
mod nodes;
mod problem;
pub mod repairs;
mod routes;
mod server;
mod state;
pub mod switchovers;
mod tls;
pub mod verify;
pub mod waits;

use std::collections::BTreeSet;
use std::sync::Arc;

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::CACHE_CONTROL;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use weft_actors::status::StatusReport;
use weft_core::cluster::site::audit::Record;

pub use access::Caller;
pub use audit::AuditEntry;
pub use channels::{ChannelView, Commanded, Settings};
use conflicts::Conflicts;
use copies::Copies;
pub use error::AdminError;
use feeds::Feeds;
pub use held::HeldTables;
use insights::Insights;
use instances::Instances;
pub use log::LogLevel;
pub use nodes::{NodeCommand, NodeVerb};
pub use problem::Problem;
use repairs::Repairs;
pub use routes::{ApiRoute, routes};
pub use server::{AdminServer, serve};
pub use state::Ready;
pub use tls::AdminTls;
use verify::Verifications;

use crate::check::Finding;
use crate::config::Account;
use crate::config::edit::EditError;

/// The interface through which the HTTP server uses the node. It is called from the server's own threads.
/// `status` and `ready` only read state that is in memory.
pub trait AdminState: Send + Sync {
    /// The node's id.
    fn name(&self) -> String;
    /// Returns the accounts that may use the API now. If there are none, every user of this machine may.
    fn accounts(&self) -> Vec<Account>;
    /// Returns the status of the whole deployment, as this node knows it now.
    fn status(&self) -> StatusReport;
    /// Checks that the node is doing its work. Unless `channels` is set, problems of channels are ignored.
    ///
    /// # Errors
    /// The reasons why the node is not ready, one line each. There is at least one.
    fn ready(&self, channels: bool) -> Result<(), Vec<String>>;
    /// Stores a record in the audit log. A failure is written to the node's own log.
    fn note(&self, record: Record) -> BoxFuture<'_, ()>;
    /// Returns up to `limit` records of the audit log, newest first.
    fn audit(&self, limit: usize) -> Vec<Record>;
    /// Returns the full name of the target of the direction to which a command applies.
    ///
    /// # Errors
    /// No direction matches, or several do.
    fn target_of(&self, command: &ChannelCommand) -> Result<String, CommandError>;
    /// Carries out an operator's command. Returns the SCN to which `since` was resolved, if there is one.
    fn channel_command(&self, command: ChannelCommand)
    -> BoxFuture<'_, Result<Option<String>, CommandError>>;
    /// Carries out an operator's command for a node.
    fn node_command(&self, command: NodeCommand) -> BoxFuture<'_, Result<(), CommandError>>;
    /// Returns the text of the running configuration. It must not be shown, because it may contain passwords.
    fn configuration(&self) -> String;
    /// The last day's history, table statistics, and the resources of nodes.
    fn insights(&self) -> &dyn Insights;
    /// The details of held tables that the status does not have.
    fn held(&self) -> &dyn held::HeldDetails;
    /// The home maps.
    fn homes(&self) -> &dyn homes::Homes;
    /// The approvals of migrations.
    fn migrations(&self) -> &dyn migrations::Migrations;
    /// The database servers.
    fn instances(&self) -> &dyn Instances;
    /// Edits the configuration and applies it at all sites, or only reports what would change.
    fn reconfigure(&self, edit: Edit, depth: ApplyDepth) -> BoxFuture<'_, Result<Applied, CommandError>>;
    /// Publishes the results of `weft verify` in `/metrics`.
    ///
    /// # Errors
    /// A result names two instances that no channel connects. Nothing is published then.
    fn compared(&self, found: &[Compared]) -> Result<(), CommandError>;
    /// The conflict logs.
    fn conflicts(&self) -> &dyn Conflicts;
    /// The comparisons that this node makes.
    fn verifications(&self) -> &dyn Verifications;
    /// The copies of all sites.
    fn copies(&self) -> &dyn Copies;
    /// The feeds of all sites.
    fn feeds(&self) -> &dyn Feeds;
    /// The archives of binlogs that this node keeps.
    fn binlogs(&self) -> &dyn binlogs::Binlogs;
    /// The repairs that this node runs.
    fn repairs(&self) -> &dyn Repairs;
    /// Positions, and waiting for changes.
    fn waits(&self) -> &dyn waits::Waits;
    /// The switchovers and fences of all sites.
    fn switchovers(&self) -> &dyn switchovers::Switchovers;
    /// Updates the metrics that are measured only when they are scraped.
    fn measure(&self);
    /// Filters the rendered metrics before they are served.
    fn shown_of(&self, metrics: String) -> String {
        metrics
    }
}

/// Turns the text of the running configuration into a new one.
type Rewrite = dyn Fn(&str) -> Result<String, EditError> + Send + Sync;

/// A change of the configuration, and the conditions under which it is made.
#[derive(Clone)]
pub struct Edit {
    rewrite: Arc<Rewrite>,
    pub acceptance: Acceptance,
    /// The [`Applied::version`] of a preview. The change is refused if another configuration runs by now.
    pub version: Option<String>,
}

impl Edit {
    /// An unconditional change that accepts no errors.
    pub fn new(rewrite: impl Fn(&str) -> Result<String, EditError> + Send + Sync + 'static) -> Edit {
        Edit { rewrite: Arc::new(rewrite), acceptance: Acceptance::default(), version: None }
    }

    /// The new configuration.
    ///
    /// # Errors
    /// The change does not fit the running configuration.
    pub fn apply_to(&self, running: &str) -> Result<String, EditError> {
        (self.rewrite)(running)
    }
}

/// The errors of `weft check` that a request accepts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acceptance {
    pub codes: BTreeSet<String>,
    /// The only channel for which they are accepted, or `None` for all channels.
    pub channel: Option<String>,
}

impl Acceptance {
    /// Whether the codes are accepted for this channel.
    pub fn covers(&self, channel: &str) -> bool {
        self.channel.as_ref().is_none_or(|only| only == channel)
    }
}

/// The result of `weft verify` for two instances of a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Compared {
    pub channel: String,
    /// The full name of the first instance.
    pub left: String,
    /// The full name of the second instance.
    pub right: String,
    /// The number of keys that differ, plus the tables and columns that only one instance has.
    pub different: u64,
}

/// The result of a configuration change, or of its dry run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct Applied {
    /// The changes, with one line for each key.
    pub changes: Vec<String>,
    /// The sites that still run the previous configuration or have work left to do, each with the reason.
    pub missed: Vec<String>,
    /// The findings of `weft check`, in the form of its `--json` output. The databases are checked only if a channel,
    /// a feed or a home map changes, or if the request has `accept`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub findings: Vec<Finding<String>>,
    /// In a dry run: the codes of the findings for which the change would be refused, unless `accept` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unaccepted: Vec<String>,
    /// Identifies the configuration that ran before. Send it as `version` to apply exactly what a dry run showed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
}

/// How far a request to change the configuration is carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplyDepth {
    /// Only compares it with the running configuration, without asking any node.
    Difference,
    /// Also asks the nodes and databases, to find out whether it would be refused.
    DryRun,
    /// Applies it at all sites.
    Whole,
}

/// An operator's command for one direction of a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelCommand {
    /// The channel's name.
    pub channel: String,
    pub verb: ChannelVerb,
    /// The full name of the direction's target. `None` means the target at this site, or the only one.
    pub to: Option<String>,
    /// For `skip`: the SCN of the change, as the stop's reason names it. `None` means the change at which the
    /// direction stopped.
    pub scn: Option<String>,
    /// For `rewind`, `may-rewind` and `run-until`: an SCN or a time, in a form that
    /// [`Moment`](weft_core::common::moment::Moment) parses.
    #[serde(default)]
    pub since: Option<String>,
    /// For `pass-held` and `skip-held`: the number of the held change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChannelVerb {
    Pause,
    Resume,
    /// Skips the change that stopped the direction, and records that in the conflict log.
    Skip,
    /// Skips the statement that stopped the direction and all statements that wait after it, and records each
    /// in the conflict log.
    SkipStatements,
    /// Applies the changes since a moment again.
    Rewind,
    /// Only checks whether `Rewind` is possible. It is a separate verb, so that a node of another release
    /// cannot mistake it for a real rewind.
    MayRewind,
    /// Runs until just before a moment, and then pauses.
    RunUntil,
    PassHeld,
    SkipHeld,
}

impl ChannelVerb {
    /// Returns the verb as the command line, the URL and the audit log spell it.
    pub const fn as_str(self) -> &'static str {
        match self {
            ChannelVerb::Pause => "pause",
            ChannelVerb::Resume => "resume",
            ChannelVerb::Skip => "skip",
            ChannelVerb::SkipStatements => "skip-statements",
            ChannelVerb::Rewind => "rewind",
            ChannelVerb::MayRewind => "may-rewind",
            ChannelVerb::RunUntil => "run-until",
            ChannelVerb::PassHeld => "pass-held",
            ChannelVerb::SkipHeld => "skip-held",
        }
    }
}

/// The options of a channel command. All are optional.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandBody {
    /// The full name of the direction's target. The default is the direction into this node's site, or the only
    /// direction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// For `skip`: the SCN of the change to skip. The default is the change that stopped the direction.
    /// For `resume` after the stop `merge-in-doubt`: the SCN of that stop, to merge the changes that are in doubt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scn: Option<String>,
    /// For `skip`: skip the statement that stopped the direction, and all statements that the source has run so far.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub statements: bool,
    /// For `rewind`: where to start, as an SCN or a time in UTC such as 2026-12-17T13:45:07Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// For `resume`: apply changes without the channel's delay until just before this SCN, or up to this time in UTC,
    /// and then pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// For `rewind`: only report whether the rewind is possible, and where it would start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// Why a command was refused. Each text is one line that says what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CommandError {
    /// The command names something that does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The command is not possible in the current state.
    #[error("{0}")]
    Conflict(String),
}

impl From<EditError> for CommandError {
    fn from(error: EditError) -> CommandError {
        match error {
            EditError::NoSuch { .. } => CommandError::NotFound(error.to_string()),
            EditError::NameTaken(_)
            | EditError::Redacted(_)
            | EditError::Settings(_)
            | EditError::Place(_)
            | EditError::Unusual => CommandError::Conflict(error.to_string()),
        }
    }
}

/// Returns a JSON response that must not be cached.
fn uncached_json(code: StatusCode, body: impl Serialize) -> HttpResponse {
    HttpResponse::build(code).insert_header((CACHE_CONTROL, "no-store")).json(body)
}
