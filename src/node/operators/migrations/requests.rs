//! The requests about migrations and held tables that are sent to the node that serves an instance, and their
//! handlers.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::direction_report::status::Phase;
use weft_actors::node::direction::RunningDirection;
use weft_actors::ports::{Clock, SourceError};
use weft_actors::status::HeldStatus;
use weft_core::apply::hold::approval::{Approval, ApprovalState, Coverage, coverage};
use weft_core::apply::hold::issued::IssuedStatements;
use weft_core::apply::hold::position::{DirectionPosition, QueuePosition};
use weft_core::apply::hold::queue::QueueId;
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::capture::ddl::DdlPolicy;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::tables::{TableName, may_be_chosen};
use weft_core::common::time::Micros;
use weft_mysql::migrations::MigrationStore;

use crate::admin::CommandError;
use crate::admin::migrations::{NewApproval, Renewal};
use crate::config::Channel;
use crate::node::peers::forward::{InstanceRequest, capture_is_behind, not_open, refused, unserved};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;
use crate::node::wall_clock::WallClock;

/// A timeout is harmless, because the requesting node retries.
const CAPTURED_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum MigrationRequest {
    /// Stores a new approval with this id.
    Start(String, NewApproval),
    Renew(Renewal),
    Get(String),
    /// Whether the instance's statement with this SCN is approved.
    Coverage {
        scn: Scn,
        tables: Vec<TableName>,
        destroys: bool,
    },
    /// The newest transaction up to this SCN, or else up to now, once the binlog has been captured that far.
    Captured(Option<Scn>),
    /// The statements that this approval covers.
    Approved(Approval),
    /// Asks a source for the statements that a held-table queue of the direction has yet to run.
    Waiting(DirectionName, QueuePosition),
    /// Asks a target how far the direction has come.
    Place(DirectionName),
    /// Asks a target which statements of this origin, in this range of SCNs, the direction has run or
    /// skipped. The list has the statements on stored objects.
    Settled(DirectionName, InstanceId, (Scn, Scn), Vec<Scn>),
    /// Asks a target whether the direction has skipped a gap since this time that began before this SCN.
    SkippedGap(DirectionName, Micros, Scn),
    /// Tells a target to run these statements in the held-table queue with this id.
    Pass(DirectionName, u64, Vec<Scn>),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum MigrationReply {
    Approval(Approval),
    Coverage(Coverage),
    Captured(Scn),
    Statements(IssuedStatements),
    Place(DirectionReport),
    /// The SCN of each statement at its origin, and whether it was skipped.
    Settled(Vec<(Scn, bool)>),
    SkippedGap(bool),
    Done,
}

/// A direction, as the node that applies it sees it.
#[derive(Debug, Serialize, Deserialize)]
pub struct DirectionReport {
    pub place: DirectionPosition,
    /// One entry for each held-table queue in `place`.
    pub held: Vec<HeldStatus>,
    pub is_paused: bool,
    pub reason: Option<String>,
}

impl InstanceRequest for MigrationRequest {
    const KIND: RequestKind = RequestKind::Migrations;
    /// Passing takes a transaction for each statement. Callers that cannot wait that long have a deadline of their own.
    const IS_SLOW: bool = true;
    type Answer = MigrationReply;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<MigrationReply, CommandError> {
        let store = runtime.migrations.get(instance).ok_or_else(|| not_open(runtime, instance))?;
        let served = MigrationHost { runtime, instance, store };
        Ok(match self {
            MigrationRequest::Start(id, request) => {
                MigrationReply::Approval(served.start(id, request).await?)
            }
            MigrationRequest::Renew(renewal) => MigrationReply::Approval(served.renew(&renewal).await?),
            MigrationRequest::Get(id) => MigrationReply::Approval(served.get(&id).await?),
            MigrationRequest::Coverage { scn, tables, destroys } => {
                let mut approvals = store.reaching(scn).await.map_err(failed)?;
                approvals.retain(|approval| served.has_tables(&approval.channel, &tables));
                MigrationReply::Coverage(coverage(&approvals, scn, destroys))
            }
            MigrationRequest::Captured(through) => MigrationReply::Captured(served.captured(through).await?),
            MigrationRequest::Approved(approval) => MigrationReply::Statements(served.approved(&approval)?),
            MigrationRequest::Waiting(name, line) => {
                MigrationReply::Statements(served.waiting(&name, &line)?)
            }
            MigrationRequest::Place(name) => MigrationReply::Place(report(served.direction(&name)?)),
            MigrationRequest::Settled(name, origin, range, of_objects) => MigrationReply::Settled(
                store.settled(&name, origin, range, &of_objects).await.map_err(failed)?,
            ),
            MigrationRequest::SkippedGap(name, since, end) => {
                MigrationReply::SkippedGap(store.has_skipped_gap(&name, since, end).await.map_err(failed)?)
            }
            MigrationRequest::Pass(name, line, statements) => {
                served.direction(&name)?.pass_statements(QueueId(line), statements).await.map_err(refused)?;
                MigrationReply::Done
            }
        })
    }
}

fn failed(error: SourceError) -> CommandError {
    refused(error.to_string())
}

fn report(direction: &RunningDirection) -> DirectionReport {
    let status = direction.status_cell.get();
    // A direction that has lost its target to another node keeps its watermark, but forgets its held tables.
    let knows_lines = !matches!(status.phase, Phase::Starting | Phase::Stopped);
    let lines = status.held.iter().map(|held| QueuePosition {
        id: held.line.id.0,
        tables: held.line.tables.clone(),
        watermark: held.watermark,
    });
    let outage = status.stall().map(|outage| outage.reason.clone());
    DirectionReport {
        place: DirectionPosition {
            watermark: status.watermark.filter(|_| knows_lines),
            lines: lines.collect(),
        },
        held: status.held.iter().map(|held| held.shown.clone()).collect(),
        is_paused: status.phase == Phase::Paused,
        reason: outage.or(status.reason.as_ref().map(ToString::to_string)),
    }
}

/// An instance that this node serves.
struct MigrationHost<'a> {
    runtime: &'a Runtime,
    instance: &'a str,
    store: &'a MigrationStore,
}

