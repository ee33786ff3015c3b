//! Runs simple text queries with Weft's own protocol client. They return either no rows or a single value.

use mysql_async::Error;
use mysql_common::io::ParseBuf;

use super::{ERROR, OK, WireSession, is_end, refusal};

const COM_QUERY: u8 = 0x03;
/// The byte that replaces a value's length if the value is NULL.
const NULL: u8 = 0xfb;

impl WireSession {
    /// Runs one statement that answers no rows.
    ///
    /// # Errors
    /// The server refuses it, or the connection is lost.
    pub(crate) async fn run(&mut self, sql: &str) -> Result<(), Error> {
        self.ask(sql).await?;
        self.done().await
    }

    /// The first column of the only row that a query answers; None for NULL, and where there is no row.
    ///
    /// # Errors
    /// The server refuses it, or the connection is lost.
    pub(crate) async fn value(&mut self, sql: &str) -> Result<Option<String>, Error> {
        self.ask(sql).await?;
        let head = self.packets.read().await?;
        if matches!(head.first(), None | Some(&(OK | NULL | ERROR))) {
            return Err(refusal(head));
        }
        while !is_end(self.packets.read().await?) {
            // Skips the column definitions.
        }
        let mut value = None;
        loop {
            let row = self.packets.read().await?;
            match row.first() {
                _ if is_end(row) => return Ok(value),
                None | Some(&ERROR) => return Err(refusal(row)),
                Some(&NULL) => {}
                Some(_) => {
                    let Some(text) = ParseBuf(row).checked_eat_lenenc_str() else {
                        return Err(refusal(row));
                    };
                    value = Some(String::from_utf8_lossy(text).into_owned());
                }
            }
        }
    }

    async fn ask(&mut self, sql: &str) -> Result<(), Error> {
        self.packets.command(&[&[COM_QUERY], sql.as_bytes()].concat()).await
    }

    /// Waits for the server's OK packet.
    pub(super) async fn done(&mut self) -> Result<(), Error> {
        let answer = self.packets.read().await?;
        if answer.first() == Some(&OK) { Ok(()) } else { Err(refusal(answer)) }
    }
}
