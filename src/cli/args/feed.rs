//! Defines the subcommands and options of `weft feed`, which reads change feeds and controls their sinks.

use super::{AdminArgs, CommonArgs};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft feed read orders")]
pub struct FeedArgs {
    #[command(subcommand)]
    pub verb: FeedVerbArgs,
}

#[derive(Debug, clap::Subcommand)]
pub enum FeedVerbArgs {
    /// List the feeds of all sites, with their readers and lag
    #[command(after_help = "Example:\n  weft feed list --admin http://127.0.0.1:7481")]
    List(CommonArgs),
    /// Print the changes of a feed as lines of JSON
    #[command(after_help = "Example:\n  weft feed read orders --after copy")]
    Read(ReadFeedArgs),
    /// Stop sending to the feed's sink until you resume the feed
    #[command(after_help = "Example:\n  weft feed pause orders")]
    Pause(OneFeedArgs),
    /// Resume sending to the feed's sink, from where it was paused
    #[command(after_help = "Example:\n  weft feed resume orders")]
    Resume(OneFeedArgs),
    /// Skip the change at which the feed stopped, and record that in the audit log
    #[command(after_help = "Example:\n  weft feed skip orders")]
    Skip(OneFeedArgs),
    /// Restart sending to the feed's sink from another position
    #[command(after_help = "Example:\n  weft feed rewind orders --to copy")]
    Rewind(RewindFeedArgs),
}

#[derive(Debug, clap::Args)]
pub struct OneFeedArgs {
    /// Name of the feed
    #[arg(value_name = "FEED")]
    pub feed: String,
    #[command(flatten)]
    pub common: CommonArgs,
}

#[derive(Debug, clap::Args)]
pub struct RewindFeedArgs {
    #[command(flatten)]
    pub feed: OneFeedArgs,
    /// Where to start: a saved position, oldest, now, or copy (all existing rows, then the changes)
    #[arg(long, value_name = "POSITION")]
    pub to: String,
}

#[derive(Debug, clap::Args)]
pub struct ReadFeedArgs {
    /// Name of the feed
    #[arg(value_name = "FEED")]
    pub feed: String,
    /// Where to start: a saved position, oldest, now, or copy (all existing rows, then the changes)
    #[arg(long, value_name = "POSITION", default_value = "now")]
    pub after: String,
    /// Read only the tables that match these patterns, separated by commas
    #[arg(long, value_name = "GLOBS")]
    pub tables: Option<String>,
    /// Exit after the transaction in which this number of rows is reached
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// Exit when all available changes are read, or when none has arrived for this long, such as 5s
    #[arg(long, value_name = "TIME")]
    pub wait: Option<String>,
    /// Format of rows and statements. The default is debezium
    #[arg(long, value_parser = ["debezium", "debezium-typed", "canal", "maxwell"])]
    pub format: Option<String>,
    /// Accept a position from a feed of the same tables at another site. Changes may then repeat
    #[arg(long)]
    pub failover: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}
