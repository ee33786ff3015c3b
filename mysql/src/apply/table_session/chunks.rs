//! Reads a table in the order of its primary key, a chunk at a time.

use weft_actors::node::fill::{ChunkQuery, CopyError};
use weft_actors::ports::TargetError;
use weft_core::apply::copy::chunk::{ChunkRows, KeyCursor};
use weft_core::capture::binlog::image::{ENUM, SET, real_type};
use weft_core::capture::binlog::pack;
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::key::exact::primary_with_prefix;
use weft_core::common::catalog::Column;
use weft_core::common::scn::LogPosition;
use weft_core::common::tables::{TableName, quote};

use super::TableSession;
use crate::apply::errors::StepFailure;
use crate::apply::row_packer::PackedTable;
use crate::apply::values::printed_values;
use crate::checked_query::row_by_row;
use crate::dialect::TAKES_WRITES;
use crate::key_match::after_key;

impl TableSession {
    /// Returns the chunk's rows, the server's id, and the end of its binlog after the read.
    pub async fn chunk(&mut self, query: &ChunkQuery) -> Result<(ChunkRows, (u32, LogPosition)), CopyError> {
        self.chunk_with_keys(query, None).await
    }

    /// Like [`Self::chunk`], and also appends each row's key to `keys`.
    pub async fn chunk_with_keys(
        &mut self,
        query: &ChunkQuery,
        keys: Option<&mut Vec<KeyCursor>>,
    ) -> Result<(ChunkRows, (u32, LogPosition)), CopyError> {
        Ok((self.chunk_named(query, None, keys).await?, self.position().await?))
    }

    /// Reads a chunk without a position. If there is an `alias`, the rows are those of a table with that name.
    pub(crate) async fn chunk_named(
        &mut self,
        query: &ChunkQuery,
        alias: Option<&TableName>,
        keys: Option<&mut Vec<KeyCursor>>,
    ) -> Result<ChunkRows, CopyError> {
        self.see_all_that_is_logged().await?;
        self.begin().await?;
        let (rows, is_cut) = match self.walk(query, alias, keys).await {
            Ok(read) => read.ok_or(CopyError::Keyless)?,
            Err(failure) => return Err(self.cannot_read(&query.table, failure).await),
        };
        if is_cut {
            self.abandon_result().await?;
        }
        self.run("ROLLBACK").await?;
        Ok(rows)
    }

    /// What a failure to read the table means for its copy.
    pub(super) async fn cannot_read(&mut self, table: &TableName, failure: StepFailure) -> CopyError {
        match failure {
            StepFailure::LockTimedOut => CopyError::Waits(format!(
                "it is locked at {}; the copy resumes when the lock is released",
                self.options.target
            )),
            StepFailure::Refused { .. } if self.is_missing(table).await => CopyError::Dropped,
            failure => TargetError::from(failure).into(),
        }
    }

    /// Makes all logged transactions visible to the next read, by committing a write. A transaction is in the
    /// binlog a moment before reads see it, but transactions become visible in binlog order.
    pub(crate) async fn see_all_that_is_logged(&mut self) -> Result<(), TargetError> {
        self.run(&format!(
            "INSERT INTO weft.heartbeat (instance, written, node) SELECT '/copy', 0, '' FROM DUAL WHERE {TAKES_WRITES} \
             ON DUPLICATE KEY UPDATE written = written + 1"
        ))
        .await?;
        match self.conn.affected_rows() {
            0 => Err(TargetError::Busy(crate::apply::recover::read_only(&self.options))),
            _ => Ok(()),
        }
    }

