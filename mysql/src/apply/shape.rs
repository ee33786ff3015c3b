//! Tracks the current definitions of the target's tables, called shapes, and verifies them in each
//! transaction.
//!
//! Row events assign values to columns by position. Without any error, MariaDB 10.11 drops the values of a
//! column that the target lacks, fills an extra column with its default, and reinterprets text in another
//! character set. So each transaction verifies a table's shape before its first row. An empty read takes the
//! table's metadata lock until the transaction ends, and `SHOW CREATE TABLE` is then compared with the cached
//! shape's digest.
//!
//! For many tables, that costs more than writing their rows. A transaction with many known tables therefore
//! assumes their cached shapes, and its writes lock them. Before the commit, it checks whether the server has
//! opened any table definition since: see [`OpenCounter`].

mod cache;
mod open_counter;
mod read;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use weft_core::common::catalog::TableVersion;
use weft_core::common::flavour::Flavour;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::TableName;

use super::TargetOptions;
use super::deferred::DeferredStatements;
use super::dictionary::DictionarySession;
use super::errors::StepFailure;
use super::metadata_lock::{DefinitionCheck, lock};
use super::sql::KeyColumn;
use crate::conn::Conn;
use crate::definition::create_table::DefinitionDigest;
use crate::key_match::KeyMatch;
pub(super) use cache::ShapeCache;
use open_counter::OpenCounter;
pub(super) use read::present_table;

/// Tables that are asked for in one round trip.
const ASKED_AT_ONCE: usize = 200;
/// From this many tables on, reading the server's counter of opened definitions is cheaper than comparing
/// each.
const MANY: usize = 16;

/// The definition of a table at the target.
#[derive(Debug)]
pub(super) struct Shape {
    /// Type codes and metadata are not filled in: they are the binlog's.
    pub table: TableVersion,
    /// Collation names, parallel to the columns; None where the column has no characters.
    pub collations: Vec<Option<String>>,
    /// Names of the columns that an update sets to the present time.
    pub on_update_columns: Vec<String>,
    /// The name of the primary key's index. It is not `PRIMARY` where a unique key serves as the primary key.
    pub key_index: String,
    /// The rows of a nontransactional table are logged separately, without the mark.
    pub is_transactional: bool,
    definition: DefinitionDigest,
}

impl Shape {
    /// Whether pt-online-schema-change is copying the table. This is false if that was not checked.
    pub(super) fn is_copied(&self) -> bool {
        self.definition.is_copied
    }

    /// The [digest](weft_core::transport::cascade::digest) of its cascading foreign keys.
    pub(super) fn cascades(&self) -> u64 {
        self.definition.cascades
    }

    /// The same table as if it had only the columns with these indexes, which must be ascending.
    pub(super) fn narrowed(&self, places: &[usize]) -> Shape {
        let mut narrow = self.of_table(&self.table.name);
        let place = |at: &u16| places.binary_search(&usize::from(*at)).ok().map(|place| place as u16);
        narrow.table.primary_key = self.table.primary_key.iter().filter_map(place).collect();
        narrow.table.columns = places.iter().map(|at| self.table.columns[*at].clone()).collect();
        narrow.collations = places.iter().map(|at| self.collations[*at].clone()).collect();
        narrow.table.unique_keys.clear();
        narrow
    }

    /// The shape of another table with the same definition.
    fn of_table(&self, name: &TableName) -> Shape {
        let table = TableVersion { name: name.clone(), ..self.table.clone() };
        Shape {
            table,
            collations: self.collations.clone(),
            on_update_columns: self.on_update_columns.clone(),
            key_index: self.key_index.clone(),
            ..*self
        }
    }

    /// The target's columns of these names, to find rows by.
    ///
    /// # Errors
    /// The name of the first column that is not there.
    pub(super) fn key_columns<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> Result<Vec<KeyColumn>, String> {
        self.matched_columns(names.map(|name| (name, KeyMatch::Whole)))
    }

    /// Like [`Self::key_columns`], for the primary key. Rows are matched as this table's key hashes identify
    /// them.
    pub(super) fn row_key<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<Vec<KeyColumn>, String> {
        let matching =
            |name: &str| self.table.column(name).map(|at| KeyMatch::of_row_key(&self.table.columns[at]));
        self.matched_columns(names.map(|name| (name, matching(name).unwrap_or(KeyMatch::Whole))))
    }

    /// Like [`Self::key_columns`], but the caller chooses how each column is compared.
    pub(super) fn matched_columns<'a>(
        &self,
        columns: impl Iterator<Item = (&'a str, KeyMatch)>,
    ) -> Result<Vec<KeyColumn>, String> {
        columns
            .map(|(name, matching)| {
                let at = self.table.column(name).ok_or_else(|| name.to_owned())?;
                let of_type = self.table.columns[at].column_type.clone();
                let date = of_type.filter(|name| name.starts_with("date"));
                Ok(KeyColumn {
                    name: name.to_owned(),
                    collation: self.collations[at].clone(),
                    date,
                    matching,
                })
            })
            .collect()
    }
}

