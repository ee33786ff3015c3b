//! A minimal client for the MySQL protocol, for binlog dumps, and the packet framing that the binlog server
//! uses too.
//!
//! The driver can read dumps, but it parses their events, and decompresses a whole transaction in memory,
//! however large it is. This client returns each packet unchanged.
//!
//! Source: <https://dev.mysql.com/doc/dev/mysql-server/latest/PAGE_PROTOCOL.html>.

mod greeting;
mod packet;
mod query;

use mysql_async::{DriverError, Error, ServerError};
use mysql_common::packets::ComRegisterSlave;
use mysql_common::packets::binlog_request::BinlogRequest;
use mysql_common::proto::MySerialize;
use tokio::io::{AsyncRead, AsyncWrite};

use super::dialect::Dialect;
pub(crate) use greeting::SessionTraits;
pub(crate) use packet::{PACKET_BYTES_MAX, Packets};

/// The first bytes of OK, error and EOF packets.
pub(crate) const OK: u8 = 0x00;
pub(crate) const ERROR: u8 = 0xff;
pub(crate) const END: u8 = 0xfe;
/// The maximum length of an EOF packet. A longer packet that begins with [`END`] is a row or an
/// authentication switch request.
const END_BYTES_MAX: usize = 8;

/// A flag of MariaDB's dump command that the library would drop, and the offset of the flags in that command.
const SEND_ANNOTATIONS: u8 = 2;
const FLAGS_AT: usize = 5;

/// What a session runs over: TCP, or TLS on it.
pub(crate) trait WireStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> WireStream for T {}

/// A session. Dropping it closes the connection.
pub(super) struct WireSession {
    pub(crate) packets: Packets<Box<dyn WireStream>>,
    dialect: Dialect,
}

impl WireSession {
    pub(super) fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Registers the session as a replica, and requests the dump. Only MariaDB supports `annotated`.
    ///
    /// # Errors
    /// The connection is lost, or the server rejects the registration. A rejected dump is reported by
    /// [`Self::event`].
    pub(super) async fn dump(
        &mut self,
        server_id: u32,
        request: &BinlogRequest<'_>,
        annotated: bool,
    ) -> Result<(), Error> {
        self.packets.command(&serialized(&ComRegisterSlave::new(server_id))).await?;
        self.done().await?;
        let mut command = serialized(&request.as_cmd());
        command[FLAGS_AT] |= if annotated { SEND_ANNOTATIONS } else { 0 };
        self.packets.command(&command).await
    }

    /// Returns the next event as the server sent it, including its checksum, or `None` at the end of the
    /// dump. This is cancel-safe.
    ///
    /// # Errors
    /// The connection is lost, the server ends the dump with an error, or it sends something other than an
    /// event.
    pub(super) async fn event(&mut self) -> Result<Option<&mut [u8]>, Error> {
        match self.packets.read().await? {
            [OK, event @ ..] => Ok(Some(event)),
            packet if is_end(packet) => Ok(None),
            packet => Err(refusal(packet)),
        }
    }
}

pub(crate) fn is_end(packet: &[u8]) -> bool {
    packet.first() == Some(&END) && packet.len() <= END_BYTES_MAX
}

pub(crate) fn serialized(packet: &impl MySerialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.serialize(&mut bytes);
    bytes
}

/// Parses an error packet. Any other packet is reported as unexpected.
pub(crate) fn refusal(packet: &[u8]) -> Error {
    const PAYLOAD_BYTES_MAX: usize = 64;
    let [ERROR, low, high, text @ ..] = packet else {
        let payload = packet.iter().copied().take(PAYLOAD_BYTES_MAX).collect();
        return DriverError::UnexpectedPacket { payload }.into();
    };
    // Before the handshake, the server omits the SQLSTATE.
    let (state, message) = match text {
        [b'#', rest @ ..] if rest.len() >= 5 => rest.split_at(5),
        text => (&b"HY000"[..], text),
    };
    let [state, message] = [state, message].map(|text| String::from_utf8_lossy(text).into_owned());
    ServerError { code: u16::from_le_bytes([*low, *high]), message, state }.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_read_with_and_without_a_state() {
        let errors = [
            &b"\xff\x15\x04#28000Access denied"[..],
            b"\xff\x10\x04Too many connections",
            b"\xff\x10\x04#28",
        ];
        let read = errors.map(|packet| match refusal(packet) {
            Error::Server(error) => (error.code, error.state, error.message),
            other => panic!("{other:?}"),
        });
        let expected = [
            (1045, "28000", "Access denied"),
            (1040, "HY000", "Too many connections"),
            (1040, "HY000", "#28"),
        ];
        for (read, expected) in read.iter().zip(expected) {
            assert_eq!((read.0, &*read.1, &*read.2), expected);
        }
        for packet in [&b""[..], b"\xff", b"\xff\x10", b"\x07strange"] {
            let error = refusal(packet);
            assert!(matches!(error, Error::Driver(DriverError::UnexpectedPacket { .. })), "{error:?}");
        }
    }
}
