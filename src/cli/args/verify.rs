//! Defines the options of `weft verify`, which compares tables from this machine or on a node, and of `weft
//! repair`.

use std::path::PathBuf;

use clap::Subcommand;

use super::{AdminArgs, CommonArgs, Credentials};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example:\n  weft verify --config weft.toml --channel orders\n\n\
                  Without a subcommand, this machine connects to the databases and compares them. To \
                  compare on a node instead, use weft verify start.\n\n\
                  Exit status: 0 if the tables are identical, 1 if they differ, 2 if the configuration is \
                  invalid, 3 if they could not be compared.",
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
pub struct VerifyArgs {
    #[command(flatten)]
    pub here: LocalVerifyArgs,
    #[command(subcommand)]
    pub verb: Option<VerifyVerbArgs>,
}

#[derive(Debug, clap::Args)]
pub struct LocalVerifyArgs {
    /// The configuration file; required unless a subcommand is given
    #[arg(long, value_name = "FILE", required = true)]
    pub config: Option<PathBuf>,
    /// Compare only the tables of this channel
    #[arg(long, value_name = "NAME")]
    pub channel: Option<String>,
    /// Also show the values that differ, up to 80 characters of each
    #[arg(long)]
    pub show: bool,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
    /// Report the result to the node at this admin address, for its status and metrics
    #[arg(long, value_name = "URL")]
    pub admin: Option<String>,
    #[command(flatten)]
    pub credentials: Credentials,
}

#[derive(Debug, Subcommand)]
pub enum VerifyVerbArgs {
    /// Start a comparison on a node; each database is read by a node of its own site
    #[command(after_help = "Example:\n  weft verify start orders --wait --admin http://127.0.0.1:7481\n\n\
                            Exit status: 0 if the comparison started, 1 if it was refused. With --wait, the \
                            exit status is that of weft verify show.")]
    Start(StartVerifyArgs),
    /// List a node's recent comparisons
    #[command(after_help = "Example:\n  weft verify list --admin http://127.0.0.1:7481")]
    List(CommonArgs),
    /// Show the progress and the result of a comparison
    #[command(after_help = "Example:\n  weft verify show 3 --wait --admin http://127.0.0.1:7481\n\n\
                            Exit status: 0 if the tables are identical, 1 if they differ, 3 if the \
                            comparison is incomplete or still running.")]
    Show(ShowVerifyArgs),
    /// Stop a running comparison
    #[command(after_help = "Example:\n  weft verify stop 3 --admin http://127.0.0.1:7481")]
    Stop(StopVerifyArgs),
    /// Stop showing tables as unverified or different, without comparing them
    #[command(
        after_help = "Example:\n  weft verify dismiss orders --table shop.users --admin http://127.0.0.1:7481"
    )]
    Dismiss(DismissArgs),
}

#[derive(Debug, Clone, clap::Args)]
pub struct DismissArgs {
    /// Name of the channel
    pub channel: String,
    /// Dismiss only this table, named as in weft status
    #[arg(long, value_name = "SCHEMA.TABLE")]
    pub table: Option<String>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct StartVerifyArgs {
    /// Name of the channel
    pub channel: String,
    /// Wait until the comparison has finished, and show the result
    #[arg(long)]
    pub wait: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct ShowVerifyArgs {
    /// Id of the comparison, from weft verify start or weft verify list
    pub id: u64,
    /// Wait until the comparison has finished
    #[arg(long)]
    pub wait: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct StopVerifyArgs {
    /// Id of the comparison, from weft verify start or weft verify list
    pub id: u64,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft repair orders --table shop.users --right sh.main --apply\n\n\
                        A row that the correct instance does not have is deleted at the other instances.\n\n\
                        Exit status: 0 if no differences remain, 1 if some remain, 3 if the tables could \
                        not be compared.")]
pub struct RepairArgs {
    /// Name of the channel; all instances that share its tables take part
    pub channel: String,
    /// Compare and repair only this table
    #[arg(long, value_name = "SCHEMA.TABLE")]
    pub table: Option<String>,
    /// Only the row with this primary key, such as 7 or "id = 7, part = a"; can be repeated
    #[arg(long, value_name = "KEY", requires = "table", allow_negative_numbers = true)]
    pub key: Vec<String>,
    /// The instance with the correct rows, unless another has a newer change; with --key, it always wins
    #[arg(long, value_name = "INSTANCE")]
    pub right: Option<String>,
    /// Let the --right instance win for the whole --table, which undoes newer changes from other sites
    #[arg(long, requires = "table", requires = "right")]
    pub undo: bool,
    /// Repair the rows; without this option, they are only listed
    #[arg(long)]
    pub apply: bool,
    #[command(flatten)]
    pub common: CommonArgs,
}
