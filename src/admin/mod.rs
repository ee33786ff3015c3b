//! Admin HTTP: health, readiness, metrics, status, what operators have the node do, and the web console.
//!
//! It knows nothing of the node but [`AdminState`]; all that it decides is who may use which route.
//!
//! | file | what |
//! |---|---|
//! | `routes` | every route, the role that it takes, and the OpenAPI document of them |
//! | `access` | who asks, and whether they may |
//! | `denials` | refuses those who may not, and tells of them |
//! | `state` | what the node says of itself, and is told as a whole |
//! | `audit` | who had what changed |
//! | `channels` | commands for channels |
//! | `held` | tables that wait for an operator |
//! | `migrations` | approves the statements of a migration in advance |
//! | `switchovers` | moves all writes to another instance |
//! | `homes` | home maps, moves of buckets, and misrouted writes |
//! | `feeds` | changes for programs, and commands for sinks |
//! | `nodes` | commands for nodes |
//! | `instances` | the database servers: positions, schema history, another primary |
//! | `conflicts`, `verify`, `repairs`, `copies` | rows that met, whether both sides have the same, and making it so |
//! | `waits` | positions, and waiting until changes have arrived |
//! | `insights` | the last day, tables, and the machines of nodes |
//! | `console` | the files of the web console |
//! | `log` | what the node writes to its log |
//! | `input` | reads queries and JSON bodies, and says what is wrong with them |
//! | `problem` | how a refusal is answered |
//! | `server`, `tls`, `error` | the listening side |
//! | `metrics` | the recorder behind `/metrics` |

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
use weft_core::site::audit::Record;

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
pub use routes::{Served, routes};
pub use server::{AdminServer, serve};
pub use state::Ready;
pub use tls::AdminTls;
use verify::Verifications;

use crate::check::Finding;
use crate::config::Account;
use crate::config::edit::EditError;

/// What admin HTTP needs of the node. Called from the server's own threads; `status` and `ready` only
/// read what is at hand.
pub trait AdminState: Send + Sync {
    /// The node's id.
    fn name(&self) -> String;
    /// Who may use admin HTTP at this moment; nobody is named: whoever is on this machine.
    fn accounts(&self) -> Vec<Account>;
    /// The deployment as this node knows it now.
    fn status(&self) -> StatusReport;
    /// Whether the node does what it is there for; without `channels` as far as nothing in their data stands against it.
    ///
    /// # Errors
    /// The reasons why it does not, each a line; never empty.
    fn ready(&self, channels: bool) -> Result<(), Vec<String>>;
    /// Keeps a record of the audit log, or says in the node's own log that it could not.
    fn note(&self, record: Record) -> BoxFuture<'_, ()>;
    /// The newest so many records of the audit log, the newest first.
    fn audit(&self, limit: usize) -> Vec<Record>;
    /// Full name of the target of the direction that a command means.
    ///
    /// # Errors
    /// There is none, or several.
    fn target_of(&self, command: &ChannelCommand) -> Result<String, CommandError>;
    /// Carries out an operator's command. Gives the SCN that `since` stands for, where there is one.
    fn channel_command(&self, command: ChannelCommand)
    -> BoxFuture<'_, Result<Option<String>, CommandError>>;
    /// Carries out an operator's command for a node.
    fn node_command(&self, command: NodeCommand) -> BoxFuture<'_, Result<(), CommandError>>;
    /// The configuration that runs. Not to be shown, as there may be passwords in it.
    fn configuration(&self) -> String;
    /// The last day, tables, and the machines of nodes.
    fn insights(&self) -> &dyn Insights;
    /// What the status does not say about held tables.
    fn held(&self) -> &dyn held::HeldDetails;
    /// The home maps.
    fn homes(&self) -> &dyn homes::Homes;
    /// The approvals of migrations.
    fn migrations(&self) -> &dyn migrations::Migrations;
    /// The database servers.
    fn instances(&self) -> &dyn Instances;
    /// Has all sites run what `edit` makes of the configuration, or says what that would do.
    fn reconfigure(&self, edit: Edit, depth: ApplyDepth) -> BoxFuture<'_, Result<Applied, CommandError>>;
    /// Shows what `weft verify` found in `/metrics`.
    ///
    /// # Errors
    /// No channel is between two of these instances; nothing is shown then.
    fn compared(&self, found: &[Compared]) -> Result<(), CommandError>;
    /// The conflicts that are on record.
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
    /// Brings the metrics up to date that are measured only when somebody asks for them.
    fn measure(&self);
    /// What is shown of the recorder's text.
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
    /// The only channel for which they are accepted; None: all channels.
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
    /// The findings of `weft check`, in the form of its `--json` output. The check runs only if a channel or a feed
    /// changes.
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

/// How far a new configuration is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplyDepth {
    /// It is held against the one that runs; nobody is asked.
    Difference,
    /// Nodes and databases are asked too, so that it is refused if it would be.
    DryRun,
    /// All sites go over to it.
    Whole,
}

/// An operator's command for one direction of a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelCommand {
    /// The channel's name.
    pub channel: String,
    pub verb: ChannelVerb,
    /// Full name of the direction's target; None: the one at this site, or the only one.
    pub to: Option<String>,
    /// With `skip`: the change that is meant, as the reason names it; None: the one it stopped at.
    pub scn: Option<String>,
    /// With `rewind`, `may-rewind` and `run-until`: an SCN or a time, as [`Moment`](weft_core::moment::Moment) reads it.
    #[serde(default)]
    pub since: Option<String>,
    /// With `pass-held` and `skip-held`: the number of what is held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChannelVerb {
    Pause,
    Resume,
    /// Skips the change that stopped the direction, on the record.
    Skip,
    /// Skips the statement that stopped the direction and over all that wait behind it, each on the record.
    SkipStatements,
    /// Writes again what was changed since.
    Rewind,
    /// Only says whether `Rewind` would do that. A verb of its own, so that a node of another release does not take one
    /// for the other.
    MayRewind,
    /// Goes on to just before a moment, and pauses there.
    RunUntil,
    PassHeld,
    SkipHeld,
}

impl ChannelVerb {
    /// As the command line, the url and the audit log spell it.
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

/// Why a channel command was refused; each text is a line that says what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CommandError {
    /// No such channel or direction at this node.
    #[error("{0}")]
    NotFound(String),
    /// It does not fit the state that the direction is in.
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

/// An answer that holds for this moment only.
fn fresh(code: StatusCode, body: impl Serialize) -> HttpResponse {
    HttpResponse::build(code).insert_header((CACHE_CONTROL, "no-store")).json(body)
}
