//! `weft held`: tables that wait for an operator.

use super::LookArgs;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft held list")]
pub struct HeldArgs {
    #[command(subcommand)]
    pub verb: HeldVerbArgs,
}

#[derive(Debug, clap::Subcommand)]
pub enum HeldVerbArgs {
    /// List the held tables at all sites, with the reason and the effect of pass and skip
    #[command(after_help = "Example:\n  weft held list --admin http://127.0.0.1:7481")]
    List(LookArgs),
    /// Run the held statement or mass delete at the target
    #[command(after_help = "Example:\n  weft held pass 482913")]
    Pass(WayOutArgs),
    /// Continue without the held statement or mass delete, and record that it was skipped
    #[command(after_help = "Example:\n  weft held skip 482913")]
    Skip(WayOutArgs),
}

#[derive(Debug, clap::Args)]
pub struct WayOutArgs {
    /// Number of the held change, from weft held list
    #[arg(value_name = "N")]
    pub number: u32,
    #[command(flatten)]
    pub look: LookArgs,
}
