//! Defines the subcommands and options of `weft held`, which manages tables whose changes wait for an
//! operator.

use super::CommonArgs;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft held list")]
pub struct HeldArgs {
    #[command(subcommand)]
    pub verb: HeldVerbArgs,
}

#[derive(Debug, clap::Subcommand)]
pub enum HeldVerbArgs {
    /// List the held tables at all sites, with their sizes, the reasons and all waiting statements
    #[command(after_help = "Example:\n  weft held list --admin http://127.0.0.1:7481")]
    List(ListHeldArgs),
    /// Run the held statement or mass delete at the target
    #[command(after_help = "Example:\n  weft held pass 482913")]
    Pass(PassHeldArgs),
    /// Continue without the held statement or mass delete, and record that it was skipped
    #[command(after_help = "Example:\n  weft held skip 482913")]
    Skip(SkipHeldArgs),
}

#[derive(Debug, clap::Args)]
pub struct SkipHeldArgs {
    /// Number of the held change, from weft held list
    #[arg(value_name = "N")]
    pub number: u32,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct ListHeldArgs {
    /// Exit with status 1 if anything is held, or if that is not known for some site
    #[arg(long)]
    pub check: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct PassHeldArgs {
    /// Number of the held change, from weft held list
    #[arg(value_name = "N", required_unless_present = "all")]
    pub number: Option<u32>,
    /// List everything that waits, and pass all of it
    #[arg(long, conflicts_with = "number")]
    pub all: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}