impl MigrationHost<'_> {
    async fn start(&self, id: String, request: NewApproval) -> Result<Approval, CommandError> {
        let NewApproval { channel, who, may_destroy } = request;
        if self.channel(&channel)?.ddl != DdlPolicy::Replicate {
            return Err(refused(format!(
                "channel {channel} does not replicate schema changes. Set ddl = \"replicate\" for it, or run the migration \
                 at each site"
            )));
        }
        let now = self.now().await?;
        let approval = Approval {
            id,
            channel,
            who,
            may_destroy,
            started: WallClock.now(),
            after: now,
            through: now,
            state: ApprovalState::Running,
        };
        self.store.insert(&approval).await.map_err(failed)?;
        self.get(&approval.id).await
    }

    async fn renew(&self, Renewal { id, who, is_last }: &Renewal) -> Result<Approval, CommandError> {
        self.store.extend(id, who, self.now().await?, *is_last).await.map_err(failed)?;
        let approval = self.get(id).await?;
        if approval.who != *who {
            return Err(refused(format!(
                "migration {id} was started by {}, so {who} cannot renew or finish it",
                approval.who
            )));
        }
        Ok(approval)
    }

    async fn get(&self, id: &str) -> Result<Approval, CommandError> {
        let missing = || {
            CommandError::NotFound(format!(
                "{} has no migration {id}. Look its id up with weft audit",
                self.instance
            ))
        };
        self.store.get(id).await.map_err(failed)?.ok_or_else(missing)
    }

    /// The SCN of the end of the binlog. Capture need not have come that far, but it must be reading the same server.
    async fn now(&self) -> Result<Scn, CommandError> {
        let (server_id, end) = self.position().await?;
        let server = CapturedServer::newest_of(&self.capture()?.buffer.catalog());
        let server =
            server.filter(|server| server.server_id == server_id).ok_or_else(|| self.not_captured())?;
        Ok(Scn { epoch: server.epoch, log_index: end.log_index, log_pos: end.log_pos, row: 0 })
    }

    async fn captured(&self, through: Option<Scn>) -> Result<Scn, CommandError> {
        let capture = self.capture()?;
        if let Some(through) = through.filter(|through| capture.buffer.newest() >= Some(*through)) {
            return Ok(through);
        }
        let (server_id, end) = self.position().await?;
        if !capture.ledger.passed(server_id, end, CAPTURED_WITHIN).await {
            return Err(self.not_captured());
        }
        let newest = capture.buffer.newest().unwrap_or_default();
        Ok(through.map_or(newest, |through| through.min(newest)))
    }

    fn approved(&self, approval: &Approval) -> Result<IssuedStatements, CommandError> {
        let tables = self.channel(&approval.channel)?.contents_at(self.instance);
        let (catalog, range) = (self.capture()?.buffer.catalog(), (approval.after, approval.through));
        Ok(IssuedStatements::between(&catalog, range, &tables, |origin, _| origin.is_none()))
    }

    fn waiting(&self, name: &DirectionName, line: &QueuePosition) -> Result<IssuedStatements, CommandError> {
        let channel = self.channel(&name.channel)?;
        let direction = channel.directions.iter().find(|direction| direction.to == name.to);
        let Some(direction) = direction.filter(|_| channel.ddl == DdlPolicy::Replicate) else {
            return Ok(IssuedStatements::default());
        };
        let filter = self.runtime.neighbours.deployment.row_filter(channel, direction);
        let buffer = &self.capture()?.buffer;
        let range = (line.watermark, buffer.newest().unwrap_or_default());
        Ok(IssuedStatements::between(&buffer.catalog(), range, &filter.tables, |origin, tables| {
            line.has_any(tables) && !origin.is_some_and(|origin| filter.has_other_route(origin, tables))
        }))
    }

    fn has_tables(&self, channel: &str, tables: &[TableName]) -> bool {
        let Ok(filter) = self.channel(channel).map(|channel| channel.tables_at(self.instance)) else {
            return false;
        };
        let filters = [filter.in_lower_case(), filter];
        // A statement whose tables were not recognized may belong to any channel.
        !tables.is_empty()
            && tables.iter().all(|table| filters.iter().any(|filter| may_be_chosen(filter, table)))
    }

    /// A channel that reads from the instance.
    fn channel(&self, name: &str) -> Result<&Channel, CommandError> {
        let missing = || {
            CommandError::NotFound(format!(
                "there is no channel {name}. To list the channels, run weft status"
            ))
        };
        let channel = self.runtime.neighbours.deployment.channels.get(name).ok_or_else(missing)?;
        let sources: Vec<&str> = channel.directions.iter().map(|direction| direction.from.as_str()).collect();
        if !sources.contains(&self.instance) {
            let (instance, sources) = (self.instance, sources.join(" or "));
            return Err(refused(format!(
                "channel {name} does not read from {instance}. Run the migration at {sources}"
            )));
        }
        Ok(channel)
    }

    fn direction(&self, name: &DirectionName) -> Result<&Arc<RunningDirection>, CommandError> {
        let worker = self.runtime.served(self.instance).ok_or_else(|| refused(unserved(self.instance)))?;
        let found = worker.directions.iter().find(|direction| direction.name() == *name);
        found.ok_or_else(|| {
            refused(format!("the site of {} does not run channel {name} at the moment", self.instance))
        })
    }

    fn capture(&self) -> Result<&ReplicatorArgs, CommandError> {
        let captured = self.runtime.served(self.instance).and_then(|worker| worker.captured.as_ref());
        captured.map(|captured| &*captured.args).ok_or_else(|| self.not_captured())
    }

    async fn position(&self) -> Result<(u32, LogPosition), CommandError> {
        self.store.position().await.map_err(failed)?.ok_or_else(|| self.not_captured())
    }

    fn not_captured(&self) -> CommandError {
        refused(capture_is_behind(self.instance))
    }
}
