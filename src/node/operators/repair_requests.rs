//! Answers the requests of a repair at the node that serves an instance, and connects [`serving`] to the database.

use std::time::Duration;

use futures::FutureExt;
use weft_actors::direction_report::status::Phase;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::ports::{SourceError, TargetError};
use weft_actors::repair::ports::{KeyAndJson, RepairCall, RepairSession};
use weft_actors::repair::rows::RestatedGroup;
use weft_actors::repair::serving;
use weft_core::apply::verify::{RowKey, successors};
use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_mysql::apply::table_session::TableSession;
use weft_mysql::apply::table_session::restate::{KeyedRow, RepairRecord};

use super::positions;
use crate::admin::CommandError;
use crate::barrier::request::{BarrierReply, SeenCommits};
use crate::node::peers::forward::{InstanceRequest, capture_is_behind, not_open, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;
use crate::repair::sites::{RepairReply, RepairRequest};

/// If a server does not respond for this long, the session is closed, which releases its locks.
const SILENCE_MAX: Duration = Duration::from_secs(30);

impl InstanceRequest for RepairRequest {
    const KIND: RequestKind = RequestKind::Repairs;
    type Answer = RepairReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<RepairReply, CommandError> {
        if !runtime.servers.contains_key(instance) {
            return Err(not_open(runtime, instance));
        }
        let worker =
            runtime.workers.iter().find(|worker| worker.instance == instance).expect("it is served here");
        match tokio::time::timeout(SILENCE_MAX, Box::pin(carry_out(self, runtime, worker))).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(TargetError::Refused(why))) => Ok(RepairReply::Unfit(why.to_string())),
            Ok(Err(error)) => Err(refused(error.to_string())),
            Err(_) => Err(refused(format!("{instance} does not respond"))),
        }
    }
}

async fn carry_out(
    request: RepairRequest,
    runtime: &Runtime,
    worker: &InstanceWorker,
) -> Result<RepairReply, TargetError> {
    let capture = worker.captured.as_ref().map(|captured| &*captured.args);
    let source = || {
        capture.ok_or_else(|| {
            TargetError::Refused(
                StopCode::NodeNotReady.because(format!("no channel reads from {}", worker.instance)),
            )
        })
    };
    Ok(match request {
        RepairRequest::Watermark { channel, from, table, unless_copying, until } => {
            if let Some(direction) =
                worker.directions.iter().find(|one| one.channel == channel && one.from == from)
            {
                let progress = direction
                    .status_cell
                    .wait_for(|status| status.watermark >= until || !status.phase.runs());
                // The watermark is reported whether or not the time has run out.
                let _ = tokio::time::timeout(positions::HOLD_MAX, progress).await;
            }
            watermark(worker, (&channel, &from), table.as_ref(), unless_copying)?
        }
        RepairRequest::Successors(table) => {
            RepairReply::Tables(successors::of(&source()?.buffer.catalog(), &table))
        }
        // A global instance stores no findings.
        RepairRequest::Found { .. } | RepairRequest::Dismiss { .. }
            if !runtime.marks.contains_key(&worker.instance) =>
        {
            RepairReply::Handled(0)
        }
        RepairRequest::Found { channel, table, finding } => {
            runtime.marks[&worker.instance].take(&channel, table, finding).await.map_err(not_stored)?;
            RepairReply::Handled(1)
        }
        RepairRequest::Dismiss { channel, table } => {
            let dismissed = runtime.marks[&worker.instance].dismiss(&channel, table.as_deref()).await;
            RepairReply::Handled(dismissed.map_err(not_stored)?)
        }
        RepairRequest::Tip => {
            let (capture, seen) = (source()?, SeenCommits::default());
            match positions::position(runtime, capture, &seen, None)
                .await
                .map_err(TargetError::Unreachable)?
            {
                BarrierReply::Reached(_) => RepairReply::Scn(capture.buffer.newest()),
                _ => return Err(TargetError::Unreachable(capture_is_behind(&capture.instance))),
            }
        }
        RepairRequest::Look { table, keys } => {
            let session = open(runtime, worker).await?;
            let mut session = RestatingSession { session, table: &table, channel: "", who: "" };
            let (rows, times) = serving::look(&mut session, capture, &keys).await?;
            RepairReply::Looked(rows, times)
        }
        RepairRequest::Restate { channel, who, table, groups } => {
            let session = open(runtime, worker).await?;
            let mut session = RestatingSession { session, table: &table, channel: &channel, who: &who };
            RepairReply::Handled(serving::restate(&mut session, source()?, &groups).await?)
        }
    })
}

