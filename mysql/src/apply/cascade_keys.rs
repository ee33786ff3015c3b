//! Reads and caches the target's [cascading foreign keys](weft_core::transport::cascade).
//!
//! A direction schedules its changes by these keys, so they stay fixed from one recovery to the next. If they
//! change, the direction restarts.

use std::sync::Arc;
use std::time::Duration;

use mysql_async::Error;
use tokio::time::{Instant, timeout};
use weft_actors::ports::TargetError;
use weft_actors::shared_cell::SharedCell;
use weft_core::capture::ledger::compensations::room_mark;
use weft_core::common::instance::InstanceId;
use weft_core::common::stop::{StopCode, StopKind};
use weft_core::common::tables::{NameCase, TableName};
use weft_core::common::unverified::{Doubt, DoubtCause};
use weft_core::transport::cascade::{CascadeGraph, CascadeKey};

use super::errors::StepFailure;
use super::shape::Shape;
use super::watchdog::watched;
use super::{TargetOptions, orphan_log};
use crate::cascades;
use crate::conn::Conn;
use crate::connect::{SessionRole, connect};
use crate::heartbeat::log_mark_on;
use crate::table_name_case::name_case;

/// A stopped direction recovers every few seconds, so the keys are cached for this multiple of the time that
/// reading them took.
const KEPT_TIMES: u32 = 50;

/// How long the first recovery waits to hear from the other sites.
const HEARD_WITHIN: Duration = Duration::from_secs(5);

/// Shared by a target and its sessions.
#[derive(Debug, Clone, Default)]
pub(super) struct CascadeKeyCache(SharedCell<KeyScan>);

#[derive(Debug, Clone, Default)]
struct KeyScan {
    keys: Vec<CascadeKey>,
    case: NameCase,
    graph: Arc<CascadeGraph>,
    /// `None` makes the next recovery read the keys again.
    kept_until: Option<Instant>,
}

impl CascadeKeyCache {
    pub(super) fn graph(&self) -> Arc<CascadeGraph> {
        self.0.update(|scan| Arc::clone(&scan.graph))
    }

    /// Makes the next recovery read the keys again.
    pub(super) fn expire(&self) {
        self.0.update(|scan| scan.kept_until = None);
    }

    /// Reads the keys during a recovery, unless the cached ones are recent enough.
    pub(super) async fn refresh(&self, options: &TargetOptions) -> Result<(), TargetError> {
        if self.0.update(|scan| scan.kept_until).is_none_or(|until| until <= Instant::now()) {
            let (is_first, mut found) = (!self.graph().is_two_way(), scan(options).await?);
            // A node that has just started knows no others yet.
            if is_first
                && found.graph.is_dormant()
                && timeout(HEARD_WITHIN, options.upgrade.wait_until_all_read_notes()).await == Ok(true)
            {
                found = scan(options).await?;
            }
            if found.graph.is_dormant() {
                tracing::warn!(
                    channel = options.channel,
                    instance = options.target,
                    "foreign keys are not kept intact between the sites yet; that begins when a node of each site has been heard from, and all are upgraded"
                );
            }
            self.0.set(found);
        }
        Ok(())
    }

    /// Whether the server's keys differ from the cached ones.
    pub(super) async fn have_changed(&self, options: &TargetOptions) -> Result<bool, TargetError> {
        let now = scan(options).await?;
        let have_changed = self
            .0
            .update(|known| known.keys != now.keys || known.graph.is_dormant() != now.graph.is_dormant());
        if have_changed {
            self.expire();
        }
        Ok(have_changed)
    }

    /// Fails, so that the direction restarts, if the table's keys differ from those by which its changes were
    /// scheduled.
    pub(super) fn require_same(&self, options: &TargetOptions, shape: &Shape) -> Result<(), StepFailure> {
        let (Some(tables), name) = (&options.cascades_in, &shape.table.name) else { return Ok(()) };
        let (digest, case) =
            self.0.update(|scan| (scan.graph.table(name).map_or(0, |table| table.digest), scan.case));
        if digest == shape.cascades() || !case.filter(tables.clone()).chooses(&case.name(name.clone())) {
            return Ok(());
        }
        self.expire();
        let why = format!("the cascading foreign keys of {name} have changed at {}", options.target);
        Err(StepFailure::Refused { kind: StopKind::Unordered, reason: StopCode::TableDiffers.because(why) })
    }

