//! Implements a [source](weft_actors::ports::Source) with a global binlog, so that feeds and channels read it as they read
//! a server. The events come from this node's archive, and the table definitions from the members.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::archive::history;
use weft_actors::ports::archive::Archive;
use weft_actors::ports::{
    CaptureStart, ChannelStart, EpochStart, EventStream, ServerFiles, SourceError, SourceIdentity,
    SourceMetadata, SourceReader, SourceWriter, StreamFrom, TableFacts,
};
use weft_core::capture::binlog::locate::{LocateError, StartFinder, judge};
use weft_core::capture::binlog::primary::{Candidate, LastCaptured};
use weft_core::capture::binlog::start_position::{FIRST_EVENT, StartAt, StartPosition};
use weft_core::capture::stamp::ClockRequest;
use weft_core::common::scn::LogPosition;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::time::Micros;
use weft_core::outputs::archive::listing::Listing;
use weft_core::outputs::global::tables::MergedListing;

use super::members::{GlobalMembers, MemberServers};
use crate::describe::{DefinitionCache, describe};
use crate::{heartbeat, table_name_case};

/// How long capture waits for this node's archive to reach what was already captured.
const ARCHIVE_WITHIN: Duration = Duration::from_secs(10);

pub struct GlobalSource {
    members: Arc<GlobalMembers>,
    archive: Arc<dyn Archive>,
    server_id: u32,
    node: String,
    described: Arc<DefinitionCache>,
    /// The tables of each member when they were last listed, by the member's name.
    listed: Mutex<BTreeMap<String, Arc<MergedListing>>>,
}

impl GlobalSource {
    /// `server_id` is that of the global instance. Does not connect yet.
    pub fn new(
        members: Arc<GlobalMembers>,
        archive: Arc<dyn Archive>,
        server_id: u32,
        node: &str,
    ) -> GlobalSource {
        let (described, listed) = Default::default();
        GlobalSource { members, archive, server_id, node: node.to_owned(), described, listed }
    }

    /// A global binlog loses nothing that a reader has got. If it lacks captured transactions, this node's copy is behind.
    async fn identity(&self, last: Option<LastCaptured>) -> Result<SourceIdentity, SourceError> {
        let instance = &self.members.instance;
        let has_all = |listing: &Listing| {
            let gtids = listing.gtids.position();
            !gtids.is_empty() && last.as_ref().is_none_or(|last| gtids.contains(&last.gtids))
        };
        let waited = tokio::time::timeout(ARCHIVE_WITHIN, self.archive.watch().wait_for(has_all)).await;
        let listing = self.archive.listing();
        let (file, position) = listing.history().next().filter(|_| waited.is_ok()).ok_or_else(|| {
            SourceError::Unreachable(format!(
                "this node's copy of the global binlog is not up to date; run weft instance show {instance}"
            ))
        })?;
        let server = Candidate {
            address: format!("the global binlog {instance}"),
            server_id: self.server_id,
            flavour: file.server.flavour,
            // This also keeps a reader that is ahead of this node from being taken for a sign of lost transactions.
            writable: false,
            replicates_from: Vec::new(),
            gtids: listing.gtids.position().clone(),
            written: Vec::new(),
        };
        Ok(SourceIdentity { server, version: file.server.version.clone(), file: file.name(), position })
    }

    async fn find_start(&self, start: &StartAt) -> Result<StartPosition, SourceError> {
        let refused =
            |error: LocateError| SourceError::Refused(StopCode::StartInvalid.because(error.to_string()));
        self.identity(None).await?;
        let listing = self.archive.listing();
        let mut files = listing.history().map(|(file, _)| file);
        let file = match start {
            StartAt::File { file, position } => listing.named(file, *position).ok().map(|(file, _)| file),
            StartAt::Gtids(gtids) if !listing.gtids.position().contains(gtids) => None,
            StartAt::Gtids(gtids) => files.find(|file| gtids.contains(file.before.position())),
        };
        let file = file.ok_or_else(|| {
            SourceError::Refused(StopCode::StartInvalid.because(format!(
                "the global binlog {} does not have that position; take a new dump, or use start = \"copy\"",
                self.members.instance
            )))
        })?;
        let mut finder = StartFinder::new(start, &file.name(), file.before.position().clone());
        let from = StreamFrom::Position { file: file.name(), position: FIRST_EVENT };
        let mut stream = history::follow(&self.archive, &from, ARCHIVE_WITHIN).await?;
        // The merger writes a checkpoint every second, so an event follows every position.
        loop {
            for event in stream.next().await?.iter() {
                let Some(found) = finder.event(event).map_err(refused)? else { continue };
                if let StartAt::Gtids(gtids) = start {
                    judge(gtids, &found, listing.gtids.position()).map_err(refused)?;
                }
                return Ok(found);
            }
        }
    }

