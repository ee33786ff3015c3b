//! Implements `weft log`, which shows or changes the log level of a running node.

use weft_core::common::terminal_text::Lines;

use super::args::LogArgs;
use super::client::AdminClient;
use super::out;
use crate::admin::LogLevel;
use crate::error::Failure;

pub async fn run(args: &LogArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&args.admin)?;
    let request = match &args.level {
        Some(level) => client.put("/v1/log").json(&LogLevel { level: level.clone() }),
        None => client.get("/v1/log"),
    };
    let now: LogLevel = client.ask(request).await?;
    out::print(&Lines::of(now.level))?;
    Ok(0)
}
