//! Lets the binlog archiver read from an instance's servers.
//!
//! [`ArchivedServers`] lists a server's binlog files and opens dumps of them. [`ArchiveLagGauge`] measures how far
//! the primary's binlog is ahead of the archive.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use mysql_async::Error;
use weft_actors::ports::archive::{ArchiveSource, BinlogDumps, ServerBinlog};
use weft_actors::ports::{EventStream, SourceError, StreamFrom};
use weft_core::capture::binlog::primary::Promotion;
use weft_core::common::flavour::Flavour;
use weft_core::outputs::archive::file::ServerFacts;
use weft_core::outputs::archive::lag::ArchiveLag;
use weft_core::outputs::archive::listing::Listing;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::connect::{Endpoint, SessionRole, connect};
use super::identify::{binlog_position, identify, parse_gtid};
use super::locate::read_binlog;
use super::servers::Servers;
use super::source_error::failed;
use super::stream::{self, EventForm, ReplicaIds};

const LOOK_MAX: std::time::Duration = std::time::Duration::from_secs(15);
/// If a measurement takes longer than this, the archive's lag is reported as unknown.
const MEASURE_MAX: std::time::Duration = std::time::Duration::from_secs(3);

#[derive(Debug)]
pub struct ArchivedServers {
    servers: Arc<Servers>,
    ids: Arc<ReplicaIds>,
}

impl ArchivedServers {
    /// Does not connect yet.
    pub fn new(servers: Arc<Servers>, instance: &str, node: &str) -> ArchivedServers {
        // The replica ids must differ from those of the same node's capture.
        ArchivedServers { servers, ids: Arc::new(ReplicaIds::new(node, &format!("archive of {instance}"))) }
    }

    async fn binlog_of(&self, server_id: u32) -> Result<ServerBinlog, SourceError> {
        let endpoint = self.servers.with_id(server_id).await?;
        let address = endpoint.address();
        let looked = tokio::time::timeout(LOOK_MAX, look_at(endpoint, self.ids.clone())).await;
        match looked.map_err(|_| SourceError::Unreachable(format!("{address} does not answer"))).flatten() {
            Ok(found) if found.facts.server_id == server_id => Ok(found),
            other => {
                self.servers.forget();
                let another = format!("the server at {address} is no longer server {server_id}");
                Err(other.err().unwrap_or(SourceError::Unreachable(another)))
            }
        }
    }
}

impl ArchiveSource for ArchivedServers {
    fn look(&self, server_id: u32) -> BoxFuture<'_, Result<ServerBinlog, SourceError>> {
        self.binlog_of(server_id).boxed()
    }

    fn promotion_over(&self, old: u32, seen: Option<u32>) -> BoxFuture<'_, Promotion> {
        self.servers.promotion_over(old, seen).boxed()
    }
}

struct ServerDumps {
    endpoint: Endpoint,
    server_id: u32,
    ids: Arc<ReplicaIds>,
}

impl BinlogDumps for ServerDumps {
    fn open(&self, from: StreamFrom) -> BoxFuture<'_, Result<Box<dyn EventStream>, SourceError>> {
        stream::open(&self.endpoint, self.ids.take(), from, self.server_id, EventForm::AsSent).boxed()
    }
}

/// Repeatedly measures how far the primary's binlog is ahead of the archive, reusing one session.
pub struct ArchiveLagGauge {
    servers: Arc<Servers>,
    /// The reused session, and the id of its server.
    cached: Option<(Conn, u32)>,
}

impl ArchiveLagGauge {
    /// Does not connect yet.
    pub fn new(servers: Arc<Servers>) -> ArchiveLagGauge {
        ArchiveLagGauge { servers, cached: None }
    }

    /// Returns `None` if the server that wrote the newest archived file does not respond, is no longer the
    /// primary, or has a different binlog.
    pub async fn measure(&mut self, listing: &Listing) -> Option<ArchiveLag> {
        let newest = listing.newest()?;
        let asking = self.files_from(newest.server.server_id, &newest.log_name);
        ArchiveLag::measure(listing, &tokio::time::timeout(MEASURE_MAX, asking).await.ok()??)
    }

    /// The session is not reused if the call fails or is cancelled.
    async fn files_from(&mut self, server_id: u32, archived: &str) -> Option<Vec<(String, u64)>> {
        let mut conn = match self.cached.take().filter(|(_, id)| *id == server_id) {
            Some((conn, _)) => conn,
            None => session_at(&self.servers, server_id).await?,
        };
        let end = binlog_position(&mut conn).await.ok()??;
        // Listing thousands of files is expensive for the server, and is seldom needed.
        let files = match end.0 == archived {
            true => vec![end],
            false => read_binlog(&mut conn)
                .await
                .ok()?
                .files
                .into_iter()
                .map(|file| (file.name, file.size))
                .collect(),
        };
        // Before a planned switch the primary is read-only, and stays the primary until another one is promoted.
        let is_primary = conn.takes_writes().await.ok()?
            || self.servers.promotion_over(server_id, None).await == Promotion::None;
        self.cached = Some((conn, server_id));
        is_primary.then_some(files)
    }
}

async fn session_at(servers: &Servers, server_id: u32) -> Option<Conn> {
    let endpoint = servers.with_id(server_id).await.ok()?;
    let mut conn = connect(&endpoint, SessionRole::Control).await.ok()?;
    let answering: u32 = conn.query_first("SELECT @@GLOBAL.server_id").await.ok()??;
    (answering == server_id).then_some(conn)
}

async fn look_at(endpoint: Endpoint, ids: Arc<ReplicaIds>) -> Result<ServerBinlog, SourceError> {
    let mut conn = connect(&endpoint, SessionRole::Control).await?;
    let (identity, dialect) = (identify(&mut conn, &endpoint).await?, conn.dialect());
    let failed = |error| failed(&endpoint, dialect, "listing the binlog files", &error);
    let facts = read_facts(&mut conn).await.map_err(failed)?;
    let binlog = read_binlog(&mut conn).await.map_err(failed)?;
    let _ = conn.disconnect().await;
    let purged = parse_gtid(&endpoint.address(), &binlog.purged)?;
    let files = binlog.files.into_iter().map(|file| (file.name, file.size)).collect();
    let dumps = Box::new(ServerDumps { endpoint, server_id: facts.server_id, ids });
    Ok(ServerBinlog { server: identity.server, facts, files, purged, dumps })
}

async fn read_facts(conn: &mut Conn) -> Result<ServerFacts, Error> {
    let flavour = conn.dialect().flavour();
    let by_flavour = match flavour {
        Flavour::MariaDb => "'', '', @@GLOBAL.gtid_domain_id",
        Flavour::MySql => "@@GLOBAL.server_uuid, @@GLOBAL.gtid_mode, 0",
    };
    let said = conn
        .query_first(format!("SELECT @@GLOBAL.server_id, VERSION(), @@GLOBAL.binlog_checksum, {by_flavour}"));
    let (server_id, version, binlog_checksum, server_uuid, gtid_mode, gtid_domain_id) =
        said.await?.unwrap_or_default();
    Ok(ServerFacts { server_id, flavour, version, binlog_checksum, server_uuid, gtid_mode, gtid_domain_id })
}
