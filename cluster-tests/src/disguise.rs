//! A proxy that makes a server look like a version for which no package is available. It replaces the version
//! in the handshake, and rewrites parts of statements so that the real server returns that version's results.

use std::net::Ipv4Addr;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use crate::servers::Server;

/// The handshake and the statement rewrites that imitate one version.
#[derive(Debug, Clone, Copy)]
pub struct Disguise {
    greeting: &'static str,
    /// Parts of statements, in any case of letters, and what the server gets in their place.
    words: &'static [(&'static str, &'static str)],
    /// The greeting has another connection id than the server's session.
    has_own_ids: bool,
}

/// MySQL 26.7, for a MySQL.
pub const MYSQL_26: Disguise =
    Disguise { greeting: "26.7.0", words: &[("VERSION()", "'26.7.0'")], has_own_ids: false };

/// MariaDB 12.3, for a MariaDB: its `read_only` is a word.
pub const MARIADB_12: Disguise = Disguise {
    greeting: "12.3.1-MariaDB-log",
    words: &[
        ("VERSION()", "'12.3.1-MariaDB-log'"),
        ("@@GLOBAL.read_only", "ELT(@@GLOBAL.read_only + 1, 'OFF', 'NO_LOCK_NO_ADMIN')"),
    ],
    has_own_ids: false,
};

/// The same, whose `binlog_storage_engine` is what the table `played.variables (name, value)` says.
pub const MARIADB_12_WITH_ENGINE: Disguise = Disguise {
    words: &[
        MARIADB_12.words[0],
        MARIADB_12.words[1],
        ("SHOW GLOBAL VARIABLES LIKE 'binlog_storage_engine'", "SELECT * FROM played.variables"),
    ],
    ..MARIADB_12
};

/// A MariaDB that takes four seconds over the questions of a check, as one with very many tables does.
pub const SLOW_TO_CHECK: Disguise = Disguise {
    greeting: "10.11.0-MariaDB-log",
    words: &[("SELECT CURRENT_USER()", "SELECT IF(SLEEP(4), '', CURRENT_USER())")],
    has_own_ids: false,
};

/// An SQL proxy before a MariaDB. It numbers its clients itself, and passes their statements through.
pub const SQL_PROXY: Disguise = Disguise { greeting: "10.11.0-MariaDB-log", words: &[], has_own_ids: true };

impl Disguise {
    /// Starts the proxy in front of the server, and returns its port on 127.0.0.1. It ends with the runtime.
    pub async fn before(self, server: &Server) -> u16 {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let (port, target) = (listener.local_addr().expect("it listens").port(), server.port());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let Ok(server) = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await else { return };
                    let [client, server] = [client, server].map(|stream| {
                        stream.set_nodelay(true).expect("a TCP connection");
                        stream.into_split()
                    });
                    tokio::select! {
                        // However it ended, both sides are closed.
                        _ = self.pass_statements(client.0, server.1) => {}
                        _ = self.pass_answers(server.0, client.1) => {}
                    }
                });
            }
        });
        port
    }

    async fn pass_answers(self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
        let (number, mut greeting) = read_packet(&mut from).await?;
        // Protocol version, the server's version up to a zero, and the rest.
        let end = greeting.iter().position(|&byte| byte == 0).unwrap_or(greeting.len());
        if self.has_own_ids {
            // The highest byte of the id, which follows that zero.
            greeting[end + 4] ^= 0x40;
        }
        let greeting = [&greeting[..1], self.greeting.as_bytes(), &greeting[end..]].concat();
        write_packet(&mut to, number, &greeting).await?;
        copy(&mut from, &mut to).await.map(drop)
    }

    async fn pass_statements(self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
        /// COM_QUERY, COM_STMT_PREPARE.
        const WITH_TEXT: [u8; 2] = [0x03, 0x16];
        loop {
            let (number, mut packet) = read_packet(&mut from).await?;
            if number == 0 && packet.first().is_some_and(|command| WITH_TEXT.contains(command)) {
                for (word, other) in self.words {
                    packet = replaced(&packet, word.as_bytes(), other.as_bytes());
                }
            }
            write_packet(&mut to, number, &packet).await?;
        }
    }
}

fn replaced(text: &[u8], word: &[u8], other: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.first() {
        if rest.len() >= word.len() && rest[..word.len()].eq_ignore_ascii_case(word) {
            out.extend_from_slice(other);
            rest = &rest[word.len()..];
        } else {
            out.push(*first);
            rest = &rest[1..];
        }
    }
    out
}

/// A packet's number and what is in it. Tests send none that comes in several.
async fn read_packet(from: &mut OwnedReadHalf) -> std::io::Result<(u8, Vec<u8>)> {
    let head = from.read_u32_le().await?;
    let mut packet = vec![0; (head & 0xFF_FFFF) as usize];
    from.read_exact(&mut packet).await?;
    Ok(((head >> 24) as u8, packet))
}

async fn write_packet(to: &mut OwnedWriteHalf, number: u8, packet: &[u8]) -> std::io::Result<()> {
    let head = packet.len() as u32 | u32::from(number) << 24;
    to.write_all(&[&head.to_le_bytes(), packet].concat()).await
}
