//! An instance as the target of one direction of one channel.
//!
//! | file | what |
//! |---|---|
//! | `recover` | takes the direction over: shuts the old owner out, raises the epoch, reads the marks |
//! | `rewind` | has the marks say that the direction was not as far yet, or is further |
//! | `marks` | the rows of the marks of one line |
//! | `holding`, `lines` | side lines: parts them, joins them, keeps their orders |
//! | `statements` | runs the source's statements, on record |
//! | `reservation` | keeps other sessions' `ALTER`s from coming before one of them |
//! | `lock` | the locks by which an owner's sessions are known at the server |
//! | `session` | a shard's session: one step, one answer |
//! | `ahead` | saves round trips |
//! | `shape` | the tables as they are there now, checked in every transaction |
//! | `cascade_keys` | the cascading foreign keys that the sessions carry out |
//! | `orphan_log` | the rows that arrived without their parents, and what is done about them |
//! | `dictionary` | where they are asked for, so that the answer is of the present |
//! | `mapping` | which column of the source's goes into which of the target's, and whether it holds the value |
//! | `absent` | a column that the target does not have |
//! | `history`, `filling` | columns that the target had before, and those that it has got since |
//! | `taken` | what is there of what a statement of the source takes away |
//! | `present` | how a table is defined now, and since when it exists |
//! | `docket` | the open conflicts in the conflict log, and writing the row that a rule wants |
//! | `table_session` | a session of a repair or a copy |
//! | `packed` | rows that are read with SELECT, as images |
//! | `exact` | rows as SQL literals, to be written again later |
//! | `sql` | the text of statements by key |
//! | `errors` | what the server's errors mean |
//! | `working` | whether a server that does not answer still works for us |
//! | `notes` | skips and rewinds in the conflict log |
//! | `unverified` | marks tables that must be compared |
//! | `discards` | each skipped row in the conflict log |
//! | `metadata_lock` | holds a table's definition for a transaction |
//! | `values` | values out of row images and answers |

mod absent;
mod ahead;
mod cascade_keys;
mod dictionary;
mod discards;
pub mod docket;
mod errors;
mod exact;
mod filling;
pub mod history;
mod holding;
mod json;
mod lenient;
mod lines;
mod links;
mod lock;
mod mapping;
mod marks;
mod metadata_lock;
mod notes;
pub mod orphan_log;
mod packed;
mod present;
mod recover;
mod reservation;
mod rewind;
mod session;
mod shape;
mod sql;
mod statements;
pub mod table_session;
mod taken;
mod unverified;
mod values;
mod working;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use mysql_async::Row;
use weft_actors::board::Board;
use weft_actors::ports::{Recovered, Session, SourceError, Target, TargetError};
use weft_actors::upgrade::UpgradeGate;
use weft_core::cascade::CascadeGraph;
use weft_core::channel::order::OrderedTables;
use weft_core::channel::statement::Taken;
use weft_core::filter::transform::Transforms;
use weft_core::hold::line::LineId;
use weft_core::instance::InstanceId;
use weft_core::mark::Epoch;
use weft_core::scn::Scn;
pub use weft_core::sink::apply::row_events;
use weft_core::stop::StopCode;
use weft_core::tables::TableFilter;
use weft_core::unverified::{Doubt, DoubtCause};

use super::ask::Ask;
use super::conn::Conn;
use super::connect::{ConnectError, Endpoint, SessionRole, connect};
use super::replicas::ReplicaWatch;
use super::servers::{Primary, Servers};
use cascade_keys::KnownCascades;
use errors::{StepFailure, classify};
use history::TargetHistory;
pub use marks::LINES_GUARD;
use shape::KnownShapes;

/// What a target must know of its direction.
#[derive(Debug, Clone)]
pub struct TargetOptions {
    pub endpoint: Endpoint,
    /// Full name of the target instance, for messages.
    pub target: String,
    pub channel: String,
    /// Full name of the instance that the channel reads from.
    pub source: String,
    /// Rows of `weft.conflict` kept, about.
    pub conflicts_max: u64,
    /// A session of whose work nothing is seen for so long is taken for lost.
    pub silence_max: Duration,
    /// Write by SQL even where rows could be replayed (the account has no right to `BINLOG`, or the
    /// server's settings make a replay unsafe).
    pub sql_only: bool,
    /// The target decides the channel's conflicts by a rule: they are recorded as open, with what is
    /// needed to write either row.
    pub decides: bool,
    /// The target merges the channel's rows.
    pub merges: bool,
    /// Of these tables each row is told of that a conflict cost something.
    pub alert_losses: TableFilter,
    /// Rows are decided by version, so that a row must have the same key hash here as at the source.
    pub by_version: bool,
    /// What was done to the rows before they came here: masked columns must bear what they get.
    pub transforms: Transforms,
    pub history: TargetHistory,
    /// The source's statements are run here.
    pub replicates: bool,
    /// The source's triggers are created here too.
    pub replicates_triggers: bool,
    /// If the account may not apply row events, the direction stops before a row that would fire a trigger.
    pub refuses_triggers: bool,
    /// The tables whose cascades the sessions carry out, by their names at the target. None: there are none.
    pub cascades_in: Option<TableFilter>,
    /// See [`CascadeGraph::in_mesh`].
    pub mesh: Vec<InstanceId>,
    /// Decides the formats of marks and conflict records, and when corrections may begin.
    pub upgrade: UpgradeGate,
    /// None: the direction's main line.
    pub line: Option<LineId>,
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

