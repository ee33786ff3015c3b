//! Implements `weft ready`, which checks a node's `/readyz` endpoint and can wait until the node is ready.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::common::terminal_text::Lines;

use super::args::ReadyArgs;
use super::client::AdminClient;
use super::out;
use crate::admin::Ready;
use crate::error::Failure;

/// The polling interval.
const ASK_EVERY: Duration = Duration::from_millis(250);

/// Succeeds as soon as the node is ready. When the time is up, it fails with the node's reasons.
pub async fn run(args: &ReadyArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&args.admin)?;
    let give_up = Instant::now() + args.wait;
    loop {
        match ask(&client).await {
            Err(Failure::Failed(_)) if Instant::now() < give_up => sleep(ASK_EVERY).await,
            Err(failure) => return Err(failure),
            Ok(()) => break,
        }
    }
    out::print(&Lines::of("ready"))?;
    Ok(0)
}

async fn ask(client: &AdminClient) -> Result<(), Failure> {
    let reply = client.send(client.get("/readyz")).await?;
    let status = reply.status();
    match reply.json::<Ready>().await {
        Ok(Ready { ready: true, .. }) => Ok(()),
        Ok(Ready { reasons, .. }) => Err(Failure::Failed(format!(
            "the node at {} is not ready: {}",
            client.base(),
            reasons.join("; ")
        ))),
        Err(_) => Err(Failure::Failed(client.unexpected_response(status))),
    }
}
