//! Finds the rows of an XA transaction that was prepared before the binlog dump began.
//!
//! Prepared transactions are not remembered across connections. After a restart, a failover or a change of
//! the serving node, and when old binlog is read again, an `XA COMMIT` therefore searches the earlier binlog
//! files for its rows.

use std::collections::VecDeque;
use std::ops::ControlFlow::{self, Break, Continue};

use super::effect::{CaptureEffect, EffectQueue, Spilled};
use super::error::EngineError;
use super::prepared::{PreparedTransaction, PreparedTransactions};
use crate::capture::binlog::assembler::{Assembled, Assembler, AssemblerConfig, RawTransaction};
use crate::capture::binlog::event_batch::Events;
use crate::capture::binlog::resume::log_name;
use crate::capture::binlog::search_back::SearchBack;
use crate::capture::binlog::xa::Xid;

pub(super) struct XaSearch {
    xid: Xid,
    /// The XA COMMIT.
    pub commit: RawTransaction,
    back: SearchBack,
    attempt: Option<SearchAttempt>,
}

impl XaSearch {
    pub fn new(xid: Xid, commit: RawTransaction, known: &PreparedTransactions) -> XaSearch {
        let newest = known.known_from.map_or(commit.log_index, |known| known.saturating_sub(1));
        XaSearch { xid, commit, back: SearchBack::from_file(newest), attempt: None }
    }

    /// Returns the transaction once it is found. Other prepared transactions that the search meets are added
    /// to `known`, so that they need no search of their own.
    pub fn step(
        &mut self,
        log_base: &str,
        known: &mut PreparedTransactions,
        effects: &mut EffectQueue,
    ) -> Result<Option<PreparedTransaction>, EngineError> {
        let (log_index, position) = (self.commit.log_index, self.commit.log_pos);
        let Some(attempt) = &mut self.attempt else {
            let xid = self.xid.clone();
            let Some(file) = self.back.candidate() else {
                return Err(EngineError::PreparedPurged {
                    xid,
                    file: log_name(log_base, log_index),
                    position,
                });
            };
            effects.push(CaptureEffect::OpenSearch { xid, file: log_name(log_base, file) });
            self.attempt = Some(SearchAttempt::new(file, known.bytes_max));
            return Ok(None);
        };
        let Break(found) = attempt.step((log_index, position), effects)? else { return Ok(None) };
        let SearchAttempt { prepared, spilled, .. } = self.attempt.take().expect("it took a step");
        effects.push(CaptureEffect::CloseSearch);
        effects.drop_spill(spilled);
        known.adopt(prepared, effects);
        if found.is_none() {
            self.back.not_found();
        }
        Ok(found)
    }

    pub fn purged(&mut self) {
        self.attempt = None;
        self.back.purged();
    }

    pub fn read(&mut self, events: &Events) {
        let attempt = self.attempt.as_mut().expect("only a dump that was opened is read");
        attempt.events.extend(events.iter().map(<[u8]>::to_vec));
    }
}

/// Reads from the start of one file up to the commit, and collects only prepared transactions.
struct SearchAttempt {
    events: VecDeque<Vec<u8>>,
    assembler: Assembler,
    prepared: PreparedTransactions,
    /// The spilled chunks of the open transaction.
    spilled: Option<Spilled>,
}

impl SearchAttempt {
    fn new(file: u32, spill_bytes: usize) -> SearchAttempt {
        let mut assembler = Assembler::new(AssemblerConfig { spill_bytes });
        assembler.place(file, 4);
        let prepared = PreparedTransactions::new(spill_bytes, Some(file));
        SearchAttempt { events: VecDeque::new(), assembler, prepared, spilled: None }
    }

    /// Processes one event, or a piece of a compressed one. It finishes at `commit`, with the prepared
    /// transaction if that was found.
    fn step(
        &mut self,
        commit: (u32, u64),
        effects: &mut EffectQueue,
    ) -> Result<ControlFlow<Option<PreparedTransaction>>, EngineError> {
        let mut assembled = Vec::new();
        let understood = match self.assembler.unpack(&mut assembled) {
            Ok(false) if self.assembler.position() > commit => return Ok(Break(None)),
            Ok(false) => {
                let Some(event) = self.events.pop_front() else {
                    effects.push(CaptureEffect::ReadSearch);
                    return Ok(Continue(()));
                };
                self.assembler.push(&event, &mut assembled).is_ok()
            }
            unpacked => unpacked.is_ok(),
        };
        for one in assembled {
            match one {
                Assembled::Chunk(chunk) => effects.spill(&mut self.spilled, chunk.events),
                Assembled::Prepared { xid, transaction } => {
                    let format = self.assembler.format().ok_or(EngineError::RowsBeforeFormat)?;
                    self.prepared.hold(xid, format, self.spilled.take(), transaction, effects)?;
                }
                Assembled::Decided { xid, transaction, .. }
                    if (transaction.log_index, transaction.log_pos) == commit =>
                {
                    return Ok(Break(self.prepared.take(&xid)));
                }
                Assembled::Decided { xid, .. } => self.prepared.forget(&xid, effects),
                Assembled::Transaction(_) | Assembled::Abandoned { .. } => {
                    effects.drop_spill(self.spilled.take())
                }
                Assembled::Moved { .. }
                | Assembled::FileName(_)
                | Assembled::Format(_)
                | Assembled::Ddl(_) => {}
            }
        }
        // Binlog from before Weft was started may contain events at which capture would stop. Such a
        // transaction is skipped.
        if !understood {
            let (log_index, log_pos) = self.assembler.position();
            self.assembler.place(log_index, log_pos);
            effects.drop_spill(self.spilled.take());
        }
        Ok(Continue(()))
    }
}