fn not_stored(error: SourceError) -> TargetError {
    TargetError::Unreachable(error.to_string())
}

fn watermark(
    worker: &InstanceWorker,
    (channel, from): (&str, &str),
    table: Option<&TableName>,
    unless_copying: bool,
) -> Result<RepairReply, TargetError> {
    let direction = worker.directions.iter().find(|one| one.channel == channel && one.from == from);
    // A stopped copy keeps the direction in the phase `Copying`, and must not keep its tables from being compared.
    let is_copying = direction.is_some_and(|direction| direction.copy.current_status.get().is_some());
    let state = match direction.map(|direction| direction.status_cell.get()) {
        Some(status) if table.is_some_and(|table| status.holds(table)) => {
            return Err(TargetError::Refused(StopCode::TargetBusy.because(format!(
                "changes to the table are held at {}. To see why, run weft held list",
                worker.instance
            ))));
        }
        Some(status) if unless_copying && is_copying && status.phase.runs() => "is copying existing rows",
        Some(status) if status.phase.runs() => return Ok(RepairReply::Scn(status.watermark)),
        Some(status) if status.phase == Phase::Paused => "is paused. Resume it with weft channel resume",
        _ => "is not running. Run weft status to see why",
    };
    Err(TargetError::Unreachable(format!("channel {channel} from {from} to {} {state}", worker.instance)))
}

async fn open(runtime: &Runtime, worker: &InstanceWorker) -> Result<TableSession, TargetError> {
    runtime.table_origin(&worker.instance).open(&worker.instance).await?.into_server()
}

/// A session for one table. The channel and the operator's name are only used in the conflict log.
struct RestatingSession<'s> {
    session: TableSession,
    table: &'s TableName,
    channel: &'s str,
    who: &'s str,
}

impl RepairSession for RestatingSession<'_> {
    type Held = KeyedRow;

    fn key_of(held: &KeyedRow) -> KeyHash {
        held.key
    }

    fn read<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Vec<KeyAndJson>, TargetError> {
        async move {
            let rows = self.session.look(self.table, keys).await?;
            // Releases the metadata lock, which would block DDL while the ledger is waited for.
            self.session.commit().await?;
            Ok(rows.into_iter().map(|row| (row.key, row.json)).collect())
        }
        .boxed()
    }

    fn position(&mut self) -> RepairCall<'_, (u32, LogPosition), TargetError> {
        self.session.position().boxed()
    }

    fn hold<'a>(&'a mut self, keys: &'a [RowKey]) -> RepairCall<'a, Option<Vec<KeyedRow>>, TargetError> {
        self.session.hold(self.table, keys).boxed()
    }

    fn restate<'a>(
        &'a mut self,
        held: &'a [KeyedRow],
        group: &'a RestatedGroup,
    ) -> RepairCall<'a, (), TargetError> {
        let (table, channel, who) = (self.table, self.channel, self.who);
        async move {
            self.session.restate(held, group.version, group.clears).await?;
            for (held, row) in held.iter().zip(&group.rows) {
                for (at, other) in &row.replaces {
                    let (replaced, kept) = ((other.json.as_deref(), other.version), (held, row.judged));
                    self.session.record(table, RepairRecord { channel, who, at, replaced, kept }).await?;
                }
            }
            Ok(())
        }
        .boxed()
    }

    fn commit(&mut self) -> RepairCall<'_, (), TargetError> {
        self.session.commit().boxed()
    }
}
