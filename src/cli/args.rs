//! Defines the commands and options of `weft` for clap. The larger commands have their own files in `args/`.
//! Doc comments on these items are the `--help` text.

mod alerts;
mod channel;
mod conflicts;
mod copy;
mod feed;
mod held;
mod home;
mod instance;
#[cfg(test)]
mod manual_tests;
mod migrate;
mod node;
mod switchover;
mod verify;
mod wait;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::config::{Role, Span};
use crate::log::LogFormat;
pub use alerts::{AlertsArgs, AlertsVerbArgs};
pub use channel::{
    ChannelArgs, ChannelVerbArgs, DirectionArgs, PutChannelArgs, RemoveChannelArgs, ResumeArgs, RewindArgs,
    ShowChannelArgs, SkipArgs,
};
pub use conflicts::{ConflictsArgs, ConflictsVerbArgs, ListConflictsArgs};
pub use copy::{CopyArgs, CopyVerbArgs, StartCopyArgs};
pub use feed::{FeedArgs, FeedVerbArgs, OneFeedArgs, ReadFeedArgs};
pub use held::{HeldArgs, HeldVerbArgs, ListHeldArgs, PassHeldArgs, SkipHeldArgs};
pub use home::{HomeArgs, HomeVerbArgs, MisroutedArgs, MoveHomeArgs, ShowHomeArgs};
pub use instance::{
    BinlogArgs, InstanceArgs, InstanceVerbArgs, SchemaArgs, ShowInstanceArgs, SwitchArgs, SyncInstanceArgs,
};
pub use migrate::MigrateArgs;
pub use node::{NodeArgs, NodeVerbArgs, RunNodeArgs};
pub use switchover::SwitchoverArgs;
pub use verify::{LocalVerifyArgs, RepairArgs, StartVerifyArgs, VerifyArgs, VerifyVerbArgs};
pub use wait::WaitArgs;

/// Headings for the options that many commands share. Help lists them after a command's own options.
const CONNECTION_HEADING: &str = "Connection options";
const LOGGING_HEADING: &str = "Logging options";

/// Keeps MySQL and MariaDB databases in several data centres identical while all of them accept writes.
#[derive(Debug, Parser)]
#[command(
    name = "weft",
    version,
    propagate_version = true,
    after_help = "Example:\n  weft check --config weft.toml"
)]
pub struct Args {
    /// Log level (error, warn, info, debug, trace) or filter (info,weft::peer=debug)
    #[arg(long, global = true, env = "WEFT_LOG", value_name = "LEVEL", help_heading = LOGGING_HEADING)]
    pub log: Option<String>,
    /// Format of the log lines
    #[arg(long, global = true, value_enum, default_value_t = LogFormat::Human, value_name = "FORMAT", help_heading = LOGGING_HEADING)]
    pub log_format: LogFormat,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a node until it receives SIGTERM or SIGINT, or list or remove nodes
    Node(NodeArgs),
    /// Check every instance and channel, before or while Weft runs, and report what to fix
    Check(CheckArgs),
    /// Show the state of the nodes, instances, channels and feeds at all sites
    Status(StatusArgs),
    /// Check whether a node is ready, or wait until it is
    Ready(ReadyArgs),
    /// Change the configuration of all nodes, without a restart
    Apply(ApplyArgs),
    /// Print the running configuration, for use with weft apply
    Export(ExportArgs),
    /// Show, add, change, remove, pause or resume channels, or skip a change
    Channel(ChannelArgs),
    /// Read row changes as JSON, and control the feeds that send them to sinks
    Feed(FeedArgs),
    /// List held tables, and run or skip the changes that hold them
    Held(HeldArgs),
    /// Run a migration tool, approve its statements, and wait until every site has applied them
    Migrate(MigrateArgs),
    /// Show which site is the home of each key, move keys, or list writes at the wrong site
    Home(HomeArgs),
    /// Show instances, their table definitions and archived binlogs, or switch to a new primary
    Instance(InstanceArgs),
    /// Wait until one instance has applied everything that another has committed
    Wait(WaitArgs),
    /// Move all writes to another site, with proof that it has everything
    Switchover(SwitchoverArgs),
    /// Show rows that were changed at two sites at the same time, or restore a row that lost
    Conflicts(ConflictsArgs),
    /// Move a node's work to the other nodes of its site, before maintenance
    Drain(DrainArgs),
    /// Allow a drained node to serve instances again
    #[command(after_help = "Example:\n  weft undrain sh-1 --admin http://127.0.0.1:7481")]
    Undrain(DrainArgs),
    /// Check that alerts reach the webhook and the email recipients
    Alerts(AlertsArgs),
    /// Show the audit log, which records who changed what
    Audit(AuditArgs),
    /// Show or change the log level of a running node
    Log(LogArgs),
    /// Copy existing rows to an instance, or resynchronize it, while applications write
    Copy(CopyArgs),
    /// Compare the replicated tables between the sites, even while applications write
    Verify(VerifyArgs),
    /// List the rows that differ and the instance with the correct row, and repair them with --apply
    Repair(RepairArgs),
    /// Create an access token for the nodes' admin addresses
    Token(TokenArgs),
    /// Print an instance's positions for native replication, and then drop its schema weft
    Uninstall(UninstallArgs),
    /// Start two sites with a MariaDB server each, write to both, and show that they end up identical
    Demo(DemoArgs),
    /// Print a shell script that completes commands and options
    Completions(CompletionsArgs),
    /// Write a man page for each command
    Man(ManArgs),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft check --config weft.toml --site sh\n\n\
                        Exit status: 0 if there are no errors (warnings are allowed), 1 if there is an \
                        error, 2 if the configuration is invalid.")]
pub struct CheckArgs {
    /// The configuration file
    #[arg(long, value_name = "FILE", required_unless_present = "print_schema")]
    pub config: Option<PathBuf>,
    /// Print the statements that create the schema weft, and check nothing
    #[arg(long)]
    pub print_schema: bool,
    /// Check only the instances of this site
    #[arg(long, value_name = "SITE")]
    pub site: Option<String>,
    /// Treat errors with this code as warnings (--json shows the codes); can be repeated
    #[arg(long, value_name = "CODE")]
    pub accept: Vec<String>,
    /// Print the findings as a JSON array
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Clone, clap::Args)]
pub struct AdminArgs {
    /// Admin address of a node
    #[arg(long, value_name = "URL", env = "WEFT_ADMIN", default_value = "http://127.0.0.1:7480", help_heading = CONNECTION_HEADING)]
    pub admin: String,
    #[command(flatten)]
    pub credentials: Credentials,
}