/// One session's view of the shapes: the shared cache, and what its transaction has verified.
#[derive(Debug, Default)]
pub(super) struct SessionShapes {
    known: Arc<ShapeCache>,
    question: DefinitionCheck,
    /// The tables that the current transaction has locked and verified, or will verify before its commit.
    verified: HashMap<TableName, Arc<Shape>>,
    /// The shapes that the transaction has assumed without comparing them.
    assumed: AssumedShapes,
}

/// Assumed table definitions, and the server's counter when they were last verified.
#[derive(Debug, Default)]
struct AssumedShapes {
    opened: Option<OpenCounter>,
    tables: BTreeMap<TableName, DefinitionDigest>,
}

impl SessionShapes {
    pub(super) fn new(known: Arc<ShapeCache>, options: &TargetOptions, flavour: Flavour) -> SessionShapes {
        // A batch that decides rows by version waits for the target's binlog, which already reveals the
        // triggers.
        let question = DefinitionCheck { asks_for_copy: (!options.by_version).then_some(flavour) };
        SessionShapes { question, ..SessionShapes::sharing(known) }
    }

    /// For a session that applies no row events.
    pub(super) fn sharing(known: Arc<ShapeCache>) -> SessionShapes {
        SessionShapes { known, ..SessionShapes::default() }
    }

    /// Forgets what the transaction verified, because its metadata locks are released.
    pub(super) fn transaction_ended(&mut self) {
        self.verified.clear();
        self.assumed = AssumedShapes::default();
    }

    /// A rollback to a savepoint releases the metadata locks that were taken after it. Assumptions are kept,
    /// because earlier writes may rely on them.
    pub(super) fn rolled_back_to_savepoint(&mut self) {
        self.verified.clear();
    }

    /// Uses the cached shapes, and defers their verification to the next statement, which saves a small batch
    /// a round trip. Returns false and does nothing if there are too many tables, or one is not cached.
    pub(super) async fn expect(
        &mut self,
        deferred: &mut DeferredStatements,
        tables: impl Iterator<Item = &TableName>,
    ) -> bool {
        let new: BTreeSet<&TableName> = tables.filter(|table| !self.verified.contains_key(table)).collect();
        if new.len() >= MANY {
            return false;
        }
        let Some(shapes) = self.known.all(&new).await else { return false };
        deferred.expect(self.question, shapes.iter().map(|(table, shape)| (table, shape.definition)));
        self.verified.extend(shapes);
        true
    }

    /// Clears the shared cache, because some entry is stale.
    pub(super) async fn forget(&self) {
        self.known.forget().await;
    }

    /// Verifies all unverified tables together, because a round trip for each would cost more than their
    /// rows. A table that fails is left to [`SessionShapes::verify`], which reports the reason.
    pub(super) async fn verify_all(
        &mut self,
        conn: &mut Conn,
        deferred: &mut DeferredStatements,
        options: &TargetOptions,
        tables: impl Iterator<Item = &TableName>,
    ) -> Result<(), StepFailure> {
        let new: BTreeSet<&TableName> = tables.filter(|table| !self.verified.contains_key(table)).collect();
        let new: Vec<&TableName> = new.into_iter().collect();
        let verified = match new.len() {
            0 | 1 => Ok(()),
            2..MANY => self.compare(conn, deferred, options, &new).await,
            _ => self.verify_many(conn, deferred, options, &new).await,
        };
        match verified {
            Err(StepFailure::Refused { .. }) => Ok(()),
            // Any other failure has ended the transaction or the session.
            other => other,
        }
    }

    /// Verifies and returns the table's shape, which cannot change until the transaction ends.
    pub(super) async fn verify(
        &mut self,
        conn: &mut Conn,
        deferred: &mut DeferredStatements,
        options: &TargetOptions,
        table: &TableName,
    ) -> Result<Arc<Shape>, StepFailure> {
        if !self.verified.contains_key(table) {
            self.compare(conn, deferred, options, &[table]).await?;
        }
        Ok(Arc::clone(&self.verified[table]))
    }

    /// Returns the shape of a table that the transaction has already verified.
    pub(super) fn verified(&self, table: &TableName) -> &Shape {
        &self.verified[table]
    }

    /// Assumes the cached shapes, if all were verified at the same value of the server's counter.
    async fn assume(&mut self, tables: &[&TableName]) -> bool {
        let Some((opened, shapes)) = self.known.compared_together(tables).await else { return false };
        if self.assumed.opened.is_some_and(|before| before != opened) {
            return false;
        }
        self.assumed.opened = Some(opened);
        self.assumed.tables.extend(shapes.iter().map(|(table, shape)| (table.clone(), shape.definition)));
        self.verified.extend(shapes);
        true
    }

