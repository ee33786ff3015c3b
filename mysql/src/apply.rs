//! Writes one direction's changes to its target instance. [`ServerTarget`] implements the applier's ports,
//! and the rules that it follows are in `weft_core`. Repairs, copies and the conflict resolver also write
//! through this module.
//!
//! | Modules | Purpose |
//! |---|---|
//! | `recover`, `owner_locks` | Take over a direction, and end the previous owner's sessions. |
//! | `marks`, `rewind` | Read and write `weft.mark`, and move a direction's position. |
//! | `session`, `deferred` | Run the steps of a batch on a shard's session, in few round trips. |
//! | `holding`, `held_queues`, `foreign_key_graph` | Hold tables, and store the held-table queues. |
//! | `ddl_session`, `reservation` | Run and record replicated DDL, and keep other `ALTER`s from overtaking it. |
//! | `shape`, `metadata_lock`, `dictionary` | Lock the target's table definitions, and verify them in each transaction. |
//! | `mapping`, `missing_column` | Match source columns to target columns, and handle missing ones. |
//! | `history`, `added_column` | Look up dropped and added columns in the target's schema history. |
//! | `removed_data`, `table_queries` | Query the target's tables outside of any batch. |
//! | `cascade_keys`, `orphan_log` | Track cascading foreign keys, and rows without a parent. |
//! | `pending_conflicts` | Reads pending conflicts, and writes the row that a rule chooses. |
//! | `operator_log`, `discards` | Record skipped changes, rewinds and skipped rows in the conflict log. |
//! | `unverified` | Marks tables that must be compared. |
//! | `table_session`, `row_packer` | Read rows for repairs and copies, and encode them as row images. |
//! | `sql`, `values`, `non_strict` | Build and run statements that find and write rows. |
//! | `json`, `row_literals` | Encode rows for the conflict log, as JSON and as SQL literals. |
//! | `errors`, `watchdog` | Classify server errors, and detect unresponsive sessions. |

mod added_column;
mod cascade_keys;
mod ddl_session;
mod deferred;
mod dictionary;
mod discards;
mod errors;
mod foreign_key_graph;
mod held_queues;
pub mod history;
mod holding;
mod json;
mod mapping;
mod marks;
mod metadata_lock;
mod missing_column;
mod non_strict;
mod operator_log;
pub mod orphan_log;
mod owner_locks;
pub mod pending_conflicts;
mod recover;
mod removed_data;
mod reservation;
mod rewind;
mod row_literals;
mod row_packer;
mod session;
mod shape;
mod sql;
mod table_queries;
pub mod table_session;
mod unverified;
mod values;
mod watchdog;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use mysql_async::Row;
use weft_actors::ports::{Recovered, Session, SourceError, Target, TargetError};
use weft_actors::shared_cell::SharedCell;
use weft_actors::upgrade::UpgradeGate;
pub use weft_core::apply::applier::batch::row_events;
use weft_core::apply::hold::queue::QueueId;
use weft_core::capture::mark::Epoch;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableFilter;
use weft_core::common::unverified::{Doubt, DoubtCause};
use weft_core::transport::cascade::CascadeGraph;
use weft_core::transport::channel::ordered_tables::OrderedTables;
use weft_core::transport::channel::statement::RemovedByStatement;
use weft_core::transport::filter::transform::Transforms;

use super::checked_query::CheckedQuery;
use super::conn::Conn;
use super::connect::{ConnectError, Endpoint, SessionRole, connect};
use super::replicas::ReplicaWatch;
use super::servers::{Primary, Servers};
use cascade_keys::CascadeKeyCache;
use errors::{StepFailure, classify};
use history::TargetHistory;
pub use marks::HELD_QUEUES_GUARD;
use shape::ShapeCache;

