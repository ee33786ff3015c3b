//! Defines the subcommands and options of `weft node`, which runs, lists or removes nodes.

use std::path::PathBuf;

use clap::Subcommand;

use super::{ChangeArgs, CommonArgs};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  weft node --config weft.toml --node sh-1",
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
pub struct NodeArgs {
    #[command(flatten)]
    pub run: RunNodeArgs,
    #[command(subcommand)]
    pub verb: Option<NodeVerbArgs>,
}

/// Both options are required unless a subcommand is given.
#[derive(Debug, clap::Args)]
pub struct RunNodeArgs {
    /// The configuration file; paths in it are relative to its directory
    #[arg(long, value_name = "FILE", required = true)]
    pub config: Option<PathBuf>,
    /// Name of the node to run, as in the configuration file
    #[arg(long, value_name = "ID", required = true)]
    pub node: Option<String>,
}

#[derive(Debug, Subcommand)]
pub enum NodeVerbArgs {
    /// List the nodes of all sites
    #[command(after_help = "Example:\n  weft node list --admin http://127.0.0.1:7481")]
    List(CommonArgs),
    /// Remove a node permanently; run weft drain first, to move its work to other nodes
    #[command(after_help = "Example:\n  weft node remove sh-3 --dry-run\n\n\
                            Exit status: 0 if all sites have removed the node, 1 if that was refused or a \
                            site was unreachable.")]
    Remove(RemoveNodeArgs),
}

#[derive(Debug, Clone, clap::Args)]
pub struct RemoveNodeArgs {
    /// Name of the node, which can be at any site
    pub id: String,
    #[command(flatten)]
    pub change: ChangeArgs,
}