    /// Reads one chunk. The flag is true if the byte limit was reached before the result ended. Returns
    /// `None` if the table has no key.
    async fn walk(
        &mut self,
        ChunkQuery { table: name, after, size }: &ChunkQuery,
        alias: Option<&TableName>,
        mut keys: Option<&mut Vec<KeyCursor>>,
    ) -> Result<Option<(ChunkRows, bool)>, StepFailure> {
        let table = self.packed_as(name, alias).await?;
        let (key, order) = (&table.table.primary_key, KeyCursor::order_of(&table.table));
        if key.is_empty() {
            return Ok(None);
        }
        let behind =
            after.as_ref().filter(|after| after.order == order).and_then(|after| self.behind(&table, after));
        let sql = format!(
            "SELECT {} FROM {} t FORCE INDEX ({}) WHERE {} ORDER BY {} LIMIT {}",
            table.printed(),
            name.quoted(),
            quote(&table.shape.key_index),
            behind.as_deref().unwrap_or("TRUE"),
            key_order(&table),
            size.rows
        );
        let cursor = |values: &[Option<Vec<u8>>]| {
            let value = |at: &u16| values.get(usize::from(*at) + 1).cloned().flatten().unwrap_or_default();
            KeyCursor { order: order.clone(), values: key.iter().map(value).collect() }
        };
        let failed = |error| self.options.failure(&error, &format!("reading rows of {name}"));
        let mut answer = row_by_row(&mut self.conn, sql).await.map_err(failed)?;
        let (mut images, mut count, mut last, mut is_cut) = (Vec::new(), 0, Vec::new(), false);
        while !is_cut && let Some(row) = answer.next().await.map_err(failed)? {
            last = printed_values(row, 0);
            images.extend(table.row_image(&self.options, &last)?);
            keys.iter_mut().for_each(|keys| keys.push(cursor(&last)));
            count += 1;
            is_cut = images.len() as u64 >= size.bytes && count < size.rows;
        }
        if !is_cut {
            answer.drop_result().await.map_err(failed)?;
        }
        let next = (is_cut || count == size.rows).then(|| cursor(&last));
        let events = if count == 0 { Vec::new() } else { table.events(RowsKind::Write, &images) };
        Ok(Some((ChunkRows { table: table.table.clone(), events, count, next }, is_cut)))
    }

    /// The condition that a row comes after the cursor, or None if the cursor's values do not fit this key. The values come
    /// from another instance, so they are converted before they go into SQL.
    pub(super) fn behind(&self, table: &PackedTable, cursor: &KeyCursor) -> Option<String> {
        let (columns, key) = (&table.table.columns, &table.table.primary_key);
        let mut values = vec![None; columns.len()];
        key.iter().zip(&cursor.values).for_each(|(at, value)| values[usize::from(*at)] = Some(value.clone()));
        let image = pack::image(columns, &values, |at| !key.contains(&at)).ok()?;
        let (_, literals) = table.key_of(&self.options, &image).ok()?;
        let parts = key_columns(table).zip(literals).zip(&cursor.values);
        after_key(parts.map(|((column, literal), printed)| bounds(table, column, &literal, printed)))
    }
}

fn key_columns(table: &PackedTable) -> impl Iterator<Item = &Column> {
    table.table.primary_key.iter().map(|at| &table.table.columns[usize::from(*at)])
}

/// The list for `ORDER BY` that sorts the rows by their primary key.
pub(super) fn key_order(table: &PackedTable) -> String {
    key_columns(table).map(|column| sorted(table, column)).collect::<Vec<_>>().join(",")
}

/// The expression by which rows are sorted and compared with the cursor.
fn sorted(table: &PackedTable, column: &Column) -> String {
    let name = format!("t.{}", quote(&column.name));
    let prefixes = primary_with_prefix(&table.table).map(|key| key.parts()).unwrap_or_default();
    let mut prefixed = prefixes.iter().filter(|part| part.prefix.is_some());
    if table.is_misordered(column) {
        format!("HEX({name})")
    } else if prefixed.any(|part| table.table.columns[usize::from(part.column)].name == column.name) {
        // Prefixes can be in another order than their values, so a range of the index would miss rows.
        format!("CONCAT({name})")
    } else {
        name
    }
}

/// Returns the conditions that the column is greater than a value, and that it is equal. ENUM and SET are
/// sorted by their numbers.
fn bounds(table: &PackedTable, column: &Column, literal: &str, printed: &[u8]) -> [String; 2] {
    let name = sorted(table, column);
    let number: u64 = String::from_utf8_lossy(printed).parse().unwrap_or_default();
    match real_type(column.type_code, column.meta) {
        // The server uses an ENUM's index only for a list of values, and not for a range.
        ENUM => {
            let later = (number.saturating_add(1)..=column.labels.len() as u64)
                .map(|later| format!(" OR {name} = {later}"));
            [format!("FALSE{}", later.collect::<String>()), format!("{name} = {number}")]
        }
        SET => [">", "="].map(|sign| format!("CAST({name} AS UNSIGNED) {sign} {number}")),
        _ if table.is_misordered(column) => [">", "="].map(|sign| format!("{name} {sign} HEX({literal})")),
        _ => [">", "="].map(|sign| format!("{name} {sign} {literal}")),
    }
}