    /// Whether the channel has the table.
    pub(super) fn covers(&self, options: &TargetOptions, table: &TableName) -> bool {
        let case = self.0.update(|scan| scan.case);
        options.cascades_in.as_ref().is_some_and(|tables| case.filter(tables.clone()).chooses(table))
    }

    /// Adds the descendant tables to a doubt about skipped or repeated changes, because those may have been
    /// cascading deletes.
    pub(super) fn widen(&self, doubt: &Doubt) -> Doubt {
        let graph = self.graph();
        let is_of_removals = matches!(
            doubt.cause,
            DoubtCause::SkippedChange | DoubtCause::AppliedTwice | DoubtCause::CascadesUncertain
        );
        let below = doubt.tables.iter().filter(|_| is_of_removals).flat_map(|table| graph.descendants(table));
        Doubt::of(doubt.cause, doubt.tables.iter().cloned().chain(below))
    }
}

async fn scan(options: &TargetOptions) -> Result<KeyScan, TargetError> {
    let Some(tables) = &options.cascades_in else { return Ok(KeyScan::default()) };
    let conn = connect(&options.endpoint, SessionRole::Control).await?;
    watched(options, conn, |mut conn| async move {
        let failed = |error| TargetError::from(options.failure(&error, "reading foreign keys"));
        let (began, case) = (Instant::now(), name_case(&mut conn).await.map_err(failed)?);
        let mut keys = cascades::of_tables(&mut conn, std::slice::from_ref(tables)).await.map_err(failed)?;
        let kept_until = Some(began + began.elapsed() * KEPT_TIMES);
        let chosen = case.filter(tables.clone());
        keys.retain(|key| key.acts() || options.by_version && chosen.chooses(&key.parent));
        let mut graph = match options.by_version {
            true => CascadeGraph::two_way(keys.clone(), case).in_mesh(options.mesh.clone()),
            false => CascadeGraph::new(keys.clone(), case),
        };
        if options.by_version && !graph.is_empty() {
            let unready =
                |error| TargetError::from(options.failure(&error, "preparing to keep foreign keys intact"));
            if !prepare(&mut conn, options, &graph).await.map_err(unready)? {
                graph = graph.dormant();
            }
        }
        conn.disconnect().await.map_err(failed)?;
        Ok(KeyScan { graph: Arc::new(graph), keys, case, kept_until })
    })
    .await
}

/// Prepares a two-way target for corrections. Returns false if they cannot begin yet.
async fn prepare(conn: &mut Conn, options: &TargetOptions, graph: &CascadeGraph) -> Result<bool, Error> {
    // The previous release refused unlogged cascades, so starting at once cannot stop one of its channels.
    let are_needed = graph.has_actions() && !cascades::are_logged(conn).await?;
    let may_begin = are_needed || options.upgrade.all_read_notes();
    let has_begun = orphan_log::has_begun_corrections(conn).await?;
    if !(has_begun || may_begin) || !conn.takes_writes().await? {
        return Ok(has_begun || are_needed);
    }
    if !has_begun {
        match orphan_log::begin(conn).await {
            Err(Error::Server(error)) if !are_needed => {
                tracing::warn!(channel = options.channel, instance = options.target, %error,
                    "cannot create weft.orphan, so rows may lose their parents unnoticed; create it as weft check --print-schema shows");
                return Ok(false);
            }
            begun => begun?,
        }
    }
    // Corrections need unused versions between those of applications. The job that resolves orphans renews
    // this mark.
    log_mark_on(conn, room_mark(InstanceId::of(&options.target)).encode()).await?;
    Ok(true)
}
