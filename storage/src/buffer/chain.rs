//! Tracks the end of an event buffer's history, and decides which frame may come next. Appending and crash
//! recovery use this same rule.

use rkyv::{Archive, Deserialize, Serialize};
use weft_core::capture::buffer::digest::HistoryDigest;
use weft_core::capture::buffer::frame::FramePrefix;
use weft_core::common::scn::Scn;

/// The location of a frame.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct FramePlace {
    /// Number of the segment.
    pub segment: u64,
    /// The byte offset in the segment's file.
    pub offset: u64,
}

/// A large transaction whose last part has not come.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    pub scn: Scn,
    /// The index of the next part, or `None` if any index is allowed because the earlier parts were evicted.
    pub next_part: Option<u32>,
    /// The location of the first part, or `None` if it was evicted.
    pub first: Option<FramePlace>,
    /// The last frame before it, and the digest of the history up to there.
    pub frame_before: Option<Scn>,
    pub digest_before: HistoryDigest,
}

/// The end of a history.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HistoryEnd {
    /// The newest complete transaction, or the SCN that was set as the start of the history.
    pub whole: Option<Scn>,
    /// The last frame, which may be part of a transaction.
    pub last_frame: Option<Scn>,
    /// The digest of the history up to `last_frame`.
    pub digest: HistoryDigest,
    pub open: Option<OpenTransaction>,
}

/// How a frame relates to the end of the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Follows {
    /// It begins a transaction.
    Begins,
    /// It is the next part of the open one.
    Continues,
    /// It does neither, or its SCN does not increase.
    Not,
}

/// A transaction whose last frame has been appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Completed {
    pub scn: Scn,
    /// The location of its first frame, or `None` if that was evicted.
    pub first: Option<FramePlace>,
}

impl HistoryEnd {
    /// Returns how the frame would continue the history. A frame may start a transaction while another is
    /// open, because capture reads a large transaction again from its start after a lost connection.
    pub fn follows(&self, frame: &FramePrefix) -> Follows {
        let scn = frame.scn.transaction();
        if frame.begins() {
            let rises = self.whole.is_none_or(|whole| scn > whole);
            return if rises { Follows::Begins } else { Follows::Not };
        }
        let rises = self.last_frame.is_none_or(|last| frame.scn > last);
        match (&self.open, frame.part) {
            (Some(open), Some(part))
                if rises && open.scn == scn && open.next_part.is_none_or(|next| part.index == next) =>
            {
                Follows::Continues
            }
            _ => Follows::Not,
        }
    }

    /// Appends a frame, after which the history has this digest. The caller must have checked
    /// [`HistoryEnd::follows`], and must roll back an open transaction before it starts another.
    pub fn take(&mut self, frame: &FramePrefix, digest: HistoryDigest, at: FramePlace) -> Option<Completed> {
        let scn = frame.scn.transaction();
        if frame.begins() {
            debug_assert!(self.open.is_none(), "a transaction begins while another is open");
            self.open = Some(OpenTransaction {
                scn,
                next_part: Some(0),
                first: Some(at),
                frame_before: self.last_frame,
                digest_before: self.digest,
            });
        }
        (self.last_frame, self.digest) = (Some(frame.scn), digest);
        if frame.completes().is_some() {
            self.whole = Some(scn);
            return self.open.take().map(|open| Completed { scn, first: open.first });
        }
        if let (Some(open), Some(part)) = (&mut self.open, frame.part) {
            open.next_part = Some(part.index.saturating_add(1));
        }
        None
    }

    /// Rolls back the open transaction, and returns it.
    pub fn take_back(&mut self) -> Option<OpenTransaction> {
        let open = self.open.take()?;
        (self.last_frame, self.digest) = (open.frame_before, open.digest_before);
        Some(open)
    }
}

#[cfg(test)]
mod tests {
    use weft_core::common::transaction::Part;

    use super::*;

    fn frame(pos: u64, row: u32, part: Option<(u32, bool)>) -> FramePrefix {
        FramePrefix {
            scn: Scn::of_transaction(0, 1, pos).with_row(row),
            frame_bytes: 64,
            header_bytes: 0,
            raw_bytes: 0,
            part: part.map(|(index, last)| Part { index, last }),
        }
    }

    const SOME: HistoryDigest = HistoryDigest([1; 16]);
    const HERE: FramePlace = FramePlace { segment: 0, offset: 512 };

    #[test]
    fn parts_follow_in_their_order_and_a_new_start_follows_too() {
        let mut chain = HistoryEnd::default();
        assert_eq!(chain.take(&frame(10, 0, None), SOME, HERE).map(|done| done.scn.log_pos), Some(10));
        assert_eq!(chain.follows(&frame(10, 0, None)), Follows::Not);
        assert_eq!(chain.follows(&frame(20, 5, Some((1, false)))), Follows::Not);
        assert_eq!(chain.take(&frame(20, 0, Some((0, false))), SOME, HERE), None);
        assert_eq!(chain.follows(&frame(20, 9, Some((2, true)))), Follows::Not);
        assert_eq!(chain.follows(&frame(20, 5, Some((1, true)))), Follows::Continues);
        assert_eq!(chain.follows(&frame(20, 0, Some((0, false)))), Follows::Begins);
        let open = chain.take_back().expect("open");
        assert_eq!((open.first, chain.last_frame.map(|scn| scn.log_pos)), (Some(HERE), Some(10)));
        assert_eq!(chain.take(&frame(20, 0, Some((0, false))), SOME, HERE), None);
        let done = chain.take(&frame(20, 5, Some((1, true))), SOME, HERE).expect("its last part");
        assert_eq!((done.first, chain.whole), (Some(HERE), Some(done.scn)));
    }
}
