//! Implements the source ports on a model database: its binlog, its table definitions, and Weft's stored
//! start positions and heartbeats.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::{
    CaptureStart, ChannelStart, ColumnFacts, EpochStart, EventBuffer, EventStream, ServerFiles, SourceError,
    SourceIdentity, SourceMetadata, SourceReader, SourceWriter, StreamFrom, TableFacts,
};
use weft_actors::testing::buffer::ModelBuffer;
use weft_core::capture::binlog::epochs::EarlierEpochs;
use weft_core::capture::binlog::primary::LastCaptured;
use weft_core::capture::binlog::resume::{Resume, log_name, split_log_name};
use weft_core::capture::binlog::start_position::{StartAt, StartPosition};
use weft_core::capture::key::PRIMARY;
use weft_core::capture::stamp::ClockRequest;
use weft_core::common::catalog::{ForeignKey, UniqueKey};
use weft_core::common::gtid::Gtid;
use weft_core::common::scn::{LogPosition, Scn};
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use super::ServerRoute;
use super::dump::ModelDump;
use crate::sim::coverage::{Situation, saw, saw_if};
use crate::sim::instance::{GapEnd, ModelServer};
use crate::sim::mutation::Mutation;
use crate::sim::row::{self, WITH_UNIQUE};
use crate::sim::schema::ModelKey;

/// How often it is asked who the primary is, as a real source does.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// The source behind a way.
pub struct ModelSource {
    pub way: ServerRoute,
    /// Of the node: a dump from before it is a refill.
    pub buffer: ModelBuffer,
}

fn unreachable() -> SourceError {
    SourceError::Unreachable("the server does not answer".into())
}

fn lost(why: &str) -> SourceError {
    SourceError::Purged(StopCode::BinlogPurged.because(why))
}

pub(super) fn facts(table: &TableName, keys: &[ModelKey]) -> TableFacts {
    let column = |(name, column_type): (&str, &str)| ColumnFacts {
        name: name.into(),
        column_type: column_type.into(),
        collation: 0,
        nullable: name == "u",
        default: None,
        generated: false,
    };
    let columns =
        [("t", "smallint(6)"), ("id", "smallint(6)"), ("u", "smallint(6)"), ("value", "bigint(20)")];
    let columns = columns.into_iter().map(column).collect();
    let unique = UniqueKey { name: "u".into(), columns: vec![2] };
    let unique_keys = if *table == row::name(WITH_UNIQUE) { vec![unique] } else { vec![] };
    let described = |key: &ModelKey| ForeignKey {
        parent: row::name(key.parent),
        parent_key: PRIMARY.into(),
        columns: vec![2],
    };
    let foreign_keys = keys.iter().filter(|key| row::name(key.child) == *table).map(described).collect();
    TableFacts { columns, primary_key: vec![1], unique_keys, foreign_keys }
}

impl ModelSource {
    async fn ask<T>(&self, what: impl FnOnce(&mut ModelServer) -> T) -> Result<T, SourceError> {
        self.way.ask(what).await.ok_or_else(unreachable)
    }

    fn open(&self, server: &mut ModelServer, from: StreamFrom) -> Result<ModelDump, SourceError> {
        let (from, begins) = match from {
            StreamFrom::Position { file, position } => {
                let (_, log_index) = split_log_name(&file).expect("files are numbered");
                let epoch = server.capture.as_ref().map_or(0, |start| start.epoch);
                let after = Scn::of_transaction(epoch, log_index, position);
                saw_if(Some(after) < self.buffer.oldest(), Situation::Refilled);
                (Resume::At { file, position }, Some(LogPosition { log_index, log_pos: position }))
            }
            StreamFrom::Gtid(gtids) => {
                // One before the epoch is stored only compares the last captured transaction.
                if server.capture.as_ref().is_some_and(|start| start.server_id == server.database.server_id) {
                    server.dumps_by_gtid += 1;
                    // Too short a moment for a fault that is drawn by the clock.
                    if server.dumps_by_gtid == 1 && rand::random_bool(0.3) {
                        return Err(unreachable());
                    }
                    saw_if(server.dumps_by_gtid > 1, Situation::SwitchedForNothing);
                } else if self.way.setup.has(Mutation::NoGtidCheck) {
                    // That comparison would stall at a transaction which the server only claims to have.
                    return Err(lost("the binlog file is purged"));
                }
                (Resume::After { gtids, epoch: 1, log_base: String::new() }, None)
            }
        };
        let next = match server.database.dump(&from) {
            Err(_) if self.way.setup.has(Mutation::NoGtidCheck) => server.database.binlog.len(),
            Ok(next) if next < server.purged => return Err(lost("the binlog file is purged")),
            found => found.map_err(|why| lost(&why))?,
        };
        Ok(ModelDump::open(self.way.clone(), server, next, begins))
    }
}

