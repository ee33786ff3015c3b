//! Waits until capture has read the target's binlog up to its latest commit. After that, the target's event
//! buffer has every DDL statement that has run there.

use std::time::Duration;

use weft_core::common::stop::StopCode;

use super::args::DirectionArgs;
use crate::ports::TargetError;
use crate::ports::holding::StatementSession;

const FENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns at once if the target is not captured.
pub(super) async fn fence(
    args: &DirectionArgs,
    session: &mut dyn StatementSession,
) -> Result<(), TargetError> {
    let Some(ledger) = &args.ledger else { return Ok(()) };
    let (server_id, position) = session.position().await?;
    if ledger.passed_while_it_reads(server_id, position, FENCE_TIMEOUT).await {
        return Ok(());
    }
    let target = &args.target_name;
    Err(TargetError::Busy(StopCode::TargetBusy.because(format!(
        "Weft has not yet read the binlog of {target} up to its latest commit. Check its capture in weft status"
    ))))
}
