//! Groups a stream of binlog events into transactions, without doing any I/O.
//!
//! A large transaction is emitted in chunks, so at most `spill_bytes` and one event are held. Positions have
//! 64 bits. An event that is not understood is an error, because skipping it could lose rows.

mod statements;
mod xa;

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};

pub use super::assembled::{AssembleError, Assembled, Ending, RawDdl, RawTransaction, TxChunk};
use super::control_events::{AlterPhase, GtidEvent, Heartbeat, Rotate, log_index};
use super::event::{CHECKSUM_BYTES, EventHeader, EventType};
use super::format::{Checksum, Format};
use super::left_out::{self, Filled};
use super::missing_rows::{LeftOut, MissingRows};
use super::mysql_gtid::MySqlGtidEvent;
use super::open_transaction::OpenTransaction;
use super::partial;
use super::payload::Payload;
use super::rows::{RowsError, RowsEvent, StatementPart, deletes, unpack};
use super::savepoints::RolledBack;
use super::table_map::TableMap;
use crate::common::byte_cursor::Malformed;
use crate::common::scn::Scn;
use crate::common::tables::WEFT_SCHEMA;
use crate::common::time::Micros;
use crate::common::transaction::DdlKind;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AssemblerConfig {
    /// An open transaction with more bytes of events than this is emitted in chunks.
    pub spill_bytes: usize,
}

/// Groups events into transactions.
#[derive(Debug)]
pub struct Assembler {
    config: AssemblerConfig,
    format: Option<Format>,
    file: String,
    log_index: u32,
    log_pos: u64,
    open: Option<OpenTransaction>,
    /// A buffer that is reused for the events of the next transaction.
    memory: BytesMut,
    /// The rest of a compressed transaction.
    payload: Option<Payload>,
}

impl Assembler {
    pub fn new(config: AssemblerConfig) -> Assembler {
        Assembler {
            config,
            format: None,
            file: String::new(),
            log_index: 0,
            log_pos: 0,
            open: None,
            memory: BytesMut::new(),
            payload: None,
        }
    }

    /// Sets where the dump begins. An open transaction and its chunks are discarded.
    pub fn place(&mut self, log_index: u32, log_pos: u64) {
        self.open = None;
        self.payload = None;
        self.log_index = log_index;
        self.log_pos = log_pos;
    }

    /// Number of the binlog file, and the position after the last event.
    pub fn position(&self) -> (u32, u64) {
        (self.log_index, self.log_pos)
    }

    /// The last format description event.
    pub fn format(&self) -> Option<&Format> {
        self.format.as_ref()
    }