impl SourceReader for ModelSource {
    fn identify(&self, last: Option<LastCaptured>) -> BoxFuture<'_, Result<SourceIdentity, SourceError>> {
        async move {
            let mut answering = self.ask(|server| server.database.identify()).await?;
            if let Some(last) = last.filter(|_| self.way.setup.has(Mutation::NoGtidCheck)) {
                answering.server.written.extend(last.gtids.domains().values().copied().map(Gtid::MariaDb));
                answering.server.gtids = last.gtids;
            }
            Ok(SourceIdentity {
                server: answering.server,
                version: "10.11.6-MariaDB-log".into(),
                file: answering.file,
                position: answering.position,
            })
        }
        .boxed()
    }

    fn moved(&self, last: Arc<dyn Fn() -> LastCaptured + Send + Sync>) -> BoxFuture<'_, ()> {
        async move {
            loop {
                tokio::time::sleep(LOOK_EVERY).await;
                if self.ask(|server| server.database.server_id != last().server_id).await == Ok(true) {
                    return;
                }
            }
        }
        .boxed()
    }

    fn stream(
        &self,
        from: StreamFrom,
        server_id: u32,
    ) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>> {
        async move {
            let opened = self.ask(|server| match server.database.server_id == server_id {
                true => self.open(server, from),
                false => Err(SourceError::Unreachable("another server answers".into())),
            });
            Ok(Box::new(opened.await??) as Box<dyn EventStream>)
        }
        .boxed()
    }

    fn locate<'a>(&'a self, at: &'a StartAt) -> BoxFuture<'a, Result<StartPosition, SourceError>> {
        let StartAt::File { file, position } = at.clone() else { unreachable!("all channels begin now") };
        let find = move |server: &mut ModelServer| {
            let before = server.database.dump(&Resume::At { file: file.clone(), position });
            let gtids = server.database.gtids_of(before.map_err(|why| lost(&why))?);
            Ok(StartPosition { file, position, gtids })
        };
        async move { self.ask(find).await? }.boxed()
    }

    /// The model drops none; nobody needs to know.
    fn files(&self) -> BoxFuture<'_, Result<ServerFiles, SourceError>> {
        self.ask(|server| ServerFiles {
            server_id: server.database.server_id,
            ends: server.database.file_ends(),
        })
        .boxed()
    }
}

impl SourceMetadata for ModelSource {
    fn describe<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<TableFacts>, SourceError>> {
        self.ask(|_| Some(facts(table, &self.way.setup.foreign_keys))).boxed()
    }
}

impl SourceWriter for ModelSource {
    fn history(&self) -> BoxFuture<'_, Result<Option<CaptureStart>, SourceError>> {
        self.ask(|server| server.capture.clone()).boxed()
    }

    fn begin(&self, _: Option<StartPosition>) -> BoxFuture<'_, Result<CaptureStart, SourceError>> {
        self.ask(|server| {
            if let Some(begun) = &server.capture {
                return begun.clone();
            }
            let now = server.database.identify();
            let start = CaptureStart {
                epoch: 1,
                server_id: now.server.server_id,
                file: now.file,
                position: now.position,
                gtid: now.server.gtids,
                versions_to: Micros::ZERO,
                earlier: EarlierEpochs::default(),
                new: false,
            };
            server.capture = Some(start.clone());
            server.sync();
            CaptureStart { new: true, ..start }
        })
        .boxed()
    }

    fn begin_epoch(&self, start: EpochStart) -> BoxFuture<'_, Result<(), SourceError>> {
        let EpochStart { epoch, server_id, log_base, at, gtid, versions_to, earlier } = start;
        let file = log_name(&log_base, at.log_index);
        let start = CaptureStart {
            epoch,
            server_id,
            file,
            position: at.log_pos,
            gtid,
            versions_to,
            earlier,
            new: false,
        };
        let store = move |server: &mut ModelServer| {
            let stored = server.capture.as_mut().expect("history has begun");
            if stored.epoch < epoch && server.database.server_id == server_id {
                *stored = start.clone();
                if at == LogPosition::default() {
                    saw(Situation::EpochRaised);
                } else {
                    let skipped = server.database.binlog.partition_point(|logged| logged.end <= at);
                    server.gap_ends.push(GapEnd { epoch, skipped });
                    saw(Situation::Resynchronized);
                }
            }
            if (stored.epoch, stored.server_id, &stored.gtid) != (epoch, server_id, &start.gtid) {
                return Err(SourceError::Unreachable(
                    "another epoch has begun, or another server answers".into(),
                ));
            }
            server.sync();
            Ok(())
        };
        async move { self.ask(store).await? }.boxed()
    }

    fn channel_start<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<ChannelStart>, SourceError>> {
        self.ask(|server| server.starts.get(channel).cloned()).boxed()
    }

    fn begin_channel<'a>(
        &'a self,
        channel: &'a str,
        start: ChannelStart,
    ) -> BoxFuture<'a, Result<ChannelStart, SourceError>> {
        self.ask(|server| {
            server.sync();
            server.starts.entry(channel.to_owned()).or_insert(start).clone()
        })
        .boxed()
    }

    fn clock(&self, question: ClockRequest) -> BoxFuture<'_, Result<Micros, SourceError>> {
        self.ask(move |server| *server.clocks.entry(question).or_insert(self.way.instance.now())).boxed()
    }

    fn heartbeat(&self, now: Micros) -> BoxFuture<'_, Result<u32, SourceError>> {
        self.ask(move |server| {
            server.database.heartbeat(now, self.way.instance.now());
            server.database.server_id
        })
        .boxed()
    }
}
