//! Defines the options of `weft migrate`, which runs a migration tool with one approval for all its
//! statements.

use std::ffi::OsString;
use std::time::Duration;

use super::{AdminArgs, CONNECTION_HEADING, span};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft migrate orders --from sh.main -- python manage.py migrate\n\n\
                        Exit status: 0 if the command succeeded and every site has applied its statements, and 1 \
                        otherwise.")]
pub struct MigrateArgs {
    /// Name of the channel whose tables the migration changes
    #[arg(value_name = "CHANNEL")]
    pub channel: String,
    /// Full name of the instance that the command connects to, such as sh.main
    #[arg(long, value_name = "INSTANCE")]
    pub from: String,
    /// Maximum time to wait for the other sites after the command has ended, such as 30s or 2h
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = span)]
    pub wait: Duration,
    /// Full name of an instance that need not have applied the migration, such as a delayed one; can be repeated
    #[arg(long, value_name = "INSTANCE")]
    pub except: Vec<String>,
    #[command(flatten)]
    pub admin: AdminArgs,
    /// Admin address of another node, which is used if the first one fails; can be repeated
    #[arg(long, value_name = "URL", help_heading = CONNECTION_HEADING)]
    pub fallback: Vec<String>,
    /// The command to run, with its arguments
    #[arg(value_name = "COMMAND", last = true, required = true)]
    pub command: Vec<OsString>,
}
