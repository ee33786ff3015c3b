//! Parses the packets that a client sends to the binlog server: its handshake response and its commands.

use crate::common::byte_cursor::{Cursor, Malformed};
use crate::common::gtid::GtidSet;

/// The capability flags that affect how the handshake response is parsed.
const CONNECT_WITH_DB: u32 = 1 << 3;
const PROTOCOL_41: u32 = 1 << 9;
const SSL: u32 = 1 << 11;
const PLUGIN_AUTH: u32 = 1 << 19;
const LONG_PROOF: u32 = 1 << 21;

/// The client's handshake response.
///
/// | Bytes | Field |
/// |---|---|
/// | 4, 4, 1, 23 | The capabilities, maximum packet size, collation and filler. A request for TLS ends here. |
/// | zero-terminated | The user. |
/// | length-prefixed | The authentication response. |
/// | zero-terminated, each | The schema and the plugin, if the capabilities include them. |
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandshakeResponse {
    WantsTls,
    Login(ClientLogin),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientLogin {
    pub capabilities: u32,
    pub collation: u8,
    pub user: String,
    pub proof: Vec<u8>,
    /// This is empty if the client names no schema.
    pub schema: Vec<u8>,
    /// The authentication plugin, if the client names one.
    pub plugin: Option<String>,
}

impl HandshakeResponse {
    /// # Errors
    /// The packet is truncated, or uses a protocol older than 4.1.
    pub fn parse(packet: &[u8]) -> Result<HandshakeResponse, Malformed> {
        let mut cursor = Cursor::new(packet, "the handshake response");
        let capabilities = cursor.u32()?;
        if capabilities & PROTOCOL_41 == 0 {
            return Err(cursor.invalid(capabilities.into()));
        }
        let (_, collation, _) = (cursor.u32()?, cursor.u8()?, cursor.take(23)?);
        if cursor.is_empty() && capabilities & SSL != 0 {
            return Ok(HandshakeResponse::WantsTls);
        }
        let user = text(to_zero(&mut cursor));
        let length = if capabilities & LONG_PROOF != 0 { cursor.packed()? } else { cursor.u8()?.into() };
        let proof = cursor.take(usize::try_from(length).unwrap_or(usize::MAX))?.to_vec();
        let schema =
            if capabilities & CONNECT_WITH_DB != 0 { to_zero(&mut cursor).to_vec() } else { Vec::new() };
        let plugin = (capabilities & PLUGIN_AUTH != 0).then(|| text(to_zero(&mut cursor)));
        Ok(HandshakeResponse::Login(ClientLogin { capabilities, collation, user, proof, schema, plugin }))
    }
}

/// Reads up to a zero byte, or to the end of the packet.
fn to_zero<'a>(cursor: &mut Cursor<'a>) -> &'a [u8] {
    let rest = cursor.rest();
    let length = rest.iter().position(|byte| *byte == 0).unwrap_or(rest.len());
    let _ = cursor.take((length + 1).min(rest.len()));
    &rest[..length]
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The form of the database's reply to a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyShape {
    Nothing,
    OnePacket,
    /// A result set or an OK packet. A procedure returns several.
    Results,
    /// A sequence of packets that ends with a terminating packet.
    List,
    /// The id of a statement, its parameters and its columns.
    Prepared,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientCommand<'a> {
    Quit,
    Ping,
    Query(&'a [u8]),
    Prepare(&'a [u8]),
    /// `COM_PROCESS_KILL`, which acts like `KILL`.
    Kill(u32),
    /// `COM_RESET_CONNECTION`, which clears the session's variables.
    Reset,
    /// `COM_REGISTER_SLAVE`, with which a replica reports its address.
    Register {
        host: String,
        port: u16,
    },
    Dump(DumpCommand),
    /// A command that is forwarded to the database.
    Passed(ReplyShape),
    /// An unsupported command: it changes the user or the options, is for administrators, or is unknown.
    Unoffered,
}

/// `COM_BINLOG_DUMP` and `COM_BINLOG_DUMP_GTID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DumpCommand {
    /// The meaning of the flags depends on the flavour.
    pub flags: u16,
    pub server_id: u32,
    /// This is empty if the client names no file.
    pub file: String,
    pub position: u64,
    /// The GTIDs that the client already has.
    pub gtids: Option<GtidSet>,
}