/// The configuration of one direction's target.
#[derive(Debug, Clone)]
pub struct TargetOptions {
    pub endpoint: Endpoint,
    /// Full name of the target instance, for messages.
    pub target: String,
    pub channel: String,
    /// Full name of the instance that the channel reads from.
    pub source: String,
    /// The approximate number of rows that `weft.conflict` keeps.
    pub conflicts_max: u64,
    /// A session that shows no activity for this long is considered lost.
    pub silence_max: Duration,
    /// Write by SQL even where rows could be replayed, for example because the account may not run `BINLOG`,
    /// or the server's settings make a replay unsafe.
    pub sql_only: bool,
    /// The target is the deciding site, so conflicts are recorded as open, with the data needed to write
    /// either row.
    pub decides: bool,
    /// The target merges the channel's rows.
    pub merges: bool,
    /// For these tables, each row that lost a write in a conflict is logged.
    pub alert_losses: TableFilter,
    /// Conflicts are decided by row version, so a row must have the same key hash at the source and at the
    /// target.
    pub by_version: bool,
    /// The transforms that were applied to the rows. Masked columns must be able to hold the masked values.
    pub transforms: Transforms,
    pub history: TargetHistory,
    /// The source's DDL statements are run at the target.
    pub replicates: bool,
    /// The source's triggers are created at the target too.
    pub replicates_triggers: bool,
    /// If the account may not apply row events, the direction stops before a row that would fire a trigger.
    pub refuses_triggers: bool,
    /// The tables whose cascades the sessions carry out, by their names at the target. None: there are none.
    pub cascades_in: Option<TableFilter>,
    /// See [`CascadeGraph::in_mesh`].
    pub mesh: Vec<InstanceId>,
    /// Decides the formats of marks and conflict records, and when corrections may begin.
    pub upgrade: UpgradeGate,
    /// The held-table queue that this target applies, or `None` for the direction's main queue.
    pub line: Option<QueueId>,
}

impl TargetOptions {
    /// With the defaults: 100,000 conflicts, 60 s, replay where it is possible.
    pub fn new(endpoint: Endpoint, target: &str, channel: &str, source: &str) -> TargetOptions {
        TargetOptions {
            endpoint,
            target: target.to_owned(),
            channel: channel.to_owned(),
            source: source.to_owned(),
            conflicts_max: 100_000,
            silence_max: Duration::from_secs(60),
            sql_only: false,
            decides: false,
            merges: false,
            alert_losses: TableFilter::default(),
            by_version: false,
            transforms: Transforms::default(),
            history: TargetHistory::default(),
            replicates: false,
            replicates_triggers: false,
            refuses_triggers: false,
            cascades_in: None,
            mesh: Vec::new(),
            upgrade: UpgradeGate::default(),
            line: None,
        }
    }

    /// Opens a session that may write marks. It takes no gap locks, which would block the marks of other
    /// directions. [User-level locks](owner_locks::end_previous_owner) keep the owners of one direction apart.
    async fn connect_for_marks(&self) -> Result<Conn, TargetError> {
        let conn = connect(&self.endpoint, SessionRole::Apply).await?;
        watchdog::watched(self, conn, |mut conn| async move {
            conn.query_drop("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
                .await
                .map_err(|error| self.failure(&error, "opening a session"))?;
            if self.history.is_captured() {
                self.refuse_partial_rows(&mut conn).await?;
            }
            Ok(conn)
        })
        .await
    }

    /// Requires full row images. A partly logged mark would stay in the binlog, and capture could never get
    /// past it.
    async fn refuse_partial_rows(&self, conn: &mut Conn) -> Result<(), TargetError> {
        let said = conn.variables(["binlog_row_image"]).await;
        let [image] = said.map_err(|error| self.failure(&error, "reading binlog_row_image"))?;
        if image == "FULL" {
            return Ok(());
        }
        Err(TargetError::Refused(StopCode::ServerSetting.because(format!(
            "sessions at {} do not log all columns of a row (binlog_row_image = {image}). Run this on that \
             server: SET GLOBAL binlog_row_image = FULL; Weft then continues automatically",
            self.place()
        ))))
    }

    /// The same options for another queue of the direction.
    fn for_queue(&self, line: Option<QueueId>) -> TargetOptions {
        TargetOptions { line, ..self.clone() }
    }

    /// The channel name under which the queue's marks and locks are stored.
    fn marks(&self) -> String {
        self.line.map_or_else(|| self.channel.clone(), |line| line.to_string())
    }

    fn source_id(&self) -> InstanceId {
        InstanceId::of(&self.source)
    }

    /// The target's name and address, for messages.
    fn place(&self) -> String {
        format!("{} ({})", self.target, self.endpoint.address())
    }

    fn failure(&self, error: &mysql_async::Error, doing: &str) -> StepFailure {
        classify(error, &self.place(), doing)
    }
}

/// A MySQL or MariaDB instance as the target of one direction.
pub struct ServerTarget {
    /// The endpoint in these options is the server of the last recovery.
    options: Mutex<Arc<TargetOptions>>,
    servers: Arc<Servers>,
    replicas: ReplicaWatch,
    /// The instance is not captured, so each recovery must find its primary.
    finds_primary: bool,
    ours: OurConnections,
    shapes: Arc<ShapeCache>,
    cascades: CascadeKeyCache,
    ordered: SharedCell<OrderedTables>,
    scans: session::HolderScans,
    /// The epoch that our last recovery raised the marks to; 0 before the first.
    raised: AtomicU64,
    /// The id of the server on which that recovery ran.
    server_id: AtomicU32,
}

/// Connection ids of the sessions that this target opened and that still live.
type OurConnections = Arc<Mutex<BTreeSet<u64>>>;

impl ServerTarget {
    /// An instance with one server.
    pub fn new(options: TargetOptions) -> ServerTarget {
        let servers = Servers::new(&options.target, vec![options.endpoint.clone()]);
        ServerTarget::among(options, Arc::new(servers), false)
    }

