//! Implements all three parts of a [source](weft_actors::ports::Source) with a MariaDB or MySQL server.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::archive::history;
use weft_actors::node::progress::ProgressReporter;
use weft_actors::ports::archive::Archive;
use weft_actors::ports::{
    ArchivedChangeRange, CaptureStart, ChannelStart, EpochStart, EventStream, ServerFiles, SourceError,
    SourceIdentity, SourceMetadata, SourceReader, SourceWriter, StreamFrom, TableFacts,
};
use weft_core::capture::binlog::primary::LastCaptured;
use weft_core::capture::binlog::programs::{ProgramEntry, StoredProgram};
use weft_core::capture::binlog::start_position::{StartAt, StartPosition};
use weft_core::capture::mark::Mark;
use weft_core::capture::stamp::ClockRequest;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_core::common::time::Micros;
use weft_core::common::unverified::Doubt;
use weft_core::transport::cascade::CascadeKey;

use super::binlog_filter::unlogged_tables;
use super::cascades;
use super::checked_query::CheckedQuery;
use super::connect::Endpoint;
use super::describe::DefinitionCache;
use super::dialect::IS_OPEN;
use super::reusable_session::ReusableSession;
use super::servers::Servers;
use super::stream::{self, EventForm, ReplicaIds};
use super::{
    binlog_store, describe, heartbeat, install, locate, stored_programs, table_name_case, unverified,
};

const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);
/// This is short, because a late heartbeat is of no use for measuring lag.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the node checks whether the server is still the primary.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// A MySQL or MariaDB instance as a source. It keeps one connection for queries and one for the heartbeat,
/// reopens them automatically, and opens another for each dump.
pub struct ServerSource {
    /// Full name, `site.instance`.
    instance: String,
    node: String,
    servers: Arc<Servers>,
    control: ReusableSession,
    /// Heartbeats have their own connection, so that a slow query does not delay them.
    heartbeat: ReusableSession,
    replicas: ReplicaIds,
    described: Arc<DefinitionCache>,
    archive: Option<Arc<dyn Archive>>,
    reporter: Option<ProgressReporter>,
}

impl ServerSource {
    /// An instance with one server. `instance` is the full name (`sh.main`), `node` the id of the node that
    /// reads (`sh-1`). Does not connect yet.
    pub fn new(endpoint: Endpoint, instance: &str, node: &str) -> ServerSource {
        ServerSource::among(Arc::new(Servers::new(instance, vec![endpoint])), instance, node)
    }

    /// An instance with several servers. The list may be shared with other users of the instance.
    pub fn among(servers: Arc<Servers>, instance: &str, node: &str) -> ServerSource {
        ServerSource {
            instance: instance.to_owned(),
            node: node.to_owned(),
            control: ReusableSession::new(servers.clone(), CONTROL_TIMEOUT),
            heartbeat: ReusableSession::new(servers.clone(), HEARTBEAT_TIMEOUT),
            servers,
            replicas: ReplicaIds::new(node, instance),
            described: Arc::default(),
            archive: None,
            reporter: None,
        }
    }

    /// Reads from the archive when the server has purged a binlog file.
    #[must_use]
    pub fn with_archive(self, archive: Option<Arc<dyn Archive>>) -> ServerSource {
        ServerSource { archive, ..self }
    }

    /// Adds to each heartbeat how far the instance has applied the changes of other instances.
    #[must_use]
    pub fn with_reporter(self, reporter: Option<ProgressReporter>) -> ServerSource {
        ServerSource { reporter, ..self }
    }

    /// Whether the server with this id still responds and accepts writes.
    async fn is_still_primary(&self, server_id: u32) -> bool {
        let sql = format!("SELECT @@GLOBAL.server_id, {IS_OPEN}");
        let asked: Result<Option<(u32, u8)>, SourceError> = self
            .heartbeat
            .run("checking that the server is still the primary", |conn| {
                conn.query_first(sql.clone()).boxed()
            })
            .await;
        matches!(asked, Ok(Some((id, 1))) if id == server_id)
    }
}

