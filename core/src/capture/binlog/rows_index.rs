//! Finds the rows event that a row image in a frame belongs to, for the flags of that event.
//!
//! The head of a rows event has the same layout in all versions:
//!
//! | bytes | field |
//! |---|---|
//! | 0..19 | event header |
//! | 19..25 | table id |
//! | 25..27 | flags, little-endian |

use std::ops::Range;

use smallvec::SmallVec;

use super::event::{EventHeader, HEADER_BYTES};
use super::rows::NO_FOREIGN_KEY_CHECKS;
use crate::common::transaction::Span;

const HEAD_BYTES: usize = HEADER_BYTES + 8;
/// MySQL 9.6 and later set this flag if the rows that foreign keys change have their own events.
const CASCADES_ARE_LOGGED: u16 = 0x10;

/// Where the events of a frame are.
#[derive(Debug)]
pub struct RowsEventIndex<'a> {
    raw: &'a [u8],
    events: SmallVec<[Range<usize>; 4]>,
}

impl<'a> RowsEventIndex<'a> {
    /// The index is empty unless the bytes are a sequence of whole events. They are not in a frame that release e7a59f37 has
    /// cut down.
    pub fn of(raw: &'a [u8]) -> RowsEventIndex<'a> {
        let (mut events, mut at) = (SmallVec::new(), 0);
        while at < raw.len() {
            let bytes = EventHeader::parse(&raw[at..]).map_or(0, |header| header.event_size as usize);
            if bytes < HEADER_BYTES || bytes > raw.len() - at {
                events.clear();
                break;
            }
            events.push(at..at + bytes);
            at += bytes;
        }
        RowsEventIndex { raw, events }
    }

    /// The head of the event that contains the image.
    pub fn head_of(&self, image: Span) -> Option<&'a [u8]> {
        let at = image.range().start;
        let event = self.events.get(self.events.partition_point(|event| event.end <= at))?;
        (event.start + HEAD_BYTES <= at).then(|| &self.raw[event.start..event.start + HEAD_BYTES])
    }

    /// Whether the server carried out referential actions for this row without logging them. It did not if the session had
    /// `foreign_key_checks = 0`, as all of Weft's own sessions have.
    pub fn cascades_silently(&self, image: Span) -> bool {
        self.flags(image).is_some_and(|flags| flags & (NO_FOREIGN_KEY_CHECKS | CASCADES_ARE_LOGGED) == 0)
    }

    /// Whether the session had `foreign_key_checks = 1`.
    pub fn is_checked(&self, image: Span) -> bool {
        self.flags(image).is_some_and(|flags| flags & NO_FOREIGN_KEY_CHECKS == 0)
    }

    /// Whether the server logs the rows that foreign keys change. It flags those as unchecked.
    pub fn logs_cascades(&self, image: Span) -> bool {
        self.flags(image).is_some_and(|flags| flags & CASCADES_ARE_LOGGED != 0)
    }

    fn flags(&self, image: Span) -> Option<u16> {
        self.head_of(image).map(|head| u16::from_le_bytes([head[HEAD_BYTES - 2], head[HEAD_BYTES - 1]]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::event::EventType;
    use crate::capture::binlog::testing::event;

    /// An event with one image of five bytes at its end.
    fn deletes(flags: u8) -> Vec<u8> {
        event(EventType::DeleteRowsV1, 0, &[9, 0, 0, 0, 0, 0, flags, 0, 1, 1, 0, 7, 0, 0, 0])
    }

    #[test]
    fn only_a_checked_row_whose_cascades_are_not_logged_cascades_silently() {
        let raw = [deletes(0x1), deletes(0x3), deletes(0x11), deletes(0)].concat();
        let image = |number: u32| Span { at: (number + 1) * raw.len() as u32 / 4 - 5, len: 5 };
        let index = RowsEventIndex::of(&raw);
        assert_eq!(
            [0, 1, 2, 3].map(|number| index.cascades_silently(image(number))),
            [true, false, false, true]
        );
        let cut_off = RowsEventIndex::of(&raw[..raw.len() - 1]);
        assert!(!cut_off.cascades_silently(image(0)), "nothing is known of bytes that are not events");
    }
}
