//! Reassembles fragmented rows events (type 172). MariaDB 12.3 and later split a rows event that is longer
//! than `binlog_row_event_fragment_threshold`.
//!
//! The body has the number of parts (4 bytes), the number of this part starting at 1 (4 bytes), flags (1
//! byte), and the data. The flag 0x1, which the first part has, means that the length of the whole event
//! follows in 8 bytes. Together, the parts are the rows event with its header but without a checksum. Source:
//! MariaDB Knowledge Base, "PARTIAL_ROW_DATA_EVENT".

use super::event::{self, HEADER_BYTES, set_event_size};
use crate::common::byte_cursor::Cursor;
use crate::common::byte_cursor::Malformed;

const WHAT: &str = "fragmented rows event";
const HAS_LENGTH: u8 = 0x1;
/// Longest event that is put together: the greatest `max_allowed_packet`.
const BYTES_MAX: u64 = 1 << 30;

/// The parts that came so far.
#[derive(Debug, Default)]
pub(super) struct Fragments {
    /// The number of parts of the event that is being reassembled, or 0 if there is none.
    count: u32,
    next: u32,
    bytes: u64,
    whole: Vec<u8>,
}

impl Fragments {
    /// Accepts the next part, and returns the whole event after the last one.
    pub(super) fn push(&mut self, event: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        let mut cursor = Cursor::new(event::body(event), WHAT);
        let (count, number, flags) = (cursor.u32()?, cursor.u32()?, cursor.u8()?);
        let bytes = if flags & HAS_LENGTH == 0 { 0 } else { cursor.u64()? };
        if number == 1 && !self.are_pending() {
            if !(HEADER_BYTES as u64..=BYTES_MAX).contains(&bytes) {
                return Err(cursor.invalid(bytes));
            }
            *self = Fragments { count, next: 1, bytes, whole: Vec::new() };
        }
        let part = cursor.rest();
        if (count, number) != (self.count, self.next)
            || self.whole.len() as u64 + part.len() as u64 > self.bytes
        {
            return Err(cursor.invalid(u64::from(number)));
        }
        self.whole.extend_from_slice(part);
        self.next += 1;
        if number < count {
            return Ok(None);
        }
        let Fragments { bytes, mut whole, .. } = std::mem::take(self);
        if whole.len() as u64 != bytes {
            return Err(Malformed::Short { what: WHAT });
        }
        set_event_size(&mut whole);
        Ok(Some(whole))
    }

    /// Whether an event is not whole yet.
    pub(super) fn are_pending(&self) -> bool {
        self.count > 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::assembler::{Assembled, Assembler, AssemblerConfig};
    use super::super::event::EventType;
    use super::super::format::tests::mariadb_fde;
    use super::super::rows::STATEMENT_END;
    use super::super::testing::{event, gtid, image, rows, table_map};
    use super::*;

    fn part(count: u32, number: u32, bytes: Option<u64>, part: &[u8]) -> Vec<u8> {
        let mut body = [count.to_le_bytes(), number.to_le_bytes()].concat();
        body.push(u8::from(bytes.is_some()));
        body.extend(bytes.iter().flat_map(|bytes| bytes.to_le_bytes()));
        body.extend(part);
        event(EventType::PartialRows, 0, &body)
    }

    fn parts(whole: &[u8], part_bytes: usize) -> Vec<Vec<u8>> {
        let chunks: Vec<&[u8]> = whole.chunks(part_bytes).collect();
        let bytes = |number| (number == 1).then_some(whole.len() as u64);
        let count = chunks.len() as u32;
        (1..).zip(chunks).map(|(number, chunk)| part(count, number, bytes(number), chunk)).collect()
    }

    fn assemble(events: &[Vec<u8>]) -> Result<Vec<Assembled>, super::super::assembler::AssembleError> {
        let mut assembler = Assembler::new(AssemblerConfig { spill_bytes: 1 << 20 });
        assembler.place(1, 4);
        let mut out = Vec::new();
        for event in [mariadb_fde(1, false)].iter().chain(events) {
            assembler.push(event, &mut out)?;
        }
        Ok(out)
    }

    #[test]
    fn a_rows_event_in_parts_is_put_together_and_a_missing_part_stops_the_stream() {
        let images: Vec<Vec<u8>> = (0..50).map(|id| image(id, Some("x"))).collect();
        let whole = rows(EventType::WriteRowsV1, 0, STATEMENT_END, &images);
        let xid = event(EventType::Xid, 90_000, &9u64.to_le_bytes());
        let transaction =
            |rows: Vec<Vec<u8>>| [vec![gtid(300, 1, 0), table_map(0, 9)], rows, vec![xid.clone()]].concat();
        let at_once = assemble(&transaction(vec![whole.clone()])).expect("understood");
        assert_eq!(assemble(&transaction(parts(&whole, 64))).expect("understood"), at_once);
        for missing in 0..parts(&whole, 64).len() {
            let mut some = parts(&whole, 64);
            some.remove(missing);
            assert!(assemble(&transaction(some)).is_err(), "without part {missing}");
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 0..9)) {
            let mut fragments = Fragments::default();
            for body in bodies {
                let _ = fragments.push(&event(EventType::PartialRows, 0, &body));
            }
        }
    }
}
