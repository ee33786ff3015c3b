//! Defines the subcommands and options of `weft instance`, which inspects database instances and switches
//! their primaries.

use std::time::Duration;

use clap::Subcommand;
use weft_core::common::moment::Moment;
use weft_core::common::time::Utc;

use super::{AdminArgs, ChangeArgs, CommonArgs};
use crate::admin::waits::parse_timeout;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft instance show sh.main --admin http://127.0.0.1:7481")]
pub struct InstanceArgs {
    #[command(subcommand)]
    pub verb: InstanceVerbArgs,
}

#[derive(Debug, Subcommand)]
pub enum InstanceVerbArgs {
    /// List all instances and their servers
    #[command(after_help = "Example:\n  weft instance list --admin http://127.0.0.1:7481")]
    List(CommonArgs),
    /// Show an instance's servers and positions, and the directions from and to it
    #[command(after_help = "Example:\n  weft instance show sh.main")]
    Show(ShowInstanceArgs),
    /// Print a position that covers everything that an instance has committed, for weft wait
    #[command(after_help = "Example:\n  weft instance position sh.main")]
    Position(ShowInstanceArgs),
    /// Show the current or past definitions of an instance's tables
    #[command(
        after_help = "Example:\n  weft instance schema sh.main --table shop.orders --at 2026-12-17T13:45:07Z"
    )]
    Schema(SchemaArgs),
    /// Tell Weft that a replica was promoted to primary, after a failover or switchover
    #[command(after_help = "Example:\n  weft instance switch sh.main --to db2.sh:3306 --dry-run\n\n\
                            If the instance has url, the new server replaces the old one. If it has urls, \
                            the new server is listed first, and the other servers are kept if they respond. \
                            The new server must have the same accounts.\n\n\
                            Exit status: 0 if all sites run the new configuration, 1 if it was refused or a \
                            site was unreachable.")]
    Switch(SwitchArgs),
    /// List the clients that read an instance's binlog from Weft, with their positions and lag
    #[command(after_help = "Example:\n  weft instance replicas sh.main")]
    Replicas(ShowInstanceArgs),
    /// List the archived binlog files of an instance, or write one to standard output
    #[command(
        after_help = "Example:\n  weft instance binlog sh.main binlog.000042 --until '2026-12-17 13:45:07' > recovery.000001"
    )]
    Binlog(BinlogArgs),
    /// Print SQL that creates and fills the tables of a global instance, and sets a replica's GTID position
    #[command(after_help = "Example:\n  weft instance dump sh.all > all.sql\n\n\
                            It takes no locks. Exit status: 0 if the dump is complete, 1 if it is not.")]
    Dump(DumpInstanceArgs),
    /// Wait until a global binlog contains everything that its members have committed, and print its position
    #[command(after_help = "Example:\n  weft instance sync sh.all --timeout 2m\n\n\
                            Exit status: 0 if the log is complete, 1 if it is not. In that case, the reason is printed.")]
    Sync(SyncInstanceArgs),
    /// Resume reading an instance's binlog after changes were lost, or abandon what a global binlog waits for
    #[command(after_help = "Example:\n  weft instance skip sh.main\n\n\
                            If a channel reads the instance, resynchronize the channel with weft copy start \
                            instead.")]
    Skip(SkipInstanceArgs),
}

#[derive(Debug, Clone, clap::Args)]
pub struct DumpInstanceArgs {
    /// Full name of the global instance, such as sh.all
    pub name: String,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct SyncInstanceArgs {
    /// Full name of the global instance, such as sh.all
    pub name: String,
    /// Maximum time to wait, such as 500ms, 30s or 2m
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_timeout)]
    pub timeout: Duration,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct SkipInstanceArgs {
    /// Full name of the instance, such as sh.main
    pub name: String,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct BinlogArgs {
    /// Full name of the instance, such as sh.main
    pub name: String,
    /// The binlog file to write, exactly as its server wrote it; omit it to list the files
    pub file: Option<String>,
    /// Join the file and the files after it into one binlog that ends before this UTC time
    #[arg(long, value_name = "TIME", requires = "file", value_parser = clap::value_parser!(Utc))]
    pub until: Option<Utc>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct SchemaArgs {
    /// Full name of the instance, such as sh.main
    pub name: String,
    /// Show only this table
    #[arg(long, value_name = "TABLE")]
    pub table: Option<String>,
    /// Show the definitions at this SCN or UTC time, instead of the current ones
    #[arg(long, value_name = "SCN|TIME", value_parser = clap::value_parser!(Moment))]
    pub at: Option<Moment>,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct SwitchArgs {
    /// Full name of the instance, such as sh.main
    pub name: String,
    /// Address of the new primary
    #[arg(long, value_name = "HOST:PORT")]
    pub to: String,
    #[command(flatten)]
    pub change: ChangeArgs,
}

#[derive(Debug, Clone, clap::Args)]
pub struct ShowInstanceArgs {
    /// Full name of the instance, such as sh.main
    pub name: String,
    #[command(flatten)]
    pub common: CommonArgs,
}
