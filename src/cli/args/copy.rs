//! Defines the subcommands and options of `weft copy`, which copies the existing rows of tables to an
//! instance.

use super::{AdminArgs, CommonArgs};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft copy start orders --to bj.main --table shop.users")]
pub struct CopyArgs {
    #[command(subcommand)]
    pub verb: CopyVerbArgs,
}

#[derive(Debug, clap::Subcommand)]
pub enum CopyVerbArgs {
    /// Create missing tables, fill empty ones and repair the others; also resynchronizes after lost changes
    Start(StartCopyArgs),
    /// Show the progress of the copies at all sites
    List(ListCopiesArgs),
    /// Stop copies; the rows that were already copied remain, and replication continues
    Stop(StopCopyArgs),
    /// Allow a copy to delete more than a fifth of a table's rows
    Approve(ApproveCopyArgs),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft copy start orders --to bj.main --table shop.users --wait")]
pub struct StartCopyArgs {
    /// Name of the channel
    pub channel: String,
    /// The instance that receives the rows
    #[arg(long, value_name = "INSTANCE")]
    pub to: String,
    /// Copy only this table; can be repeated
    #[arg(long, value_name = "SCHEMA.TABLE")]
    pub table: Vec<String>,
    /// The instance whose rows win unless another has a newer change; rows that it lacks are deleted
    #[arg(long, value_name = "INSTANCE")]
    pub right: Option<String>,
    /// In a one-way channel, rename the target's tables to weft.old_*, then create and fill them again
    #[arg(long)]
    pub anew: bool,
    /// Show what would be done, without changing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Wait until the copy has finished, which is the default in a terminal; Ctrl-C leaves it running
    #[arg(long)]
    pub wait: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft copy list --wait\n\n\
                        Exit status: 1 if a copy is stopped, is waiting for approval, or is in an unknown \
                        state. Otherwise 0.")]
pub struct ListCopiesArgs {
    /// Show only the copies of this channel
    pub channel: Option<String>,
    /// Wait until every copy has finished or needs an operator; a terminal shows a progress bar
    #[arg(long)]
    pub wait: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft copy stop orders --table shop.users")]
pub struct StopCopyArgs {
    /// Name of the channel
    pub channel: String,
    /// Only the copies into this instance
    #[arg(long, value_name = "INSTANCE")]
    pub to: Option<String>,
    /// Only the copy of this table
    #[arg(long, value_name = "SCHEMA.TABLE")]
    pub table: Option<String>,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft copy approve orders --to bj.main --table shop.users")]
pub struct ApproveCopyArgs {
    /// Name of the channel
    pub channel: String,
    /// Only the copies into this instance
    #[arg(long, value_name = "INSTANCE")]
    pub to: Option<String>,
    /// Only the copy of this table
    #[arg(long, value_name = "SCHEMA.TABLE")]
    pub table: Option<String>,
    #[command(flatten)]
    pub admin: AdminArgs,
}
