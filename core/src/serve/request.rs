//! What a client sends: its answer to the greeting, and commands.

use crate::cursor::{Cursor, Malformed};
use crate::gtid::GtidSet;

/// Capabilities that change how the answer to the greeting is read.
const CONNECT_WITH_DB: u32 = 1 << 3;
const PROTOCOL_41: u32 = 1 << 9;
const SSL: u32 = 1 << 11;
const PLUGIN_AUTH: u32 = 1 << 19;
const LONG_PROOF: u32 = 1 << 21;

/// The answer to the greeting.
///
/// | bytes | field |
/// |---|---|
/// | 4, 4, 1, 23 | capabilities, greatest packet, collation, nothing; a request for TLS ends here |
/// | to a zero | user |
/// | behind its length | proof of the password |
/// | to a zero each | schema and plugin, by the capabilities |
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Greeted {
    WantsTls,
    Login(ClientLogin),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientLogin {
    pub capabilities: u32,
    pub collation: u8,
    pub user: String,
    pub proof: Vec<u8>,
    /// Empty: none.
    pub schema: Vec<u8>,
    /// None: it does not say.
    pub plugin: Option<String>,
}

impl Greeted {
    /// # Errors
    /// It ends early, or is of the protocol before 4.1.
    pub fn parse(packet: &[u8]) -> Result<Greeted, Malformed> {
        let mut cursor = Cursor::new(packet, "the handshake response");
        let capabilities = cursor.u32()?;
        if capabilities & PROTOCOL_41 == 0 {
            return Err(cursor.invalid(capabilities.into()));
        }
        let (_, collation, _) = (cursor.u32()?, cursor.u8()?, cursor.take(23)?);
        if cursor.is_empty() && capabilities & SSL != 0 {
            return Ok(Greeted::WantsTls);
        }
        let user = text(to_zero(&mut cursor));
        let length = if capabilities & LONG_PROOF != 0 { cursor.packed()? } else { cursor.u8()?.into() };
        let proof = cursor.take(usize::try_from(length).unwrap_or(usize::MAX))?.to_vec();
        let schema =
            if capabilities & CONNECT_WITH_DB != 0 { to_zero(&mut cursor).to_vec() } else { Vec::new() };
        let plugin = (capabilities & PLUGIN_AUTH != 0).then(|| text(to_zero(&mut cursor)));
        Ok(Greeted::Login(ClientLogin { capabilities, collation, user, proof, schema, plugin }))
    }
}

/// Up to a zero, or to the end.
fn to_zero<'a>(cursor: &mut Cursor<'a>) -> &'a [u8] {
    let rest = cursor.rest();
    let length = rest.iter().position(|byte| *byte == 0).unwrap_or(rest.len());
    let _ = cursor.take((length + 1).min(rest.len()));
    &rest[..length]
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// What a database answers a command with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyShape {
    Nothing,
    OnePacket,
    /// Rows, or that it is done; several times over for a procedure.
    Results,
    /// Packets up to one that ends them.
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
    /// As `KILL`.
    Kill(u32),
    /// It forgets the session's variables.
    Reset,
    /// A replica says where it is reached.
    Register {
        host: String,
        port: u16,
    },
    Dump(DumpCommand),
    /// For the database.
    Passed(ReplyShape),
    /// One that changes the user or the options, or is for administrators, or none at all.
    Unoffered,
}

/// `COM_BINLOG_DUMP` and `COM_BINLOG_DUMP_GTID`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DumpCommand {
    /// Their meaning goes by the flavour.
    pub flags: u16,
    pub server_id: u32,
    /// Empty: none was named.
    pub file: String,
    pub position: u64,
    /// What is not to be sent.
    pub gtids: Option<GtidSet>,
}

impl ClientCommand<'_> {
    /// # Errors
    /// It ends early.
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
            // Choose a schema; statistics; reset a statement.
            0x02 | 0x09 | 0x1a => ClientCommand::Passed(ReplyShape::OnePacket),
            // A table's columns; rows of a cursor.
            0x04 | 0x1c => ClientCommand::Passed(ReplyShape::List),
            // Run a statement.
            0x17 => ClientCommand::Passed(ReplyShape::Results),
            // Part of a long parameter; close a statement.
            0x18 | 0x19 => ClientCommand::Passed(ReplyShape::Nothing),
            _ => ClientCommand::Unoffered,
        })
    }
}

fn by_gtids(mut cursor: Cursor<'_>) -> Result<DumpCommand, Malformed> {
    let (flags, server_id, length) = (cursor.u16()?, cursor.u32()?, cursor.u32()?);
    // Some send zeros for no name.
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
        assert_eq!(Greeted::parse(&head(SSL)), Ok(Greeted::WantsTls));
        let packet =
            [&head(CONNECT_WITH_DB | PLUGIN_AUTH)[..], b"repl\0\x02abshop\0caching_sha2_password\0\x03etc"]
                .concat();
        let Ok(Greeted::Login(login)) = Greeted::parse(&packet) else { panic!("it is whole") };
        assert_eq!((&*login.user, &*login.proof, &*login.schema), ("repl", &b"ab"[..], &b"shop"[..]));
        assert_eq!((login.plugin.as_deref(), login.collation), (Some("caching_sha2_password"), 45));
        assert!((0..40).all(|length| Greeted::parse(&packet[..length]).is_err()));
    }
}
