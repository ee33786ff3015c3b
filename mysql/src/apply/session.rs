//! A shard's session at the target. The applier in `weft_core` sends it one step of a batch at a time, and it
//! runs that step and returns the outcome.
//!
//! | Modules | Purpose |
//! |---|---|
//! | `opening` | Opens the session, takes the shard's lock and checks the epoch. |
//! | `column_names` | Gives columns the names that they have at the target. |
//! | `find`, `compare_rows` | Lock and read rows by key, and compare them with row images. |
//! | `certify` | Makes row locks effective on all nodes of a Galera cluster. |
//! | `unique_holder`, `prefix_search` | Find the row that holds a unique value, by index or by a scan. |
//! | `merge_rows`, `credits`, `trial_write` | Read rows to be merged and their credits, and test the merged rows. |
//! | `write`, `row_group` | Group rows, and write them as SQL where row events cannot be used. |
//! | `row_events` | Writes rows with `BINLOG` statements. |
//! | `keyless` | Updates and deletes rows of tables without a key. |
//! | `clock` | Sets the time of statements on system-versioned tables. |
//! | `cascade` | Finds and changes the rows that a cascade reaches. |
//! | `compensating_writes`, `key_change`, `target_only_values` | Preserve values in columns that only the target has. |
//! | `conflicts`, `losses` | Write the conflict log, and report lost writes. |
//! | `orphans` | Reports child rows that evictions have left without a parent. |
//! | `unverified_marks` | Marks tables as unverified, for example when SQL fires their triggers. |

mod cascade;
mod certify;
mod clock;
mod column_names;
mod compare_rows;
mod compensating_writes;
mod conflicts;
mod credits;
mod find;
mod key_change;
mod keyless;
mod losses;
mod merge_rows;
mod opening;
mod orphans;
mod prefix_search;
mod row_events;
mod row_group;
mod target_only_values;
mod trial_write;
mod unique_holder;
mod unverified_marks;
mod write;

use std::sync::Arc;

use futures::future::BoxFuture;
use mysql_async::Row;
use weft_actors::metrics;
use weft_actors::ports::Session;
use weft_actors::shared_cell::SharedCell;
use weft_core::apply::applier::compensation::Compensations;
use weft_core::apply::applier::step::{Outcome, Step};
use weft_core::capture::mark::{Epoch, Mark};
use weft_core::common::catalog::TableVersion;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;
use weft_core::transport::channel::ordered_tables::OrderedTables;

use super::cascade_keys::CascadeKeyCache;
use super::deferred::{self, DeferredStatements};
use super::errors::StepFailure;
use super::shape::{SessionShapes, Shape};
use super::sql::{bytes_literal, text_literal};
use super::{OurConnections, StatementResult, TargetOptions, non_strict, owner_locks, recover, watchdog};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::dialect::{Dialect, TAKES_WRITES};
use crate::identify::no_binlog;
use crate::wire::PACKET_BYTES_MAX;
use compensating_writes::PendingWork;
pub(super) use opening::{Owner, open};
pub(super) use prefix_search::HolderScans;
use row_events::Replayer;

/// Writing fewer rows than this takes less time than another round trip.
const SMALL_ROWS: usize = 200;