    /// Verifies the assumed shapes, now that the transaction has locked all the tables that it used.
    ///
    /// # Errors
    /// As [`SessionShapes::compare_assumed`].
    pub(super) async fn confirm(
        &mut self,
        conn: &mut Conn,
        deferred: &mut DeferredStatements,
        options: &TargetOptions,
    ) -> Result<(), StepFailure> {
        let Some(before) = self.assumed.opened else { return Ok(()) };
        let failed = |error| options.failure(&error, "checking whether tables were altered");
        let opened = OpenCounter::read(conn).await.map_err(failed)?;
        if opened != before {
            let tables: Vec<TableName> = self.assumed.tables.keys().cloned().collect();
            self.compare_assumed(conn, deferred, options).await?;
            self.known.compared(tables.iter().map(|table| (table, &self.verified[table])), opened).await;
        }
        Ok(())
    }

    /// Compares the assumed shapes with the server's, whether or not the tables are locked yet.
    ///
    /// # Errors
    /// `Reshaped` if a table was altered or dropped.
    pub(super) async fn compare_assumed(
        &mut self,
        conn: &mut Conn,
        deferred: &mut DeferredStatements,
        options: &TargetOptions,
    ) -> Result<(), StepFailure> {
        let tables = std::mem::take(&mut self.assumed).tables;
        let names: Vec<&TableName> = tables.keys().collect();
        match self.compare(conn, deferred, options, &names).await {
            Err(StepFailure::Refused { .. }) => return Err(StepFailure::Reshaped),
            other => other?,
        }
        match tables.iter().all(|(table, before)| self.verified[table].definition == *before) {
            true => Ok(()),
            false => Err(StepFailure::Reshaped),
        }
    }

    /// Locks all tables, and compares only those whose definition may have changed since it was last
    /// verified.
    async fn verify_many(
        &mut self,
        conn: &mut Conn,
        deferred: &mut DeferredStatements,
        options: &TargetOptions,
        tables: &[&TableName],
    ) -> Result<(), StepFailure> {
        if self.assume(tables).await {
            return Ok(());
        }
        let failed = |error| options.failure(&error, "locking table definitions");
        // Tables that are not cached must be compared anyway, which also locks them.
        let (seen, new) = self.known.parted(tables).await;
        self.compare(conn, deferred, options, &new).await?;
        for some in seen.chunks(ASKED_AT_ONCE) {
            let locks: Vec<String> = some.iter().map(|table| format!("({})", lock(table))).collect();
            deferred.run(conn, options, &locks.join(" UNION ALL "), "locking table definitions").await?;
        }
        let opened = OpenCounter::read(conn).await.map_err(failed)?;
        let unchanged = self.known.unchanged(&seen, opened).await;
        self.verified.extend(unchanged);
        let others: Vec<&TableName> =
            seen.into_iter().filter(|table| !self.verified.contains_key(*table)).collect();
        self.compare(conn, deferred, options, &others).await?;
        let compared = new.into_iter().chain(others).map(|table| (table, &self.verified[table]));
        self.known.compared(compared, opened).await;
        Ok(())
    }

    /// Locks the tables, and compares each one's definition with the digest of its cached shape.
    async fn compare(
        &mut self,
        conn: &mut Conn,
        deferred: &mut DeferredStatements,
        options: &TargetOptions,
        tables: &[&TableName],
    ) -> Result<(), StepFailure> {
        for some in tables.chunks(ASKED_AT_ONCE) {
            let doing = match some {
                [table] => format!("reading the definition of {table}"),
                _ => "reading table definitions".to_owned(),
            };
            let failed = |error| options.failure(&error, &doing);
            let questions: Vec<String> = some.iter().map(|table| self.question.about(table)).collect();
            let results = deferred.run(conn, options, &questions.join("; "), &doing).await?;
            let mut defined = Vec::with_capacity(some.len());
            for (table, definition) in some.iter().zip(self.question.definitions(&results)) {
                let definition = definition.ok_or_else(|| {
                    let reason = StopCode::TableMissing.because(format!(
                        "{table} is a view or a sequence at {}. Drop it, and create the table. Weft then \
                         continues automatically",
                        options.place()
                    ));
                    StepFailure::does_not_fit(reason.about([*table]))
                })?;
                defined.push((*table, definition));
            }
            let shapes =
                self.known.of(DictionarySession::of(conn, deferred, options), &defined, failed).await?;
            self.verified.extend(some.iter().map(|table| (*table).clone()).zip(shapes));
        }
        Ok(())
    }
}
