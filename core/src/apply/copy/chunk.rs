//! A chunk is the set of rows that one `SELECT` of a table copy returns. Chunks are sent between nodes
//! serialized with rkyv and compressed with zstd.

use std::sync::Arc;

use bytes::Bytes;
use rkyv::rancor::Error as Rancor;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use crate::capture::binlog::format::Format;
use crate::capture::stamp::{Resolved, ScanError, Scanner};
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::{Column, TableVersion, UNLISTED};
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::transport::channel::throttle::RateLimit;
use crate::transport::delivery::Delivery;
use crate::transport::link::message::MESSAGE_BYTES_MAX;

/// The first of zstd's fast levels.
const LEVEL: i32 = -1;

/// The primary key of the row that was read last.
#[derive(
    Archive, Serialize, Deserialize, serde::Serialize, serde::Deserialize, Debug, Clone, PartialEq, Eq,
)]
pub struct KeyCursor {
    /// The names, types and collations of the key's columns. If they change, the rows sort differently and
    /// the table is read again from the start.
    pub order: String,
    /// As [`printed`](crate::capture::binlog::pack::printed) gives them.
    pub values: Vec<Vec<u8>>,
}

impl KeyCursor {
    /// The [`order`](KeyCursor::order) of the table's cursors.
    pub fn order_of(table: &TableVersion) -> String {
        let part = |at: &u16| {
            let Column { name, column_type, collation, .. } = &table.columns[usize::from(*at)];
            format!("{name} {} {collation}", column_type.as_deref().unwrap_or_default())
        };
        table.primary_key.iter().map(part).collect::<Vec<_>>().join(", ")
    }
}

/// The size limits of a chunk. A chunk of a single row may exceed the byte limit.
#[derive(serde::Serialize, serde::Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkSize {
    pub rows: u64,
    pub bytes: u64,
}

impl ChunkSize {
    /// Sizes a chunk at a twentieth of the rate limit per second, because changes wait until the rate limit
    /// has let the chunks before them through. The mark that lists the chunk's keys must also fit into one
    /// packet of the target.
    pub fn within(limit: RateLimit, batch_rows_max: u64, packet_bytes: u64) -> ChunkSize {
        let share = |limit: Option<u64>| limit.map_or(u64::MAX, |limit| limit / 20);
        ChunkSize {
            rows: share(limit.rows).min(batch_rows_max).min(packet_bytes / 64).clamp(1, 2_500),
            bytes: share(limit.bytes).clamp(1, 3 << 19),
        }
    }

    /// Returns the size for the next chunk, assuming that its rows are about as long as those in `last`. It
    /// avoids asking for more rows than fit, because aborting a read closes the connection.
    #[must_use]
    pub fn behind(self, last: &ChunkRows) -> ChunkSize {
        let fit = self.bytes * 3 / 4 * last.count / last.events.len().max(1) as u64;
        ChunkSize { rows: fit.clamp(1, self.rows), ..self }
    }
}

/// The result of one `SELECT`.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct ChunkRows {
    pub table: TableVersion,
    /// The rows as canonical table map and write rows events. It is empty if there are no rows.
    pub events: Vec<u8>,
    pub count: u64,
    /// Where the next chunk starts, or `None` at the end of the table.
    pub next: Option<KeyCursor>,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct Chunk {
    pub rows: ChunkRows,
    /// The source's format description event, canonical.
    pub format: Vec<u8>,
    /// The read saw no change after this SCN.
    pub high: Scn,
    pub read_at: Micros,
}

impl Chunk {
    pub fn pack(&self) -> Vec<u8> {
        let archive = rkyv::to_bytes::<Rancor>(self).expect("plain data is always archived");
        zstd::bulk::compress(&archive, LEVEL).expect("zstd packs any bytes")
    }

    /// Returns `None` if the bytes are not a valid chunk.
    pub fn unpack(packed: &[u8]) -> Option<Chunk> {
        let bytes = zstd::zstd_safe::get_frame_content_size(packed).ok()??;
        let mut archive = AlignedVec::<16>::new();
        archive.resize((bytes <= MESSAGE_BYTES_MAX.into()).then_some(bytes as usize)?, 0);
        zstd::bulk::decompress_to_buffer(packed, &mut archive).ok()?;
        rkyv::from_bytes::<Chunk, Rancor>(&archive).ok().filter(|chunk| chunk.rows.table.is_valid())
    }

    /// Converts the chunk to a transaction at `high` that inserts the rows.
    ///
    /// # Errors
    /// The events do not match the table.
    pub fn into_delivery(self) -> Result<Delivery, ScanError> {
        let (table, events) = (Arc::new(self.rows.table), Bytes::from(self.rows.events));
        let format = Format::parse(&self.format)
            .map_err(|_| Malformed::Short { what: "format description of a copied chunk" })?;
        let scanned =
            Scanner::new("").scan(&events, &format, 0, &mut |_| Resolved::Wanted(UNLISTED, table.clone()))?;
        Ok(Delivery::unlogged(
            (self.high, self.read_at),
            scanned.rows,
            scanned.raw,
            [table].into(),
            self.format.into(),
        ))
    }
}