impl SourceReader for ServerSource {
    fn identify(&self, last: Option<LastCaptured>) -> BoxFuture<'_, Result<SourceIdentity, SourceError>> {
        async move {
            let found = self.servers.find_to_read(last.as_ref()).await?;
            let Some(what) = binlog_store::unnumbered(&found.file) else { return Ok(found) };
            Err(SourceError::Refused(StopCode::ServerSetting.because(format!(
                "{}: {what}; {}",
                found.server.address,
                binlog_store::FIX_NAME
            ))))
        }
        .boxed()
    }

    fn moved(&self, last: Arc<dyn Fn() -> LastCaptured + Send + Sync>) -> BoxFuture<'_, ()> {
        async move {
            loop {
                tokio::time::sleep(LOOK_EVERY).await;
                if !self.is_still_primary(last().server_id).await && self.servers.has_moved(&last()).await {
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
            let (endpoint, id) = (self.control.endpoint(), self.replicas.take());
            match stream::open(&endpoint, id, from.clone(), server_id, EventForm::Canonical).await {
                Err(purged @ SourceError::Purged(_)) => {
                    self.archived(&from, server_id).map(|stretch| stretch.events).ok_or(purged)
                }
                opened => opened,
            }
        }
        .boxed()
    }

    fn archived(&self, from: &StreamFrom, server_id: u32) -> Option<ArchivedChangeRange> {
        let stretch = history::open(self.archive.as_ref()?, from, server_id)?;
        tracing::info!(
            instance = self.instance,
            server_id,
            "reading changes from the binlog archive, because the server no longer has them"
        );
        Some(stretch)
    }

    fn locate<'a>(&'a self, start: &'a StartAt) -> BoxFuture<'a, Result<StartPosition, SourceError>> {
        locate::locate(&self.control, &self.replicas, start).boxed()
    }

    fn files(&self) -> BoxFuture<'_, Result<ServerFiles, SourceError>> {
        locate::files(&self.control).boxed()
    }
}

impl SourceMetadata for ServerSource {
    fn describe<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<TableFacts>, SourceError>> {
        describe::describe(&self.control, &self.described, table).boxed()
    }

    fn programs<'a>(
        &'a self,
        entry: &'a ProgramEntry,
    ) -> BoxFuture<'a, Result<Vec<StoredProgram>, SourceError>> {
        stored_programs::at(&self.control, entry).boxed()
    }

    fn unlogged_cascades<'a>(
        &'a self,
        tables: &'a [TableFilter],
    ) -> BoxFuture<'a, Result<Vec<CascadeKey>, SourceError>> {
        cascades::at(&self.control, tables).boxed()
    }

    fn name_case(&self) -> BoxFuture<'_, Result<NameCase, SourceError>> {
        self.control
            .run("reading lower_case_table_names", |conn| table_name_case::name_case(conn).boxed())
            .boxed()
    }

    fn unlogged_tables(&self) -> BoxFuture<'_, Result<Vec<TableName>, SourceError>> {
        self.control.run("reading the binlog filters", |conn| unlogged_tables(conn).boxed()).boxed()
    }
}

impl SourceWriter for ServerSource {
    fn history(&self) -> BoxFuture<'_, Result<Option<CaptureStart>, SourceError>> {
        install::history(&self.control, &self.instance).boxed()
    }

    fn begin(&self, at: Option<StartPosition>) -> BoxFuture<'_, Result<CaptureStart, SourceError>> {
        install::begin(&self.control, &self.instance, at).boxed()
    }

    fn begin_epoch(&self, epoch: EpochStart) -> BoxFuture<'_, Result<(), SourceError>> {
        install::begin_epoch(&self.control, &self.instance, epoch).boxed()
    }

    fn channel_start<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<ChannelStart>, SourceError>> {
        install::channel_start(&self.control, &self.instance, channel).boxed()
    }

    fn begin_channel<'a>(
        &'a self,
        channel: &'a str,
        start: ChannelStart,
    ) -> BoxFuture<'a, Result<ChannelStart, SourceError>> {
        install::begin_channel(&self.control, &self.instance, channel, start).boxed()
    }

    fn mark_unverified<'a>(&'a self, doubt: &'a Doubt) -> BoxFuture<'a, Result<(), SourceError>> {
        self.control
            .run("marking tables as unverified", move |conn| {
                let (instance, doubt) = (self.instance.clone(), doubt.clone());
                async move { unverified::mark(conn, &instance, None, &doubt).await }.boxed()
            })
            .boxed()
    }

    fn clock(&self, question: ClockRequest) -> BoxFuture<'_, Result<Micros, SourceError>> {
        heartbeat::clock(&self.control, &self.node, question).boxed()
    }

    fn log_mark(&self, mark: Mark) -> BoxFuture<'_, Result<(), SourceError>> {
        heartbeat::log_mark(&self.heartbeat, mark).boxed()
    }

    fn heartbeat(&self, now: Micros) -> BoxFuture<'_, Result<u32, SourceError>> {
        let mut rows = vec![(self.instance.clone(), self.node.clone())];
        rows.extend(self.reporter.iter().flat_map(ProgressReporter::rows));
        heartbeat::write(&self.heartbeat, rows, now).boxed()
    }
}
