//! Implements `weft apply`, which sends a new configuration to a node for all sites to run. Other commands
//! that change the configuration share its request and output code.

use std::time::Duration;

use reqwest::RequestBuilder;
use weft_core::common::terminal_text::Lines;

use super::args::ApplyArgs;
use super::client::AdminClient;
use super::out;
use crate::admin::Applied;
use crate::check::acceptance::accept_flags;
use crate::config::Deployment;
use crate::error::Failure;

/// The timeout is long, because nodes switch to the new configuration before they reply.
const APPLY_MAX: Duration = Duration::from_secs(60);

pub async fn run(args: &ApplyArgs) -> Result<u8, Failure> {
    let deployment = Deployment::load(&args.config)?;
    let client = AdminClient::new(&args.admin)?;
    let request = client.post("/v1/config").body(deployment.text().to_owned());
    change(&client, accepting(request, &args.accept), args.dry_run).await
}

/// Adds the codes of `--accept` to a request. Without any, nodes of earlier releases still understand it.
pub fn accepting(request: RequestBuilder, codes: &[String]) -> RequestBuilder {
    if codes.is_empty() { request } else { request.query(&[("accept", codes.join(","))]) }
}

/// Sends a request that changes the configuration of all sites, and prints what it changed.
pub async fn change(client: &AdminClient, request: RequestBuilder, dry_run: bool) -> Result<u8, Failure> {
    let request = if dry_run { request.query(&[("dry_run", true)]) } else { request };
    let applied: Applied = client.ask(request.timeout(APPLY_MAX)).await?;
    out::print(&render(&applied, dry_run))?;
    if !applied.unaccepted.is_empty() {
        let flags = accept_flags(&applied.unaccepted);
        return Err(Failure::Failed(format!(
            "the change would be refused, because weft check reports errors; fix them, or accept them with {flags}"
        )));
    }
    if applied.missed.is_empty() {
        return Ok(0);
    }
    let missed = applied.missed.join("; ");
    Err(Failure::Failed(format!(
        "the change did not reach every site: {missed}; fix the cause, and then repeat the command"
    )))
}

fn render(applied: &Applied, dry_run: bool) -> Lines {
    let mut lines = Lines::default();
    applied.changes.iter().for_each(|change| lines.add(change));
    applied.findings.iter().for_each(|finding| lines.add(finding));
    lines.add(match (applied.changes.is_empty(), dry_run) {
        (true, _) => "nothing changes",
        (false, true) => "this would change; nothing was applied",
        (false, false) => "applied",
    });
    lines
}
