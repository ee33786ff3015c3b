//! Events that a dump sends and no file has.

use crate::binlog::event::{CHECKSUM_BYTES, EventHeader, EventType, FLAG_ARTIFICIAL, HEADER_BYTES};
use crate::binlog::format::{Checksum, sealed};
use crate::flavour::Flavour;
use crate::gtid::GtidState;

/// In a format description event's body.
const CREATED: std::ops::Range<usize> = 52..56;
/// In the count of a GTID list: `START SLAVE UNTIL` is there.
const UNTIL_REACHED: u32 = 1 << 28;
const THREAD_SPECIFIC: u16 = 0x4;
/// The statement needs no schema.
const SUPPRESS_USE: u16 = 0x8;
/// The post-header of a query event, and the zero behind its schema.
const EMPTY_QUERY_BYTES: usize = 14;

/// Makes them in the name of a server.
#[derive(Debug, Clone, Copy)]
pub(super) struct EventMaker {
    pub server_id: u32,
    pub flavour: Flavour,
    pub checksum: Checksum,
}

impl EventMaker {
    fn event(self, kind: EventType, log_pos: u64, flags: u16, body: &[u8]) -> Vec<u8> {
        let (server_id, log_pos) = (self.server_id, log_pos as u32);
        sealed(
            EventHeader { timestamp: 0, kind, server_id, event_size: 0, log_pos, flags },
            body,
            self.checksum,
        )
    }

    /// Says where the dump is.
    pub fn rotation(self, file: &str, position: u64) -> Vec<u8> {
        self.event(EventType::Rotate, 0, FLAG_ARTIFICIAL, &rotation_body(file, position))
    }

    /// See [`Heartbeat::parse`](crate::binlog::group::Heartbeat::parse).
    pub fn heartbeat(self, file: &str, position: u64, second_version: bool) -> Vec<u8> {
        if second_version {
            let (name, at) = (file.as_bytes(), packed(position));
            let body = [&[1], &packed(name.len() as u64)[..], name, &[2, at.len() as u8], &at, &[0]].concat();
            return self.event(EventType::HeartbeatV2, position, 0, &body);
        }
        if self.flavour == Flavour::MariaDb && position > u32::MAX.into() {
            return self.event(
                EventType::Heartbeat,
                0,
                0,
                &[&position.to_le_bytes(), file.as_bytes()].concat(),
            );
        }
        self.event(EventType::Heartbeat, position, 0, file.as_bytes())
    }

    /// Tells a MariaDB replica where the dump is behind what was left out.
    pub fn gtid_list(self, seen: &GtidState, position: u64, ends: bool) -> Vec<u8> {
        let count = seen.list().count() as u32 | if ends { UNTIL_REACHED } else { 0 };
        let mut body = count.to_le_bytes().to_vec();
        for gtid in seen.list() {
            body.extend([gtid.domain, gtid.server_id].iter().flat_map(|number| number.to_le_bytes()));
            body.extend(gtid.sequence.to_le_bytes());
        }
        // Some readers take no event for shorter.
        body.resize(body.len().max(6), 0);
        self.event(EventType::GtidList, position, FLAG_ARTIFICIAL, &body)
    }

    /// A file's own rotation, to another name.
    pub fn renamed(self, header: EventHeader, file: &str, position: u64) -> Vec<u8> {
        sealed(header, &rotation_body(file, position), self.checksum)
    }

    /// `BEGIN` in the place of a GTID event with a body of this length, for who knows none.
    pub fn begin(self, header: EventHeader, body_bytes: usize) -> Vec<u8> {
        let status = match body_bytes.saturating_sub(EMPTY_QUERY_BYTES + 5) {
            // An empty time zone.
            2 => vec![5, 0],
            // A code that no reader knows, and at which each stops.
            bytes => vec![0xff; bytes],
        };
        self.query(header, &status, b"BEGIN")
    }

    /// One of the same length that does nothing, for who counts bytes and knows no such event.
    pub fn dummy(self, header: EventHeader, body_bytes: usize) -> Vec<u8> {
        if let Some(room) = body_bytes.checked_sub(EMPTY_QUERY_BYTES).filter(|room| *room > 0) {
            let mut text = format!("# replaces an event of type {}", header.kind.code()).into_bytes();
            text.resize(room, b' ');
            return self.query(header, &[], &text);
        }
        // A user variable that is set to NULL.
        let name = &b"!dummyvar"[..body_bytes.saturating_sub(5).max(1)];
        let body = [&(name.len() as u32).to_le_bytes(), name, &[1]].concat();
        sealed(
            EventHeader { kind: EventType::UserVar, flags: any_session(header), ..header },
            &body,
            self.checksum,
        )
    }

    fn query(self, header: EventHeader, status: &[u8], text: &[u8]) -> Vec<u8> {
        let body = [&[0; 11][..], &(status.len() as u16).to_le_bytes(), status, &[0], text].concat();
        sealed(
            EventHeader { kind: EventType::Query, flags: any_session(header), ..header },
            &body,
            self.checksum,
        )
    }
}

fn any_session(header: EventHeader) -> u16 {
    header.flags & !THREAD_SPECIFIC | SUPPRESS_USE
}

/// A format description event for who has read behind it before: the server's start that it may tell of would end temporary
/// tables. `is_aside`: the dump is elsewhere in the file.
pub(super) fn format_again(header: EventHeader, event: &[u8], checksum: Checksum, is_aside: bool) -> Vec<u8> {
    let mut body = event[HEADER_BYTES..].to_vec();
    body[CREATED].fill(0);
    if checksum == Checksum::Crc32 {
        body.truncate(body.len() - CHECKSUM_BYTES);
    }
    sealed(EventHeader { log_pos: if is_aside { 0 } else { header.log_pos }, ..header }, &body, checksum)
}

fn rotation_body(file: &str, position: u64) -> Vec<u8> {
    [&position.to_le_bytes(), file.as_bytes()].concat()
}

/// A length-encoded integer.
fn packed(number: u64) -> Vec<u8> {
    let (first, bytes) = match number {
        0..251 => return vec![number as u8],
        251..0x1_0000 => (252, 2),
        0x1_0000..0x100_0000 => (253, 3),
        _ => (254, 8),
    };
    [&[first], &number.to_le_bytes()[..bytes]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binlog::group::Heartbeat;

    #[test]
    fn heartbeats_say_their_position_also_past_4_gib() {
        for (flavour, second_version) in [(Flavour::MariaDb, false), (Flavour::MySql, true)] {
            for position in [4, 250, 251, 70_000, 1 << 24, u32::MAX.into(), 5 << 30] {
                let maker = EventMaker { server_id: 1, flavour, checksum: Checksum::None };
                let read = Heartbeat::parse(&maker.heartbeat("binlog.000007", position, second_version));
                assert_eq!(read, Ok(Heartbeat { position, file: "binlog.000007".into() }));
            }
        }
    }

    #[test]
    fn what_stands_in_for_an_event_is_as_long() {
        let maker = EventMaker { server_id: 1, flavour: Flavour::MariaDb, checksum: Checksum::None };
        let header = EventHeader::parse(&[0; HEADER_BYTES]).expect("it is whole");
        assert!((6..90).all(|bytes| maker.dummy(header, bytes).len() == HEADER_BYTES + bytes));
        assert!((19..90).all(|bytes| maker.begin(header, bytes).len() == HEADER_BYTES + bytes));
    }
}
