//! The database session that the binlog server opens for a client. It forwards the client's commands, and
//! relays the replies.

use mysql_async::Error;
use mysql_common::io::ParseBuf;
use weft_core::outputs::serve::request::ReplyShape;

use super::replies::{AUTOCOMMIT, ClientPackets};
use crate::connect::Endpoint;
use crate::wire::{ERROR, OK, SessionTraits, WireSession, is_end, refusal};

const COM_QUIT: u8 = 0x01;
const COM_PING: u8 = 0x0e;
/// Server status flags.
const MORE_RESULTS: u16 = 0x8;
const CURSOR_EXISTS: u16 = 0x40;
/// The status flags that outlast one reply: in a transaction, read-only transaction, autocommit, and how
/// quotes and backslashes are parsed.
const LASTING: u16 = 0x1 | AUTOCOMMIT | 0x200 | 0x2000 | 0x8000;
/// Queued rows are flushed to the client once they exceed this size.
const QUEUED_BYTES_MAX: usize = 64 << 10;

pub(super) struct Upstream {
    session: WireSession,
    status: u16,
}

impl Upstream {
    /// Returns `None` if the server does not have the id `server_id`.
    ///
    /// # Errors
    /// This and the following methods fail if the server rejects the request, or a connection is lost.
    pub async fn open(
        endpoint: &Endpoint,
        traits: &SessionTraits,
        server_id: Option<u32>,
    ) -> Result<Option<Upstream>, Error> {
        let mut session = WireSession::open_as(endpoint, traits).await?;
        let answers = session.value("SELECT @@GLOBAL.server_id").await?;
        let mut upstream = Upstream { session, status: AUTOCOMMIT };
        upstream.ask(&[COM_PING]).await?;
        Ok(server_id.is_none_or(|id| answers == Some(id.to_string())).then_some(upstream))
    }

    /// The status flags for replies that Weft builds itself.
    pub fn status(&self) -> u16 {
        self.status & LASTING
    }

    /// Runs a command without relaying its reply. Returns the first value of the last row.
    pub async fn ask(&mut self, command: &[u8]) -> Result<Option<String>, Error> {
        self.session.packets.command(command).await?;
        let first = self.session.packets.read().await?;
        match first.first() {
            Some(&OK) => self.status = status_of(first),
            None | Some(&ERROR) => return Err(refusal(first)),
            Some(_) => {
                let _of_columns = self.last_of_list().await?;
                return self.last_of_list().await;
            }
        }
        Ok(None)
    }

    /// Runs a statement that selects one value.
    pub async fn value(&mut self, statement: &str) -> Result<Option<String>, Error> {
        self.session.value(statement).await
    }

    async fn last_of_list(&mut self) -> Result<Option<String>, Error> {
        let mut last = None;
        loop {
            match self.session.packets.read().await? {
                packet if is_end(packet) => return Ok(last),
                packet @ [ERROR, ..] => return Err(refusal(packet)),
                packet => {
                    last = ParseBuf(packet)
                        .checked_eat_lenenc_str()
                        .map(|text| String::from_utf8_lossy(text).into_owned())
                }
            }
        }
    }

    /// Forwards a command, and queues the reply for the client.
    pub async fn pass(
        &mut self,
        command: &[u8],
        shape: ReplyShape,
        client: &mut ClientPackets,
    ) -> Result<(), Error> {
        self.pass_changing(command, shape, client, &|_| None).await
    }

    /// Like [`Self::pass`], but `change` may replace rows.
    pub async fn pass_changing(
        &mut self,
        command: &[u8],
        shape: ReplyShape,
        client: &mut ClientPackets,
        change: &(dyn Fn(&[u8]) -> Option<Vec<u8>> + Sync),
    ) -> Result<(), Error> {
        self.session.packets.command(command).await?;
        match shape {
            ReplyShape::Nothing => {}
            ReplyShape::OnePacket => {
                let packet = self.session.packets.read().await?;
                if packet.first() == Some(&OK) {
                    self.status = status_of(packet);
                }
                client.queue(packet);
            }
            ReplyShape::List => drop(self.list(client, change).await?),
            ReplyShape::Results => {
                while self.result(client, change).await? && self.status & MORE_RESULTS != 0 {}
            }
            ReplyShape::Prepared => {
                let packet = self.session.packets.read().await?;
                client.queue(packet);
                // The numbers of columns and parameters follow the statement id.
                let counts = packet.get(5..9).filter(|_| packet[0] == OK).unwrap_or_default();
                for _ in 0..counts.chunks(2).filter(|count| *count != [0, 0]).count() {
                    self.list(client, change).await?;
                }
            }
        }
        Ok(())
    }

    /// Runs a query and relays its rows, but not the end of the result, so that more rows can follow. The column
    /// definitions are relayed only `with_columns`.
    pub async fn pass_rows(
        &mut self,
        command: &[u8],
        with_columns: bool,
        client: &mut ClientPackets,
    ) -> Result<(), Error> {
        self.session.packets.command(command).await?;
        let mut is_in_rows = false;
        loop {
            let packet = self.session.packets.read().await?;
            if packet.first() == Some(&ERROR) {
                return Err(refusal(packet));
            } else if is_in_rows && is_end(packet) {
                return Ok(());
            } else if is_in_rows || with_columns {
                client.queue(packet);
            }
            is_in_rows |= is_end(packet);
            if client.queued() > QUEUED_BYTES_MAX {
                client.flush().await?;
            }
        }
    }

    /// Relays one result. Returns false if it ended with an error.
    async fn result(
        &mut self,
        client: &mut ClientPackets,
        change: &(dyn Fn(&[u8]) -> Option<Vec<u8>> + Sync),
    ) -> Result<bool, Error> {
        let first = self.session.packets.read().await?;
        client.queue(first);
        match first.first() {
            None | Some(&ERROR) => Ok(false),
            Some(&OK) => {
                self.status = status_of(first);
                Ok(true)
            }
            Some(_) => {
                let has_columns = self.list(client, &|_| None).await?;
                Ok(has_columns && (self.status & CURSOR_EXISTS != 0 || self.list(client, change).await?))
            }
        }
    }

    async fn list(
        &mut self,
        client: &mut ClientPackets,
        change: &(dyn Fn(&[u8]) -> Option<Vec<u8>> + Sync),
    ) -> Result<bool, Error> {
        loop {
            let packet = self.session.packets.read().await?;
            if is_end(packet) || packet.first() == Some(&ERROR) {
                client.queue(packet);
                if is_end(packet) {
                    self.status = status_of(packet);
                }
                return Ok(is_end(packet));
            }
            client.queue(change(packet).as_deref().unwrap_or(packet));
            if client.queued() > QUEUED_BYTES_MAX {
                client.flush().await?;
            }
        }
    }

    /// Waits until the database ends the session. Cancel-safe.
    pub async fn ended(&mut self) {
        let _ = self.session.packets.read().await;
    }

    /// Sends `COM_QUIT`, because a server logs a warning if a connection is merely closed.
    pub async fn quit(mut self) {
        let _ = self.session.packets.command(&[COM_QUIT]).await;
    }
}

/// Extracts the status flags of an OK or EOF packet.
fn status_of(packet: &[u8]) -> u16 {
    let mut rest = ParseBuf(packet.get(1..).unwrap_or_default());
    if is_end(packet) {
        rest.checked_eat_u16_le();
    } else {
        let _rows_and_id = (rest.checked_eat_lenenc_int(), rest.checked_eat_lenenc_int());
    }
    rest.checked_eat_u16_le().unwrap_or(AUTOCOMMIT)
}
