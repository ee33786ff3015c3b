//! Reads the existing rows of a feed's tables from the primary or a global instance's members, in chunks, for a reader that starts with
//! `after=copy`.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use weft_actors::binlog::args::ReplicatorArgs;
use weft_actors::binlog::chunk::{captured_up_to, seal};
use weft_actors::feed::reader::{ExistingRows, as_compared};
use weft_actors::node::fill::{ChunkQuery, CopyError};
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::capture::ddl::lineage::provenance::Provenance;
use weft_core::capture::ddl::online_tools::helper_finder::HelperFinder;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::outputs::feed::error::{FeedError, FeedErrorKind};
use weft_core::outputs::feed::existing::ExistingChunk;
use weft_core::outputs::feed::position::{CopyCursor, FeedPosition};
use weft_core::outputs::feed::select::FeedView;

use crate::copy::source::{SourceSession, TableOrigin};

/// A chunk of this size, including its keys and stamps, stays within a reader's memory limit.
const CHUNK: ChunkSize = ChunkSize { rows: 2_000, bytes: 512 << 10 };
const SILENCE_MAX: Duration = Duration::from_secs(50);
/// The maximum number of readers that have a database session at the same time.
const SESSIONS_MAX: usize = 16;
static SESSIONS: Semaphore = Semaphore::const_new(SESSIONS_MAX);

pub(super) struct TableReader {
    args: Arc<ReplicatorArgs>,
    origin: TableOrigin,
    session: Option<(SourceSession, SemaphorePermit<'static>)>,
    /// The feed's tables in sorted order, or `None` if they must be listed first.
    tables: Option<Vec<TableName>>,
    /// The table that was read last, and how many of its rows fit a chunk.
    reading: Option<(TableName, ChunkSize)>,
}

enum NotRead {
    Failed(CopyError),
    /// The table cannot be read until an operator fixes the cause.
    Obstacle(TableName, String),
}

impl<E: Into<CopyError>> From<E> for NotRead {
    fn from(error: E) -> NotRead {
        NotRead::Failed(error.into())
    }
}

impl TableReader {
    pub fn new(args: Arc<ReplicatorArgs>, origin: TableOrigin) -> TableReader {
        TableReader { args, origin, session: None, tables: None, reading: None }
    }

    async fn chunk(
        &mut self,
        session: &mut SourceSession,
        view: &FeedView,
        cursor: CopyCursor,
    ) -> Result<ExistingChunk, NotRead> {
        if self.tables.is_none() {
            let mut tables = session.tables(&view.tables, &TableFilter::default()).await?;
            let (catalog, listed) = (self.args.buffer.catalog(), tables.clone());
            let helpers = HelperFinder::of(&catalog, session.name_case().await?);
            let is_protected = |real: &TableName| {
                let provenance = Provenance::of_name(&catalog, real, self.args.tip());
                !view.tables.chooses(real) || view.transforms.may_hide_data_of(real, &provenance)
            };
            tables.retain(|table| view.has(table) && !helpers.is_helper(table, &listed, is_protected));
            tables.sort_unstable();
            self.tables = Some(tables);
        }
        let Some(table) = self.tables.iter().flatten().find(|table| **table >= cursor.table).cloned() else {
            return self.nothing(session, None).await;
        };
        let size = match self.reading.take().filter(|(known, _)| *known == table) {
            Some((_, size)) => size,
            None => match session.inspect(std::slice::from_ref(&table)).await?.tables.pop().flatten() {
                Some(found) if found.is_keyless => return Err(keyless(table)),
                Some(found) => {
                    found.obstacle.map_or(Ok(CHUNK), |why| Err(NotRead::Obstacle(table.clone(), why)))?
                }
                None => return self.nothing(session, Some(CopyCursor::behind(&table))).await,
            },
        };
        let (after, mut keys) = (cursor.key.filter(|_| cursor.table == table), Vec::new());
        let query = ChunkQuery { table: table.clone(), after, size };
        let (rows, position) = match session.chunk_with_keys(&query, Some(&mut keys)).await {
            Err(CopyError::Dropped) => return self.nothing(session, Some(CopyCursor::behind(&table))).await,
            Err(CopyError::Keyless) => return Err(keyless(table)),
            read => read?,
        };
        let next = match rows.next.clone() {
            Some(key) => CopyCursor { key: Some(key), ..CopyCursor::before(table.clone()) },
            None => CopyCursor::behind(&table),
        };
        self.reading = Some((table, CHUNK.behind(&rows)));
        let chunk = seal(&self.args, rows, position).await.ok_or_else(not_captured)?;
        let (high, table) = (chunk.high, Some(chunk.rows.table.clone()));
        let rows = chunk.into_delivery().map_err(|error| CopyError::Waits(error.to_string()))?;
        Ok(ExistingChunk { rows: Some(rows), table, keys, next: Some(next), high })
    }