    /// A session that may write marks. It locks no gaps: the marks of other directions go there, and owners of one are kept
    /// apart by [their locks](lock::shut_out).
    async fn connect_marking(&self) -> Result<Conn, TargetError> {
        let conn = connect(&self.endpoint, SessionRole::Apply).await?;
        working::watched(self, conn, |mut conn| async move {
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

    /// A mark that is logged without all its columns stays in the binlog, and no capture gets past it.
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

    /// The same for another line of the direction.
    fn of_line(&self, line: Option<LineId>) -> TargetOptions {
        TargetOptions { line, ..self.clone() }
    }

    /// The name that the line's marks and locks stand under.
    fn marks(&self) -> String {
        self.line.map_or_else(|| self.channel.clone(), |line| line.to_string())
    }

    fn source_id(&self) -> InstanceId {
        InstanceId::of(&self.source)
    }

    /// The target and its address, as messages begin.
    fn place(&self) -> String {
        format!("{} ({})", self.target, self.endpoint.address())
    }

    fn failure(&self, error: &mysql_async::Error, doing: &str) -> StepFailure {
        classify(error, &self.place(), doing)
    }
}

/// An instance as a target.
pub struct ServerTarget {
    /// With the server of the last recovery.
    options: Mutex<Arc<TargetOptions>>,
    servers: Arc<Servers>,
    replicas: ReplicaWatch,
    /// Nobody captures the instance, so each recovery looks for its primary.
    finds_primary: bool,
    ours: OurConnections,
    shapes: Arc<KnownShapes>,
    cascades: KnownCascades,
    ordered: Board<OrderedTables>,
    scans: session::HolderScans,
    /// The epoch that our last recovery raised the marks to; 0 before the first.
    raised: AtomicU64,
    /// The server where that was.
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

    /// `servers` are those of the instance, shared with its capture where there is one: that finds the
    /// primary, as only it knows what was captured. The first recovery takes the place of the server in
    /// `options`.
    pub fn among(options: TargetOptions, servers: Arc<Servers>, captured: bool) -> ServerTarget {
        let options = TargetOptions { endpoint: servers.for_writing(options.endpoint.clone()), ..options };
        ServerTarget {
            replicas: ReplicaWatch::new(&options.target, servers.clone()),
            options: Mutex::new(Arc::new(options)),
            servers,
            finds_primary: !captured,
            ours: OurConnections::default(),
            shapes: Arc::default(),
            cascades: KnownCascades::default(),
            ordered: Board::default(),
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

    /// The options with the primary as it is now.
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
            // Another owner may have run statements since.
            if (raised, server_id) != (recovered.before.0, recovered.server_id) {
                self.cascades.expire();
            }
            if recovered.marks.is_some() {
                self.cascades.refresh(&options).await?;
            }
            let children = self.cascades.graph().children().cloned().collect::<Vec<_>>();
            // After a rewind, old removals meet newer rows.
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

    fn ordered_tables(&self) -> Board<OrderedTables> {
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
        // Where the last recovery was may be nobody any more.
        Box::pin(async move { lock::owned_by_other(&*self.at_primary().await?, &self.ours, raised).await })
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

    fn has_any<'a>(&'a self, taken: &'a Taken) -> BoxFuture<'a, Result<bool, TargetError>> {
        Box::pin(async move { taken::has_any(&self.options(), taken).await })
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
        Box::pin(async move { notes::record_skip(&self.options(), scn, what).await })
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

/// The instance has no primary to write to.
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
            // Outside of a batch these pass by themselves.
            other => TargetError::Busy(StopCode::TargetBusy.because(format!(
                "another session at the target blocked the change ({other}). Weft retries automatically"
            ))),
        }
    }
}

/// The number of rows that a statement found or changed, and the rows it answered.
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

    /// The primary died, and its replica was promoted: who asks the dead one never goes on.
    #[tokio::test]
    async fn who_owns_a_direction_is_asked_at_the_primary_as_it_is_now() {
        let options = TargetOptions::new(closed(1), "sh.main", "orders", "bj.main");
        let servers = Arc::new(Servers::new("sh.main", vec![closed(2)]));
        let target = ServerTarget::among(options, servers, true);
        let error = target.owned_by_other().await.expect_err("nobody listens");
        assert!(error.to_string().contains("127.0.0.1:2"), "{error}");
    }
}
