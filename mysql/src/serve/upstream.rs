//! A client's own session at the database: its commands go there as they are, and so do the answers back.

use mysql_async::Error;
use mysql_common::io::ParseBuf;
use weft_core::serve::request::ReplyShape;

use super::replies::{AUTOCOMMIT, ClientPackets};
use crate::connect::Endpoint;
use crate::wire::{ERROR, OK, SessionTraits, WireSession, is_end, refusal};

const COM_QUIT: u8 = 0x01;
const COM_PING: u8 = 0x0e;
/// Of a session's status.
const MORE_RESULTS: u16 = 0x8;
const CURSOR_EXISTS: u16 = 0x40;
/// What holds beyond one answer: a transaction, read-only or not, autocommit, and how quotes and backslashes are read.
const LASTING: u16 = 0x1 | AUTOCOMMIT | 0x200 | 0x2000 | 0x8000;
/// Rows are sent on once there are so many bytes of them.
const QUEUED_BYTES_MAX: usize = 64 << 10;

pub(super) struct Upstream {
    session: WireSession,
    status: u16,
}

impl Upstream {
    /// None: another server answers than that with this id.
    ///
    /// # Errors
    /// Here and below: the server refuses, or a connection is lost.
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

    /// What an answer of Weft's own says of the session.
    pub fn status(&self) -> u16 {
        self.status & LASTING
    }

    /// Has a command carried out whose answer the client does not get. Gives the first value of its last row.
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

    /// Of a statement that selects one.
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

    /// Passes a command on, and queues the answer for the client.
    pub async fn pass(
        &mut self,
        command: &[u8],
        shape: ReplyShape,
        client: &mut ClientPackets,
    ) -> Result<(), Error> {
        self.pass_changing(command, shape, client, &|_| None).await
    }

    /// The same where some rows are to be others.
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
                // Behind its id: how many columns and parameters it has.
                let counts = packet.get(5..9).filter(|_| packet[0] == OK).unwrap_or_default();
                for _ in 0..counts.chunks(2).filter(|count| *count != [0, 0]).count() {
                    self.list(client, change).await?;
                }
            }
        }
        Ok(())
    }

    /// False: it ended with an error.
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

    /// A server warns in its log of a connection that is only closed.
    pub async fn quit(mut self) {
        let _ = self.session.packets.command(&[COM_QUIT]).await;
    }
}

/// Of a packet that says "done", or that ends a list.
fn status_of(packet: &[u8]) -> u16 {
    let mut rest = ParseBuf(packet.get(1..).unwrap_or_default());
    if is_end(packet) {
        rest.checked_eat_u16_le();
    } else {
        let _rows_and_id = (rest.checked_eat_lenenc_int(), rest.checked_eat_lenenc_int());
    }
    rest.checked_eat_u16_le().unwrap_or(AUTOCOMMIT)
}
