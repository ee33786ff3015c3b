//! Defines the options of `weft switchover`, which moves all writes to another site.

use std::time::Duration;

use super::{CommonArgs, span};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft switchover orders --from sh.main --to bj.main\n\n\
                        The switchover continues if this command is interrupted. Run the command again to follow \
                        it.\n\n\
                        Exit status: 0 if the new instance accepts writes, and 1 if the switchover was refused or \
                        aborted.")]
pub struct SwitchoverArgs {
    /// Name of a two-way channel that connects the two instances
    #[arg(value_name = "CHANNEL")]
    pub channel: String,
    /// Full name of the instance that is to refuse writes, such as sh.main
    #[arg(long, value_name = "INSTANCE")]
    pub from: String,
    /// Full name of the instance that is to accept them, such as bj.main
    #[arg(long, value_name = "INSTANCE")]
    pub to: String,
    /// Time after which the switchover is aborted (30s by default) or forced (5s by default)
    #[arg(long, value_name = "TIME", value_parser = span)]
    pub timeout: Option<Duration>,
    /// Open the new instance even without proof, because a site is lost, and report what is at risk
    #[arg(long)]
    pub force: bool,
    /// Accept that the old server also refuses writes to tables that do not move
    #[arg(long)]
    pub whole_server: bool,
    /// Run the checks without changing anything; with --force, also report what is at risk
    #[arg(long)]
    pub dry_run: bool,
    /// Abort this switchover while it is running, and open the old instance again
    #[arg(long, conflicts_with_all = ["timeout", "force", "whole_server", "dry_run"])]
    pub abort: bool,
    /// After this switchover, stop writing to the old instance, so that its primary can be replaced
    #[arg(long, conflicts_with_all = ["timeout", "force", "whole_server", "dry_run", "abort"])]
    pub release: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}
