//! Reads an instance's captured frames in SCN order, from wherever they still are.
//!
//! Recent frames come from the event buffer. Older ones come from a [`Refill`], which captures them again from the
//! source's binlog, or from the archive if the source has purged that. Not every node may start a refill, and not every
//! consumer can start over in the middle of a transaction, so the caller chooses between
//! [`open_buffer`](HistoryReader::open_buffer) and [`refill`](HistoryReader::refill). The reader keeps the position, so
//! that no transaction is missed or repeated when it switches between the two.

use std::sync::Arc;

use weft_core::capture::buffer::frame;
use weft_core::common::scn::Scn;

use crate::ports::{BufferError, EventBuffer, FrameReader, FrameRef, FrameStream, Refill, SourceError};

pub struct HistoryReader {
    buffer: Arc<dyn EventBuffer>,
    refill: Arc<dyn Refill>,
    read_to: Scn,
    /// Some parts of a large transaction have been returned, but not the last one.
    is_in_parts: bool,
    /// Where the last refill ended.
    refilled_to: Option<Scn>,
    from: Option<FramesFrom>,
}

enum FramesFrom {
    Buffer(Box<dyn FrameReader>),
    Refill { frames: Box<dyn FrameStream>, after: Scn, until: Scn },
}

/// The result of one call to [`HistoryReader::next`].
#[derive(Debug, PartialEq)]
pub enum HistoryItem {
    Frame(FrameRef),
    /// A frame at or before the position was left out. There can be many, so the caller gets a chance to yield.
    Skipped,
    /// The event buffer has no newer frame at the moment.
    CaughtUp,
    /// The reader is new, was moved, or has finished a refill. Open the buffer or start a refill to continue.
    NotOpen,
}

/// Why the reader cannot continue until it is opened again.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum HistoryError {
    /// [`HistoryReader::refill_end`] says whether a refill would help.
    #[error(transparent)]
    Buffer(BufferError),
    #[error("cannot read the changes after SCN {after} from the binlog again: {cause}")]
    Refill { after: Scn, cause: SourceError },
    #[error("the binlog after SCN {after} ends inside a transaction")]
    RefillIncomplete { after: Scn },
}

impl HistoryReader {
    /// A reader of the transactions after `after` (exclusive). It is not open yet.
    pub fn new(buffer: Arc<dyn EventBuffer>, refill: Arc<dyn Refill>, after: Scn) -> HistoryReader {
        HistoryReader { buffer, refill, read_to: after, is_in_parts: false, refilled_to: None, from: None }
    }

    /// All transactions up to this SCN (inclusive) have been returned in full.
    pub fn read_to(&self) -> Scn {
        self.read_to
    }

    /// Whether frames come from a refill, so that [`next`](HistoryReader::next) may take a long time.
    pub fn is_refilling(&self) -> bool {
        matches!(self.from, Some(FramesFrom::Refill { .. }))
    }

    /// Moves the position to `after` (exclusive), and closes the reader.
    pub fn seek(&mut self, after: Scn) {
        (self.read_to, self.is_in_parts, self.from) = (after, false, None);
    }

    /// Continues from the event buffer. An unfinished large transaction starts again with its first part.
    ///
    /// # Errors
    /// `Buffer`, if the buffer does not have the position.
    pub fn open_buffer(&mut self) -> Result<(), HistoryError> {
        self.seek(self.read_to);
        self.from = Some(FramesFrom::Buffer(self.buffer.reader(self.read_to).map_err(HistoryError::Buffer)?));
        Ok(())
    }

    /// How far a refill must read to get past this failure of the buffer. It is `None` if a refill would not help, or if
    /// one has just ended at this position and the buffer still cannot continue from it.
    pub fn refill_end(&self, cause: &BufferError) -> Option<Scn> {
        let until = match cause {
            BufferError::TooOld { oldest, .. } => *oldest,
            BufferError::Damaged { .. } => self.buffer.newest()?,
            BufferError::NotRising { .. } | BufferError::Write { .. } => return None,
        };
        (until > self.read_to && self.refilled_to != Some(self.read_to)).then_some(until)
    }

    /// Continues from the source's binlog or the archive, up to `until` (inclusive). An unfinished large transaction
    /// starts again with its first part.
    ///
    /// # Errors
    /// `Refill`, if that binlog is gone or cannot be read at the moment.
    pub async fn refill(&mut self, until: Scn) -> Result<(), HistoryError> {
        let after = self.read_to;
        self.seek(after);
        let frames = self.refill.refill(after, until).await;
        let frames = frames.map_err(|cause| HistoryError::Refill { after, cause })?;
        self.from = Some(FramesFrom::Refill { frames, after, until });
        Ok(())
    }