    /// Describes the first part of the table at the first member that responds and has one.
    async fn facts(&self, table: &TableName) -> Result<Option<TableFacts>, SourceError> {
        let mut failure = None;
        for member in &self.members.all {
            match self.facts_at(member, table).await {
                Ok(None) => {}
                Ok(facts) => return Ok(facts),
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    async fn facts_at(
        &self,
        member: &MemberServers,
        table: &TableName,
    ) -> Result<Option<TableFacts>, SourceError> {
        let listed = || self.listed.lock().unwrap_or_else(PoisonError::into_inner);
        let known = listed().get(&member.name).cloned();
        if let Some(facts) = self.facts_in(&known.unwrap_or_default(), table).await? {
            return Ok(Some(facts));
        }
        let listing = Arc::new(self.members.list_one(member).await?);
        listed().insert(member.name.clone(), listing.clone());
        self.facts_in(&listing, table).await
    }

    async fn facts_in(
        &self,
        listing: &MergedListing,
        table: &TableName,
    ) -> Result<Option<TableFacts>, SourceError> {
        let Some(part) = listing.0.get(table).and_then(|parts| parts.parts().next()) else { return Ok(None) };
        let facts = describe(self.members.of(part).control().await?, &self.described, &part.table).await?;
        // Merged tables have no foreign keys.
        Ok(facts.map(|facts| TableFacts { foreign_keys: Vec::new(), ..facts }))
    }

    async fn first_name_case(&self) -> Result<NameCase, SourceError> {
        let mut case = Ok(NameCase::Matters);
        for member in &self.members.all {
            case = match member.control().await {
                Ok(session) => {
                    session
                        .run("reading lower_case_table_names", |conn| {
                            table_name_case::name_case(conn).boxed()
                        })
                        .await
                }
                Err(error) => Err(error),
            };
            if case.is_ok() {
                break;
            }
        }
        case
    }

    fn as_own(&self, start: CaptureStart) -> CaptureStart {
        CaptureStart { server_id: self.server_id, ..start }
    }
}

impl SourceReader for GlobalSource {
    fn identify(&self, last: Option<LastCaptured>) -> BoxFuture<'_, Result<SourceIdentity, SourceError>> {
        self.identity(last).boxed()
    }

    fn moved(&self, _: Arc<dyn Fn() -> LastCaptured + Send + Sync>) -> BoxFuture<'_, ()> {
        std::future::pending().boxed()
    }

    fn stream(&self, from: StreamFrom, _: u32) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>> {
        async move { history::follow(&self.archive, &from, ARCHIVE_WITHIN).await }.boxed()
    }

    fn is_global(&self) -> bool {
        true
    }

    fn files(&self) -> BoxFuture<'_, Result<ServerFiles, SourceError>> {
        let listing = self.archive.listing();
        let mut ends: Vec<LogPosition> = listing
            .history()
            .map(|(file, log_pos)| LogPosition { log_index: file.number, log_pos })
            .collect();
        ends.reverse();
        std::future::ready(Ok(ServerFiles { server_id: self.server_id, ends })).boxed()
    }

    fn locate<'a>(&'a self, start: &'a StartAt) -> BoxFuture<'a, Result<StartPosition, SourceError>> {
        self.find_start(start).boxed()
    }
}

impl SourceMetadata for GlobalSource {
    fn describe<'a>(
        &'a self,
        table: &'a TableName,
    ) -> BoxFuture<'a, Result<Option<TableFacts>, SourceError>> {
        self.facts(table).boxed()
    }

    fn name_case(&self) -> BoxFuture<'_, Result<NameCase, SourceError>> {
        self.first_name_case().boxed()
    }
}

impl SourceWriter for GlobalSource {
    fn history(&self) -> BoxFuture<'_, Result<Option<CaptureStart>, SourceError>> {
        async move { Ok(self.members.history().await?.map(|start| self.as_own(start))) }.boxed()
    }

    fn begin(&self, at: Option<StartPosition>) -> BoxFuture<'_, Result<CaptureStart, SourceError>> {
        async move {
            let SourceIdentity { server, file, position, .. } = self.identity(None).await?;
            let at = at.unwrap_or(StartPosition { file, position, gtids: server.gtids });
            Ok(self.as_own(self.members.begin(at).await?))
        }
        .boxed()
    }

    fn begin_epoch(&self, epoch: EpochStart) -> BoxFuture<'_, Result<(), SourceError>> {
        self.members.begin_epoch(epoch).boxed()
    }

    fn channel_start<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<ChannelStart>, SourceError>> {
        self.members.channel_start(channel).boxed()
    }

    fn begin_channel<'a>(
        &'a self,
        channel: &'a str,
        start: ChannelStart,
    ) -> BoxFuture<'a, Result<ChannelStart, SourceError>> {
        self.members.begin_channel(channel, start).boxed()
    }

    fn clock(&self, question: ClockRequest) -> BoxFuture<'_, Result<Micros, SourceError>> {
        async move { heartbeat::clock(self.members.all[0].control().await?, &self.node, question).await }
            .boxed()
    }

    /// Only the merger writes to a global binlog. Its checkpoints are the heartbeats.
    fn heartbeat(&self, _: Micros) -> BoxFuture<'_, Result<u32, SourceError>> {
        std::future::ready(Ok(self.server_id)).boxed()
    }
}
