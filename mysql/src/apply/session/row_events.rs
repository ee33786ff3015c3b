//! Applies rows as row events, by sending their images to the target in `BINLOG` statements. This is called
//! replay.
//!
//! It behaves like a native replica: no triggers fire, no automatic values are set, and foreign keys are not
//! checked.

use std::sync::Arc;

use mysql_async::Error;
use weft_core::apply::applier::step::{RowWrite, WriteOp};
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::key_image::KeyImage;
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::write::{ReplayBuilder, binlog_statement, mariadb_format, mysql_format};
use weft_core::common::byte_cursor::Malformed;
use weft_core::common::flavour::Flavour;
use weft_core::common::stop::StopCode;
use weft_core::transport::cascade::ChildWrite;

use super::TargetSession;
use super::row_group::RowGroup;
use crate::apply::errors::StepFailure;
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::dialect::Dialect;

/// The maximum length of a `BINLOG` statement, unless the server's limit is lower. Both sides scan the text
/// several times, which is faster while it fits into the CPU cache.
const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// The number of rows that are added before checking whether a statement is full.
const ROWS_AT_ONCE: usize = 32;
/// Room for the words around the base64 text, and for the packet's head.
const SLACK_BYTES: usize = 1 << 10;

/// A session's state for replaying row events.
#[derive(Debug)]
pub(super) struct Replayer {
    /// The maximum statement length in bytes, or `None` if this session may not replay.
    limit_bytes: Option<usize>,
    /// Kept to reuse its buffers.
    builder: ReplayBuilder,
    flavour: Flavour,
    /// The format description event that the session last sent. MySQL gets only one for all rows, because a
    /// second one would leave the session unable to assign its transaction a GTID.
    format: Option<Arc<[u8]>>,
    /// The format that was parsed last, and the dialect of the server that wrote it.
    seen: Option<(Arc<[u8]>, Dialect)>,
    is_denied: bool,
}

impl Replayer {
    /// No row may be replayed.
    pub(super) fn none() -> Replayer {
        Replayer::new(None, Flavour::MariaDb)
    }

    fn new(limit_bytes: Option<usize>, flavour: Flavour) -> Replayer {
        let builder = ReplayBuilder::new(limit_bytes.unwrap_or_default(), flavour);
        Replayer { limit_bytes, builder, flavour, format: None, seen: None, is_denied: false }
    }

    /// Sees whether the account may replay, and readies the session for it. `packet_bytes` is the
    /// server's `max_allowed_packet`.
    ///
    /// # Errors
    /// The connection broke, or the session is in an unknown state.
    pub(super) async fn open(conn: &mut Conn, packet_bytes: usize) -> Result<Replayer, Error> {
        let flavour = conn.dialect().flavour();
        let may = match flavour {
            // The text of a replay must not go into the binlog beside its rows; who may not set this may
            // not replay either.
            Flavour::MariaDb => {
                allowed(conn, "SET SESSION binlog_annotate_row_events = OFF").await?
                    && has_replay_privilege(conn).await?
            }
            Flavour::MySql => {
                let format = binlog_statement(&mysql_format());
                let ready = allowed(conn, "SET SESSION binlog_rows_query_log_events = OFF").await?
                    && allowed(conn, "SET SESSION gtid_next = 'AUTOMATIC'").await?
                    && allowed(conn, &format).await?;
                if ready {
                    // The format description event has left `gtid_next` undefined.
                    conn.query_drop("SET SESSION gtid_next = 'AUTOMATIC'").await?;
                }
                ready
            }
        };
        let limit_bytes = packet_bytes.min(STATEMENT_BYTES_MAX).saturating_sub(SLACK_BYTES);
        Ok(Replayer { is_denied: !may, ..Replayer::new(may.then_some(limit_bytes), flavour) })
    }

    /// Whether the account's privileges are the reason why no row may be replayed.
    pub(super) fn is_denied(&self) -> bool {
        self.is_denied
    }

    pub(super) fn may_replay(&self) -> bool {
        self.limit_bytes.is_some()
    }

    /// Whether rows that were logged under this format can be replayed, which requires a source of the same
    /// flavour. `keeps_generated` means that the target stores the given values for columns that are
    /// generated at the source.
    pub(super) fn takes(&mut self, format: &Arc<[u8]>, keeps_generated: bool) -> bool {
        let Some(source) = self.source(format) else { return false };
        self.may_replay()
            && source.flavour() == self.flavour
            && !(keeps_generated && source.leaves_generated_out())
    }

    /// Returns the dialect of the server that wrote this format description event.
    pub(super) fn source(&mut self, format: &Arc<[u8]>) -> Option<Dialect> {
        if let Some((seen, source)) = &self.seen
            && (Arc::ptr_eq(seen, format) || seen == format)
        {
            return Some(*source);
        }
        let source = Dialect::from(Format::parse(format).ok()?.server_version.as_str());
        self.seen = Some((Arc::clone(format), source));
        Some(source)
    }
}

/// Tests the privilege with an empty `BINLOG` statement. MariaDB checks privileges before it parses the
/// events.
async fn has_replay_privilege(conn: &mut Conn) -> Result<bool, Error> {
    /// ER_SPECIFIC_ACCESS_DENIED_ERROR.
    const DENIED: u16 = 1227;
    match conn.query_drop("BINLOG ''").await {
        Ok(()) => Ok(true),
        Err(Error::Server(error)) => Ok(error.code != DENIED),
        Err(error) => Err(error),
    }
}