/// A shard's connection, with its caches and the state of its open transaction.
pub(super) struct TargetSession {
    conn: Conn,
    /// Code that uses `conn` directly must call [`TargetSession::run_deferred`] first.
    deferred: DeferredStatements,
    dialect: Dialect,
    options: Arc<TargetOptions>,
    ours: OurConnections,
    shard: u16,
    epoch: Epoch,
    shapes: SessionShapes,
    cascades: CascadeKeyCache,
    child_layouts: cascade::ChildLayouts,
    ordered: SharedCell<OrderedTables>,
    names: column_names::ColumnNameCache,
    replayer: Replayer,
    /// The result of the transaction's last `ReadRows`, to which its conflict records refer by index.
    rows_read: Vec<find::RowRead>,
    /// What the transaction must still write before its commit, and count afterwards.
    pending_work: PendingWork,
    /// The number of conflicts written since the log was last trimmed.
    conflicts_written: u64,
    /// The losses of the open transaction.
    losses: losses::Losses,
    orphans: orphans::OrphanSearch,
    holder_search: prefix_search::HolderSearch,
    held: merge_rows::MergeLayouts,
    credits: credits::CreditsWritten,
    doubts: unverified_marks::SessionDoubts,
    server_id: u32,
    /// The connection is in an unknown state: it is not used again.
    lost: bool,
    /// `innodb_rollback_on_timeout` is on, so a lock wait timeout rolls back the whole transaction.
    rollback_on_timeout: bool,
    /// Whether the server lets the session set the time of a statement. None: it was not needed yet.
    may_set_time: Option<bool>,
    /// The server's `max_allowed_packet`: no statement may be longer.
    packet_bytes: usize,
}

impl Session for TargetSession {
    fn run(&mut self, step: Step) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            self.in_time(async |this| {
                let result = this.carry_out(step).await;
                if matches!(result, Err(StepFailure::Refused { .. } | StepFailure::BreaksCheck { .. })) {
                    // The cause may be a cached table definition that is out of date.
                    this.run_deferred().await?;
                    this.shapes.compare_assumed(&mut this.conn, &mut this.deferred, &this.options).await?;
                }
                result
            })
            .await
        })
    }

    fn look(&mut self) -> BoxFuture<'_, Outcome> {
        Box::pin(async move { self.in_time(async |this| this.is_writable().await).await })
    }
}

impl TargetSession {
    /// Whether the source's row images can be applied to the table as row events. Otherwise rows are written
    /// as SQL.
    pub(super) fn takes_images(&mut self, format: &Arc<[u8]>, source: &TableVersion, here: &Shape) -> bool {
        let computes = self.dialect.computes_replayed();
        let mut columns = source.columns.iter().zip(&here.table.columns);
        let keeps_generated =
            columns.any(|(column, there)| column.generated && !(there.generated && computes));
        self.replayer.takes(format, keeps_generated)
            && source.images_fit(&here.table)
            && !self.names.is_renamed(source)
            && !here.is_copied()
            && !self.options.history.is_followed_by_triggers(&here.table.name)
    }

    /// Makes the shapes of these tables available, for a step with this many rows.
    pub(super) async fn know(
        &mut self,
        rows: usize,
        tables: impl Iterator<Item = &TableName> + Clone,
    ) -> Result<(), StepFailure> {
        // A large batch verifies them first, so that none of its work is wasted.
        if rows < SMALL_ROWS && self.shapes.expect(&mut self.deferred, tables.clone()).await {
            return Ok(());
        }
        self.shapes.verify_all(&mut self.conn, &mut self.deferred, &self.options, tables).await
    }

    /// Returns the table's shape, which cannot change until the transaction ends.
    pub(super) async fn shape(&mut self, table: &TableName) -> Result<Arc<Shape>, StepFailure> {
        let verified = self.shapes.verify(&mut self.conn, &mut self.deferred, &self.options, table).await;
        let shape = verified.map_err(|failure| failure.about([table]))?;
        if self.options.by_version && !shape.is_transactional {
            let reason = StopCode::TableDiffers.because(format!(
                "{table} is not transactional at {}, so its rows would be replicated back as new writes. \
                 Run this on that server: ALTER TABLE {} ENGINE = InnoDB; Weft then continues \
                 automatically",
                self.options.place(),
                table.quoted()
            ));
            return Err(StepFailure::does_not_fit(reason.about([table])));
        }
        Ok(shape)
    }

