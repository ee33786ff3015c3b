//! Defines the subcommands and options of `weft home`, which manages the maps that give each key a home site.

use std::time::Duration;

use super::{CommonArgs, span};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft home show users")]
pub struct HomeArgs {
    #[command(subcommand)]
    pub verb: HomeVerbArgs,
}

#[derive(Debug, clap::Subcommand)]
pub enum HomeVerbArgs {
    /// Show a home map, or the home of one key
    #[command(after_help = "Example:\n  weft home show users --key 7")]
    Show(ShowHomeArgs),
    /// Move buckets to another site, which opens them once it has all their changes
    #[command(after_help = "Example:\n  weft home move users --buckets 0-99 --to bj\n\n\
                            Exit status: 0 if the move has finished, 1 if it was refused or is still running.")]
    Move(MoveHomeArgs),
    /// List the rows that were written at another site than their home
    #[command(after_help = "Example:\n  weft home misrouted users")]
    Misrouted(MisroutedArgs),
}

#[derive(Debug, clap::Args)]
pub struct ShowHomeArgs {
    /// Name of the map; by default, all maps of the node's site are shown
    #[arg(value_name = "MAP")]
    pub map: Option<String>,
    /// Show only the bucket and the home of this key
    #[arg(long, value_name = "KEY", requires = "map", allow_negative_numbers = true)]
    pub key: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct MoveHomeArgs {
    /// Name of the map
    #[arg(value_name = "MAP")]
    pub map: String,
    /// The buckets to move, such as 0-99,200
    #[arg(long, value_name = "BUCKETS")]
    pub buckets: String,
    /// The site that becomes their home
    #[arg(long, value_name = "SITE")]
    pub to: String,
    /// Do not wait for this lost site, although its last writes may be missing; can be repeated
    #[arg(long, value_name = "SITE")]
    pub without: Vec<String>,
    /// Stop waiting after this time; the move then continues
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = span)]
    pub timeout: Duration,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct MisroutedArgs {
    /// Name of the map
    #[arg(value_name = "MAP")]
    pub map: String,
    /// Show at most this many rows, newest first
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub limit: usize,
    #[command(flatten)]
    pub common: CommonArgs,
}
