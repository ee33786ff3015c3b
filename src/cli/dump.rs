//! Implements `weft instance dump`, which writes the tables of a global instance to standard output as SQL.

use std::io::Write;
use std::time::Duration;

use tokio::time::timeout;
use weft_core::outputs::global::dump::{FAILURE_PREFIX, LAST_LINE};

use super::args::AdminArgs;
use super::check_instance;
use super::client::AdminClient;
use crate::error::Failure;

/// A node needs the longest pause to inspect all tables of all members.
const SILENCE_MAX: Duration = Duration::from_secs(600);
const WHOLE_MAX: Duration = Duration::from_secs(30 * 86_400);
/// The last line of a dump is shorter than this.
const TAIL_BYTES: usize = 4 << 10;

pub async fn dump(name: &str, admin: &AdminArgs) -> Result<u8, Failure> {
    check_instance(name)?;
    let client = AdminClient::new(admin)?;
    let request = client.get(&format!("/v1/instances/{name}/dump")).timeout(WHOLE_MAX);
    let incomplete =
        |why: &str| Failure::Failed(format!("the dump is incomplete and sets no position: {why}"));
    let broke = || incomplete(&format!("the connection to {} was interrupted", client.base()));
    let unwritten = |error| incomplete(&format!("cannot write to standard output: {error}"));
    let mut reply = timeout(SILENCE_MAX, client.send_checked(request)).await.map_err(|_| broke())??;
    let mut tail = Vec::new();
    while let Some(piece) =
        timeout(SILENCE_MAX, reply.chunk()).await.map_err(|_| broke())?.map_err(|_| broke())?
    {
        std::io::stdout().write_all(&piece).map_err(unwritten)?;
        tail.extend_from_slice(&piece[piece.len().saturating_sub(TAIL_BYTES)..]);
        tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
    }
    std::io::stdout().flush().map_err(unwritten)?;
    let tail = String::from_utf8_lossy(&tail);
    match tail.rsplit_once(FAILURE_PREFIX) {
        Some((_, why)) => Err(incomplete(why.trim_end())),
        None if tail.ends_with(LAST_LINE) => Ok(0),
        None => Err(broke()),
    }
}
