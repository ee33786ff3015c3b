//! Fetches the chunks of rows for a copy from the node that captures the source. Chunks travel in separate
//! requests, so that they do not delay the stream of replicated changes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::binlog::chunk::{captured_up_to, seal};
use weft_actors::copier::job_list::CopyJobList;
use weft_actors::copier::sites::{moved, other_release};
use weft_actors::node::fill::{ChunkQuery, ChunkSource, CopyError};
use weft_actors::node::instance_worker::InstanceWorker;
use weft_actors::ports::TargetError;
use weft_core::apply::copy::chunk::Chunk;
use weft_core::apply::copy::moves::TableMoves;
use weft_core::common::scn::Scn;
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_core::transport::link::message::CALL_BYTES_MAX;

use super::requests::{SILENCE_MAX, not_captured, require_captured};
use super::snapshots::{OpenSnapshot, OpenSnapshots};
use crate::copy::route::CopyRoute;
use crate::copy::source::SourceSession;
use crate::node::operators::repair::ServingNodes;
use crate::node::peers::forward::HOPS_MAX;
use crate::node::rpc::{NodeRequest, Payload, RequestKind};
use crate::node::runtime::Runtime;

/// A session that is unused for this long is closed.
const IDLE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
pub struct ChunkRequest {
    /// Full name of the source.
    instance: String,
    channel: String,
    tables: TableFilter,
    query: ChunkQuery,
    /// No chunk is sent if the table was renamed, emptied or dropped after this SCN. While that statement is held, the target
    /// still has other rows under the table's name.
    #[serde(default)]
    followed_to: Option<Scn>,
    /// The rows are a part of a snapshot: the first of a new one, unless the query has a cursor.
    #[serde(default)]
    of_snapshot: bool,
    hops: u8,
}

/// The reply to a [`ChunkRequest`]. It is encoded as a zero byte followed by the packed chunk, or as the
/// error in JSON.
pub struct ChunkReply(Result<Vec<u8>, CopyError>);

impl Payload for ChunkReply {
    fn encode(&self) -> Vec<u8> {
        self.0.as_ref().map_or_else(Payload::encode, |packed| [&[0], packed.as_slice()].concat())
    }

    fn decode(bytes: &[u8]) -> Result<ChunkReply, String> {
        Ok(ChunkReply(match bytes {
            [0, packed @ ..] => Ok(packed.to_vec()),
            error => Err(CopyError::decode(error)?),
        }))
    }
}

impl NodeRequest for ChunkRequest {
    const KIND: RequestKind = RequestKind::Chunks;
    const IS_SLOW: bool = true;
    type Answer = ChunkReply;
}

/// Reads chunks of the instances that this node serves, and forwards the requests for other instances.
pub struct ChunkReaders {
    nodes: Arc<ServingNodes>,
    idle: Mutex<Vec<IdleReader>>,
    snapshots: OpenSnapshots,
}

struct IdleReader {
    instance: String,
    /// The table whose definition the session has cached.
    table: TableName,
    session: SourceSession,
    since: Instant,
}