    /// If the instance is `captured`, it shares `servers` with its capture. Capture then finds the primary,
    /// because only it knows what was captured. The first recovery replaces the endpoint in `options`.
    pub fn among(options: TargetOptions, servers: Arc<Servers>, captured: bool) -> ServerTarget {
        let options = TargetOptions { endpoint: servers.for_writing(options.endpoint.clone()), ..options };
        ServerTarget {
            replicas: ReplicaWatch::new(&options.target, servers.clone()),
            options: Mutex::new(Arc::new(options)),
            servers,
            finds_primary: !captured,
            ours: OurConnections::default(),
            shapes: Arc::default(),
            cascades: CascadeKeyCache::default(),
            ordered: SharedCell::default(),
            scans: session::HolderScans::default(),
            raised: AtomicU64::new(0),
            server_id: AtomicU32::new(0),
        }
    }
}

impl ServerTarget {
    fn options(&self) -> Arc<TargetOptions> {
        self.options.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Updates the options to the current primary, and returns them.
    async fn at_primary(&self) -> Result<Arc<TargetOptions>, TargetError> {
        let before = self.options();
        if self.finds_primary && !self.servers.is_one() {
            self.servers.find(None).await.map_err(no_primary)?;
        }
        let endpoint = known(&self.servers, &before.target)?.endpoint;
        let now = Arc::new(TargetOptions { endpoint, ..(*before).clone() });
        *self.options.lock().unwrap_or_else(PoisonError::into_inner) = now.clone();
        Ok(now)
    }
}

impl Target for ServerTarget {
    fn recover(&self, shards: u16, start: Option<Scn>) -> BoxFuture<'_, Result<Recovered, TargetError>> {
        Box::pin(async move {
            let options = self.at_primary().await?;
            let recovered = recover::recover(&options, shards, start).await?;
            let raised = self.raised.swap(recovered.epoch.0, Ordering::Relaxed);
            let server_id = self.server_id.swap(recovered.server_id, Ordering::Relaxed);
            // Another owner may have run DDL since our last recovery.
            if (raised, server_id) != (recovered.before.0, recovered.server_id) {
                self.cascades.expire();
            }
            if recovered.marks.is_some() {
                self.cascades.refresh(&options).await?;
            }
            let children = self.cascades.graph().children().cloned().collect::<Vec<_>>();
            // After a rewind, old deletes may cascade to newer rows.
            if recovered.renews_to.is_some() && !children.is_empty() {
                unverified::mark(&options, &Doubt::of(DoubtCause::CascadesUncertain, children)).await?;
            }
            Ok(recovered)
        })
    }

    fn session(&self, shard: u16, epoch: Epoch) -> BoxFuture<'_, Result<Box<dyn Session>, TargetError>> {
        Box::pin(async move {
            let server_id = self.server_id.load(Ordering::Relaxed);
            let owner = session::Owner { shard, epoch, server_id };
            let (ours, known) = (Arc::clone(&self.ours), (Arc::clone(&self.shapes), self.cascades.clone()));
            let session =
                session::open(self.options(), ours, known, self.ordered_tables(), self.scans.clone(), owner)
                    .await?;
            Ok(Box::new(session) as Box<dyn Session>)
        })
    }

    fn ordered_tables(&self) -> SharedCell<OrderedTables> {
        self.ordered.clone()
    }

    fn cascades(&self) -> Arc<CascadeGraph> {
        self.cascades.graph()
    }

    fn may_correct(&self) -> bool {
        self.options().upgrade.all_read_notes()
    }

    fn has_other_cascades(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        Box::pin(async move { self.cascades.have_changed(&self.options()).await })
    }

