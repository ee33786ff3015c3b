//! The transaction that the assembler is currently reading. It collects events and tracks savepoints, and
//! splits off chunks so that its memory stays bounded.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::assembled::{AssembleError, TxChunk};
use super::event::EventHeader;
use super::fragments::Fragments;
use super::missing_rows::MissingRows;
use super::savepoints::{ChunkOffset, RolledBack, Savepoint, Savepoints};
use crate::common::gtid::Gtid;
use crate::common::time::Micros;
use crate::common::transaction::{Ddl, DdlKind};

/// Most tables that one statement can lock.
const TABLE_MAPS_MAX: usize = 4096;

/// Most memory for events that is kept between transactions.
const MEMORY_KEPT_BYTES: usize = 1 << 20;

/// A transaction whose end has not come yet.
#[derive(Debug, Default)]
pub(super) struct OpenTransaction {
    pub(super) gtid: Option<Gtid>,
    pub(super) server_id: u32,
    pub(super) time: Micros,
    /// On MariaDB, the time of the latest rows event.
    pub(super) rows_time: Option<Micros>,
    /// Whether a BEGIN was seen or is implied. Otherwise the next statement is outside any transaction.
    pub(super) begun: bool,
    /// Whether this is the start or the rollback of a two-phase ALTER, which changes nothing.
    pub(super) idle_alter: bool,
    /// DDL inside of the transaction (CREATE TABLE … SELECT).
    pub(super) statements: Vec<Ddl>,
    pub(super) missing: MissingRows,
    pub(super) chunks: u32,
    pub(super) events: BytesMut,
    pub(super) has_rows: bool,
    /// The ranges in `events` of the current statement's table maps. Its rows in the next chunk need them
    /// again.
    pub(super) maps: Vec<Range<usize>>,
    pub(super) savepoints: Savepoints,
    pub(super) rolled_back: RolledBack,
    /// The parts of a fragmented rows event.
    pub(super) fragments: Fragments,
}

impl OpenTransaction {
    /// Starts a transaction with the server id and time of its first event.
    pub(super) fn at(header: EventHeader) -> OpenTransaction {
        let time = Micros::from_secs(u64::from(header.timestamp));
        OpenTransaction { server_id: header.server_id, time, ..OpenTransaction::default() }
    }

    /// Notes the time of a rows event.
    pub(super) fn written_at(&mut self, header: EventHeader) {
        if matches!(self.gtid, Some(Gtid::MariaDb(_))) {
            self.rows_time = self.rows_time.max(Some(Micros::from_secs(u64::from(header.timestamp))));
        }
    }

    /// Bytes of events held.
    pub(super) fn held_bytes(&self) -> usize {
        self.events.len()
    }

    pub(super) fn table_map(
        &mut self,
        event: &[u8],
        spill_bytes: usize,
    ) -> Result<Option<TxChunk>, AssembleError> {
        if self.maps.len() >= TABLE_MAPS_MAX {
            return Err(AssembleError::TooManyTables);
        }
        let chunk = self.make_room(event.len(), spill_bytes);
        let at = self.events.len();
        self.events.extend_from_slice(event);
        self.maps.push(at..self.events.len());
        Ok(chunk)
    }

    pub(super) fn rows(&mut self, event: &[u8], ends_statement: bool, spill_bytes: usize) -> Option<TxChunk> {
        let chunk = self.make_room(event.len(), spill_bytes);
        self.events.extend_from_slice(event);
        self.has_rows = true;
        self.rows_passed(ends_statement);
        chunk
    }

    /// Notes that a rows event was read. After the last one of a statement, its table maps are no longer
    /// valid.
    pub(super) fn rows_passed(&mut self, ends_statement: bool) {
        if ends_statement {
            self.maps.clear();
        }
    }

    /// Adds a DDL statement that is part of the transaction. The rows that a destructive one removes have no
    /// row events.
    pub(super) fn ddl(&mut self, ddl: Ddl, event: &[u8]) {
        if ddl.kind == DdlKind::Destructive {
            self.missing.add_statement(&ddl);
        } else if self.events.is_empty() && self.chunks == 0 {
            self.events.extend_from_slice(event);
        }
        self.statements.push(ddl);
    }

    /// Splits off the held events as a chunk if the next event would not fit.
    fn make_room(&mut self, event_bytes: usize, spill_bytes: usize) -> Option<TxChunk> {
        if !self.has_rows || self.events.len() + event_bytes <= spill_bytes {
            return None;
        }
        let events = self.events.split().freeze();
        let index = self.chunks;
        self.chunks += 1;
        self.has_rows = false;
        for map in &mut self.maps {
            let at = self.events.len();
            self.events.extend_from_slice(&events[map.clone()]);
            *map = at..self.events.len();
        }
        Some(TxChunk { index, gtid: self.gtid.clone(), events })
    }

    /// The table maps of the statement that is being read, the last one first.
    pub(super) fn maps_of_statement(&self) -> impl Iterator<Item = &[u8]> {
        self.maps.iter().rev().map(|map| &self.events[map.clone()])
    }

    pub(super) fn savepoint(&mut self, name: &str) {
        self.savepoints.set(name, ChunkOffset { chunk: self.chunks, bytes: self.events.len() });
    }

    /// Drops the rows after the savepoint.
    pub(super) fn roll_back_to(&mut self, name: String) -> Result<(), AssembleError> {
        let Savepoint { at: savepoint, is_ambiguous } =
            self.savepoints.roll_back_to(&name).ok_or(AssembleError::Savepoint(name))?;
        if is_ambiguous {
            self.missing.add_ambiguous_rollback();
        }
        if savepoint.chunk == self.chunks {
            self.events.truncate(savepoint.bytes);
        } else {
            self.rolled_back.add(savepoint, self.chunks);
            self.events.clear();
        }
        self.has_rows = !self.events.is_empty();
        self.maps.clear();
        Ok(())
    }

    /// Returns the events, and a buffer for the next transaction. That buffer reuses their memory once they
    /// are dropped.
    pub(super) fn into_events(mut self) -> (Bytes, BytesMut) {
        let events = self.events.split().freeze();
        let is_large = events.len() > MEMORY_KEPT_BYTES;
        (events, if is_large { BytesMut::new() } else { self.events })
    }
}