    /// Reads the next frame. It waits only during a refill.
    ///
    /// # Errors
    /// The buffer has dropped the next frame or is damaged, or the refill has failed.
    pub async fn next(&mut self) -> Result<HistoryItem, HistoryError> {
        let frame = match &mut self.from {
            None => return Ok(HistoryItem::NotOpen),
            Some(FramesFrom::Buffer(reader)) => match reader.next().map_err(HistoryError::Buffer)? {
                Some(frame) => frame,
                None => return Ok(HistoryItem::CaughtUp),
            },
            Some(FramesFrom::Refill { frames, after, until }) => {
                let (after, until) = (*after, *until);
                match frames.next().await.map_err(|cause| HistoryError::Refill { after, cause })? {
                    Some(frame) => frame,
                    None if self.is_in_parts => return Err(HistoryError::RefillIncomplete { after }),
                    None => {
                        self.seek(self.read_to.max(until));
                        self.refilled_to = Some(self.read_to);
                        return Ok(HistoryItem::NotOpen);
                    }
                }
            }
        };
        // A damaged frame is returned as it is. The caller reports the damage when it decodes the frame.
        if let Ok(prefix) = frame::peek(&frame) {
            if prefix.scn.transaction() <= self.read_to {
                return Ok(HistoryItem::Skipped);
            }
            self.is_in_parts = prefix.completes().is_none();
            self.read_to = prefix.completes().unwrap_or(self.read_to);
        }
        Ok(HistoryItem::Frame(frame))
    }
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use weft_core::common::instance::InstanceId;
    use weft_core::common::tables::TableName;
    use weft_core::common::time::Micros;
    use weft_core::common::transaction::{Part, Transaction};

    use super::*;
    use crate::testing::buffer::ModelBuffer;
    use crate::testing::transactions::{heartbeat, inserts_part, scn};

    /// Returns these frames, whichever range is requested.
    #[derive(Clone)]
    struct FixedRefill(std::vec::IntoIter<FrameRef>);

    impl Refill for FixedRefill {
        fn refill(&self, _: Scn, _: Scn) -> BoxFuture<'_, Result<Box<dyn FrameStream>, SourceError>> {
            Box::pin(std::future::ready(Ok(Box::new(self.clone()) as Box<dyn FrameStream>)))
        }
    }

    impl FrameStream for FixedRefill {
        fn next(&mut self) -> BoxFuture<'_, Result<Option<FrameRef>, SourceError>> {
            Box::pin(std::future::ready(Ok(self.0.next())))
        }
    }

    fn encoded(transaction: &Transaction) -> FrameRef {
        frame::encode(transaction).expect("the transaction is valid").into()
    }

    fn beat(number: u64) -> FrameRef {
        encoded(&heartbeat(scn(number), Micros(1)))
    }

    /// A reader after transaction 1, on a buffer that has dropped everything before transaction 4.
    fn reader(refilled: Vec<FrameRef>) -> HistoryReader {
        let buffer = ModelBuffer::default();
        for number in 1..=4 {
            buffer.append_frame(&beat(number)).expect("the SCNs rise");
        }
        buffer.forget_up_to(scn(3));
        HistoryReader::new(Arc::new(buffer), Arc::new(FixedRefill(refilled.into_iter())), scn(1))
    }

    #[tokio::test]
    async fn a_reader_returns_to_the_buffer_where_its_refill_ends() {
        let mut history = reader(vec![beat(1), beat(2)]);
        let Err(HistoryError::Buffer(cause)) = history.open_buffer() else { panic!("the buffer has it") };
        assert_eq!(history.refill_end(&cause), Some(scn(3)));
        assert_eq!(history.refill(scn(3)).await, Ok(()));
        for expected in [HistoryItem::Skipped, HistoryItem::Frame(beat(2)), HistoryItem::NotOpen] {
            assert_eq!(history.next().await, Ok(expected));
        }
        assert_eq!(history.read_to(), scn(3));
        let still_too_old = BufferError::TooOld { after: scn(3), oldest: scn(4) };
        assert_eq!(history.refill_end(&still_too_old), None);
        assert_eq!(history.open_buffer(), Ok(()));
        for expected in [HistoryItem::Frame(beat(4)), HistoryItem::CaughtUp] {
            assert_eq!(history.next().await, Ok(expected));
        }
        assert_eq!(history.read_to(), scn(4));
    }

    #[tokio::test]
    async fn a_refill_that_ends_inside_a_transaction_does_not_move_the_position() {
        let rows = [(1, TableName::new("shop", "t"), InstanceId(1))];
        let part = encoded(&inserts_part(scn(2), &rows, 8, Some(Part { index: 0, last: false })));
        let mut history = reader(vec![part.clone()]);
        assert_eq!(history.refill(scn(3)).await, Ok(()));
        assert_eq!(history.next().await, Ok(HistoryItem::Frame(part)));
        assert_eq!(history.next().await, Err(HistoryError::RefillIncomplete { after: scn(1) }));
        assert_eq!(history.read_to(), scn(1));
    }
}