impl ChunkReaders {
    pub fn new(nodes: Arc<ServingNodes>) -> ChunkReaders {
        ChunkReaders { nodes, idle: Mutex::default(), snapshots: OpenSnapshots::default() }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<IdleReader>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub async fn keep_closing(&self) {
        loop {
            sleep(IDLE_MAX).await;
            self.idle().retain(|reader| reader.since.elapsed() < IDLE_MAX);
            self.snapshots.close_idle();
        }
    }

    pub async fn answer(&self, request: ChunkRequest) -> ChunkReply {
        ChunkReply(self.route(request).boxed().await)
    }

    async fn route(&self, request: ChunkRequest) -> Result<Vec<u8>, CopyError> {
        let (router, instance) = (&self.nodes.router, request.instance.clone());
        let (runtime, away) = (router.current.get(), |why: &str| {
            CopyError::Interrupted(format!("the rows of {instance} cannot be read: {why}"))
        });
        if let Some(worker) = runtime.served(&instance) {
            return timeout(SILENCE_MAX, self.read(&runtime, worker, request))
                .await
                .map_err(|_| away("the database does not respond"))?;
        }
        let next = runtime.neighbours.toward(&instance).filter(|_| request.hops < HOPS_MAX);
        let next = next.ok_or_else(|| away("no reachable node serves it at the moment"))?;
        // A call to a dead machine gets no reply, so it is abandoned once another node has taken over.
        let replaced = async {
            while runtime.neighbours.toward(&instance).is_some_and(|now| now.name == next.name) {
                sleep(Duration::from_secs(1)).await;
            }
        };
        let onward = ChunkRequest { hops: request.hops + 1, ..request };
        tokio::select! {
            answer = router.rpc.ask(&next, &onward) => answer.map_err(|error| away(&error.to_string()))?.0,
            () = replaced => Err(away("another node has taken it over")),
        }
    }

    async fn read(
        &self,
        runtime: &Runtime,
        worker: &InstanceWorker,
        request: ChunkRequest,
    ) -> Result<Vec<u8>, CopyError> {
        let ChunkRequest { instance, channel, tables, query, followed_to, of_snapshot, .. } = request;
        require_captured(runtime, worker, &channel, &tables)?;
        let mut routes = CopyRoute::all(&runtime.neighbours.deployment);
        let is_sent = routes.any(|route| route.direction.from == instance && route.carries(&query.table));
        let capture = worker.captured.as_ref().filter(|_| is_sent).ok_or(CopyError::Dropped)?;
        let origin = runtime.table_origin(&instance);
        let chunk = if of_snapshot {
            let snapshot = match &query.after {
                Some(cursor) => self.snapshots.take(cursor)?,
                None => {
                    let mut session = origin.open(&instance).await?.into_server()?;
                    let position = session.begin_snapshot(&query.table).await?;
                    let now = session.position().await?;
                    let high =
                        captured_up_to(&capture.args, now).await.ok_or_else(|| not_captured(worker))?;
                    require_unmoved(
                        &capture.args,
                        session.name_case().boxed(),
                        &query.table,
                        (followed_to, high),
                    )
                    .await?;
                    OpenSnapshot::read(session, query, (now.0, position))
                }
            };
            self.snapshots.next_part(&capture.args, snapshot).await?
        } else {
            let mut session = match self.take_idle(&instance, &query.table) {
                Some(session) => session,
                None => origin.open(&instance).await?,
            };
            let (rows, position) = session.chunk_with_keys(&query, None).await?;
            let chunk = seal(&capture.args, rows, position).await.ok_or_else(|| not_captured(worker))?;
            require_unmoved(
                &capture.args,
                session.name_case().boxed(),
                &query.table,
                (followed_to, chunk.high),
            )
            .await?;
            self.idle().push(IdleReader { instance, table: query.table, session, since: Instant::now() });
            chunk
        };
        if chunk.rows.events.len() + (1 << 20) > CALL_BYTES_MAX as usize {
            return Err(CopyError::Waits(
                "the table has a row larger than 60 MiB; stop the copy of this table, and load it from a \
                 dump instead"
                    .to_owned(),
            ));
        }
        Ok(chunk.pack())
    }

    fn take_idle(&self, instance: &str, table: &TableName) -> Option<SourceSession> {
        let mut idle = self.idle();
        let at = (0..idle.len())
            .filter(|at| idle[*at].instance == instance)
            .max_by_key(|at| idle[*at].table == *table)?;
        Some(idle.swap_remove(at).session)
    }
}

/// See [`ChunkRequest::followed_to`]. Statements up to `high` count.
async fn require_unmoved(
    capture: &ReplicatorArgs,
    name_case: BoxFuture<'_, Result<NameCase, TargetError>>,
    table: &TableName,
    (followed_to, high): (Option<Scn>, Scn),
) -> Result<(), CopyError> {
    let Some(after) = followed_to else { return Ok(()) };
    let case = name_case.await?;
    match TableMoves::of(&capture.buffer.catalog(), case, after, high).concern_table(table) {
        true => Err(moved(table)),
        false => Ok(()),
    }
}

/// The chunks of one direction.
pub struct DirectionChunks<'a> {
    pub readers: &'a ChunkReaders,
    pub route: CopyRoute<'a>,
    pub job_list: &'a CopyJobList,
    /// See [`ChunkRequest::of_snapshot`].
    pub of_snapshot: bool,
}

impl ChunkSource for DirectionChunks<'_> {
    fn read(&self, query: ChunkQuery) -> BoxFuture<'_, Result<Chunk, CopyError>> {
        let (name, tables) = (self.route.name(), self.route.tables());
        let followed_to = self.job_list.followed_to(&query.table);
        let request = ChunkRequest {
            instance: name.from,
            channel: name.channel,
            tables,
            query,
            followed_to,
            of_snapshot: self.of_snapshot,
            hops: 0,
        };
        self.readers.route(request).map(|packed| Chunk::unpack(&packed?).ok_or_else(other_release)).boxed()
    }
}
