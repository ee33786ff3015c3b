//! Handles the requests of a copy at the node that serves its source or target, such as inspecting tables and
//! starting or stopping jobs. The copy itself may run on any node.

use std::time::Duration;

use futures::FutureExt;
use serde_json::{Value, json};
use weft_actors::binlog::chunk::captured_up_to;
use weft_actors::binlog::gap;
use weft_actors::copier::job_list::CopyJobList;
use weft_actors::copier::sites::{CopyRequest, DirectionRequest};
use weft_actors::node::fill::CopyError;
use weft_actors::node::instance_worker::InstanceWorker;
use weft_core::apply::copy::moves::TableMoves;
use weft_core::common::instance::DirectionName;
use weft_core::common::tables::TableFilter;
use weft_mysql::apply::table_session::TableSession;

use crate::admin::CommandError;
use crate::copy::instance::ServedInstance;
use crate::copy::route::CopyRoute;
use crate::copy::source::{SourceSession, TableOrigin};
use crate::copy::table_requests::run_table_request;
use crate::node::peers::forward::{InstanceRequest, capture_is_behind, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;

/// This is slightly shorter than the timeout of the requesting node.
pub const SILENCE_MAX: Duration = Duration::from_secs(50);

impl InstanceRequest for CopyRequest {
    const KIND: RequestKind = RequestKind::Copies;
    const IS_SLOW: bool = true;
    type Answer = Result<Value, CopyError>;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<Self::Answer, CommandError> {
        let silent = || refused(format!("{instance} does not respond"));
        let worker = runtime.served(instance).ok_or_else(silent)?;
        tokio::time::timeout(SILENCE_MAX, carry_out(self, runtime, worker).boxed())
            .await
            .map_err(|_| silent())
    }
}

async fn carry_out(
    request: CopyRequest,
    runtime: &Runtime,
    worker: &InstanceWorker,
) -> Result<Value, CopyError> {
    let capture =
        || worker.captured.as_ref().map(|captured| &*captured.args).ok_or_else(|| disagrees(worker));
    Ok(match request {
        CopyRequest::Look { channel, tables, question } => {
            require_captured(runtime, worker, &channel, &tables)?;
            let catalog = capture().map(|capture| capture.buffer.catalog()).unwrap_or_default();
            run_table_request(&question, open_source(runtime, worker).await?, &tables, &catalog).await?
        }
        CopyRequest::NewestVersion => json!(capture()?.ledger.newest_time()),
        CopyRequest::Tip => json!(gap::tip_after_gap(capture()?).ok_or_else(|| not_captured(worker))?),
        CopyRequest::Moves(_) if capture()?.status_cell.get().is_at_gap() => Value::Null,
        CopyRequest::Moves(after) => {
            let mut session = open_source(runtime, worker).await?;
            let upto = captured_up_to(capture()?, session.position().await?)
                .await
                .ok_or_else(|| not_captured(worker))?;
            let case = session.name_case().await?;
            json!(TableMoves::of(&capture()?.buffer.catalog(), case, after.unwrap_or(upto), upto))
        }
        CopyRequest::Objects(question) => {
            let endpoint =
                runtime.servers.get(&worker.instance).ok_or_else(|| disagrees(worker))?.primary().endpoint;
            let look = weft_mysql::objects::at(&endpoint, &question).await;
            json!(look.map_err(|why| CopyError::Waits(format!("{}: {why}", worker.instance)))?)
        }
        CopyRequest::List => {
            let job_lists =
                runtime.job_lists.iter().filter(|job_list| job_list.direction.to == worker.instance);
            json!(job_lists.map(CopyJobList::report).collect::<Vec<_>>())
        }
        CopyRequest::Direction(name, request) => of_direction(runtime, worker, &name, request).await?,
    })
}

async fn of_direction(
    runtime: &Runtime,
    worker: &InstanceWorker,
    name: &DirectionName,
    request: DirectionRequest,
) -> Result<Value, CopyError> {
    let route = CopyRoute::find(&runtime.neighbours.deployment, &name.channel, &name.to);
    let job_list = runtime.job_lists.iter().find(|job_list| job_list.direction.name() == *name);
    let (route, job_list) = route.zip(job_list).ok_or_else(|| disagrees(worker))?;
    Ok(match request {
        DirectionRequest::Order(jobs) => {
            json!(job_list.order(&route, &mut open(runtime, worker).await?, jobs, None).await?)
        }
        DirectionRequest::Stop(table) => {
            json!(job_list.stop(&route, &mut open(runtime, worker).await?, table.as_deref()).await?)
        }
        DirectionRequest::Approve(table) => {
            json!(job_list.approve(&route, &mut open(runtime, worker).await?, table.as_deref()).await?)
        }
        DirectionRequest::IsFilling(table) => json!(job_list.is_filling(&table)),
        DirectionRequest::IsAtGap => json!(job_list.direction.is_at_gap()),
        DirectionRequest::Reach(tip) => {
            json!(job_list.direction.reach(tip).await.map_err(CopyError::Interrupted)?)
        }
    })
}

async fn open(runtime: &Runtime, worker: &InstanceWorker) -> Result<TableSession, CopyError> {
    ServedInstance { worker, servers: &runtime.servers[&worker.instance] }.open().await
}

/// Like [`open`], for an instance that may be a global one.
async fn open_source(runtime: &Runtime, worker: &InstanceWorker) -> Result<SourceSession, CopyError> {
    match runtime.table_origin(&worker.instance) {
        TableOrigin::Server(_) => Ok(open(runtime, worker).await?.into()),
        global @ TableOrigin::Global(..) => Ok(global.open(&worker.instance).await?),
    }
}

/// Fails unless every future write to these tables will be captured for the channel, or capture is known to
/// be stopped at a gap.
pub fn require_captured(
    runtime: &Runtime,
    worker: &InstanceWorker,
    channel: &str,
    tables: &TableFilter,
) -> Result<(), CopyError> {
    let known = runtime.neighbours.deployment.channels.get(channel);
    let known = known
        .filter(|known| known.tables_at(&worker.instance) == *tables)
        .ok_or_else(|| disagrees(worker))?;
    let is_read = known.directions.iter().any(|direction| direction.from == worker.instance);
    let Some(captured) = worker.captured.as_ref().filter(|_| is_read) else { return Ok(()) };
    (captured.args.status_cell.get().is_at_gap() || captured.args.starts.get().contains_key(channel))
        .then_some(())
        .ok_or_else(|| not_captured(worker))
}

pub fn not_captured(worker: &InstanceWorker) -> CopyError {
    CopyError::Interrupted(capture_is_behind(&worker.instance))
}

fn disagrees(worker: &InstanceWorker) -> CopyError {
    CopyError::Interrupted(format!(
        "the node that serves {} runs a different configuration. Run weft apply to give all sites the same \
         one",
        worker.instance
    ))
}
