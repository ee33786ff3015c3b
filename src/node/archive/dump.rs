//! Produces the [dump of a global instance](weft_core::outputs::global::dump) for `weft instance dump`. Any node of the
//! site can do that, from the members and its own copy of the global binlog.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use weft_actors::archive::history;
use weft_actors::archive::pieces::FilePieces;
use weft_actors::node::fill::ChunkQuery;
use weft_actors::panics::catch_panic;
use weft_actors::ports::StreamFrom;
use weft_actors::ports::archive::Archive;
use weft_core::apply::copy::chunk::ChunkSize;
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::resume::split_log_name;
use weft_core::common::tables::TableName;
use weft_core::outputs::archive::file::ArchivePosition;
use weft_core::outputs::global::dump::{FAILURE_PREFIX, SqlDump};
use weft_mysql::global::{GlobalMembers, MergedReader};

use super::threads;
use crate::admin::binlogs::BinlogBytes;
use crate::admin::globals::SyncedLog;
use crate::node::peers::forward::InstanceRouter;
use crate::node::peers::global;

const CHUNK: ChunkSize = ChunkSize { rows: 10_000, bytes: 2 << 20 };
/// How long a member or the global binlog may take for one step.
const SILENCE_MAX: Duration = Duration::from_secs(50);
const STALL_MAX: Duration = Duration::from_secs(3_600);
const DUMPS_MAX: usize = 4;
static DUMPS: Semaphore = Semaphore::const_new(DUMPS_MAX);

struct DumpJob {
    archive: Arc<dyn Archive>,
    reader: MergedReader,
    instance: String,
    router: InstanceRouter,
    out: mpsc::Sender<Result<Bytes, String>>,
}

/// Starts a dump, which ends when the result is dropped. If it fails, its last line says why.
pub(super) fn start(
    members: Arc<GlobalMembers>,
    archive: Arc<dyn Archive>,
    router: InstanceRouter,
) -> BinlogBytes {
    let ((out, bytes), instance) = (mpsc::channel(2), members.instance.clone());
    let mut job = DumpJob {
        archive,
        reader: MergedReader::new(members),
        instance: instance.clone(),
        router,
        out: out.clone(),
    };
    let dumping = async move {
        let why = match catch_panic(job.run()).await {
            Ok(Ok(())) => return,
            Ok(Err(why)) => why,
            Err(panicked) => panicked.to_string(),
        };
        tracing::warn!(instance, why, "a dump ended early");
        let _ =
            out.send(Ok(format!("{FAILURE_PREFIX}{}\n", why.replace(char::is_control, " ")).into())).await;
    };
    threads::handle().spawn(dumping.boxed());
    bytes
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

async fn in_time<T, E: std::fmt::Display>(step: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    let silent =
        |_| format!("a member or the global binlog did not respond within {} s", SILENCE_MAX.as_secs());
    timeout(SILENCE_MAX, step).await.map_err(silent)?.map_err(text)
}

impl DumpJob {
    async fn run(&mut self) -> Result<(), String> {
        let busy = |_| format!("this node already writes {DUMPS_MAX} dumps; wait, or use another node");
        let _permit = DUMPS.try_acquire().map_err(busy)?;
        let omitted = in_time(self.reader.omitted()).await?;
        let (start, first) = self.end().await?;
        let listing = in_time(self.reader.list()).await?.clone();
        let mut pieces = FilePieces::open(&*self.archive, start.number).map_err(text)?;
        let mut dump = SqlDump::new(Format::parse(pieces.format().map_err(text)?).map_err(text)?);
        let tables: Vec<TableName> = listing.0.keys().cloned().collect();
        let inspection = self.reader.inspect(&tables).await.map_err(text)?;
        for (table, inspected) in tables.iter().zip(inspection.tables) {
            let inspected = inspected.ok_or_else(|| format!("{table} was dropped; take the dump again"))?;
            if let Some(why) = inspected.obstacle {
                return Err(format!("{table} cannot be dumped: {why}"));
            }
            dump.create(table, &inspected.definition, &inspected.collation);
        }
        for table in tables {
            self.table(&mut dump, table).await?;
        }
        let (end, last) = self.end().await?;
        if in_time(self.reader.omitted()).await? != omitted {
            return Err(
                "a member ran a transaction that the global binlog omits; take the dump again".to_owned()
            );
        } else if !in_time(self.reader.list()).await?.has_layouts_of(&listing) {
            return Err("the schema changed during the dump; take it again".to_owned());
        }
        self.changes(&mut dump, (first.file, start), end).await?;
        self.send(dump.finish(&last.file, last.position, &last.gtid)).await
    }

    /// Waits until this node's copy of the global binlog has everything that was committed before the call, and returns
    /// that position. It fails while a schema change is unfinished.
    async fn end(&mut self) -> Result<(ArchivePosition, SyncedLog), String> {
        let synced = global::sync(&self.router, &self.instance, SILENCE_MAX).await.map_err(text)?;
        if let Some(change) = in_time(global::unfinished(&self.router, &self.instance)).await?.first() {
            let (table, shards) = (&change.table, change.waits_for.join(", "));
            return Err(format!("a schema change of {table} is unfinished; run it on {shards}"));
        }
        let number = split_log_name(&synced.file).map_or(0, |(_, number)| number);
        let end = ArchivePosition { number, position: synced.position };
        let copied = self.archive.watch().wait_for(move |listing| listing.end() >= Some(end));
        in_time(copied.map(Ok::<(), String>)).await?;
        Ok((end, synced))
    }

    async fn table(&mut self, dump: &mut SqlDump, table: TableName) -> Result<(), String> {
        let mut query = ChunkQuery { table, after: None, size: CHUNK };
        loop {
            let read = in_time(self.reader.chunk(&query, None)).await;
            let rows = read.map_err(|why| format!("{} cannot be read: {why}", query.table))?;
            dump.existing(&rows).map_err(text)?;
            self.send(dump.take()).await?;
            if rows.next.is_none() {
                return Ok(());
            }
            (query.size, query.after) = (CHUNK.behind(&rows), rows.next);
        }
    }

    async fn changes(
        &mut self,
        dump: &mut SqlDump,
        (file, mut reached): (String, ArchivePosition),
        end: ArchivePosition,
    ) -> Result<(), String> {
        let from = StreamFrom::Position { file, position: reached.position };
        let mut stream = history::follow(&self.archive, &from, SILENCE_MAX).await.map_err(text)?;
        while reached < end {
            for event in in_time(stream.next()).await?.iter() {
                if reached < end {
                    dump.logged(event, &mut reached).map_err(text)?;
                }
            }
            self.send(dump.take()).await?;
        }
        Ok(())
    }

    async fn send(&mut self, sql: String) -> Result<(), String> {
        // An empty chunk would end the HTTP response.
        if sql.is_empty() {
            return Ok(());
        }
        let sent = self.out.send_timeout(Ok(sql.into()), STALL_MAX).await;
        sent.map_err(|_| "the client disconnected, or read nothing for an hour".to_owned())
    }
}