/// Credentials for a node that has `admin.tokens` or `admin.tls`.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Credentials {
    /// File that contains the access token; by default, the token is read from WEFT_TOKEN
    #[arg(long, value_name = "FILE", help_heading = CONNECTION_HEADING)]
    pub token_file: Option<PathBuf>,
    /// PEM file with a client certificate, to use instead of a token
    #[arg(long, value_name = "FILE", env = "WEFT_CERT_FILE", help_heading = CONNECTION_HEADING)]
    pub cert_file: Option<PathBuf>,
    /// PEM file with the private key of the client certificate
    #[arg(long, value_name = "FILE", env = "WEFT_KEY_FILE", help_heading = CONNECTION_HEADING)]
    pub key_file: Option<PathBuf>,
    /// PEM file with the CA that signed the node's certificate; by default, the public CAs are trusted
    #[arg(long, value_name = "FILE", env = "WEFT_CA_FILE", help_heading = CONNECTION_HEADING)]
    pub ca_file: Option<PathBuf>,
}

/// Options of the commands that show something.
#[derive(Debug, Clone, clap::Args)]
pub struct CommonArgs {
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

/// Options of the commands that change the configuration of all sites.
#[derive(Debug, Clone, clap::Args)]
pub struct ChangeArgs {
    /// Show what would change, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft status --admin http://127.0.0.1:7481")]
pub struct StatusArgs {
    #[command(flatten)]
    pub admin: AdminArgs,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
    /// Show only when the continuous comparison last found each table equal
    #[arg(long)]
    pub tables: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft ready --wait 2m --admin http://127.0.0.1:7481\n\n\
                        Exit status: 0 if the node is ready, 1 if it is not. In that case, the reasons are \
                        printed.")]
pub struct ReadyArgs {
    /// Maximum time to wait for the node to become ready, such as 500ms, 30s or 2m
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = span)]
    pub wait: Duration,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft apply --config weft.toml --dry-run --admin \
                        http://127.0.0.1:7481\n\n\
                        Exit status: 0 if all sites run the new configuration, 1 if it was refused or a \
                        site was unreachable, 2 if the configuration is invalid.")]
pub struct ApplyArgs {
    /// The complete new configuration file; a node that it no longer lists is removed permanently
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Show what would change, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Apply a channel even if weft check reports errors with this code; can be repeated
    #[arg(long, value_name = "CODE")]
    pub accept: Vec<String>,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft export --admin http://127.0.0.1:7481 > weft.toml\n\n\
                        Secrets are replaced by REDACTED, and weft apply keeps their running values.")]
pub struct ExportArgs {
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft drain sh-1 --admin http://127.0.0.1:7481\n\n\
                        The node keeps running as a follower. It stays drained, even after a restart, until \
                        you run weft undrain.")]
pub struct DrainArgs {
    /// Name of the node, which can be at any site
    pub node: String,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft audit --limit 20 --admin http://127.0.0.1:7481")]
pub struct AuditArgs {
    /// Number of entries to show; the newest 1000 are kept
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    pub limit: usize,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft log info,weft::peer=debug --admin http://127.0.0.1:7481\n\n\
                        The new level applies only to the node that --admin names, and only until that node \
                        exits.")]
pub struct LogArgs {
    /// New level (error, warn, info, debug, trace) or filter; omit it to print the current one
    #[arg(value_name = "LEVEL")]
    pub level: Option<String>,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft token --name oncall --role operator\n\n\
                        The first line of the output is the token. Give it to its owner, because Weft does \
                        not store it. Add the second line to admin.tokens in the configuration file.")]
pub struct TokenArgs {
    /// Name of the token's owner, which appears in the audit log
    #[arg(long, value_name = "NAME")]
    pub name: String,
    /// The role, which determines what the token is allowed to do
    #[arg(long, value_enum, value_name = "ROLE")]
    pub role: Role,
    /// A feed that the token is allowed to read; can be repeated
    #[arg(long = "feed", value_name = "FEED", required_if_eq("role", "reader"))]
    pub feeds: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft uninstall --config weft.toml --instance sh.main")]
pub struct UninstallArgs {
    /// The configuration file
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Full name of the instance, such as sh.main
    #[arg(long, value_name = "INSTANCE")]
    pub instance: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft demo --for 20s --dir /tmp/weft-demo\n\n\
                        Exit status: 0 if both databases end up identical, 1 if they do not.")]
pub struct DemoArgs {
    /// How long to write to the databases, such as 20s or 2m
    #[arg(long = "for", value_name = "TIME", default_value = "20s", value_parser = span)]
    pub duration: Duration,
    /// Empty or new directory in which to keep the demo's files; by default, a temporary one is used
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Show a global binlog instead: money moves between three shards and nodes are killed, and the total on a replica
    /// never changes
    #[arg(long, conflicts_with = "web")]
    pub shards: bool,
    /// Serve a web page with a shared list at each site, until Ctrl+C is pressed
    #[arg(long, conflicts_with = "duration")]
    pub web: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft completions bash > /etc/bash_completion.d/weft\n\n\
                        For zsh, save the script as _weft in a directory of fpath. For fish, save it as \
                        ~/.config/fish/completions/weft.fish.")]
pub struct CompletionsArgs {
    /// The shell to print the script for
    #[arg(value_enum, value_name = "SHELL")]
    pub shell: clap_complete::Shell,
    /// Used by the scripts: given the words before the cursor, print the names that can follow
    #[arg(last = true, hide = true)]
    pub typed: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft man --dir /usr/local/share/man/man1")]
pub struct ManArgs {
    /// Directory for the pages; it is created if it does not exist
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
}

fn span(text: &str) -> Result<Duration, String> {
    text.parse::<Span>().map(|span| span.0)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn commands_in_the_runbooks_of_alerts_can_be_given_as_they_stand() {
        let alerts = include_str!("../../grafana/alerts.yml").replace("{{ $labels.", "").replace(" }}", "");
        let quoted = alerts.split('`').skip(1).step_by(2);
        let commands: Vec<Vec<&str>> = quoted.map(|text| text.split_whitespace().collect()).collect();
        let mut whole = 0;
        for command in commands.iter().filter(|words| words.first() == Some(&"weft")) {
            // Two words only name a command.
            if let [_, name] = command.as_slice() {
                assert!(Args::command().find_subcommand(name).is_some(), "{command:?}");
                continue;
            }
            if let Err(error) = Args::try_parse_from(command) {
                panic!("{command:?}: {error}");
            }
            whole += 1;
        }
        assert!(whole >= 3, "{commands:?}");
    }
}