impl ClientCommand<'_> {
    /// # Errors
    /// The packet is truncated.
    pub fn parse(packet: &[u8]) -> Result<ClientCommand<'_>, Malformed> {
        let mut cursor = Cursor::new(packet, "a command");
        Ok(match cursor.u8()? {
            0x01 => ClientCommand::Quit,
            0x03 => ClientCommand::Query(cursor.rest()),
            0x0c => ClientCommand::Kill(cursor.u32()?),
            0x0e => ClientCommand::Ping,
            0x12 => {
                let (position, flags, server_id) = (cursor.u32()?.into(), cursor.u16()?, cursor.u32()?);
                let file = text(to_zero(&mut cursor));
                ClientCommand::Dump(DumpCommand { flags, server_id, file, position, gtids: None })
            }
            0x15 => {
                cursor.u32()?;
                let mut field = || cursor.u8().and_then(|length| cursor.take(length.into()));
                let (host, _user, _password) = (text(field()?), field()?, field()?);
                ClientCommand::Register { host, port: cursor.u16()? }
            }
            0x16 => ClientCommand::Prepare(cursor.rest()),
            0x1e => ClientCommand::Dump(by_gtids(cursor)?),
            0x1f => ClientCommand::Reset,
            // COM_INIT_DB, COM_STATISTICS and COM_STMT_RESET.
            0x02 | 0x09 | 0x1a => ClientCommand::Passed(ReplyShape::OnePacket),
            // COM_FIELD_LIST and COM_STMT_FETCH.
            0x04 | 0x1c => ClientCommand::Passed(ReplyShape::List),
            // COM_STMT_EXECUTE.
            0x17 => ClientCommand::Passed(ReplyShape::Results),
            // COM_STMT_SEND_LONG_DATA and COM_STMT_CLOSE.
            0x18 | 0x19 => ClientCommand::Passed(ReplyShape::Nothing),
            _ => ClientCommand::Unoffered,
        })
    }
}

fn by_gtids(mut cursor: Cursor<'_>) -> Result<DumpCommand, Malformed> {
    let (flags, server_id, length) = (cursor.u16()?, cursor.u32()?, cursor.u32()?);
    // Some clients send zero bytes in place of an empty name.
    let file = text(to_zero(&mut Cursor::new(cursor.take(length as usize)?, "a file name")));
    let position = cursor.u64()?;
    let length = if cursor.is_empty() { 0 } else { cursor.u32()? };
    let gtids =
        if length == 0 { GtidSet::default() } else { GtidSet::decode(cursor.take(length as usize)?)? };
    Ok(DumpCommand { flags, server_id, file, position, gtids: Some(gtids) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_files_name_ends_at_the_first_zero_and_a_set_may_have_tags() {
        let plain = ClientCommand::parse(b"\x12\x04\0\0\0\x01\0\x09\0\0\0binlog.000002\0\0\0");
        let expected =
            DumpCommand { flags: 1, server_id: 9, file: "binlog.000002".into(), position: 4, gtids: None };
        assert_eq!(plain, Ok(ClientCommand::Dump(expected.clone())));
        let gtids: GtidSet = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:batch:1-3".parse().expect("a set");
        let set = gtids.encode();
        let head = b"\x1e\x01\0\x09\0\0\0\x03\0\0\0\0\0\0\x04\0\0\0\0\0\0\0";
        let packet = [&head[..], &(set.len() as u32).to_le_bytes(), &set].concat();
        let expected = DumpCommand { file: String::new(), gtids: Some(gtids), ..expected };
        assert_eq!(ClientCommand::parse(&packet), Ok(ClientCommand::Dump(expected)));
        assert!(ClientCommand::parse(&packet[..packet.len() - 1]).is_err());
    }

    #[test]
    fn a_login_is_read_by_its_capabilities_and_half_of_one_is_refused() {
        let head = |capabilities: u32| {
            [&(capabilities | PROTOCOL_41).to_le_bytes()[..], &[0, 0, 0, 1, 45], &[0; 23]].concat()
        };
        assert_eq!(HandshakeResponse::parse(&head(SSL)), Ok(HandshakeResponse::WantsTls));
        let packet =
            [&head(CONNECT_WITH_DB | PLUGIN_AUTH)[..], b"repl\0\x02abshop\0caching_sha2_password\0\x03etc"]
                .concat();
        let Ok(HandshakeResponse::Login(login)) = HandshakeResponse::parse(&packet) else {
            panic!("it is whole")
        };
        assert_eq!((&*login.user, &*login.proof, &*login.schema), ("repl", &b"ab"[..], &b"shop"[..]));
        assert_eq!((login.plugin.as_deref(), login.collation), (Some("caching_sha2_password"), 45));
        assert!((0..40).all(|length| HandshakeResponse::parse(&packet[..length]).is_err()));
    }
}
