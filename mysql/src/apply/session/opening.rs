//! Opens a shard's session. It checks that the server is the one that was recovered, takes the shard's lock,
//! and checks the epoch.

use std::sync::Arc;

use weft_actors::ports::TargetError;
use weft_actors::shared_cell::SharedCell;
use weft_core::capture::mark::Epoch;
use weft_core::transport::channel::ordered_tables::OrderedTables;

use super::compensating_writes::PendingWork;
use super::orphans::OrphanSearch;
use super::prefix_search::{HolderScans, HolderSearch};
use super::row_events::Replayer;
use super::unverified_marks::SessionDoubts;
use super::{TargetSession, cascade, column_names, credits, losses, merge_rows};
use crate::apply::cascade_keys::CascadeKeyCache;
use crate::apply::deferred::DeferredStatements;
use crate::apply::shape::{SessionShapes, ShapeCache};
use crate::apply::{OurConnections, TargetOptions, owner_locks, recover, watchdog};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;

/// The shard for which a session writes, and the recovery that it belongs to.
#[derive(Debug, Clone, Copy)]
pub(in crate::apply) struct Owner {
    pub(in crate::apply) shard: u16,
    /// The epoch to which the recovery raised the marks.
    pub(in crate::apply) epoch: Epoch,
    /// The server on which the recovery ran.
    pub(in crate::apply) server_id: u32,
}

/// Opens the session and takes the shard's lock.
pub(in crate::apply) async fn open(
    options: Arc<TargetOptions>,
    ours: OurConnections,
    (known, cascades): (Arc<ShapeCache>, CascadeKeyCache),
    ordered: SharedCell<OrderedTables>,
    scans: HolderScans,
    owner: Owner,
) -> Result<TargetSession, TargetError> {
    let Owner { shard, epoch, server_id } = owner;
    let mut conn = options.connect_for_marks().await?;
    let id = u64::from(conn.id());
    // The id is registered before the session takes the lock, so that it is never mistaken for another
    // owner's.
    owner_locks::lock_ids(&ours).insert(id);
    let ready = watchdog::while_active(&options, id, prepare(&mut conn, &options, owner)).await;
    let ServerLimits { packet_bytes, rollback_on_timeout, replayer } = match ready {
        Ok(ready) => ready,
        Err(error) => {
            owner_locks::lock_ids(&ours).remove(&id);
            return Err(error);
        }
    };
    let shapes = SessionShapes::new(known, &options, conn.dialect().flavour());
    Ok(TargetSession {
        dialect: conn.dialect(),
        conn,
        deferred: DeferredStatements::within(packet_bytes),
        replayer,
        packet_bytes,
        options,
        ours,
        shard,
        epoch,
        shapes,
        cascades,
        child_layouts: cascade::ChildLayouts::default(),
        ordered,
        names: column_names::ColumnNameCache::default(),
        rows_read: Vec::new(),
        pending_work: PendingWork::default(),
        conflicts_written: 0,
        losses: losses::Losses::default(),
        orphans: OrphanSearch::default(),
        holder_search: HolderSearch::new(scans),
        held: merge_rows::MergeLayouts::default(),
        credits: credits::CreditsWritten::default(),
        doubts: SessionDoubts::default(),
        server_id,
        lost: false,
        may_set_time: None,
        rollback_on_timeout,
    })
}

/// The server's limits and capabilities, as a new session finds them.
struct ServerLimits {
    /// The maximum size of a statement.
    packet_bytes: usize,
    rollback_on_timeout: bool,
    /// What may be replayed.
    replayer: Replayer,
}

/// Sets up the session, takes the shard's lock and checks the epoch.
async fn prepare(
    conn: &mut Conn,
    options: &TargetOptions,
    Owner { shard, epoch, server_id }: Owner,
) -> Result<ServerLimits, TargetError> {
    let failed = |error| TargetError::from(options.failure(&error, "opening a session"));
    // If the address now leads to another server, the results of the recovery do not apply.
    let asked = "SELECT @@global.server_id, @@global.innodb_rollback_on_timeout";
    let answers: Option<(u32, bool)> = conn.query_first(asked).await.map_err(failed)?;
    let Some((_, rollback_on_timeout)) = answers.filter(|(answers, _)| *answers == server_id) else {
        return Err(TargetError::Unreachable(format!(
            "the server at {} has changed since the direction started",
            options.place()
        )));
    };
    conn.query_drop("SET SESSION innodb_lock_wait_timeout = 5, lock_wait_timeout = 5; USE weft")
        .await
        .map_err(failed)?;
    owner_locks::take(conn, options, shard).await?;
    let stored: Option<u64> = conn
        .exec_first(
            "SELECT epoch FROM weft.mark WHERE channel = ? AND source = ? AND shard = ?",
            (options.marks(), &options.source, shard),
        )
        .await
        .map_err(failed)?;
    if stored != Some(epoch.0) {
        return Err(TargetError::Fenced(format!(
            "another node has taken over channel {} at {} (epoch {}, while this node has {})",
            options.channel,
            options.place(),
            stored.unwrap_or(0),
            epoch.0
        )));
    }
    let [packet_bytes, sql_log_bin, format] =
        conn.variables(["max_allowed_packet", "sql_log_bin", "binlog_format"]).await.map_err(failed)?;
    // The fallback is the smallest value that a server allows.
    let packet_bytes = packet_bytes.parse().unwrap_or(1024);
    recover::refuse_without_rows(options, &sql_log_bin, &format)?;
    if options.sql_only || !conn.replays_faithfully().await.map_err(failed)? {
        return Ok(ServerLimits { packet_bytes, rollback_on_timeout, replayer: Replayer::none() });
    }
    let replayer = Replayer::open(conn, packet_bytes).await.map_err(failed)?;
    Ok(ServerLimits { packet_bytes, rollback_on_timeout, replayer })
}