    /// Runs `act` for as long as the server is working on it, and converts a failure to an outcome. Does
    /// nothing if the session is lost.
    async fn in_time(&mut self, act: impl AsyncFnOnce(&mut Self) -> Result<Outcome, StepFailure>) -> Outcome {
        if self.lost {
            return Outcome::ConnectionLost;
        }
        let (options, id) = (Arc::clone(&self.options), u64::from(self.conn.id()));
        match watchdog::while_active(&options, id, act(self)).await {
            Ok(outcome) => outcome,
            Err(failure) => self.failed(failure).await,
        }
    }

    async fn carry_out(&mut self, mut step: Step) -> Result<Outcome, StepFailure> {
        column_names::meet(self, &mut step).await?;
        match step {
            Step::Begin(isolation) => {
                self.transaction_ended();
                self.deferred.begin(isolation);
                Ok(Outcome::Ok)
            }
            Step::Lock(rows) => {
                let found = find::lock(self, &rows).await?;
                certify::locked_rows(self, &rows, &found).await?;
                Ok(Outcome::Locked(found))
            }
            Step::Rehearse(rows) => Ok(Outcome::Locked(trial_write::rehearse(self, &rows).await?)),
            Step::ReadPosition => self.position().await,
            Step::ReadRows(rows) => {
                self.rows_read = find::read(self, &rows).await?;
                Ok(Outcome::RowsRead(self.rows_read.iter().map(find::RowRead::seen).collect()))
            }
            Step::ReadCredits(keys) => Ok(Outcome::Credits(credits::read(self, &keys).await?)),
            Step::WriteCredits(all, horizon) => {
                credits::write(self, &all, horizon).await.map(|()| Outcome::Ok)
            }
            Step::WriteMark(mut mark) => {
                if Compensations::are_due_before(&mark) {
                    compensating_writes::write_again(self).await?;
                }
                self.pending_work.compensations.prepare_mark(&mut mark, self.options.by_version);
                self.write_mark(&mark)?;
                Ok(Outcome::Ok)
            }
            Step::Savepoint => {
                self.deferred.savepoint("weft", self.dialect.flavour());
                Ok(Outcome::Ok)
            }
            Step::RollBackToSavepoint => {
                self.shapes.rolled_back_to_savepoint();
                self.pending_work.compensations.rolled_back();
                self.simple("ROLLBACK TO SAVEPOINT weft", "rolling back to the savepoint").await
            }
            Step::Write(rows) => {
                let written = write::write(self, &rows).await;
                self.holder_search.written(written.as_ref().err());
                written.map(|()| Outcome::Ok)
            }
            Step::DeleteSome(table) => keyless::delete_some(self, &table).await,
            Step::Cascade(step) => Box::pin(cascade::carry_out(self, step)).await,
            Step::RecordConflicts(records) => {
                self.run_deferred().await?;
                conflicts::record(self, &records).await?;
                Ok(Outcome::Ok)
            }
            Step::Commit => {
                compensating_writes::write_again(self).await?;
                // The commit must not be sent with the mark, whose update may show that another owner has
                // taken over.
                if !self.deferred.is_empty() {
                    self.run_deferred().await?;
                }
                self.shapes.confirm(&mut self.conn, &mut self.deferred, &self.options).await?;
                self.simple("COMMIT", "committing").await?;
                self.count_dropped();
                self.holder_search.committed();
                let evicted = std::mem::take(&mut self.losses.evicted);
                std::mem::take(&mut self.losses).tell(&self.options);
                self.transaction_ended();
                self.orphans.report(&mut self.conn, &self.options, evicted).await;
                conflicts::trim(self).await;
                credits::trim(self).await;
                Ok(Outcome::Ok)
            }
            Step::RollBack => {
                self.transaction_ended();
                self.simple("ROLLBACK", "rolling back").await
            }
            Step::AwaitLedger(_) | Step::NeedPart | Step::Done(_) | Step::Retry(_) | Step::Stop(_) => {
                unreachable!("the caller carries these out itself")
            }
        }
    }

