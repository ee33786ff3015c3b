//! Runs a statement whose text came from a user, in such a way that it cannot be more than one statement.
//!
//! The driver always asks for multi-statement sessions and cannot send `COM_SET_OPTION`. Its own prepared statements are
//! no way out, because it rewrites what it takes for a named parameter. So the text travels in hexadecimal, and the server
//! is asked to `PREPARE` it, which fails for anything but a single statement.
//!
//! Statements that Weft assembles itself do not need this. They contain names only in backticks, and values only as numbers
//! or in hexadecimal.

use mysql_async::Error;
use weft_core::apply::applier::literal::hex;

use super::Conn;
use crate::checked_query::CheckedQuery;

/// The server has parsed the text as one statement, but cannot prepare that kind. MySQL's `ALTER DATABASE` is one.
const ER_UNSUPPORTED_PS: u16 = 1295;
/// The server pads the text in front unless its length fits the session's `character_set_connection`, which may be utf32.
const CHARACTER_BYTES_MAX: usize = 4;

/// A text that the server has accepted as a single statement, under the session's present settings.
pub(crate) struct SingleStatement<'a> {
    command: &'a str,
}

impl<'a> SingleStatement<'a> {
    /// # Errors
    /// The text is not one valid statement, or the server does not answer.
    pub(crate) async fn prepare(conn: &mut Conn, text: &'a str) -> Result<SingleStatement<'a>, Error> {
        let mut bytes = text.as_bytes().to_vec();
        bytes.resize(bytes.len().next_multiple_of(CHARACTER_BYTES_MAX), b' ');
        // Without a character set, so that the server does not convert it.
        let mut prepare = String::new();
        hex(&mut prepare, "SET @weft_statement = ", &bytes, 0);
        match conn.query_drop(prepare + "; PREPARE weft_statement FROM @weft_statement").await {
            Ok(()) => Ok(SingleStatement { command: "EXECUTE weft_statement" }),
            Err(Error::Server(error)) if error.code == ER_UNSUPPORTED_PS => {
                Ok(SingleStatement { command: text })
            }
            Err(error) => Err(error),
        }
    }

    /// `conn` must be the session that prepared it.
    pub(crate) async fn run(self, conn: &mut Conn) -> Result<(), Error> {
        conn.query_drop(self.command).await
    }
}

impl Conn {
    /// Runs a statement that contains text from a user.
    ///
    /// # Errors
    /// The text is more than one statement, the statement fails, or the server does not answer.
    pub async fn run_single(&mut self, text: &str) -> Result<(), Error> {
        SingleStatement::prepare(self, text).await?.run(self).await
    }
}
