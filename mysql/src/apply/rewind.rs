//! Moves a direction's position, back for a rewind or forward past a gap.
//!
//! One transaction rewrites the marks and records the move in the conflict log. For a rewind, that record
//! keeps how far the direction had come.

use weft_actors::ports::TargetError;
use weft_core::apply::hold::regroup::QueueMarks;
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

use super::recover::{owned_shards, refuse_read_only};
use super::watchdog::watched;
use super::{TargetOptions, marks, operator_log, owner_locks};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};
use crate::schema::SKIPPED_GAP;

/// See [`weft_actors::ports::Target::may_rewind`]. The direction keeps running during this check.
pub(super) async fn may_rewind(options: &TargetOptions, to: Scn) -> Result<(), TargetError> {
    let conn = connect(&options.endpoint, SessionRole::Control).await?;
    watched(options, conn, |mut conn| async move {
        refuse_read_only(&mut conn, options).await?;
        let rows = marks::read(&mut conn, options, "").await?;
        furthest_applied(&mut conn, options, to, &marks::decoded(options, &rows)?.marks).await?;
        let failed = |error| TargetError::from(options.failure(&error, "reading the direction's position"));
        conn.disconnect().await.map_err(failed)
    })
    .await
}

/// Returns the furthest SCN that the direction has ever applied, and fails unless that is after `to`.
async fn furthest_applied(
    conn: &mut Conn,
    options: &TargetOptions,
    to: Scn,
    marks: &[(u16, Mark)],
) -> Result<Scn, TargetError> {
    let watermark = marks.iter().map(|(_, mark)| mark.watermark).max().unwrap_or(Scn::ZERO);
    let above = marks.iter().flat_map(|(_, mark)| &mark.runs).map(|run| run.last.transaction());
    // A direction that is still catching up after an earlier rewind had been further.
    let earlier = operator_log::recorded(conn, options, operator_log::REWOUND, watermark).await?;
    let reached = above.chain(earlier).fold(watermark, Scn::max);
    if to < reached {
        return Ok(reached);
    }
    Err(TargetError::Refused(StopCode::StartInvalid.because(format!(
        "channel {} to {} has applied nothing after SCN {to}. The newest change that it has applied is \
         {reached}",
        options.channel, options.target
    ))))
}

/// See [`weft_actors::ports::Target::rewind`]. Returns the new epoch of the marks.
pub(super) async fn rewind(options: &TargetOptions, to: Scn) -> Result<Epoch, TargetError> {
    watched(options, options.connect_for_marks().await?, |conn| async move {
        let mut held = LockedMarks::take(conn, options).await?;
        let reached = furthest_applied(&mut held.conn, options, to, &held.marks).await?;
        for (_, mark) in &mut held.marks {
            *mark = Mark::at(mark.source, to, Micros::ZERO);
        }
        let what = format!("an operator rewound the channel to SCN {to}");
        operator_log::note(&mut held.conn, options, reached, &what, operator_log::REWOUND).await?;
        held.commit(options).await
    })
    .await
}

/// See [`weft_actors::ports::Target::skip_to`]. Returns the new epoch of the marks.
pub(super) async fn skip_to(options: &TargetOptions, to: Scn) -> Result<Epoch, TargetError> {
    watched(options, options.connect_for_marks().await?, |conn| async move {
        let mut held = LockedMarks::take(conn, options).await?;
        let lowest = held.marks.iter().map(|(_, mark)| mark.watermark).min();
        if let Some(after) = lowest.filter(|_| options.replicates) {
            record_gap(&mut held.conn, options, after).await?;
        }
        held.marks.iter_mut().for_each(|(_, mark)| mark.skip_to(to));
        let what =
            "skipped: all changes up to this SCN, because some of them were lost; a copy compares the tables";
        operator_log::note(&mut held.conn, options, to, what, operator_log::SKIPPED).await?;
        held.commit(options).await
    })
    .await
}

/// The watermark will not show that statements were lost, and `weft migrate` has to know. No statement has a row number in
/// its SCN, so the record replaces none of theirs.
async fn record_gap(conn: &mut Conn, options: &TargetOptions, after: Scn) -> Result<(), TargetError> {
    let replace = "REPLACE INTO weft.ddl (channel, source, scn, origin, outcome, definitions, statement) VALUES \
                   (?, ?, ?, '', ?, '', '')";
    let row = (&options.channel, &options.source, after.with_row(1).to_string(), SKIPPED_GAP);
    conn.exec_drop(replace, row)
        .await
        .map_err(|error| options.failure(&error, "recording a gap in weft.ddl").into())
}

/// A direction's marks, locked in an open transaction after its owner's sessions were ended.
struct LockedMarks {
    conn: Conn,
    before: Epoch,
    marks: Vec<(u16, Mark)>,
}

impl LockedMarks {
    async fn take(mut conn: Conn, options: &TargetOptions) -> Result<LockedMarks, TargetError> {
        refuse_read_only(&mut conn, options).await?;
        let known = marks::read(&mut conn, options, "").await?;
        // Once a session has ended, its transaction is either committed or rolled back.
        for shard in owned_shards(0, &known) {
            owner_locks::end_previous_owner(&mut conn, options, shard).await?;
        }
        conn.query_drop("START TRANSACTION")
            .await
            .map_err(|error| options.failure(&error, "moving the direction's position"))?;
        let QueueMarks { epoch: before, marks } = marks::lock(&mut conn, options).await?;
        Ok(LockedMarks { conn, before, marks })
    }

    async fn commit(mut self, options: &TargetOptions) -> Result<Epoch, TargetError> {
        let failed = |error| options.failure(&error, "moving the direction's position");
        let epoch = marks::write(&mut self.conn, options, self.before, &self.marks).await?;
        self.conn.query_drop("COMMIT").await.map_err(failed)?;
        self.conn.disconnect().await.map_err(failed)?;
        Ok(epoch)
    }
}
