//! Gives a scanned transaction its versions, and makes a frame of it.

use std::collections::HashMap;

use bytes::Bytes;

use super::effect::{CaptureEffect, CaptureMemory, EffectQueue};
use super::inexact::with_note;
use crate::catalog::CatalogId;
use crate::gtid::Gtid;
use crate::instance::InstanceId;
use crate::ledger::Ledger;
use crate::scn::Scn;
use crate::stamp::{self, ClockQuestion, Naming, Scanned, StampTime};
use crate::time::Micros;
use crate::transaction::{Body, Rows, Transaction, TransactionHeader};
use crate::unverified::DoubtCause;
use crate::version::Version;

/// Whether this stretch of the binlog was captured before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reading {
    First,
    /// The ledger of that time is gone. In its place stand the version times that were not the commit times.
    Again(HashMap<Scn, Micros>),
}

/// What all frames of a transaction or a statement have in common.
pub(super) struct FrameHead {
    pub scn: Scn,
    pub server_id: u32,
    pub gtid: Option<Gtid>,
    pub commit_time: Micros,
    /// See [`RawTransaction::write_time`](crate::binlog::assembled::RawTransaction::write_time).
    pub write_time: Micros,
    pub format: CatalogId,
    /// Why the binlog may not show exactly what it did. Each of its frames says so.
    pub inexact: Option<DoubtCause>,
}

impl FrameHead {
    #[inline]
    pub fn frame(&self, body: Body, raw: Bytes) -> Transaction {
        let FrameHead { scn, server_id, commit_time, format, .. } = *self;
        let header = TransactionHeader { scn, server_id, gtid: self.gtid.clone(), commit_time, format, body };
        let raw = match self.inexact {
            Some(cause) => with_note(&raw, cause),
            None => raw,
        };
        Transaction { header, raw }
    }

    /// For a transaction of which nothing is wanted. It gets a frame all the same if it may have written any table.
    pub fn end_without_rows(&self, effects: &mut EffectQueue) {
        if self.inexact == Some(DoubtCause::HiddenWrite) {
            effects.push(CaptureEffect::Frame(self.frame(Body::Rows(Rows::default()), Bytes::new())));
        }
    }
}

pub(super) struct Stamper {
    pub origin: InstanceId,
    pub reading: Reading,
    /// What was asked last.
    pub question: Option<ClockQuestion>,
    /// The answer to it.
    pub clock: Option<Micros>,
}

impl Stamper {
    /// Asks for the server's clock, if the transaction's time hangs on it.
    #[inline]
    pub fn prepare(&mut self, head: &FrameHead, memory: &impl CaptureMemory, effects: &mut EffectQueue) {
        if matches!(self.reading, Reading::First)
            && let Some(question) = ClockQuestion::of(head.write_time, &memory.ledger())
            && self.question.replace(question) != Some(question)
        {
            effects.push(CaptureEffect::AskClock(question));
        }
    }

    /// A transaction that fits in memory. It has no frame if nothing of it is wanted.
    pub fn whole(
        &self,
        head: &FrameHead,
        scanned: Scanned,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) {
        let Scanned { mut rows, raw, marks, passing, heartbeat, overturned, merged, fed } = scanned;
        passing.into_iter().for_each(|mark| effects.push(CaptureEffect::MarkSeen(mark)));
        let max_known = |ledger: &Ledger| stamp::max_known(&rows, &marks, &mut Naming::default(), ledger);
        let time = self.time(head, max_known, memory, effects);
        {
            let (mut naming, mut ledger) = (Naming::default(), memory.ledger_mut());
            let local = Version::new(time.time, self.origin);
            stamp::stamp_merging(&mut rows, &marks, &mut naming, &mut ledger, local, (&merged, &raw));
            stamp::note_verdicts(&mut rows, &overturned, &mut ledger, local);
            stamp::drop_copied(&mut rows, local, &fed);
            stamp::finish(&mut rows, &mut naming, &mut ledger);
            if let Some(written) = heartbeat {
                ledger.note_heartbeat(stamp::heartbeat_time(written, head.commit_time));
            }
        }
        if !rows.rows.is_empty() {
            self.record(head, time, effects);
        }
        let body = match heartbeat {
            Some(written) if rows.rows.is_empty() => Body::Heartbeat { written },
            _ if rows.rows.is_empty() && rows.silent.is_empty() => return head.end_without_rows(effects),
            _ => Body::Rows(rows),
        };
        effects.push(CaptureEffect::Frame(head.frame(body, raw)));
    }

    /// Has the time remembered for whoever reads the binlog again, unless the frame's commit time tells it.
    pub fn record(
        &self,
        head: &FrameHead,
        StampTime { time, bumped, .. }: StampTime,
        effects: &mut EffectQueue,
    ) {
        if matches!(self.reading, Reading::First) && time != head.commit_time {
            effects.push(CaptureEffect::RecordStamp { scn: head.scn, time, bumped });
        }
    }

    /// The one time of the transaction's local rows.
    pub fn time(
        &self,
        head: &FrameHead,
        max_known: impl FnOnce(&Ledger) -> Option<Micros>,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) -> StampTime {
        if let Reading::Again(times) = &self.reading {
            let time = times.get(&head.scn).copied().unwrap_or(head.commit_time);
            return StampTime { time, bumped: false, jump_us: 0 };
        }
        let ledger = memory.ledger();
        let time = stamp::stamp_time(head.write_time, self.clock, max_known(&ledger), &ledger);
        if time.jump_us > 0 {
            effects.push(CaptureEffect::ClockJumped { scn: head.scn, jump_us: time.jump_us });
        }
        time
    }
}
