//! Wraps the driver's connection with facts about the server: its flavour and version, whether it is a Galera
//! node, and whether a proxy is in between.

pub(crate) mod single_statement;

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};

use mysql_async::{Error, Opts, ServerError};
use weft_core::common::flavour::Flavour;

use super::checked_query::CheckedQuery;
use super::dialect::{Dialect, IS_OPEN, TAKES_WRITES, VERSION};

/// The error that a read-only server returns for a write.
const ER_OPTION_PREVENTS_STATEMENT: u16 = 1290;

/// Adds zero, because some proxies reply to the bare function call themselves.
const SESSION_ID: &str = "SELECT CONNECTION_ID() + 0";

/// An open session.
#[derive(Debug)]
pub struct Conn {
    driver: mysql_async::Conn,
    dialect: Dialect,
    /// `CONNECTION_ID()`. The driver has the id from the handshake, which may be a proxy's own.
    id: u32,
    is_galera: bool,
}

impl Conn {
    /// Opens a session, and leaves its variables at the server's defaults.
    pub(super) async fn open(opts: Opts) -> Result<Conn, Error> {
        let mut driver = mysql_async::Conn::new(opts).await?;
        let version: Option<String> = driver.query_first(VERSION).await?;
        let dialect = Dialect::from(version.unwrap_or_default().as_str());
        let questions = match dialect.flavour() {
            Flavour::MariaDb => format!("{SESSION_ID}; SHOW SESSION VARIABLES LIKE 'wsrep_on'"),
            Flavour::MySql => SESSION_ID.to_owned(),
        };
        let mut answers = Vec::new();
        driver.query_all(&questions, &mut answers).await?;
        let text = |answer: usize, column: usize| -> Option<String> {
            answers.get(answer)?.1.first()?.get_opt(column)?.ok()
        };
        let id = text(0, 0).and_then(|id| id.parse().ok()).unwrap_or(driver.id());
        Ok(Conn { driver, dialect, id, is_galera: text(1, 1).as_deref() == Some("ON") })
    }

    /// The session's id at the server, as `KILL`, `SHOW PROCESSLIST` and `IS_USED_LOCK` know it.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Whether a proxy that speaks the MySQL protocol is in between. One that only forwards TCP cannot be seen.
    pub fn is_proxied(&self) -> bool {
        self.id != self.driver.id()
    }

    /// Whether a proxy now sends the statements to another session than the one that was opened.
    pub(super) async fn was_moved(&mut self) -> Result<bool, Error> {
        if !self.is_proxied() {
            return Ok(false);
        }
        Ok(self.query_first::<u32, _>(SESSION_ID).await? != Some(self.id))
    }

    /// Whether the server is a node of a MariaDB Galera cluster.
    pub fn is_galera(&self) -> bool {
        self.is_galera
    }

    /// The dialect of the connected server.
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Closes the session cleanly.
    pub async fn disconnect(self) -> Result<(), Error> {
        self.driver.disconnect().await
    }

    /// Reads session variables as text, whatever type the server's version gives them. A variable that does
    /// not exist is empty.
    pub(super) async fn variables<const N: usize>(&mut self, names: [&str; N]) -> Result<[String; N], Error> {
        let sql = format!("SHOW SESSION VARIABLES WHERE Variable_name IN ('{}')", names.join("', '"));
        let values: Vec<(String, String)> = self.query(sql).await?;
        let mut values: HashMap<String, String> = values.into_iter().collect();
        Ok(names.map(|name| values.remove(name).unwrap_or_default()))
    }

    /// Whether ordinary accounts can write now, that is, the server is not read-only.
    pub async fn is_open_to_applications(&mut self) -> Result<bool, Error> {
        let is_open: Option<u8> = self.query_first(format!("SELECT {IS_OPEN}")).await?;
        Ok(is_open == Some(1))
    }

    /// Whether Weft may write now: the server is open to applications, or a switchover has fenced it.
    pub async fn takes_writes(&mut self) -> Result<bool, Error> {
        let takes: Option<u8> = self.query_first(format!("SELECT {TAKES_WRITES}")).await?;
        Ok(takes == Some(1))
    }

    /// See [`Dialect::replays_faithfully`].
    pub(super) async fn replays_faithfully(&mut self) -> Result<bool, Error> {
        let question = format!("SELECT {}", self.dialect().replays_faithfully());
        Ok(self.query_first::<u8, _>(question).await? == Some(1))
    }

    /// Checks explicitly that Weft may write, because its account may be exempt from `read_only`.
    ///
    /// # Errors
    /// The server is read-only. The error has the code that the server returns to ordinary accounts.
    pub(super) async fn require_writable(&mut self) -> Result<(), Error> {
        if self.takes_writes().await? {
            return Ok(());
        }
        let message = "the server is read-only".to_owned();
        Err(ServerError { code: ER_OPTION_PREVENTS_STATEMENT, message, state: "HY000".to_owned() }.into())
    }
}

impl Deref for Conn {
    type Target = mysql_async::Conn;

    fn deref(&self) -> &mysql_async::Conn {
        &self.driver
    }
}

impl DerefMut for Conn {
    fn deref_mut(&mut self) -> &mut mysql_async::Conn {
        &mut self.driver
    }
}
