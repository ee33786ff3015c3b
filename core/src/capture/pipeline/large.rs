//! Assigns versions to a transaction that is too large for memory. Its chunks were spilled as they arrived,
//! and are read back twice. The first pass finds the single version time for all its local rows. The second
//! pass stamps the rows, and emits a frame for each part.

use bytes::Bytes;

use super::effect::{CaptureEffect, CaptureMemory, EffectQueue};
use super::stamper::{FrameHead, Stamper};
use crate::capture::stamp::{self, MarkVersions, Scanned};
use crate::common::time::Micros;
use crate::common::transaction::{Body, Part, Rows};
use crate::common::version::Version;

#[derive(Default)]
pub(super) struct FirstPass {
    mark_versions: MarkVersions,
    max_known: Option<Micros>,
    /// The last chunk that has rows, marks, or a verdict of an earlier row.
    last: Option<u32>,
}

impl FirstPass {
    pub fn take(
        &mut self,
        index: u32,
        scanned: Scanned,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) {
        let Scanned { rows, marks, mark_ids, overturned, .. } = scanned;
        mark_ids.into_iter().for_each(|mark| effects.push(CaptureEffect::MarkSeen(mark)));
        self.max_known =
            self.max_known.max(stamp::max_known(&rows, &marks, &mut self.mark_versions, &*memory.ledger()));
        if !marks.is_empty() || !rows.rows.is_empty() || self.last.is_some() && !overturned.is_empty() {
            self.last = Some(index);
        }
    }

    /// Called after the last chunk. Returns `None` if nothing in the transaction needs to be captured.
    pub fn end(
        &self,
        head: &FrameHead,
        stamper: &Stamper,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) -> Option<SecondPass> {
        let Some(last) = self.last else {
            head.end_without_rows(effects);
            return None;
        };
        let time = stamper.time(head, |_| self.max_known, memory, effects);
        stamper.record(head, time, effects);
        let local = Version::new(time.time, stamper.origin);
        Some(SecondPass {
            mark_versions: MarkVersions::default(),
            local,
            last,
            rows_before: 0,
            parts: 0,
            pending: None,
        })
    }
}

pub(super) struct SecondPass {
    mark_versions: MarkVersions,
    local: Version,
    /// The index of the last chunk to read.
    pub last: u32,
    /// The number of rows in the chunks that were already processed.
    pub rows_before: u32,
    /// The number of parts that were emitted.
    parts: u32,
    pending: Option<PendingPart>,
}

/// A finished part that waits until it is known whether it is the last.
struct PendingPart {
    first_row: u32,
    rows: Rows,
    raw: Bytes,
}

impl SecondPass {
    pub fn take(
        &mut self,
        head: &FrameHead,
        index: u32,
        scanned: Scanned,
        memory: &impl CaptureMemory,
        effects: &mut EffectQueue,
    ) {
        let Scanned { mut rows, raw, marks, overturned, merged, fed, .. } = scanned;
        let count = rows.rows.len() as u32;
        {
            let mut ledger = memory.ledger_mut();
            stamp::stamp_merging(
                &mut rows,
                &marks,
                &mut self.mark_versions,
                &mut ledger,
                self.local,
                (&merged, &raw),
            );
            stamp::note_verdicts(&mut rows, &overturned, &mut ledger, self.local);
            stamp::drop_copied(&mut rows, self.local, &fed);
            if index == self.last {
                stamp::finish(&mut rows, &mut self.mark_versions, &mut ledger);
            }
        }
        // The events are not needed if all rows were written by a copy.
        let raw = if count > 0 && rows.rows.is_empty() { Bytes::new() } else { raw };
        let mut part = PendingPart { first_row: self.rows_before, rows, raw };
        self.rows_before += count;
        // The SCN of a part depends on its row numbers, so a chunk without rows cannot be a part. Its silent
        // keys go to a neighbour.
        match self.pending.take() {
            Some(mut before) if part.rows.rows.is_empty() => {
                before.rows.silent.extend(part.rows.silent);
                part = before;
            }
            Some(before) if before.rows.rows.is_empty() => {
                part.first_row = before.first_row;
                part.rows.silent.extend(before.rows.silent);
            }
            Some(before) => self.emit_part(head, before, false, effects),
            None => {}
        }
        match index == self.last {
            true => self.emit_part(head, part, true, effects),
            false => self.pending = Some(part),
        }
    }

    fn emit_part(&mut self, head: &FrameHead, part: PendingPart, last: bool, effects: &mut EffectQueue) {
        let PendingPart { first_row, mut rows, raw } = part;
        let is_whole = last && self.parts == 0;
        rows.part = (!is_whole).then_some(Part { index: self.parts, last });
        self.parts += 1;
        let mut frame = head.frame(Body::Rows(rows), raw);
        frame.header.scn = head.scn.with_row(first_row);
        effects.push(CaptureEffect::Frame(frame));
    }
}
