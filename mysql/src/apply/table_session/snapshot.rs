//! Reads a table without a key from one snapshot, whose place in the binlog is known exactly.
//!
//! MariaDB reports that place for every snapshot. MySQL does not, so another session keeps writers out of the table for the
//! moment in which the snapshot is started and the position is read.

use tokio::sync::mpsc;
use weft_actors::node::fill::{ChunkQuery, CopyError};
use weft_actors::ports::TargetError;
use weft_core::apply::copy::chunk::{ChunkRows, KeyCursor};
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::common::flavour::Flavour;
use weft_core::common::scn::LogPosition;
use weft_core::common::tables::TableName;

use super::{TableSession, failed, is_among};
use crate::apply::errors::StepFailure;
use crate::apply::values::printed_values;
use crate::checked_query::{CheckedQuery, row_by_row};

const REPEATABLE_READ: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ";
/// A table with no more rows can be locked row by row, which needs no privilege and never waits.
const LOCKED_ROWS_MAX: u32 = 100_000;
/// ER_LOCK_NOWAIT.
const ROW_IS_LOCKED: [u16; 1] = [3572];
/// ER_DBACCESS_DENIED_ERROR and ER_TABLEACCESS_DENIED_ERROR.
const DENIED: [u16; 2] = [1044, 1142];

impl TableSession {
    /// Starts the snapshot that [`TableSession::read_snapshot`] reads. Returns the place in the binlog up to which it has all
    /// changes of the table, and after which it has none.
    pub async fn begin_snapshot(&mut self, name: &TableName) -> Result<LogPosition, CopyError> {
        // The direction would not recognize the table's changes, and would apply those that the snapshot has a second time.
        let logged = self.name_case().await?.name(name.clone());
        if logged != *name {
            return Err(CopyError::Waits(format!(
                "the binlog of {} calls the table {logged}; stop this copy, and start one under that name",
                self.options.target
            )));
        }
        self.see_all_that_is_logged().await?;
        self.begin().await?;
        let before = match self.packed(name).await {
            Ok(table) => table,
            Err(failure) => return Err(self.cannot_read(name, failure).await),
        };
        if !before.shape.is_transactional {
            return Err(CopyError::Waits(format!(
                "the table has no primary key, and its storage engine at {} has no snapshots; change it to InnoDB",
                self.options.target
            )));
        }
        // The server waits for the reader while the target is being emptied.
        self.run("ROLLBACK; SET SESSION net_write_timeout = 600").await?;
        self.shapes.transaction_ended();
        let start = format!("{REPEATABLE_READ}; START TRANSACTION WITH CONSISTENT SNAPSHOT");
        let position = match self.head.flavour {
            Flavour::MariaDb => {
                self.run(&start).await?;
                self.snapshot_position().await?
            }
            Flavour::MySql => {
                let mut guard = self.another().await?;
                guard.keep_writers_out(name).await?;
                self.run(&start).await?;
                let (_, position) = self.position().await?;
                guard.run("UNLOCK TABLES; ROLLBACK").await?;
                position
            }
        };
        // From here on the table cannot be altered.
        match self.packed(name).await {
            Ok(table) if table.table.is_keyless() && table.table == before.table => Ok(position),
            Ok(_) => {
                Err(CopyError::Interrupted(format!("table {name} was altered, so its copy starts again")))
            }
            Err(failure) => Err(self.cannot_read(name, failure).await),
        }
    }

    async fn snapshot_position(&mut self) -> Result<LogPosition, CopyError> {
        let status = self.conn.query("SHOW SESSION STATUS LIKE 'binlog_snapshot%'").await;
        let status: Vec<(String, String)> = status.map_err(|error| failed(&self.options, &error))?;
        let value = |name: &str| {
            status.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
        };
        let position = || {
            let log_index = value("binlog_snapshot_file")?.rsplit('.').next()?.parse().ok()?;
            Some(LogPosition { log_index, log_pos: value("binlog_snapshot_position")?.parse().ok()? })
        };
        position().ok_or_else(|| {
            CopyError::Waits(format!(
                "{} does not report the binlog position of a snapshot",
                self.options.target
            ))
        })
    }

    /// Waits until the table's open writes have ended, and blocks new ones until this session unlocks it and rolls back.
    async fn keep_writers_out(&mut self, name: &TableName) -> Result<(), CopyError> {
        let table = name.quoted();
        self.run(&format!("{REPEATABLE_READ}; START TRANSACTION")).await?;
        // A scan of a secondary index would not lock the other columns.
        let scan =
            format!("SELECT 1 FROM {table} USE INDEX () LIMIT 1 OFFSET {LOCKED_ROWS_MAX} FOR SHARE NOWAIT");
        let beyond: Result<Option<u8>, _> = self.conn.query_first(scan).await;
        match beyond {
            Ok(None) => return Ok(()),
            Err(error) if !is_among(&error, &ROW_IS_LOCKED) => {
                return Err(failed(&self.options, &error).into());
            }
            Ok(Some(_)) | Err(_) => self.run("ROLLBACK").await?,
        }
        match self.conn.query_drop(format!("LOCK TABLES {table} READ")).await {
            Ok(()) => Ok(()),
            Err(error) if is_among(&error, &DENIED) => Err(CopyError::Waits(format!(
                "the table has no primary key, and is too large or too busy to be copied without a brief table lock; \
                 grant LOCK TABLES on the schema {} to Weft's account at {}",
                name.schema, self.options.target
            ))),
            Err(error) => {
                let failure = self.options.failure(&error, &format!("locking {name}"));
                Err(self.cannot_read(name, failure).await)
            }
        }
    }

    /// Sends the rows of the snapshot in parts, until the last one, an error, or the end of the receiver. All parts but the
    /// last have an empty cursor.
    pub async fn read_snapshot(
        mut self,
        query: ChunkQuery,
        parts: mpsc::Sender<Result<ChunkRows, CopyError>>,
    ) {
        let ended = self.send_parts(&query, &parts).await;
        if !matches!(ended, Ok(true)) {
            // The error changes nothing: the connection is closed next.
            let _ = self.abandon_result().await;
        }
        if let Err(failure) = ended {
            let _ = parts.send(Err(TargetError::from(failure).into())).await;
        }
    }

    /// Returns false if the receiver was dropped before the last part.
    async fn send_parts(
        &mut self,
        ChunkQuery { table: name, size, .. }: &ChunkQuery,
        parts: &mpsc::Sender<Result<ChunkRows, CopyError>>,
    ) -> Result<bool, StepFailure> {
        let table = self.packed(name).await?;
        let failed = |error| self.options.failure(&error, &format!("reading rows of {name}"));
        let select = format!("SELECT {} FROM {} t USE INDEX ()", table.printed(), name.quoted());
        let mut answer = row_by_row(&mut self.conn, select).await.map_err(failed)?;
        loop {
            let (mut images, mut count, mut is_full) = (Vec::new(), 0, false);
            while !is_full && let Some(row) = answer.next().await.map_err(failed)? {
                images.extend(table.row_image(&self.options, &printed_values(row, 0))?);
                count += 1;
                is_full = count >= size.rows || images.len() as u64 >= size.bytes;
            }
            let events = if count == 0 { Vec::new() } else { table.events(RowsKind::Write, &images) };
            let next = is_full.then(|| KeyCursor { order: String::new(), values: Vec::new() });
            let is_taken =
                parts.send(Ok(ChunkRows { table: table.table.clone(), events, count, next })).await.is_ok();
            if !is_taken || !is_full {
                return Ok(!is_full);
            }
        }
    }
}
