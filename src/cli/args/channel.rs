//! Defines the subcommands and options of `weft channel`, which shows, edits and controls channels.

use std::path::PathBuf;

use clap::Subcommand;
use weft_core::common::moment::Moment;
use weft_core::common::scn::Scn;

use super::{AdminArgs, ChangeArgs, CommonArgs};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  weft channel pause orders --to bj.main --admin http://127.0.0.1:7482\n\n\
                        You can send the command to any node, which forwards it to the node that runs the \
                        direction."
)]
pub struct ChannelArgs {
    #[command(subcommand)]
    pub verb: ChannelVerbArgs,
}

#[derive(Debug, Subcommand)]
pub enum ChannelVerbArgs {
    /// List all channels, with the state of each direction
    #[command(after_help = "Example:\n  weft channel list --admin http://127.0.0.1:7481")]
    List(CommonArgs),
    /// Show the settings of a channel, and the state of each direction
    #[command(after_help = "Example:\n  weft channel show orders --toml > orders.toml\n\n\
                            You can edit the output of --toml, and pass it to weft channel put.")]
    Show(ShowChannelArgs),
    /// Add a channel or replace its settings, at all sites and without a restart
    #[command(after_help = "Example:\n  weft channel put orders --file orders.toml --dry-run\n\n\
                            The file must contain all settings of the channel, as they would appear under \
                            [channels.orders] in the configuration file. A key that it omits returns to its \
                            default.\n\n\
                            Exit status: 0 if all sites run the new configuration, 1 if it was refused or a \
                            site was unreachable.")]
    Put(PutChannelArgs),
    /// Remove a channel; its tables keep their rows, but are no longer replicated
    #[command(after_help = "Example:\n  weft channel remove orders --dry-run")]
    Remove(RemoveChannelArgs),
    /// Pause a direction once its current transactions are applied; without --to, pause both directions
    #[command(after_help = "Example:\n  weft channel pause orders --to bj.main")]
    Pause(DirectionArgs),
    /// Resume a paused or stopped direction; without --to, resume both directions
    #[command(after_help = "Example:\n  weft channel resume orders --to bj.main\n  \
                            weft channel resume safety --until 2026-12-17T13:45:07Z")]
    Resume(ResumeArgs),
    /// Skip the change at which a direction stopped, and record that in the conflict log
    #[command(after_help = "Example:\n  weft channel skip orders --to bj.main\n  \
                            weft channel skip orders --to bj.main --statements\n\n\
                            Use --statements after a dump was loaded at the source, so that the direction \
                            does not stop at each DROP TABLE. This option never skips row changes, except \
                            those that the source logged as statements.")]
    Skip(SkipArgs),
    /// In a one-way channel, write the current state of every row that changed since an SCN or a time
    #[command(after_help = "Example:\n  \
                            weft channel rewind orders --to bj.main --since 2026-12-17T13:45:07Z\n\n\
                            Use this command if such rows were changed or lost at the target, or after you \
                            loaded a dump at the target. For a dump, give the time at which it was taken. \
                            New changes are applied afterwards, and weft status shows the progress.")]
    Rewind(RewindArgs),
}

#[derive(Debug, Clone, clap::Args)]
pub struct ShowChannelArgs {
    /// Name of the channel
    pub name: String,
    /// Print only the channel's settings, in the format of the configuration file
    #[arg(long, conflicts_with = "json")]
    pub toml: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct PutChannelArgs {
    /// Name of the channel
    pub name: String,
    /// TOML file with the channel's settings, or - for standard input
    #[arg(long, value_name = "FILE")]
    pub file: PathBuf,
    /// Apply the channel even if weft check reports errors with this code; can be repeated
    #[arg(long, value_name = "CODE")]
    pub accept: Vec<String>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct RemoveChannelArgs {
    /// Name of the channel
    pub name: String,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct DirectionArgs {
    /// Name of the channel
    pub name: String,
    /// Choose the direction into this instance
    #[arg(long, value_name = "INSTANCE")]
    pub to: Option<String>,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct ResumeArgs {
    #[command(flatten)]
    pub direction: DirectionArgs,
    /// Apply changes without delay until just before this SCN, or up to this UTC time, and then pause
    #[arg(long, value_name = "SCN|TIME")]
    pub until: Option<Moment>,
    /// After the stop merge-in-doubt, merge the changes that are in doubt from this SCN on
    #[arg(long, value_name = "SCN", conflicts_with = "until", requires = "to")]
    pub scn: Option<Scn>,
}

#[derive(Debug, Clone, clap::Args)]
pub struct RewindArgs {
    #[command(flatten)]
    pub direction: DirectionArgs,
    /// Write the rows that changed at the source since this SCN or UTC time
    #[arg(long, value_name = "SCN|TIME")]
    pub since: Moment,
    /// Report whether the rewind is possible, without changing anything
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Clone, clap::Args)]
pub struct SkipArgs {
    #[command(flatten)]
    pub direction: DirectionArgs,
    /// Skip only if the direction stopped at this SCN, which weft status shows in the reason
    #[arg(long, value_name = "SCN")]
    pub scn: Option<Scn>,
    /// Skip the statement at which the direction stopped, and all others that the source has run so far
    #[arg(long, conflicts_with = "scn")]
    pub statements: bool,
}