    /// Bytes of events held for the open transaction.
    pub fn held_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, OpenTransaction::held_bytes)
    }

    /// Accepts the next event, without its checksum, as [`Checksums::strip`](super::format::Checksums::strip)
    /// returns it. A compressed transaction must be [unpacked](Assembler::unpack) before the next event is
    /// pushed.
    ///
    /// # Errors
    /// See [`AssembleError`]. The assembler's position must be set again before it is reused.
    pub fn push(&mut self, event: &[u8], out: &mut Vec<Assembled>) -> Result<(), AssembleError> {
        if self.payload.is_some() {
            return Err(AssembleError::NotEnded);
        }
        let header = EventHeader::parse(event)?;
        self.advance(header, event.len())?;
        self.take(event, header, out)
    }

    /// Decompresses more of a compressed transaction, in steps because it can be huge. Returns false once
    /// nothing is left, and the next event may be pushed.
    ///
    /// # Errors
    /// As [`Assembler::push`].
    pub fn unpack(&mut self, out: &mut Vec<Assembled>) -> Result<bool, AssembleError> {
        let before = out.len();
        while let Some(payload) = &mut self.payload
            && out.len() == before
        {
            let Some(event) = payload.next_event()? else {
                self.payload = None;
                break;
            };
            let header = EventHeader::parse(&event)?;
            if !belongs_in_payload(header.kind) {
                return Err(AssembleError::InPayload { kind: header.kind });
            }
            // Positions inside of a payload mean nothing: the transaction ends where the payload does.
            self.take(&event, header, out)?;
        }
        Ok(out.len() > before)
    }

    fn take(
        &mut self,
        event: &[u8],
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        use EventType::*;
        match header.kind {
            FormatDescription => self.format_description(event, header, out)?,
            Rotate => self.rotate(event, header, out)?,
            Heartbeat | HeartbeatV2 => self.heartbeat(event, header, out)?,
            Gtid => self.gtid(event, header)?,
            MysqlGtid | MysqlAnonymousGtid | MysqlTaggedGtid => self.mysql_gtid(event, header)?,
            // This is LOAD DATA, logged as a statement. The contents of the file preceded it.
            Query | QueryCompressed | ExecuteLoadQuery => self.query(event, header, out)?,
            Xid => self.close(header, Ending::Xid, out)?,
            TableMap => self.table_map(event, header, out)?,
            WriteRowsV1
            | UpdateRowsV1
            | DeleteRowsV1
            | WriteRowsV2
            | UpdateRowsV2
            | PartialUpdateRows
            | DeleteRowsV2
            | WriteRowsCompressedV1
            | UpdateRowsCompressedV1
            | DeleteRowsCompressedV1
            | WriteRowsCompressedV2
            | UpdateRowsCompressedV2
            | DeleteRowsCompressedV2 => {
                self.rows(event, header, out)?;
            }
            PartialRows => {
                let open =
                    self.open.as_mut().ok_or(AssembleError::OutsideTransaction { kind: header.kind })?;
                if let Some(whole) = open.fragments.push(event)? {
                    self.rows(&whole, EventHeader::parse(&whole)?, out)?;
                }
            }
            XaPrepare => self.xa_prepare(event, header, out)?,
            Incident => return Err(AssembleError::Incident),
            TransactionPayload if self.open.is_some() => self.payload = Some(Payload::open(event)?),
            TransactionPayload => return Err(AssembleError::OutsideTransaction { kind: header.kind }),
            StartV3 | PreGaWriteRows | PreGaUpdateRows | PreGaDeleteRows | Load | CreateFile | ExecLoad
            | NewLoad => {
                return Err(AssembleError::Unsupported { kind: header.kind });
            }
            Unknown(code) if !header.is_ignorable() => return Err(AssembleError::UnknownEvent { code }),
            // These events do not affect rows.
            Unknown(_) | Stop | IntVar | Slave | BeginLoadQuery | AppendBlock | DeleteFile | Rand
            | UserVar | IgnorableLog | RowsQuery | PreviousGtids | TransactionContext | ViewChange
            | AnnotateRows | BinlogCheckpoint | GtidList | StartEncryption => self.passed(header, out),
        }
        Ok(())
    }

    /// Moves the position past the event. A header has only its low 32 bits, or no position at all.
    fn advance(&mut self, header: EventHeader, bytes: usize) -> Result<(), Malformed> {
        let heartbeat = matches!(header.kind, EventType::Heartbeat | EventType::HeartbeatV2);
        if header.is_artificial() || heartbeat {
            return Ok(());
        }
        if header.log_pos != 0 {
            let low = u64::from(header.log_pos);
            let wrapped = (self.log_pos & !0xffff_ffff) | low;
            if wrapped >= self.log_pos {
                self.log_pos = wrapped;
            } else if self.open.is_some() {
                // Files are rotated between transactions, so 4 GiB can be passed only inside one. Any other
                // lower position belongs to an event that the dump repeated.
                self.log_pos = wrapped + (1 << 32);
            }
        } else if self.open.is_some() {
            let crc = self.format.as_ref().is_some_and(|format| format.checksum == Checksum::Crc32);
            self.log_pos += (bytes + if crc { CHECKSUM_BYTES } else { 0 }) as u64;
        }
        checked_position(self.log_pos).map(|_| ())
    }

    fn passed(&self, header: EventHeader, out: &mut Vec<Assembled>) {
        if self.open.is_none() && !header.is_artificial() && header.log_pos != 0 {
            out.push(self.moved(header));
        }
    }

    fn moved(&self, header: EventHeader) -> Assembled {
        let time = (header.timestamp != 0).then(|| Micros::from_secs(u64::from(header.timestamp)));
        Assembled::Moved { log_index: self.log_index, log_pos: self.log_pos, time }
    }

    /// Discards a transaction that has no end in its file. The server crashed, and rolled it back.
    fn abandon(&mut self, out: &mut Vec<Assembled>) {
        if let Some(open) = self.open.take()
            && open.chunks > 0
        {
            out.push(Assembled::Abandoned { gtid: open.gtid });
        }
    }

    fn format_description(
        &mut self,
        event: &[u8],
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        self.abandon(out);
        let format = Format::parse(event)?;
        if self.format.as_ref().is_none_or(|old| old.canonical() != format.canonical()) {
            out.push(Assembled::Format(Bytes::copy_from_slice(format.canonical())));
        }
        self.format = Some(format);
        self.passed(header, out);
        Ok(())
    }

    fn rotate(
        &mut self,
        event: &[u8],
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        self.abandon(out);
        let rotate = Rotate::parse(event)?;
        self.log_index =
            log_index(&rotate.file).ok_or_else(|| AssembleError::FileName(rotate.file.clone()))?;
        self.log_pos = checked_position(rotate.position)?;
        if self.file != rotate.file {
            self.file.clone_from(&rotate.file);
            out.push(Assembled::FileName(rotate.file));
        }
        out.push(self.moved(header));
        Ok(())
    }

    fn heartbeat(
        &mut self,
        event: &[u8],
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        let heartbeat = Heartbeat::parse(event)?;
        // A heartbeat for another file or an earlier position is ignored.
        if self.open.is_none() && heartbeat.file == self.file && heartbeat.position >= self.log_pos {
            self.log_pos = checked_position(heartbeat.position)?;
            out.push(self.moved(header));
        }
        Ok(())
    }

    fn gtid(&mut self, event: &[u8], header: EventHeader) -> Result<(), AssembleError> {
        let read = GtidEvent::parse(event)?;
        let open = OpenTransaction {
            gtid: Some(read.gtid),
            begun: !read.standalone,
            idle_alter: matches!(read.alter, Some(AlterPhase::Start | AlterPhase::Rollback)),
            ..OpenTransaction::at(header)
        };
        self.begin(open)
    }

    /// A BEGIN follows this event, unless it starts a single statement.
    fn mysql_gtid(&mut self, event: &[u8], header: EventHeader) -> Result<(), AssembleError> {
        let MySqlGtidEvent { gtid, commit_time } = MySqlGtidEvent::parse(event)?;
        let open = OpenTransaction::at(header);
        self.begin(OpenTransaction { gtid, time: commit_time.unwrap_or(open.time), ..open })
    }

    fn begin(&mut self, open: OpenTransaction) -> Result<(), AssembleError> {
        if self.open.is_some() {
            return Err(AssembleError::NotEnded);
        }
        self.open = Some(OpenTransaction { events: std::mem::take(&mut self.memory), ..open });
        Ok(())
    }

    fn table_map(
        &mut self,
        event: &[u8],
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        let format = self.format.as_ref().ok_or(AssembleError::NoFormat { kind: header.kind })?;
        TableMap::parse(event, format)?;
        let open = self.open.as_mut().ok_or(AssembleError::OutsideTransaction { kind: header.kind })?;
        let chunk = open.table_map(event, self.config.spill_bytes);
        out.extend(chunk?.map(Assembled::Chunk));
        Ok(())
    }

    fn rows(
        &mut self,
        event: &[u8],
        header: EventHeader,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        self.open.iter_mut().for_each(|open| open.written_at(header));
        let format = self.format.as_ref().ok_or(AssembleError::NoFormat { kind: header.kind })?;
        let (event, ends_statement) = match self.whole_rows(event, header.kind, format) {
            Err(AssembleError::Rows(RowsError::NotFull)) => {
                return self.rows_without_columns(event, header.kind, out);
            }
            whole => whole?,
        };
        let open = self.open.as_mut().ok_or(AssembleError::OutsideTransaction { kind: header.kind })?;
        let chunk = open.rows(&event, ends_statement, self.config.spill_bytes);
        out.extend(chunk.map(Assembled::Chunk));
        Ok(())
    }

    /// Returns the decompressed and expanded event, and whether it ends its statement.
    fn whole_rows<'a>(
        &self,
        event: &'a [u8],
        kind: EventType,
        format: &Format,
    ) -> Result<(Cow<'a, [u8]>, bool), AssembleError> {
        let event = match kind {
            EventType::PartialUpdateRows => Cow::Owned(self.complete(event, format)?),
            _ => unpack(event)?,
        };
        let ends_statement = RowsEvent::parse(&event, format)?.ends_statement();
        Ok((event, ends_statement))
    }

    /// Handles rows that lack columns, because of the server or the session's `binlog_row_image`.
    fn rows_without_columns(
        &mut self,
        event: &[u8],
        kind: EventType,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        let format = self.format.as_ref().ok_or(AssembleError::NoFormat { kind })?;
        let open = self.open.as_mut().ok_or(AssembleError::OutsideTransaction { kind })?;
        let StatementPart { table_id, ends_statement } = StatementPart::of(event)?;
        let maps = open.maps_of_statement().filter_map(|map| Some((map, TableMap::parse(map, format).ok()?)));
        let found = { maps }.find(|(_, map)| map.table_id == table_id);
        let (bytes, map) = found.ok_or(AssembleError::NoTableMap { table_id })?;
        // Weft's sessions use the global setting. Of Weft's rows, only written marks must be complete.
        if map.name().schema == WEFT_SCHEMA {
            if map.name().table == "mark" && !deletes(kind) {
                return Err(AssembleError::PartialMark);
            }
            open.rows_passed(ends_statement);
            return Ok(());
        }
        // Partial JSON updates cannot be expanded when columns are missing.
        if kind == EventType::PartialUpdateRows {
            let name = map.name();
            open.missing.add_partial(name);
            open.rows_passed(ends_statement);
            return Ok(());
        }
        let Filled { event, left_out } = left_out::fill(&unpack(event)?, &map.bare_columns()?, format)?;
        let left_out = LeftOut { table_map: bytes.to_vec(), columns: left_out };
        open.missing.add_left_out(left_out);
        let chunk = open.rows(&event, ends_statement, self.config.spill_bytes);
        out.extend(chunk.map(Assembled::Chunk));
        Ok(())
    }

    /// Expands a partial JSON update into whole rows.
    fn complete(&self, event: &[u8], format: &Format) -> Result<Vec<u8>, AssembleError> {
        let table_id = StatementPart::of(event)?.table_id;
        for map in self.open.iter().flat_map(OpenTransaction::maps_of_statement) {
            let map = TableMap::parse(map, format)?;
            if map.table_id == table_id {
                return Ok(partial::complete(event, &map.bare_columns()?, format)?);
            }
        }
        Err(AssembleError::NoTableMap { table_id })
    }

    fn close(
        &mut self,
        header: EventHeader,
        ends: Ending,
        out: &mut Vec<Assembled>,
    ) -> Result<(), AssembleError> {
        let transaction = self.ended(header, ends, out)?;
        out.push(Assembled::Transaction(transaction));
        Ok(())
    }

    /// Takes the open transaction, or the rest of it after its chunks.
    fn ended(
        &mut self,
        header: EventHeader,
        ends: Ending,
        out: &mut Vec<Assembled>,
    ) -> Result<RawTransaction, AssembleError> {
        let mut open = self.open.take().ok_or(AssembleError::OutsideTransaction { kind: header.kind })?;
        if open.fragments.are_pending() {
            return Err(AssembleError::NotEnded);
        }
        let rolled_back = ends == Ending::Rollback;
        if rolled_back && open.chunks > 0 {
            out.push(Assembled::Abandoned { gtid: open.gtid.clone() });
        }
        let mut transaction = RawTransaction {
            log_index: self.log_index,
            log_pos: self.log_pos,
            gtid: open.gtid.take(),
            server_id: open.server_id,
            commit_time: open.time,
            write_time: open.rows_time.map_or(open.time, |time| time.min(open.time)),
            events: Bytes::new(),
            chunks: 0,
            rolled_back: RolledBack::default(),
            statements: Vec::new(),
            missing: MissingRows::default(),
            ends,
        };
        if rolled_back {
            // A rollback restores no table that a failed `CREATE OR REPLACE … SELECT` dropped on MariaDB.
            open.statements.retain(|ddl| ddl.kind == DdlKind::Destructive);
            open.statements.iter().for_each(|ddl| transaction.missing.add_statement(ddl));
            transaction.statements = open.statements;
        } else {
            transaction.chunks = open.chunks;
            transaction.rolled_back = std::mem::take(&mut open.rolled_back);
            transaction.statements = std::mem::take(&mut open.statements);
            transaction.missing = std::mem::take(&mut open.missing);
            (transaction.events, self.memory) = open.into_events();
        }
        Ok(transaction)
    }
}

/// Events of a transaction, between its GTID and its end.
fn belongs_in_payload(kind: EventType) -> bool {
    use EventType::*;
    !matches!(
        kind,
        FormatDescription
            | Rotate
            | Stop
            | Heartbeat
            | HeartbeatV2
            | PreviousGtids
            | TransactionPayload
            | Gtid
            | GtidList
            | MysqlGtid
            | MysqlAnonymousGtid
            | MysqlTaggedGtid
    )
}

/// Refuses a position that does not fit into an SCN.
fn checked_position(log_pos: u64) -> Result<u64, Malformed> {
    if log_pos <= Scn::LOG_POS_MAX {
        return Ok(log_pos);
    }
    Err(Malformed::Invalid { what: "binlog position", found: log_pos })
}

#[cfg(test)]
#[path = "assembler_tests.rs"]
mod tests;