    /// Returns a chunk without rows. It still needs a position among the changes, because DDL before that
    /// position may invalidate it.
    async fn nothing(
        &self,
        session: &mut SourceSession,
        next: Option<CopyCursor>,
    ) -> Result<ExistingChunk, NotRead> {
        let high = captured_up_to(&self.args, session.position().await?).await.ok_or_else(not_captured)?;
        Ok(ExistingChunk { rows: None, table: None, keys: Vec::new(), next, high })
    }

    async fn read_in_session(
        &mut self,
        view: &FeedView,
        cursor: CopyCursor,
    ) -> Result<ExistingChunk, NotRead> {
        let (mut session, permit) = match self.session.take() {
            Some(session) => session,
            None => {
                let busy = |_| {
                    CopyError::Interrupted(format!(
                        "the node already has the maximum of {SESSIONS_MAX} readers that copy existing rows"
                    ))
                };
                let permit = SESSIONS.try_acquire().map_err(busy)?;
                (self.origin.open(&self.args.instance).await?, permit)
            }
        };
        let chunk = self.chunk(&mut session, view, cursor).await?;
        self.session = chunk.next.is_some().then_some((session, permit));
        Ok(chunk)
    }
}

/// Checks that all tables have a key, for a reader that fails over from another site. Changes may then be
/// repeated, and a repeated insert into a table without a key would duplicate the row.
pub(super) async fn require_keys(
    args: &ReplicatorArgs,
    origin: &TableOrigin,
    view: &FeedView,
) -> Result<(), FeedError> {
    let (view, instance) = (as_compared(args, view.clone()).await?, &args.instance);
    let list = async {
        let mut session = origin.open(instance).await?.into_server()?;
        session.keyless_tables(&view.tables).await
    };
    let Ok(Ok(tables)) = timeout(SILENCE_MAX, list).await else {
        let detail =
            format!("{instance} does not respond, so the keys of its tables cannot be checked. Try again");
        return Err(FeedErrorKind::Unavailable.error(detail));
    };
    match tables.iter().find(|table| view.has(table)) {
        None => Ok(()),
        Some(table) => Err(FeedErrorKind::Foreign.error(format!(
            "{instance} cannot continue from a position of another site, because the table {table} has no \
             primary key, so repeated changes would duplicate its rows. Leave the table out with the \
             parameter tables, or start again with after=copy"
        ))),
    }
}

fn keyless(table: TableName) -> NotRead {
    NotRead::Obstacle(table, "it has no primary key; add one, or exclude the table from the feed".to_owned())
}

fn not_captured() -> CopyError {
    CopyError::Interrupted("capture has not reached the end of the binlog yet".to_owned())
}

impl ExistingRows for TableReader {
    fn read<'a>(
        &'a mut self,
        view: &'a FeedView,
        (cursor, at): (CopyCursor, &'a FeedPosition),
        is_altered: bool,
    ) -> BoxFuture<'a, Result<ExistingChunk, FeedError>> {
        async move {
            if is_altered {
                (self.tables, self.reading) = (None, None);
            }
            let silent = |_| Err(CopyError::Interrupted("the database does not respond".to_owned()).into());
            let read = timeout(SILENCE_MAX, self.read_in_session(view, cursor)).await.unwrap_or_else(silent);
            read.map_err(|error| match error {
                NotRead::Obstacle(table, why) => FeedErrorKind::Unreadable
                    .error(format!("the existing rows of {table} cannot be read: {why}"))
                    .resumable_at(FeedPosition {
                        copy: at.copy.as_ref().map(|cursor| cursor.moved_to(CopyCursor::behind(&table))),
                        ..at.clone()
                    }),
                NotRead::Failed(error) => {
                    tracing::warn!(feed = view.name, instance = view.instance, %error, "a feed cannot read the existing rows of its tables");
                    let detail = format!("the existing rows of {} cannot be read at the moment. Try again, \
                                          or see the node's log for the cause", view.instance);
                    FeedErrorKind::Unavailable.error(detail)
                }
            })
        }
        .boxed()
    }
}