    async fn is_writable(&mut self) -> Result<Outcome, StepFailure> {
        let read_only = recover::is_read_only(&mut self.conn).await;
        match read_only.map_err(|error| self.options.failure(&error, "checking read_only"))? {
            false => Ok(Outcome::Ok),
            true => Err(StepFailure::refused(recover::read_only(&self.options))),
        }
    }

    async fn position(&mut self) -> Result<Outcome, StepFailure> {
        self.run_deferred().await?;
        let position = recover::position(&mut self.conn)
            .await
            .map_err(|error| self.options.failure(&error, "reading the binlog's position"))?;
        position.map(Outcome::Position).ok_or_else(|| StepFailure::refused(no_binlog(&self.options.place())))
    }

    /// Defers writing the mark until the next statement. A mark may contain whole rows.
    pub(super) fn write_mark(&mut self, mark: &Mark) -> Result<(), StepFailure> {
        let update = self.update_of(mark);
        self.fits_packet(&update, "writing the mark")?;
        self.deferred.mark(update, self.replayer.may_replay());
        Ok(())
    }

    fn count_dropped(&self) {
        let count = self.pending_work.values_dropped;
        if count > 0 {
            let TargetOptions { channel, source, target, .. } = &*self.options;
            let of = [("channel", channel.as_str()), ("source", source), ("target", target)];
            metrics::SHARD_VALUES_DROPPED.counter(&of).increment(count);
            tracing::warn!(
                channel,
                source,
                target,
                count,
                "discarded incoming values, because their columns were dropped at the target"
            );
        }
    }

    /// Builds the update that writes the mark. It finds its row only if all of these are true:
    ///
    /// - No other owner has raised the epoch.
    /// - The server is not read-only. The account might still be able to write to a demoted server.
    /// - If the session applies row events, no `SET GLOBAL` has made that unsafe.
    /// - Behind an SQL proxy, it runs in the original session. Another one would lack its settings and its
    ///   lock.
    fn update_of(&self, mark: &Mark) -> String {
        let body = bytes_literal(&mark.encode_for(self.options.upgrade.formats()));
        let [channel, source] = [&self.options.marks(), &self.options.source].map(|name| text_literal(name));
        let (epoch, shard) = (self.epoch.0, self.shard);
        let as_opened =
            if self.replayer.may_replay() { &self.conn.dialect().replays_faithfully() } else { "TRUE" };
        let mut update = format!(
            "UPDATE weft.mark SET epoch = {epoch}, body = {body} WHERE channel = {channel} AND source = {source} \
             AND shard = {shard} AND epoch <= {epoch} AND {TAKES_WRITES} AND {as_opened}"
        );
        if self.conn.is_proxied() {
            let (session, server) = (self.conn.id(), self.server_id);
            update += &format!(" AND CONNECTION_ID() = {session} AND @@GLOBAL.server_id = {server}");
        }
        update
    }

    /// Runs statements, after any deferred ones.
    pub(super) async fn ask(&mut self, sql: &str, doing: &str) -> Result<Vec<StatementResult>, StepFailure> {
        self.fits_packet(sql, doing)?;
        self.deferred.run(&mut self.conn, &self.options, sql, doing).await
    }

    /// Like [`TargetSession::ask`], for statements that write rows. One that must be [non-strict](non_strict) is
    /// sent alone.
    async fn write_rows(&mut self, sql: &str, doing: &str) -> Result<Vec<StatementResult>, StepFailure> {
        if !non_strict::is_needed(sql) {
            return self.ask(sql, doing).await;
        }
        let sql = self.dialect.lenient(sql);
        self.fits_packet(&sql, doing)?;
        self.run_deferred().await?;
        let found = non_strict::write(&mut self.conn, &sql).await;
        Ok(vec![(found.map_err(|error| self.options.failure(&error, doing))?, Vec::new())])
    }

    /// Runs the deferred statements.
    pub(super) async fn run_deferred(&mut self) -> Result<(), StepFailure> {
        self.deferred.run(&mut self.conn, &self.options, "", "").await.map(drop)
    }

