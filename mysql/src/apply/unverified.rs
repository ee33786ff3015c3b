//! Marks tables of a direction's channel as unverified.

use weft_actors::ports::TargetError;
use weft_core::common::unverified::Doubt;

use super::TargetOptions;
use super::watchdog::watched;
use crate::unverified;

/// Commits the mark on a session of its own, so the caller may be inside a transaction.
pub(super) async fn mark(options: &TargetOptions, doubt: &Doubt) -> Result<(), TargetError> {
    let conn = options.connect_for_marks().await?;
    watched(options, conn, |mut conn| async move {
        let failed = |error| TargetError::from(options.failure(&error, "marking tables as unverified"));
        unverified::mark(&mut conn, &options.target, Some(&options.channel), doubt).await.map_err(failed)?;
        conn.disconnect().await.map_err(failed)
    })
    .await
}
