//! Copies the rows of one table through a direction, in chunks. The next chunk is read while the earlier ones
//! are being written.

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use ractor::rpc::CallResult;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use weft_core::apply::copy::chunk::{Chunk, ChunkSize, KeyCursor};
use weft_core::apply::copy::reload::{BUFFERED_BYTES_MAX, ReloadEnd, SnapshotPart};
use weft_core::common::tables::TableName;
use weft_core::transport::delivery::Delivery;

use super::direction::RunningDirection;
use crate::direction::chunks::ChunkOutcome;
use crate::direction::message::DirectionMessage;
use crate::direction::reloads::ReloadPort;
use crate::ports::TargetError;

/// The most chunks of one table that are being read or written at a time.
const CHUNKS_AHEAD: usize = 3;

/// Why a copy makes no progress. It is retried from its stored state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum CopyError {
    /// All tables are affected, because a node or a server is down, or the direction is not running.
    #[error("{0}")]
    Interrupted(String),
    /// This table waits, and the others continue.
    #[error("{0}")]
    Waits(String),
    #[error("the source has no such table any more")]
    Dropped,
    /// The table cannot be read in chunks, and needs a [`reload`].
    #[error("the table has no primary key")]
    Keyless,
}

impl From<TargetError> for CopyError {
    fn from(error: TargetError) -> CopyError {
        match error {
            TargetError::Refused(why) => CopyError::Waits(why.to_string()),
            TargetError::Busy(why) => CopyError::Interrupted(why.to_string()),
            TargetError::Unreachable(why) | TargetError::Fenced(why) => CopyError::Interrupted(why),
        }
    }
}

/// A request for the rows of a table after a key.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChunkQuery {
    pub table: TableName,
    /// With `None`, the chunk starts at the first row.
    pub after: Option<KeyCursor>,
    pub size: ChunkSize,
}

/// Reads chunks through the node that captures the source. A chunk includes every change that the node sent
/// before the request.
pub trait ChunkSource: Send + Sync {
    fn read(&self, query: ChunkQuery) -> BoxFuture<'_, Result<Chunk, CopyError>>;
}

/// A chunk that is committed, as are all earlier ones.
#[derive(Debug, Clone)]
pub struct FilledChunk {
    /// The cursor of the next chunk, or `None` if this was the last.
    pub next: Option<KeyCursor>,
    pub read: u64,
    pub inserted: u64,
    /// See [`Report::rows_in_doubt`](weft_core::apply::applier::step::Report::rows_in_doubt).
    pub in_doubt: u64,
}

/// Copies the chunks from `first` to the end of the table. Items after an error must be ignored.
pub fn fill<'a>(
    direction: &'a RunningDirection,
    source: &'a dyn ChunkSource,
    first: ChunkQuery,
) -> BoxStream<'a, Result<FilledChunk, CopyError>> {
    let size_max = first.size;
    let handed = stream::try_unfold(Some(first), move |query| async move {
        let Some(query) = query else { return Ok(None) };
        let actor = direction.actor().ok_or_else(not_running)?;
        let opened = actor.call(|reply| DirectionMessage::OpenChunk(query.table.clone(), reply), None).await;
        let Ok(CallResult::Success((incarnation, id, outcome))) = opened else { return Err(not_running()) };
        let chunk = source.read(query.clone()).await?;
        let (next, read, size) = (chunk.rows.next.clone(), chunk.rows.count, size_max.behind(&chunk.rows));
        let delivery = Box::new(delivery_of(chunk)?);
        actor.cast(DirectionMessage::Chunk(incarnation, id, delivery)).map_err(|_| not_running())?;
        let following = next.clone().map(|key| ChunkQuery { after: Some(key), size, ..query });
        Ok(Some((written(outcome, next, read), following)))
    });
    handed.try_buffered(CHUNKS_AHEAD).boxed()
}

fn delivery_of(chunk: Chunk) -> Result<Delivery, CopyError> {
    chunk.into_delivery().map_err(|error| {
        CopyError::Waits(format!("its rows cannot be read: {error}; please report this as a bug in Weft"))
    })
}

/// [Replaces](weft_core::apply::copy::reload) all rows of a table without a key. `snapshots` returns the first part
/// of a new snapshot for `first`. `count` is called with the number of rows in each part.
///
/// # Errors
/// The target's table may then lack rows and changes, until a reload succeeds.
pub async fn reload(
    direction: &RunningDirection,
    snapshots: &dyn ChunkSource,
    first: ChunkQuery,
    mut count: impl FnMut(u64),
) -> Result<(), CopyError> {
    let (actor, table) = (direction.actor().ok_or_else(not_running)?, first.table.clone());
    let opened =
        actor.call(|reply| DirectionMessage::OpenReload(table.clone(), first.size, reply), None).await;
    let Ok(CallResult::Success(ReloadPort { parts, end })) = opened else { return Err(not_running()) };
    let mut query = Some(first);
    while let Some(asked) = query.take() {
        let chunk = snapshots.read(asked.clone()).await?;
        count(chunk.rows.count);
        query = chunk.rows.next.clone().map(|cursor| ChunkQuery { after: Some(cursor), ..asked });
        let part = SnapshotPart { rows: delivery_of(chunk)?, is_last: query.is_none() };
        if parts.send(part).await.is_err() {
            break;
        }
        actor.cast(DirectionMessage::Wake).map_err(|_| not_running())?;
    }
    match end.await.map_err(|_| not_running())?.map_err(CopyError::Waits)? {
        ReloadEnd::Complete => Ok(()),
        ReloadEnd::Void => Err(CopyError::Interrupted(format!(
            "table {table} was altered or its source failed over, so its copy starts again"
        ))),
        ReloadEnd::TooManyChanges => Err(CopyError::Waits(format!(
            "the table has no primary key, and more than {} MiB of it changed while it was being copied; add a primary key, \
             or copy it when it is less busy",
            BUFFERED_BYTES_MAX >> 20
        ))),
    }
}

async fn written(
    outcome: oneshot::Receiver<ChunkOutcome>,
    next: Option<KeyCursor>,
    read: u64,
) -> Result<FilledChunk, CopyError> {
    match outcome.await.map_err(|_| not_running())? {
        ChunkOutcome::Written { inserted, in_doubt } => Ok(FilledChunk { next, read, inserted, in_doubt }),
        ChunkOutcome::Void => Err(CopyError::Interrupted(
            "the source changed while a chunk of rows was being copied, so the chunk will be read again"
                .to_owned(),
        )),
        ChunkOutcome::Refused(why) => Err(CopyError::Waits(why)),
    }
}

pub fn not_running() -> CopyError {
    CopyError::Interrupted("the direction is not running; check `weft status`".to_owned())
}
