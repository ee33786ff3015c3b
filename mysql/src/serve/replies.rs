//! Encodes the OK, error and result-set packets that the binlog server sends. Result sets use EOF packets,
//! because the server does not offer `CLIENT_DEPRECATE_EOF`.
//!
//! Source: <https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_basic_response_packets.html>.

use mysql_async::Error;
use mysql_common::io::BufMutExt;

use crate::connect::cause;
use crate::wire::{END, ERROR, OK, Packets, WireStream};

/// `SERVER_STATUS_AUTOCOMMIT`.
pub(super) const AUTOCOMMIT: u16 = 2;
const NULL: u8 = 0xfb;

/// The connection to a client.
pub(super) type ClientPackets = Packets<Box<dyn WireStream>>;

/// An error packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ErrorReply {
    pub code: u16,
    pub state: String,
    pub message: String,
}

impl ErrorReply {
    pub fn new(code: u16, state: &str, message: impl Into<String>) -> ErrorReply {
        ErrorReply { code, state: state.to_owned(), message: message.into() }
    }

    /// A temporary error (`ER_SERVER_SHUTDOWN`), after which drivers and replicas reconnect.
    pub fn for_now(message: impl Into<String>) -> ErrorReply {
        ErrorReply::new(1053, "08S01", message)
    }

    /// Whether this error ends the session.
    pub fn ends(&self) -> bool {
        self.state == "08S01" && self.code != 1047
    }

    /// Whether the login named a default schema that does not exist, or that the account may not use.
    pub fn is_of_the_schema(&self) -> bool {
        matches!(self.code, 1044 | 1049)
    }

    pub fn packet(&self) -> Vec<u8> {
        [&[ERROR], &self.code.to_le_bytes()[..], b"#", self.state.as_bytes(), self.message.as_bytes()]
            .concat()
    }

    /// Encodes the error to be sent instead of the greeting.
    pub fn first_packet(&self) -> Vec<u8> {
        [&[ERROR], &self.code.to_le_bytes()[..], self.message.as_bytes()].concat()
    }
}

impl From<Error> for ErrorReply {
    fn from(error: Error) -> ErrorReply {
        match error {
            Error::Server(server) => {
                ErrorReply { code: server.code, state: server.state, message: server.message }
            }
            other => {
                ErrorReply::for_now(format!("Weft lost its connection to the database: {}", cause(&other)))
            }
        }
    }
}

pub(super) fn ok(status: u16) -> Vec<u8> {
    [&[OK, 0, 0], &status.to_le_bytes()[..], &[0, 0]].concat()
}

pub(super) fn end(status: u16) -> Vec<u8> {
    [&[END, 0, 0], &status.to_le_bytes()[..]].concat()
}

/// The type of a result column, by which drivers convert its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ColumnKind {
    Text,
    Number,
}

/// Queues the column definitions of a result set.
pub(super) fn columns(packets: &mut ClientPackets, columns: &[(&str, ColumnKind)], status: u16) {
    let mut count = Vec::new();
    count.put_lenenc_int(columns.len() as u64);
    packets.queue(&count);
    for (name, kind) in columns {
        let mut column = Vec::new();
        ["def", "", "", "", name, ""].iter().for_each(|text| column.put_lenenc_str(text.as_bytes()));
        // Collation, length, type, flags, decimals: utf8mb4 in a VARCHAR, or a BIGINT.
        column.extend(match kind {
            ColumnKind::Text => [0x0c, 45, 0, 0xfc, 0xff, 3, 0, 0xfd, 0, 0, 0x1f, 0, 0],
            ColumnKind::Number => [0x0c, 63, 0, 21, 0, 0, 0, 0x08, 0x80, 0, 0, 0, 0],
        });
        packets.queue(&column);
    }
    packets.queue(&end(status));
}

pub(super) fn row(packets: &mut ClientPackets, values: impl IntoIterator<Item = Option<String>>) {
    let mut row = Vec::new();
    for value in values {
        match value {
            Some(text) => row.put_lenenc_str(text.as_bytes()),
            None => row.push(NULL),
        }
    }
    packets.queue(&row);
}
