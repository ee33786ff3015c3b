//! Fuzzes what a client sends to the binlog server: its login, commands, statements and dump requests.

use std::collections::BTreeMap;

use weft_core::common::flavour::Flavour;
use weft_core::outputs::serve::options::DumpOptions;
use weft_core::outputs::serve::request::{ClientCommand, HandshakeResponse};
use weft_core::outputs::serve::statement::{ClientStatement, SourceValue};

pub fn run(data: &[u8]) {
    if let Ok(HandshakeResponse::Login(login)) = HandshakeResponse::parse(data) {
        assert!(login.proof.len() + login.schema.len() <= data.len() && !login.user.contains('\0'));
    }
    // A statement, a line feed, and the command behind it.
    let (first, command) =
        data.split_at(data.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1));
    let mut variables = BTreeMap::new();
    if let ClientStatement::Set { assigned, .. } = ClientStatement::of(first) {
        variables.extend(assigned.into_iter().filter_map(|(name, value)| match value {
            SourceValue::Literal(text) => Some((name, text)),
            _ => None,
        }));
    }
    match ClientCommand::parse(command) {
        Ok(ClientCommand::Query(text) | ClientCommand::Prepare(text)) => {
            let kills = text.get(..5).is_some_and(|word| word.eq_ignore_ascii_case(b"KILL "));
            assert!(
                matches!(ClientStatement::of(text), ClientStatement::Kill(_)) || !kills,
                "it would be passed on"
            );
        }
        Ok(ClientCommand::Dump(dump)) => {
            assert!(!dump.file.contains('\0'));
            for flavour in [Flavour::MariaDb, Flavour::MySql] {
                let _ = DumpOptions::of(flavour, dump.clone(), &variables);
            }
        }
        Ok(_) | Err(_) => {}
    }
}
