//! What the node that serves an instance does for a repair, wherever that runs.

use std::time::Duration;

use tokio::time::Instant;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::node::post::Post;
use weft_actors::ports::{SourceError, TargetError};
use weft_actors::report::status::Phase;
use weft_core::repair::LedgerTimes;
use weft_core::stop::StopCode;
use weft_core::tables::TableName;
use weft_core::verify::{RowKey, successors};
use weft_mysql::apply::table_session::TableSession;
use weft_mysql::apply::table_session::restate::RepairRecord;

use super::positions;
use crate::admin::CommandError;
use crate::barrier::request::{BarrierReply, SeenCommits};
use crate::node::peers::forward::{InstanceRequest, capture_is_behind, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;
use crate::repair::sites::{RepairAnswer, RepairRequest, RestatedGroup, StoredRow};

/// For the ledger; rows may be locked meanwhile.
const FENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// No further group is begun after this: whoever asked gives up after some seconds.
const RESTATE_FOR: Duration = Duration::from_secs(1);
/// A server that says nothing for so long loses the session, and with it the locks.
const SILENCE_MAX: Duration = Duration::from_secs(30);

impl InstanceRequest for RepairRequest {
    const KIND: RequestKind = RequestKind::Repairs;
    type Answer = RepairAnswer;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<RepairAnswer, CommandError> {
        let post = runtime.posts.iter().find(|post| post.instance == instance).expect("it is served here");
        match tokio::time::timeout(SILENCE_MAX, Box::pin(carry_out(self, runtime, post))).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(TargetError::Refused(why))) => Ok(RepairAnswer::Unfit(why.to_string())),
            Ok(Err(error)) => Err(refused(error.to_string())),
            Err(_) => Err(refused(format!("{instance} does not respond"))),
        }
    }
}

async fn carry_out(
    request: RepairRequest,
    runtime: &Runtime,
    post: &Post,
) -> Result<RepairAnswer, TargetError> {
    let capture = post.captured.as_ref().map(|captured| &*captured.args);
    let source = || {
        capture.ok_or_else(|| {
            TargetError::Refused(
                StopCode::NodeNotReady.because(format!("no channel reads from {}", post.instance)),
            )
        })
    };
    Ok(match request {
        RepairRequest::Watermark { channel, from, table, unless_copying, until } => {
            if let Some(direction) =
                post.directions.iter().find(|one| one.channel == channel && one.from == from)
            {
                let progress =
                    direction.board.wait_for(|status| status.watermark >= until || !status.phase.runs());
                // The watermark is reported whether or not the time has run out.
                let _ = tokio::time::timeout(positions::HOLD_MAX, progress).await;
            }
            watermark(post, (&channel, &from), table.as_ref(), unless_copying)?
        }
        RepairRequest::Successors(table) => {
            RepairAnswer::Tables(successors::of(&source()?.buffer.catalog(), &table))
        }
        RepairRequest::Found { channel, table, finding } => {
            runtime.marks[&post.instance].take(&channel, table, finding).await.map_err(not_stored)?;
            RepairAnswer::Handled(1)
        }
        RepairRequest::Dismiss { channel, table } => {
            let dismissed = runtime.marks[&post.instance].dismiss(&channel, table.as_deref()).await;
            RepairAnswer::Handled(dismissed.map_err(not_stored)?)
        }
        RepairRequest::Tip => {
            let (capture, seen) = (source()?, SeenCommits::default());
            match positions::position(runtime, capture, &seen, None)
                .await
                .map_err(TargetError::Unreachable)?
            {
                BarrierReply::Reached(_) => RepairAnswer::Scn(capture.buffer.newest()),
                _ => return Err(TargetError::Unreachable(capture_is_behind(&capture.instance))),
            }
        }
        RepairRequest::Look { table, keys } => {
            let mut session = open(runtime, post).await?;
            let rows = session.look(&table, &keys).await?;
            // Releases the metadata lock, which would block DDL while the ledger is waited for.
            session.commit().await?;
            if let Some(capture) = capture {
                tell_the_time(capture).await?;
                fence(&mut session, capture).await?;
            }
            let version = |key| capture?.ledger.newest(&key);
            let rows =
                rows.into_iter().map(|row| StoredRow { version: version(row.key), json: row.json }).collect();
            RepairAnswer::Looked(
                rows,
                capture.map(|capture| LedgerTimes::of(&capture.ledger.read())).unwrap_or_default(),
            )
        }
        RepairRequest::Restate { channel, who, table, groups } => {
            let (mut session, began, mut handled) = (open(runtime, post).await?, Instant::now(), 0);
            if groups.iter().all(|group| group.is_small)
                && restate(&mut session, source()?, (&channel, &who), &table, &groups).await?
            {
                handled = groups.len();
            }
            while handled < groups.len() && (handled == 0 || began.elapsed() < RESTATE_FOR) {
                restate(&mut session, source()?, (&channel, &who), &table, &groups[handled..=handled])
                    .await?;
                handled += 1;
            }
            RepairAnswer::Handled(handled)
        }
    })
}