/// Runs a statement for which a privilege may be missing.
async fn allowed(conn: &mut Conn, statement: &str) -> Result<bool, Error> {
    match conn.query_drop(statement).await {
        Ok(()) => Ok(true),
        Err(Error::Server(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Replays runs of rows that were all written under one format, in their order.
pub(super) async fn replay(session: &mut TargetSession, runs: &[RowGroup<'_>]) -> Result<(), StepFailure> {
    let (Some(first), Some(limit_bytes)) = (runs.first(), session.replayer.limit_bytes) else {
        return Ok(());
    };
    let format = Arc::clone(&first.rows[0].delivery.format);
    let doing = format!("writing {}", tables(runs));
    let flavour = session.replayer.flavour;
    if flavour == Flavour::MariaDb && session.replayer.format.as_deref() != Some(&*format) {
        session.ask(&binlog_statement(&format), &doing).await?;
        session.replayer.format = Some(format);
    }
    let fresh = ReplayBuilder::new(limit_bytes, flavour);
    let builder = std::mem::replace(&mut session.replayer.builder, fresh);
    let mut statements = Statements { place: session.options.place(), runs, row: 0, builder };
    let mut next = statements.next()?;
    while let Some(statement) = next {
        session.deferred.replay(statement.len());
        // A `BINLOG` statement must be the last in its request, because the server replies as if nothing
        // followed it.
        let run = session.ask(&statement, &doing);
        // The next statement is built while the server runs this one.
        let (result, following) = tokio::join!(biased; run, async { statements.next() });
        session.deferred.replayed();
        result.map_err(|failure| failure.about(runs.iter().map(|run| &run.table.name)))?;
        next = following?;
        statements.builder.give_back(statement);
    }
    session.replayer.builder = statements.builder;
    Ok(())
}

/// Replays what a cascade does to rows whose images have only the columns at these places of the table `map`.
pub(super) async fn replay_children(
    session: &mut TargetSession,
    map: &[u8],
    places: &[usize],
    write: &ChildWrite,
) -> Result<(), StepFailure> {
    let (flavour, doing) = (session.replayer.flavour, format!("writing {}", write.key.child));
    if flavour == Flavour::MariaDb && session.replayer.format.is_none() {
        let format = mariadb_format();
        session.ask(&binlog_statement(&format), &doing).await?;
        session.replayer.format = Some(format.into());
    }
    // An event starts with its time, which the target logs.
    let map = [&((write.rows.time.0 / 1_000_000) as u32).to_le_bytes()[..], &map[4..]].concat();
    let mut builder = ReplayBuilder::new(session.replayer.limit_bytes.unwrap_or_default(), flavour);
    let added = builder.partial_rows(&map, places, write.rows().map(|row| (row.before, row.after)));
    added.expect("the map was read when it was made");
    for statement in builder.statements() {
        session.deferred.replay(statement.len());
        let result = session.ask(&statement, &doing).await;
        session.deferred.replayed();
        result?;
    }
    Ok(())
}

/// Builds the `BINLOG` statements for some row groups, one at a time.
struct Statements<'a> {
    /// Names the target in messages.
    place: String,
    /// The groups that remain. The first one continues at `row`.
    runs: &'a [RowGroup<'a>],
    row: usize,
    builder: ReplayBuilder,
}

impl Statements<'_> {
    fn next(&mut self) -> Result<Option<String>, StepFailure> {
        loop {
            if let Some(statement) = self.builder.next_statement() {
                return Ok(Some(statement));
            }
            let Some((run, others)) = self.runs.split_first() else {
                self.builder.end();
                return Ok(self.builder.next_statement());
            };
            let rows = &run.rows[self.row..];
            let rows = &rows[..rows.len().min(ROWS_AT_ONCE)];
            add(&mut self.builder, run, rows).map_err(|error| {
                let reason = StopCode::RowUnreadable.because(format!(
                    "rows of {} cannot be applied as row events at {}: {error}. Skip this change, and then \
                     copy the table again",
                    run.table.name, self.place
                ));
                StepFailure::does_not_fit(reason.about([&run.table.name]))
            })?;
            self.row += rows.len();
            if self.row == run.rows.len() {
                (self.runs, self.row) = (others, 0);
            }
        }
    }
}

fn add(builder: &mut ReplayBuilder, run: &RowGroup<'_>, rows: &[RowWrite]) -> Result<(), Malformed> {
    let first = &rows[0];
    let described = first.delivery.transaction.rows().expect("a delivery with a row to write has rows");
    let table_map = first.delivery.transaction.bytes(described.tables[usize::from(first.table)].table_map);
    let key = KeyImage::of(&run.table, run.has_generated);
    let images = rows.iter().flat_map(|row| {
        let bytes = |span| row.delivery.transaction.bytes(span);
        let (before, after) = match row.op {
            WriteOp::Insert { after } => (None, Some(bytes(after))),
            WriteOp::Update { before, after } => (Some(bytes(before)), Some(bytes(after))),
            WriteOp::Delete { before } => (Some(bytes(before)), None),
            WriteOp::DeleteHolder { .. } => unreachable!("a row known by a unique key has no image"),
        };
        before.into_iter().chain(after)
    });
    builder.rows(kind(&first.op), table_map, key.as_ref(), images)
}

fn kind(op: &WriteOp) -> RowsKind {
    match op {
        WriteOp::Insert { .. } => RowsKind::Write,
        WriteOp::Update { .. } => RowsKind::Update,
        WriteOp::Delete { .. } | WriteOp::DeleteHolder { .. } => RowsKind::Delete,
    }
}

/// The tables of the runs, for messages.
fn tables(runs: &[RowGroup<'_>]) -> String {
    let mut names: Vec<String> = runs.iter().map(|run| run.table.name.to_string()).collect();
    names.sort();
    names.dedup();
    names.join(", ")
}
