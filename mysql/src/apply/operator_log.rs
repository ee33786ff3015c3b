//! Records and reads operators' skips and rewinds in the conflict log, and closes conflicts that no site
//! resolves any more. This runs outside the shards' sessions.

use weft_actors::ports::TargetError;
use weft_core::common::scn::Scn;
use weft_core::transport::filter::resolver::{Ruling, RulingReason};

use super::TargetOptions;
use super::watchdog::watched;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};

/// Verdict of a change that an operator skipped.
pub(super) const SKIPPED: &str = "skipped";

/// The verdict that records the newest applied change when an operator rewound the direction.
pub(super) const REWOUND: &str = "rewound";

/// Closes the conflicts that an earlier configuration left open. This site no longer resolves them, and open
/// conflicts are never trimmed.
pub(super) async fn close_undecided(conn: &mut Conn, options: &TargetOptions) -> Result<(), TargetError> {
    conn.exec_drop(
        "UPDATE weft.conflict SET ruling = ?, ruled_by = ?, ruled_at = NOW(6) WHERE channel = ? AND source = ? AND ruling = ?",
        (
            Ruling::Upheld.as_str(),
            RulingReason::LastWriteWins.as_str(),
            &options.channel,
            &options.source,
            Ruling::Open.as_str(),
        ),
    )
    .await
    .map_err(|error| options.failure(&error, "closing conflicts that no site resolves").into())
}

/// The changes with this verdict above the watermark.
pub(super) async fn recorded(
    conn: &mut Conn,
    options: &TargetOptions,
    verdict: &str,
    watermark: Scn,
) -> Result<Vec<Scn>, TargetError> {
    let texts: Vec<String> = conn
        .exec(
            "SELECT scn FROM weft.conflict WHERE channel = ? AND source = ? AND verdict = ? AND scn > ?",
            (&options.channel, &options.source, verdict, watermark.to_string()),
        )
        .await
        .map_err(|error| options.failure(&error, "reading the skipped changes and rewinds"))?;
    Ok(texts.iter().filter_map(|text| text.parse().ok()).collect())
}

/// Records that an operator skipped the change at `scn`.
pub(super) async fn record_skip(options: &TargetOptions, scn: Scn, what: &str) -> Result<(), TargetError> {
    let conn = connect(&options.endpoint, SessionRole::Control).await?;
    watched(options, conn, |mut conn| async move {
        note(&mut conn, options, scn, what, SKIPPED).await?;
        let failed = |error| TargetError::from(options.failure(&error, "recording a skipped change"));
        conn.disconnect().await.map_err(failed)
    })
    .await
}

/// Records an operator's command concerning the change at `scn`.
pub(super) async fn note(
    conn: &mut Conn,
    options: &TargetOptions,
    scn: Scn,
    what: &str,
    verdict: &str,
) -> Result<(), TargetError> {
    let record = (&options.channel, &options.source, scn.to_string(), what, verdict);
    conn.exec_drop(
        "INSERT INTO weft.conflict (channel, source, scn, incoming, verdict) VALUES (?, ?, ?, ?, ?)",
        record,
    )
    .await
    .map_err(|error| options.failure(&error, "recording an operator's command").into())
}
