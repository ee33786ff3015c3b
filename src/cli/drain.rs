//! Implements `weft drain`, which moves a node's work to the other nodes of its site, and `weft undrain`.

use std::time::Duration;

use weft_core::common::terminal_text::Lines;

use super::args::DrainArgs;
use super::client::AdminClient;
use super::out;
use crate::admin::NodeVerb;
use crate::error::Failure;

/// A command may be forwarded to another site, where it waits for a leader.
const COMMAND_MAX: Duration = Duration::from_secs(30);

pub async fn run(args: &DrainArgs, verb: NodeVerb) -> Result<u8, Failure> {
    super::check_name("node", &args.node)?;
    let client = AdminClient::new(&args.admin)?;
    let request = client.post(&format!("/v1/nodes/{}/{}", args.node, verb.as_str()));
    let _: serde_json::Value = client.ask(request.timeout(COMMAND_MAX)).await?;
    out::print(&Lines::of(format!("{} {}: done", verb.as_str(), args.node)))?;
    Ok(0)
}
