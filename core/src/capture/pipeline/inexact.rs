//! A note in a frame which says that the binlog may not show exactly what its transaction did.
//!
//! A channel's tables are compared after such a transaction. The data of a feed's readers cannot be, so they are told.
//! The note is an ignorable event at the end of the raw bytes. Earlier releases find rows by their spans, and never read it.
//!
//! | offset | content |
//! |---|---|
//! | 0 | an event header of the type `IgnorableLog` |
//! | 19 | the name of the [`DoubtCause`], to the end |

use bytes::Bytes;

use crate::capture::binlog::event::{EventHeader, EventType, HEADER_BYTES};
use crate::common::unverified::DoubtCause;

const CAUSES: [DoubtCause; 2] = [DoubtCause::HiddenWrite, DoubtCause::AmbiguousRollback];

fn note(cause: DoubtCause) -> Vec<u8> {
    let name = cause.as_str().as_bytes();
    let (kind, event_size) = (EventType::IgnorableLog, (HEADER_BYTES + name.len()) as u32);
    let header = EventHeader { timestamp: 0, kind, server_id: 0, event_size, log_pos: 0, flags: 0 };
    [&header.to_bytes()[..], name].concat()
}

/// The raw bytes of a frame, followed by the note.
pub fn with_note(raw: &[u8], cause: DoubtCause) -> Bytes {
    [raw, &note(cause)[..]].concat().into()
}

/// The cause in the note that the raw bytes of a captured frame end with, if they have one.
pub fn noted_cause(raw: &[u8]) -> Option<DoubtCause> {
    let cause = CAUSES.into_iter().find(|cause| raw.ends_with(cause.as_str().as_bytes()))?;
    let events = raw.strip_suffix(&note(cause)[..])?;
    // The last value of a row may end with the same bytes.
    let mut at = 0;
    while at < events.len() {
        at += (EventHeader::parse(&raw[at..]).ok()?.event_size as usize).max(HEADER_BYTES);
    }
    (at == events.len()).then_some(cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(body: &[u8]) -> Vec<u8> {
        let (kind, event_size) = (EventType::WriteRowsV1, (HEADER_BYTES + body.len()) as u32);
        let header = EventHeader { timestamp: 1, kind, server_id: 1, event_size, log_pos: 0, flags: 0 };
        [&header.to_bytes()[..], body].concat()
    }

    #[test]
    fn a_note_is_found_after_any_events_but_not_inside_a_row() {
        for cause in CAUSES {
            assert_eq!(noted_cause(&with_note(&[], cause)), Some(cause));
            assert_eq!(noted_cause(&with_note(&event(b"row"), cause)), Some(cause));
            assert_eq!(noted_cause(&event(&note(cause))), None);
        }
        assert_eq!(noted_cause(&[]), None);
    }
}