    fn owned_by_other(&self) -> BoxFuture<'_, Result<bool, TargetError>> {
        let raised = Epoch(self.raised.load(Ordering::Relaxed));
        // The server of the last recovery may be gone.
        Box::pin(
            async move { owner_locks::owned_by_other(&*self.at_primary().await?, &self.ours, raised).await },
        )
    }

    fn may_rewind(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            let options = self.at_primary().await?;
            rewind::may_rewind(&options, to).await
        })
    }

    fn rewind(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            let options = self.at_primary().await?;
            let epoch = rewind::rewind(&options, to).await?;
            self.raised.store(epoch.0, Ordering::Relaxed);
            Ok(())
        })
    }

    fn skip_to(&self, to: Scn) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            let epoch = rewind::skip_to(&*self.at_primary().await?, to).await?;
            self.raised.store(epoch.0, Ordering::Relaxed);
            Ok(())
        })
    }

    fn has_any<'a>(&'a self, taken: &'a RemovedByStatement) -> BoxFuture<'a, Result<bool, TargetError>> {
        Box::pin(async move { removed_data::has_any(&self.options(), taken).await })
    }

    fn mark_unverified<'a>(&'a self, doubt: &'a Doubt) -> BoxFuture<'a, Result<(), TargetError>> {
        Box::pin(
            async move { unverified::mark(&*self.at_primary().await?, &self.cascades.widen(doubt)).await },
        )
    }

    fn lagging_replica(&self, lag_max: Duration) -> BoxFuture<'_, Option<String>> {
        Box::pin(self.replicas.lagging(lag_max))
    }

    fn record_skip<'a>(&'a self, scn: Scn, what: &'a str) -> BoxFuture<'a, Result<(), TargetError>> {
        // An operator may have run the skipped statement by hand.
        self.cascades.expire();
        Box::pin(async move { operator_log::record_skip(&self.options(), scn, what).await })
    }
}

/// The primary of the instance as it was found last, with the account that writes to its tables.
fn known(servers: &Servers, instance: &str) -> Result<Primary, TargetError> {
    if servers.is_known() {
        let Primary { endpoint, server_id } = servers.primary();
        return Ok(Primary { endpoint: servers.for_writing(endpoint), server_id });
    }
    Err(TargetError::Unreachable(format!("the primary of {instance} is not known yet")))
}

/// Converts a failure to find the instance's primary.
fn no_primary(error: SourceError) -> TargetError {
    match error {
        SourceError::Unreachable(reason) => TargetError::Unreachable(reason),
        SourceError::Refused(reason) | SourceError::Purged(reason) => TargetError::Refused(reason),
    }
}

impl From<ConnectError> for TargetError {
    fn from(error: ConnectError) -> TargetError {
        match error {
            ConnectError::Unreachable { .. } | ConnectError::Busy { .. } => {
                TargetError::Unreachable(error.to_string())
            }
            ConnectError::AccessDenied { .. }
            | ConnectError::ShutOut { .. }
            | ConnectError::Refused { .. }
            | ConnectError::Unfit { .. } => TargetError::Refused(error.reason()),
        }
    }
}

impl From<StepFailure> for TargetError {
    fn from(failure: StepFailure) -> TargetError {
        match failure {
            StepFailure::Refused { reason, .. } | StepFailure::BreaksCheck { reason, .. } => {
                TargetError::Refused(reason)
            }
            StepFailure::Lost(reason) => TargetError::Unreachable(reason),
            // Outside of a batch, these failures are temporary.
            other => TargetError::Busy(StopCode::TargetBusy.because(format!(
                "another session at the target blocked the change ({other}). Weft retries automatically"
            ))),
        }
    }
}

/// The number of rows that a statement found or changed, and the rows that it returned.
type StatementResult = (u64, Vec<Row>);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::ApplyAccount;
    use crate::tls::Tls;

    fn closed(port: u16) -> Endpoint {
        Endpoint {
            host: "127.0.0.1".into(),
            port,
            user: "weft".into(),
            password: String::new(),
            tls: Tls::default(),
        }
    }

    #[tokio::test]
    async fn a_target_writes_with_the_apply_account_before_and_after_it_finds_the_primary() {
        let account = ApplyAccount { user: "writer".into(), password: "secret".into() };
        let servers =
            Arc::new(Servers::new("sh.main", vec![closed(2)]).with_apply_account(Some(account.clone())));
        let options = TargetOptions::new(closed(1), "sh.main", "orders", "bj.main");
        let target = ServerTarget::among(options, servers.clone(), true);
        assert_eq!(target.options().endpoint, account.at(closed(1)));
        assert_eq!(target.at_primary().await.expect("there is one server").endpoint, account.at(closed(2)));
        assert_eq!(servers.primary().endpoint, closed(2));
    }

    /// The primary died and its replica was promoted. Asking the dead server would stall the direction for
    /// ever.
    #[tokio::test]
    async fn who_owns_a_direction_is_asked_at_the_primary_as_it_is_now() {
        let options = TargetOptions::new(closed(1), "sh.main", "orders", "bj.main");
        let servers = Arc::new(Servers::new("sh.main", vec![closed(2)]));
        let target = ServerTarget::among(options, servers, true);
        let error = target.owned_by_other().await.expect_err("nobody listens");
        assert!(error.to_string().contains("127.0.0.1:2"), "{error}");
    }
}
