//! Defines the options of `weft wait`, which waits until one instance has applied the changes of another.

use std::time::Duration;

use weft_core::common::gtid::GtidPosition;
use weft_core::outputs::feed::position::FeedPosition;

use super::CommonArgs;
use crate::admin::waits::{parse_gtids, parse_position, parse_timeout};

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  weft wait --from sh.main --to bj.main --timeout 2m\n\n\
                        Exit status: 0 if the target has applied the changes, 1 if it has not. In that case, the \
                        reason is printed.")]
pub struct WaitArgs {
    /// Full name of the instance at which the changes were committed, such as sh.main
    #[arg(long, value_name = "INSTANCE")]
    pub from: String,
    /// Full name of the instance that must apply them, such as bj.main
    #[arg(long, value_name = "INSTANCE")]
    pub to: String,
    /// Wait only for the changes up to this position, from weft instance position or a feed
    #[arg(long, value_name = "POSITION", value_parser = parse_position, conflicts_with = "gtid")]
    pub position: Option<FeedPosition>,
    /// Wait for this GTID or GTID set, and fail if the source does not have it
    #[arg(long, value_name = "GTID", value_parser = parse_gtids)]
    pub gtid: Option<GtidPosition>,
    /// Wait only for the tables of this channel
    #[arg(long, value_name = "CHANNEL")]
    pub channel: Option<String>,
    /// Maximum time to wait, such as 500ms, 30s or 2m
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_timeout)]
    pub timeout: Duration,
    #[command(flatten)]
    pub common: CommonArgs,
}
