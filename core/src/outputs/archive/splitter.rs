//! Splits the bytes of a binlog file, which arrive in pieces of any size, into whole events.

use crate::capture::binlog::event::{EventHeader, HEADER_BYTES};
use crate::capture::binlog::start_position::FIRST_EVENT;
use crate::common::byte_cursor::Malformed;

/// The largest `max_allowed_packet`, plus space for a header.
const EVENT_BYTES_MAX: usize = (1 << 30) + (1 << 10);

/// Splits a byte stream into events, and buffers the last event until it is complete.
#[derive(Debug)]
pub struct EventSplitter {
    /// Where the next event begins.
    position: u64,
    begun: Vec<u8>,
}

impl EventSplitter {
    /// Starts at a file position where an event begins.
    pub fn at(position: u64) -> EventSplitter {
        EventSplitter { position: position.max(FIRST_EVENT), begun: Vec::new() }
    }

    /// Where the last whole event ended.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the file position of the next byte to feed.
    pub fn fed(&self) -> u64 {
        self.position + self.begun.len() as u64
    }

    /// Calls `each` with the position and bytes of every event that these bytes complete.
    ///
    /// # Errors
    /// Fails if `each` fails, or if an event header is invalid at its position. The splitter cannot be used
    /// after an error.
    pub fn feed<E: From<Malformed>>(
        &mut self,
        mut bytes: &[u8],
        mut each: impl FnMut(u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        while !self.begun.is_empty() {
            let size = self.size(&self.begun)?;
            if size == Some(self.begun.len()) {
                each(self.position, &self.begun)?;
                self.position += std::mem::take(&mut self.begun).len() as u64;
            } else if bytes.is_empty() {
                return Ok(());
            } else {
                let lacking = size.unwrap_or(HEADER_BYTES) - self.begun.len();
                let (more, rest) = bytes.split_at(lacking.min(bytes.len()));
                self.begun.extend_from_slice(more);
                bytes = rest;
            }
        }
        while let Some((event, rest)) = self.size(bytes)?.and_then(|size| bytes.split_at_checked(size)) {
            each(self.position, event)?;
            self.position += event.len() as u64;
            bytes = rest;
        }
        self.begun.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns the size of the event at the start of `bytes`, or `None` if its header is incomplete.
    fn size(&self, bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        let Ok(EventHeader { event_size, log_pos, .. }) = EventHeader::parse(bytes) else { return Ok(None) };
        let end = self.position + u64::from(event_size);
        if !(HEADER_BYTES..=EVENT_BYTES_MAX).contains(&(event_size as usize)) {
            return Err(Malformed::Invalid { what: "the size of a binlog event", found: event_size.into() });
        }
        // MariaDB 11.4 and later write an end position of 0 inside a transaction.
        if log_pos != 0 && log_pos != end as u32 {
            return Err(Malformed::Invalid {
                what: "the end position of a binlog event",
                found: log_pos.into(),
            });
        }
        Ok(Some(event_size as usize))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::capture::binlog::event::EventType;
    use crate::capture::binlog::testing::event;

    proptest! {
        #[test]
        fn events_come_whole_with_their_places_however_they_are_cut(
            sizes in proptest::collection::vec(0usize..60, 0..12), piece in 1usize..90, first in 4u64..1 << 34,
        ) {
            let (mut end, mut events) = (first, Vec::new());
            for size in sizes {
                let at = end;
                end += (HEADER_BYTES + size) as u64;
                events.push((at, event(EventType::Xid, end as u32, &vec![7; size])));
            }
            let (mut splitter, mut cut) = (EventSplitter::at(first), Vec::new());
            for bytes in events.iter().flat_map(|(_, event)| event.clone()).collect::<Vec<u8>>().chunks(piece) {
                let keep = |at, event: &[u8]| {
                    cut.push((at, event.to_vec()));
                    Ok::<(), Malformed>(())
                };
                splitter.feed(bytes, keep).expect("they are sound");
            }
            prop_assert_eq!((cut, splitter.position(), splitter.fed()), (events, end, end));
        }
    }

    #[test]
    fn an_event_that_belongs_elsewhere_is_refused() {
        let fed =
            EventSplitter::at(5).feed(&event(EventType::Xid, 31, &[0; 8]), |_, _| Ok::<(), Malformed>(()));
        assert_eq!(fed, Err(Malformed::Invalid { what: "the end position of a binlog event", found: 31 }));
    }
}
