//! Joins archived files into one binlog that ends before a given time, for point-in-time recovery with
//! `mariadb-binlog` or `mysqlbinlog`.

use crate::capture::binlog::event::{EventHeader, EventType};
use crate::capture::binlog::event_batch::Events;
use crate::common::time::Micros;
use crate::outputs::archive::file::MAGIC;

/// Turns the events of a dump into one binlog file. The events of the first file keep their positions.
#[derive(Debug)]
pub struct RecoveryLog {
    until: Micros,
    has_begun: bool,
    is_reached: bool,
}

impl RecoveryLog {
    /// Creates a log that ends before the first transaction at or after `until`.
    pub fn until(until: Micros) -> RecoveryLog {
        RecoveryLog { until, has_begun: false, is_reached: false }
    }

    pub fn is_reached(&self) -> bool {
        self.is_reached
    }

    /// Returns the bytes that these events add to the log.
    pub fn take(&mut self, events: &Events) -> Vec<u8> {
        use EventType::*;
        let mut bytes =
            if std::mem::replace(&mut self.has_begun, true) { Vec::new() } else { MAGIC.to_vec() };
        for (event, header) in
            events.iter().filter_map(|event| Some((event, EventHeader::parse(event).ok()?)))
        {
            let begins = matches!(header.kind, Gtid | MysqlGtid | MysqlAnonymousGtid | MysqlTaggedGtid);
            self.is_reached |= begins && Micros::from_secs(header.timestamp.into()) >= self.until;
            let is_left_out = header.is_artificial() || matches!(header.kind, Heartbeat | HeartbeatV2);
            if !self.is_reached && !is_left_out {
                bytes.extend_from_slice(event);
            }
        }
        bytes
    }
}
