//! Implements `weft wait`, which blocks until one instance has applied the changes that another has
//! committed.

use std::time::Duration;

use weft_core::common::terminal_text::Lines;

use super::args::WaitArgs;
use super::client::AdminClient;
use super::{check_instance, out};
use crate::admin::waits::Waited;
use crate::config::Span;
use crate::error::Failure;

/// The node's own timeout ends the wait, because its response says what is missing.
const RESPONSE_MARGIN: Duration = Duration::from_secs(10);

pub async fn run(args: &WaitArgs) -> Result<u8, Failure> {
    check_instance(&args.from)?;
    check_instance(&args.to)?;
    let mut query = vec![("from", args.from.clone()), ("timeout", Span(args.timeout).to_string())];
    query.extend(args.position.as_ref().map(|position| ("position", position.to_string())));
    query.extend(args.gtid.as_ref().map(|gtid| ("gtid", gtid.to_string())));
    query.extend(args.channel.clone().map(|channel| ("channel", channel)));
    let client = AdminClient::new(&args.common.admin)?;
    let request = client.get(&format!("/v1/instances/{}/wait", args.to)).query(&query);
    let waited: Waited = client.ask(request.timeout(args.timeout + RESPONSE_MARGIN)).await?;
    out::reply(&waited, args.common.json, |Waited { from, to, waited_ms }| {
        Lines::of(format!("{to} has applied the changes of {from} (waited {waited_ms} ms)"))
    })?;
    Ok(0)
}
