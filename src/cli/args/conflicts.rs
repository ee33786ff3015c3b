//! Defines the subcommands and options of `weft conflicts`, which reads the conflict log and restores losing
//! rows.

use clap::Subcommand;

use super::{AdminArgs, CommonArgs};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft conflicts list bj.main --table shop.users\n\n\
                        You can send the command to any node, at any site.")]
pub struct ConflictsArgs {
    #[command(subcommand)]
    pub verb: ConflictsVerbArgs,
}

#[derive(Debug, Subcommand)]
pub enum ConflictsVerbArgs {
    /// List the conflicts and skipped changes in an instance's conflict log, newest first
    #[command(
        after_help = "Example:\n  weft conflicts list bj.main --table shop.users --key 42\n  weft conflicts list --all"
    )]
    List(ListConflictsArgs),
    /// Show both rows of a conflict
    #[command(after_help = "Example:\n  weft conflicts show bj.main 7")]
    Show(ShowConflictArgs),
    /// Restore the row that lost a conflict, so that it replaces the winning row at all sites
    #[command(after_help = "Example:\n  weft conflicts replay bj.main 7\n\n\
                            Weft writes the row as an application would. The command is refused if the row \
                            has changed since the conflict.")]
    Replay(ReplayConflictArgs),
}

#[derive(Debug, Clone, clap::Args)]
pub struct ListConflictsArgs {
    /// Full name of the instance whose conflict log to read, such as bj.main
    #[arg(required_unless_present = "all")]
    pub instance: Option<String>,
    /// Read the conflict logs of all instances that receive changes
    #[arg(long, conflicts_with_all = ["instance", "before"])]
    pub all: bool,
    /// Show only the conflicts of this channel
    #[arg(long, value_name = "NAME")]
    pub channel: Option<String>,
    /// Show only the conflicts in this table
    #[arg(long, value_name = "TABLE")]
    pub table: Option<String>,
    /// Show only the conflicts in which a row contains this value, such as 42 for the primary key id = 42
    #[arg(long, value_name = "VALUE")]
    pub key: Option<String>,
    /// Show only the conflicts that are older than the one with this id
    #[arg(long, value_name = "ID")]
    pub before: Option<u64>,
    /// Maximum number of conflicts to show, from 1 to 200
    #[arg(long, value_name = "COUNT", default_value_t = 50)]
    pub limit: u32,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct ShowConflictArgs {
    /// Full name of the instance that recorded the conflict, such as bj.main
    pub instance: String,
    /// Id of the conflict, from weft conflicts list
    pub id: u64,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct ReplayConflictArgs {
    /// Full name of the instance that recorded the conflict, such as bj.main
    pub instance: String,
    /// Id of the conflict, from weft conflicts list
    pub id: u64,
    #[command(flatten)]
    pub admin: AdminArgs,
}
