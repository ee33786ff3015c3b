//! Builds the events that a binlog dump sends but no file contains, such as rotations, heartbeats and
//! substitutes for events that a client does not support.

use crate::capture::binlog::event::{CHECKSUM_BYTES, EventHeader, EventType, FLAG_ARTIFICIAL, HEADER_BYTES};
use crate::capture::binlog::format::{Checksum, sealed};
use crate::common::flavour::Flavour;
use crate::common::gtid::GtidState;

/// The range of the creation time in the body of a format description event.
const CREATED: std::ops::Range<usize> = 52..56;
/// The flag in the count of a GTID list that means that `START SLAVE UNTIL` has been reached.
const UNTIL_REACHED: u32 = 1 << 28;
const THREAD_SPECIFIC: u16 = 0x4;
/// The statement needs no schema.
const SUPPRESS_USE: u16 = 0x8;
/// The size of a query event's post-header, plus the zero byte after its schema.
const EMPTY_QUERY_BYTES: usize = 14;

/// Builds artificial events with one server's id, flavour and checksum algorithm.
#[derive(Debug, Clone, Copy)]
pub(super) struct ArtificialEvents {
    pub server_id: u32,
    pub flavour: Flavour,
    pub checksum: Checksum,
}

impl ArtificialEvents {
    fn event(self, kind: EventType, log_pos: u64, flags: u16, body: &[u8]) -> Vec<u8> {
        let (server_id, log_pos) = (self.server_id, log_pos as u32);
        sealed(
            EventHeader { timestamp: 0, kind, server_id, event_size: 0, log_pos, flags },
            body,
            self.checksum,
        )
    }

    /// Builds the rotate event that tells the client its current file and position.
    pub fn rotation(self, file: &str, position: u64) -> Vec<u8> {
        self.event(EventType::Rotate, 0, FLAG_ARTIFICIAL, &rotation_body(file, position))
    }

    /// See [`Heartbeat::parse`](crate::capture::binlog::control_events::Heartbeat::parse).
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

    /// Builds the event that tells a MariaDB replica its position after skipped transactions.
    pub fn gtid_list(self, seen: &GtidState, position: u64, ends: bool) -> Vec<u8> {
        let count = seen.list().count() as u32 | if ends { UNTIL_REACHED } else { 0 };
        let mut body = count.to_le_bytes().to_vec();
        for gtid in seen.list() {
            body.extend([gtid.domain, gtid.server_id].iter().flat_map(|number| number.to_le_bytes()));
            body.extend(gtid.sequence.to_le_bytes());
        }
        // Some readers reject a shorter event.
        body.resize(body.len().max(6), 0);
        self.event(EventType::GtidList, position, FLAG_ARTIFICIAL, &body)
    }

    /// Rebuilds a file's own rotate event with another file name.
    pub fn renamed(self, header: EventHeader, file: &str, position: u64) -> Vec<u8> {
        sealed(header, &rotation_body(file, position), self.checksum)
    }

    /// Builds a `BEGIN` to replace a GTID event with a body of this length, for a client that does not
    /// support GTIDs.
    pub fn begin(self, header: EventHeader, body_bytes: usize) -> Vec<u8> {
        let status = match body_bytes.saturating_sub(EMPTY_QUERY_BYTES + 5) {
            // An empty time zone.
            2 => vec![5, 0],
            // An unknown status variable code, at which every reader stops parsing.
            bytes => vec![0xff; bytes],
        };
        self.query(header, &status, b"BEGIN")
    }

    /// Builds a no-op event of the same length, for a client that counts bytes and does not support the
    /// original event.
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

/// Rebuilds a format description event for a client that has already read past it. The creation time is
/// cleared, because it signals a server restart and would drop temporary tables. `is_aside` means that the
/// dump starts elsewhere in the file.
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
    use crate::capture::binlog::control_events::Heartbeat;

    #[test]
    fn heartbeats_say_their_position_also_past_4_gib() {
        for (flavour, second_version) in [(Flavour::MariaDb, false), (Flavour::MySql, true)] {
            for position in [4, 250, 251, 70_000, 1 << 24, u32::MAX.into(), 5 << 30] {
                let maker = ArtificialEvents { server_id: 1, flavour, checksum: Checksum::None };
                let read = Heartbeat::parse(&maker.heartbeat("binlog.000007", position, second_version));
                assert_eq!(read, Ok(Heartbeat { position, file: "binlog.000007".into() }));
            }
        }
    }

    #[test]
    fn what_stands_in_for_an_event_is_as_long() {
        let maker = ArtificialEvents { server_id: 1, flavour: Flavour::MariaDb, checksum: Checksum::None };
        let header = EventHeader::parse(&[0; HEADER_BYTES]).expect("it is whole");
        assert!((6..90).all(|bytes| maker.dummy(header, bytes).len() == HEADER_BYTES + bytes));
        assert!((19..90).all(|bytes| maker.begin(header, bytes).len() == HEADER_BYTES + bytes));
    }
}
