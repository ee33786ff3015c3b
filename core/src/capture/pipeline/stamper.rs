//! Chooses the version time of a scanned transaction, stamps its rows against the ledger, and builds its
//! frame. Transactions that do not fit in memory are handled by `large`.

use std::collections::HashMap;

use bytes::Bytes;

use super::effect::{CaptureEffect, CaptureMemory, EffectQueue};
use super::inexact::with_note;
use super::member::{MemberEvent, MemberNote};
use crate::capture::ledger::Ledger;
use crate::capture::stamp::{self, ClockRequest, MarkVersions, Scanned, StampTime};
use crate::common::catalog::CatalogId;
use crate::common::gtid::Gtid;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::{Body, Rows, Transaction, TransactionHeader};
use crate::common::unverified::DoubtCause;
use crate::common::version::Version;

/// Whether this part of the binlog is being captured for the first time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CapturePass {
    First,
    /// The binlog is read again, and the ledger of that time is gone. The map has the version times that
    /// differed from the commit times.
    Again(HashMap<Scn, Micros>),
}

/// What all frames of a transaction or a statement have in common.
pub(super) struct FrameHead {
    pub scn: Scn,
    pub server_id: u32,
    pub gtid: Option<Gtid>,
    pub commit_time: Micros,
    /// See [`RawTransaction::write_time`](crate::capture::binlog::assembled::RawTransaction::write_time).
    pub write_time: Micros,
    pub format: CatalogId,
    /// Why the binlog may not show exactly what the transaction did. Each of its frames gets a note of this.
    pub inexact: Option<DoubtCause>,
    /// It is `None` unless the instance is a member of a global binlog.
    pub member: Option<MemberNote>,
}

impl FrameHead {
    #[inline]
    pub fn frame(&self, body: Body, raw: Bytes) -> Transaction {
        let FrameHead { scn, server_id, commit_time, format, .. } = *self;
        let header = TransactionHeader { scn, server_id, gtid: self.gtid.clone(), commit_time, format, body };
        let raw = match &self.member {
            Some(note) => note.after(raw),
            None => raw,
        };
        let raw = match self.inexact {
            Some(cause) => with_note(&raw, cause),
            None => raw,
        };
        Transaction { header, raw }
    }

    /// Finishes a transaction that has nothing to capture. It still gets a frame if it may have written to
    /// tables unseen, or if the merger of a global binlog must see it.
    pub fn end_without_rows(&self, effects: &mut EffectQueue) {
        let is_for_merger = self.member.as_ref().is_some_and(|note| note.event != MemberEvent::Local);
        if is_for_merger || self.inexact == Some(DoubtCause::HiddenWrite) {
            effects.push(CaptureEffect::Frame(self.frame(Body::Rows(Rows::default()), Bytes::new())));
        }
    }
}

pub(super) struct Stamper {
    pub origin: InstanceId,
    pub reading: CapturePass,
    /// The last request for the server's clock.
    pub question: Option<ClockRequest>,
    /// The reply to that request.
    pub clock: Option<Micros>,
}

impl Stamper {
    /// Requests the server's clock if the transaction's version time depends on it.
    #[inline]
    pub fn prepare(&mut self, head: &FrameHead, memory: &impl CaptureMemory, effects: &mut EffectQueue) {
        if matches!(self.reading, CapturePass::First)
            && let Some(question) = ClockRequest::of(head.write_time, &memory.ledger())
            && self.question.replace(question) != Some(question)
        {
            effects.push(CaptureEffect::AskClock(question));
        }
    }

    /// Stamps a transaction that fits in memory. It gets no frame if it has nothing to capture.
    pub fn whole(
        &self,
        head: &FrameHead,
        scanned: Scanned,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) {
        let Scanned { mut rows, raw, marks, mark_ids, heartbeat, overturned, merged, fed } = scanned;
        mark_ids.into_iter().for_each(|mark| effects.push(CaptureEffect::MarkSeen(mark)));
        let max_known =
            |ledger: &Ledger| stamp::max_known(&rows, &marks, &mut MarkVersions::default(), ledger);
        let time = self.time(head, max_known, memory, effects);
        {
            let (mut mark_versions, mut ledger) = (MarkVersions::default(), memory.ledger_mut());
            let local = Version::new(time.time, self.origin);
            stamp::stamp_merging(&mut rows, &marks, &mut mark_versions, &mut ledger, local, (&merged, &raw));
            stamp::note_verdicts(&mut rows, &overturned, &mut ledger, local);
            stamp::drop_copied(&mut rows, local, &fed);
            stamp::finish(&mut rows, &mut mark_versions, &mut ledger);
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

    /// Records the version time for later rereads of the binlog, unless it equals the commit time.
    pub fn record(
        &self,
        head: &FrameHead,
        StampTime { time, bumped, .. }: StampTime,
        effects: &mut EffectQueue,
    ) {
        if matches!(self.reading, CapturePass::First) && time != head.commit_time {
            effects.push(CaptureEffect::RecordStamp { scn: head.scn, time, bumped });
        }
    }

    /// The version time that all local rows of the transaction get.
    pub fn time(
        &self,
        head: &FrameHead,
        max_known: impl FnOnce(&Ledger) -> Option<Micros>,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) -> StampTime {
        if let CapturePass::Again(times) = &self.reading {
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
