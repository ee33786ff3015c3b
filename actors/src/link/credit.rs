//! Flow control on the serving side of a connection. The client grants credit in bytes, and each frame uses some up.

use std::convert::Infallible;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};

use tokio::io::AsyncRead;
use tokio::sync::Notify;
use weft_core::capture::mark::receipts::Receipts;
use weft_core::transport::link::message::FromClient;

use super::stream::{LinkError, MessageReader, hear};

/// How many bytes of frames may still be sent. It is negative after a frame that was larger than the remaining credit.
pub(super) struct Credit {
    bytes: AtomicI64,
    more: Notify,
    /// The client's record of what it received earlier. The client sends this before it grants any credit.
    pub(super) receipts: OnceLock<Receipts>,
}

impl Credit {
    pub(super) fn new(bytes: u64) -> Credit {
        let bytes = AtomicI64::new(i64::try_from(bytes).unwrap_or(i64::MAX));
        Credit { bytes, more: Notify::new(), receipts: OnceLock::new() }
    }

    /// Receives the client's credit until the connection fails.
    pub(super) async fn hear<R: AsyncRead + Unpin>(
        &self,
        reader: &mut MessageReader<R>,
    ) -> Result<Infallible, LinkError> {
        loop {
            match hear(reader).await? {
                FromClient::Credit { bytes } => self.add(bytes),
                FromClient::Call(bytes) => {
                    _ = self.receipts.set(Receipts::decode(&bytes).unwrap_or_default())
                }
                FromClient::StatusRequest => {}
            }
        }
    }

    fn add(&self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let add = |have: i64| Some(have.saturating_add(bytes));
        let _ = self.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        self.more.notify_one();
    }

    pub(super) fn take(&self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let sub = |have: i64| Some(have.saturating_sub(bytes));
        let _ = self.bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, sub);
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) <= 0
    }

    /// Waits until the client grants more. Cancel-safe.
    pub(super) async fn more(&self) {
        self.more.notified().await;
    }
}
