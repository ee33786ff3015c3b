//! A minimal MySQL protocol client that sends exactly the bytes that a test specifies, as `root` without a
//! password.

use std::io::{Read, Write};
use std::net::TcpStream;

use cluster_tests::nodes::PATIENCE;
use weft_core::common::gtid::GtidSet;

/// The code of an error packet; 0: the connection was closed.
pub type ErrorCode = u16;

pub struct RawClient {
    pub stream: TcpStream,
    number: u8,
    /// Of the greeting.
    pub version: String,
    pub id: u32,
}

impl RawClient {
    /// One that has read the greeting.
    pub fn greeted(port: u16) -> RawClient {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("somebody listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("it is not zero");
        let mut client = RawClient { stream, number: 0, version: String::new(), id: 0 };
        let greeting = client.read().expect("it greets");
        let end = greeting.iter().position(|byte| *byte == 0).expect("it has a version");
        client.version = String::from_utf8_lossy(&greeting[1..end]).into_owned();
        client.id = u32::from_le_bytes(*greeting[end + 1..].first_chunk().expect("it has an id"));
        client
    }

    pub fn connect(port: u16) -> RawClient {
        RawClient::connect_with(port, 0x0008_a201)
    }

    pub fn connect_with(port: u16, capabilities: u32) -> RawClient {
        let mut client = RawClient::greeted(port);
        let (plugin, proof) = match client.version.contains("MariaDB") {
            true => ("mysql_native_password", &[0][..]),
            false => ("caching_sha2_password", &[1, 0][..]),
        };
        let capabilities = capabilities.to_le_bytes();
        client.write(
            &[&capabilities[..], &[0, 0, 0, 1, 45], &[0; 23], b"root\0", proof, plugin.as_bytes(), &[0]]
                .concat(),
        );
        assert_eq!(client.read().map(|answer| answer[0]), Ok(0), "root gets in");
        client
    }

    pub fn write(&mut self, packet: &[u8]) {
        let head = (packet.len() as u32 | u32::from(self.number) << 24).to_le_bytes();
        self.number = self.number.wrapping_add(1);
        self.stream.write_all(&[&head, packet].concat()).expect("the other end reads");
    }

    pub fn read(&mut self) -> Result<Vec<u8>, ErrorCode> {
        let mut packet = Vec::new();
        loop {
            let (mut head, had) = ([0; 4], packet.len());
            match self.stream.read_exact(&mut head) {
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => panic!("nothing comes"),
                read => read.map_err(|_| 0_u16)?,
            }
            let length = u32::from_le_bytes(head) as usize & 0xff_ffff;
            self.number = head[3].wrapping_add(1);
            packet.resize(had + length, 0);
            self.stream.read_exact(&mut packet[had..]).map_err(|_| 0_u16)?;
            match packet[..] {
                _ if length == 0xff_ffff => {}
                [0xff, low, high, ..] => return Err(u16::from_le_bytes([low, high])),
                _ => return Ok(packet),
            }
        }
    }

    pub fn send(&mut self, command: &[u8]) {
        self.number = 0;
        self.write(command);
    }

    /// The packets up to one that ends them.
    pub fn list(&mut self) -> Result<Vec<Vec<u8>>, ErrorCode> {
        std::iter::repeat_with(|| self.read())
            .take_while(|packet| !packet.as_ref().is_ok_and(|packet| packet[0] == 0xfe && packet.len() < 9))
            .collect()
    }

    /// The rows, with `|` between their values.
    pub fn query(&mut self, sql: &str) -> Result<Vec<String>, ErrorCode> {
        self.send(&[b"\x03", sql.as_bytes()].concat());
        if self.read()?[0] == 0 {
            return Ok(Vec::new());
        }
        self.list()?;
        Ok(self.list()?.iter().map(|row| row_text(row)).collect())
    }

    /// The rows of each result of a query with several statements, all of which return rows.
    pub fn query_all(&mut self, sql: &str) -> Result<Vec<Vec<String>>, ErrorCode> {
        const MORE_RESULTS: u8 = 8;
        self.send(&[b"\x03", sql.as_bytes()].concat());
        let mut results = Vec::new();
        loop {
            let (_columns, mut rows) = (self.list()?, Vec::new());
            let status = loop {
                match &self.read()?[..] {
                    [0xfe, _, _, status, _] => break *status,
                    row => rows.push(row_text(row)),
                }
            };
            results.push(rows);
            if status & MORE_RESULTS == 0 {
                return Ok(results);
            }
        }
    }

    pub fn register(&mut self, server_id: u32) -> Result<(), ErrorCode> {
        self.send(&[&[0x15], &server_id.to_le_bytes()[..], b"\x07replica\0\0\xea\x0c", &[0; 8]].concat());
        self.read().map(drop)
    }

    /// The events of a dump that ends.
    pub fn dump(&mut self, command: &[u8]) -> Result<Vec<Vec<u8>>, ErrorCode> {
        self.send(command);
        Ok(self.list()?.into_iter().map(|packet| packet[1..].to_vec()).collect())
    }

    /// The next event of this type, of a dump that continues.
    pub fn next_of(&mut self, kind: u8) -> Result<Vec<u8>, ErrorCode> {
        std::iter::repeat_with(|| self.read())
            .find(|packet| packet.as_ref().map_or(true, |packet| packet[5] == kind))
            .expect("it never ends")
            .map(|packet| packet[1..].to_vec())
    }
}

fn row_text(mut row: &[u8]) -> String {
    let mut values = Vec::new();
    while let Some((length, rest)) = match row {
        [] => None,
        [0xfb, rest @ ..] => Some((None, rest)),
        [0xfc, low, high, rest @ ..] => Some((Some(usize::from(u16::from_le_bytes([*low, *high]))), rest)),
        [length, rest @ ..] => Some((Some(usize::from(*length)), rest)),
    } {
        values.push(length.map_or("NULL".to_owned(), |length| rest[..length].escape_ascii().to_string()));
        row = &rest[length.unwrap_or(0)..];
    }
    values.join("|")
}

/// Among the flags: the dump ends where the binlog does.
pub const ENDS: u16 = 1;

pub fn by_position((file, position): &(String, u64), flags: u16, server_id: u32) -> Vec<u8> {
    [
        &[0x12],
        &(*position as u32).to_le_bytes()[..],
        &flags.to_le_bytes(),
        &server_id.to_le_bytes(),
        file.as_bytes(),
    ]
    .concat()
}

pub fn by_set(set: &str, flags: u16, server_id: u32) -> Vec<u8> {
    let set = set.parse::<GtidSet>().expect("a set").encode();
    let head =
        [&[0x1e], &flags.to_le_bytes()[..], &server_id.to_le_bytes(), &[0; 4], &4_u64.to_le_bytes()].concat();
    [&head[..], &(set.len() as u32).to_le_bytes(), &set].concat()
}