    /// The rows of one statement that reads or locks rows of `table`. `doing` is followed by the table's name.
    pub(super) async fn rows_of(
        &mut self,
        table: &TableName,
        sql: &str,
        doing: &str,
    ) -> Result<Vec<Row>, StepFailure> {
        self.rows(sql, &format!("{doing} {table}")).await.map_err(|failure| failure.about([table]))
    }

    /// The rows of one statement.
    pub(super) async fn rows(&mut self, sql: &str, doing: &str) -> Result<Vec<Row>, StepFailure> {
        Ok(self.ask(sql, doing).await?.pop().map(|(_, rows)| rows).unwrap_or_default())
    }

    fn fits_packet(&self, sql: &str, doing: &str) -> Result<(), StepFailure> {
        deferred::fits_packet(sql, self.packet_bytes).map_err(|advice| {
            StepFailure::does_not_fit(
                StopCode::ServerLimit
                    .because(format!("{doing} failed at {}: {advice}", self.options.place())),
            )
        })
    }

    /// The failure for data that cannot be saved because it exceeds the packet limit. Hexadecimal doubles its
    /// length.
    fn too_long(&self, table: &TableName, what: &str) -> StepFailure {
        let reason = StopCode::ServerLimit.because(format!(
            "{what} is too large to be saved at {} with max_allowed_packet = {}. Run SET GLOBAL \
             max_allowed_packet = {} on that server, and set the same value in its option file",
            self.options.place(),
            self.packet_bytes,
            (4 * self.packet_bytes).min(PACKET_BYTES_MAX)
        ));
        StepFailure::does_not_fit(reason.about([table]))
    }

    async fn simple(&mut self, sql: &str, doing: &str) -> Result<Outcome, StepFailure> {
        self.ask(sql, doing).await?;
        Ok(Outcome::Ok)
    }

    fn transaction_ended(&mut self) {
        self.deferred.transaction_ended();
        self.shapes.transaction_ended();
        self.rows_read.clear();
        self.holder_search.transaction_ended();
        self.doubts.transaction_ended();
        self.losses = losses::Losses::default();
        self.pending_work = PendingWork::default();
    }

    /// Converts a failure to an outcome, and puts the session into the state that this outcome promises.
    async fn failed(&mut self, failure: StepFailure) -> Outcome {
        let failure = match failure {
            StepFailure::LockTimedOut if self.rollback_on_timeout => StepFailure::Deadlock,
            other => other,
        };
        match &failure {
            StepFailure::Lost(why) => {
                self.lost = true;
                tracing::warn!(
                    channel = self.options.channel,
                    instance = self.options.target,
                    shard = self.shard,
                    why,
                    "lost the connection to the target"
                );
            }
            // The server may have rolled back only the statement.
            StepFailure::Deadlock | StepFailure::Reshaped => {
                if failure == StepFailure::Reshaped {
                    self.shapes.forget().await;
                }
                self.transaction_ended();
                let (options, id) = (Arc::clone(&self.options), u64::from(self.conn.id()));
                let failed = |error| options.failure(&error, "rolling back");
                let rolled_back = async { self.conn.query_drop("ROLLBACK").await.map_err(failed) };
                if watchdog::while_active(&options, id, rolled_back).await.is_err() {
                    self.lost = true;
                    return Outcome::ConnectionLost;
                }
            }
            // The statement may have timed out on the metadata locks that it was meant to take.
            StepFailure::LockTimedOut => self.shapes.rolled_back_to_savepoint(),
            StepFailure::DuplicateKey
            | StepFailure::MissingRow
            | StepFailure::Fenced
            | StepFailure::BreaksCheck { .. }
            | StepFailure::Refused { .. } => {}
        }
        failure.into_outcome()
    }
}

impl Drop for TargetSession {
    fn drop(&mut self) {
        owner_locks::lock_ids(&self.ours).remove(&u64::from(self.conn.id()));
    }
}
