//! Holds the open snapshots from which tables without a key are copied. Each snapshot has its own task, which
//! reads one part ahead of the requesting node.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::binlog::chunk::seal_snapshot;
use weft_actors::node::fill::{ChunkQuery, CopyError};
use weft_actors::task;
use weft_core::apply::copy::chunk::{Chunk, ChunkRows, KeyCursor};
use weft_core::common::scn::LogPosition;
use weft_mysql::apply::table_session::TableSession;

/// A snapshot that nobody reads for so long is closed, because it blocks schema changes of its table.
const IDLE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct OpenSnapshots {
    /// By the cursor with which the next part is asked for. A request that arrives twice finds none.
    waiting: Mutex<HashMap<String, (OpenSnapshot, Instant)>>,
    cursors: AtomicU64,
}

pub struct OpenSnapshot {
    /// The server's id, and the snapshot's place in its binlog.
    place: (u32, LogPosition),
    parts: mpsc::Receiver<Result<ChunkRows, CopyError>>,
}

impl OpenSnapshot {
    /// Reads the snapshot that the session has begun at `place`.
    pub fn read(session: TableSession, query: ChunkQuery, place: (u32, LogPosition)) -> OpenSnapshot {
        let (sender, parts) = mpsc::channel(1);
        task::spawn(session.read_snapshot(query, sender));
        OpenSnapshot { place, parts }
    }
}

impl OpenSnapshots {
    fn waiting(&self) -> MutexGuard<'_, HashMap<String, (OpenSnapshot, Instant)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn close_idle(&self) {
        self.waiting().retain(|_, (_, since)| since.elapsed() < IDLE_MAX);
    }

    /// The snapshot that gave out this cursor.
    pub fn take(&self, cursor: &KeyCursor) -> Result<OpenSnapshot, CopyError> {
        self.waiting().remove(&cursor.order).map(|(snapshot, _)| snapshot).ok_or_else(closed)
    }

    /// Returns the snapshot's next part. The snapshot stays open unless that is the last part.
    pub async fn next_part(
        &self,
        capture: &ReplicatorArgs,
        mut snapshot: OpenSnapshot,
    ) -> Result<Chunk, CopyError> {
        let rows = snapshot.parts.recv().await.ok_or_else(closed)??;
        let mut chunk = seal_snapshot(capture, rows, snapshot.place).await.ok_or_else(closed)?;
        if let Some(cursor) = &mut chunk.rows.next {
            // The time makes the cursor unique across nodes and restarts.
            cursor.order =
                format!("snapshot {} {}", chunk.read_at.0, self.cursors.fetch_add(1, Ordering::Relaxed));
            self.waiting().insert(cursor.order.clone(), (snapshot, Instant::now()));
        }
        Ok(chunk)
    }
}

fn closed() -> CopyError {
    CopyError::Interrupted(
        "the snapshot of a table without a primary key was closed, so its copy starts again".to_owned(),
    )
}
