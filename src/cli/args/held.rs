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
    /// Show what is held at all sites, why, and both ways out
    #[command(after_help = "Example:\n  weft held list --admin http://127.0.0.1:7481")]
    List(LookArgs),
    /// Have the statement run at the target, or the rows deleted there
    #[command(after_help = "Example:\n  weft held pass 482913")]
    Pass(WayOutArgs),
    /// Go on without it, on the record
    #[command(after_help = "Example:\n  weft held skip 482913")]
    Skip(WayOutArgs),
}

#[derive(Debug, clap::Args)]
pub struct WayOutArgs {
    /// As weft held list shows it
    #[arg(value_name = "N")]
    pub number: u32,
    #[command(flatten)]
    pub look: LookArgs,
}
