//! The model of `weft.conflict` at the site that decides conflicts by a rule. Its rows are reconstructed from
//! the model's binlog.

use weft_core::common::key_hash::KeyHash;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::Ruling;
use weft_core::transport::filter::verdict::Verdict;

use super::{BinlogEvent, LoggedTransaction};
use crate::sim::database::Database;
use crate::sim::row::{ModelRowId, Row};

/// A conflict between two changes of one row. A row of None is deleted.
#[derive(Debug, Clone, PartialEq)]
pub struct RowConflict {
    /// The id of the direction's source.
    pub source: u16,
    pub scn: Scn,
    pub key: KeyHash,
    pub place: ModelRowId,
    pub incoming: (Version, Option<Row>),
    pub local: (Version, Option<Row>),
    pub base: Option<Version>,
    pub verdict: Verdict,
    /// Whether it was recorded for the rule to decide.
    pub opens: bool,
}

impl RowConflict {
    /// The row that lost by last-write-wins.
    pub fn loser(&self) -> Option<Row> {
        if self.verdict == Verdict::IncomingWon { self.local.1 } else { self.incoming.1 }
    }
}

/// A change to the conflict log.
#[derive(Debug, Clone, PartialEq)]
pub enum ConflictLogWrite {
    Insert(Box<RowConflict>),
    Close { id: u64, key: KeyHash, ruling: Ruling, stands_for: Option<Version> },
}

/// A row of the conflict log.
#[derive(Debug, Clone, Copy)]
pub struct ConflictLogRow<'a> {
    /// Its index in [`Database::conflict_log`].
    pub id: u64,
    pub recorded_at: Micros,
    pub conflict: &'a RowConflict,
    pub ruling: Ruling,
    pub stands_for: Option<Version>,
}

impl LoggedTransaction {
    /// Whether the conflict resolver wrote this transaction.
    pub fn closes_conflicts(&self) -> bool {
        self.events
            .iter()
            .any(|event| matches!(event, BinlogEvent::ConflictLog(ConflictLogWrite::Close { .. })))
    }
}

impl Database {
    /// The committed rows, oldest first.
    pub fn conflict_log(&self) -> Vec<ConflictLogRow<'_>> {
        let mut rows: Vec<ConflictLogRow<'_>> = Vec::new();
        for logged in &self.binlog {
            for event in &logged.events {
                match event {
                    BinlogEvent::ConflictLog(ConflictLogWrite::Insert(conflict)) => {
                        let (id, recorded_at) = (rows.len() as u64, logged.time);
                        let ruling = if conflict.opens { Ruling::Open } else { Ruling::None };
                        rows.push(ConflictLogRow { id, recorded_at, conflict, ruling, stands_for: None });
                    }
                    BinlogEvent::ConflictLog(ConflictLogWrite::Close { id, ruling, stands_for, .. }) => {
                        let row = &mut rows[*id as usize];
                        (row.ruling, row.stands_for) = (*ruling, *stands_for);
                    }
                    _ => {}
                }
            }
        }
        rows
    }

    /// Those that the rule has not decided yet.
    pub fn open_conflicts(&self) -> Vec<ConflictLogRow<'_>> {
        self.conflict_log().into_iter().filter(|row| row.ruling == Ruling::Open).collect()
    }
}