fn not_stored(error: SourceError) -> TargetError {
    TargetError::Unreachable(error.to_string())
}

fn watermark(
    post: &Post,
    (channel, from): (&str, &str),
    table: Option<&TableName>,
    unless_copying: bool,
) -> Result<RepairAnswer, TargetError> {
    let direction = post.directions.iter().find(|one| one.channel == channel && one.from == from);
    // A stopped copy keeps the direction in the phase `Copying`, and must not keep its tables from being compared.
    let is_copying = direction.is_some_and(|direction| direction.copy.standing.get().is_some());
    let state = match direction.map(|direction| direction.board.get()) {
        Some(status) if table.is_some_and(|table| status.holds(table)) => {
            return Err(TargetError::Refused(StopCode::TargetBusy.because(format!(
                "changes to the table are held at {}. To see why, run weft held list",
                post.instance
            ))));
        }
        Some(status) if unless_copying && is_copying && status.phase.runs() => "is copying existing rows",
        Some(status) if status.phase.runs() => return Ok(RepairAnswer::Scn(status.watermark)),
        Some(status) if status.phase == Phase::Paused => "is paused. Resume it with weft channel resume",
        _ => "is not running. Run weft status to see why",
    };
    Err(TargetError::Unreachable(format!("channel {channel} from {from} to {} {state}", post.instance)))
}

pub(super) async fn open(runtime: &Runtime, post: &Post) -> Result<TableSession, TargetError> {
    TableSession::open(runtime.servers[&post.instance].primary().endpoint, &post.instance).await
}

/// Versions are chosen by the ledger's last heartbeat. There is none in a node's first second, and an old one behind a
/// long outage, while the other sites' horizons may rise at any moment.
async fn tell_the_time(capture: &ReplicatorArgs) -> Result<(), TargetError> {
    if capture.heartbeat.is_some() {
        let written = capture.source.writer.heartbeat(capture.clock.now()).await;
        written.map_err(|error| TargetError::Unreachable(error.to_string()))?;
    }
    Ok(())
}

/// Waits until the ledger has everything that the session's server has committed.
async fn fence(session: &mut TableSession, capture: &ReplicatorArgs) -> Result<(), TargetError> {
    let (server_id, position) = session.position().await?;
    match capture.ledger.passed(server_id, position, FENCE_TIMEOUT).await {
        true => Ok(()),
        false => Err(TargetError::Unreachable(capture_is_behind(&capture.instance))),
    }
}

/// In one transaction; false: somebody else holds one of the rows. A group is left out where a row was written since it was
/// judged, by an application or by this very request.
async fn restate(
    session: &mut TableSession,
    capture: &ReplicatorArgs,
    (channel, who): (&str, &str),
    table: &TableName,
    groups: &[RestatedGroup],
) -> Result<bool, TargetError> {
    let keys: Vec<RowKey> = groups.iter().flat_map(|group| &group.rows).map(|row| row.key.clone()).collect();
    let Some(mut all) = session.hold(table, &keys).await? else { return Ok(false) };
    fence(session, capture).await?;
    for group in groups {
        let held: Vec<_> = all.drain(..group.rows.len()).collect();
        if held.iter().zip(&group.rows).any(|(held, row)| capture.ledger.newest(&held.key) > row.judged) {
            continue;
        }
        session.restate(&held, group.version, group.clears).await?;
        for (held, row) in held.iter().zip(&group.rows) {
            for (at, other) in &row.replaces {
                let (replaced, kept) = ((other.json.as_deref(), other.version), (held, row.judged));
                session.record(table, RepairRecord { channel, who, at, replaced, kept }).await?;
            }
        }
    }
    session.commit().await.map(|()| true)
}
