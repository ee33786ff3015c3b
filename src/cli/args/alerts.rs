//! Defines the options of `weft alerts`, which tests the receivers of critical alerts.

use std::path::PathBuf;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft alerts test --config weft.toml")]
pub struct AlertsArgs {
    #[command(subcommand)]
    pub verb: AlertsVerbArgs,
}

#[derive(Debug, clap::Subcommand)]
pub enum AlertsVerbArgs {
    /// Send a test alert from this machine to the webhook and to each email recipient
    #[command(after_help = "Example:\n  weft alerts test --config weft.toml\n\n\
                            Exit status: 0 if all receivers accepted the alert, 1 if at least one did not, \
                            2 if the configuration is invalid.")]
    Test(TestAlertsArgs),
}

#[derive(Debug, clap::Args)]
pub struct TestAlertsArgs {
    /// The configuration file with the [alerts] section
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
}
