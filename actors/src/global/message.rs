//! The requests that a merger sends to the other nodes of its site, and their replies.
//!
//! Each message is a header as JSON, a newline, and then bytes of a file. A write names the end of the copy that it
//! applies to, so it does no harm if it arrives twice or late.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use weft_core::outputs::archive::file::ArchivePosition;
use weft_core::outputs::global::release::{CopyEnd, LogCopyStep, LogMark, MergerTerm};

#[derive(Debug, Clone, Default)]
pub struct LogMessage<Head> {
    pub head: Head,
    pub bytes: Vec<u8>,
}

pub type LogRequest = LogMessage<LogRequestHead>;
pub type LogReply = LogMessage<LogReplyHead>;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LogRequestHead {
    /// The full name of the global instance.
    pub instance: String,
    pub term: MergerTerm,
    pub order: LogOrder,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum LogOrder {
    /// Reject all lower terms from now on, and any other merger with this one.
    Promise,
    /// Send the next step for the merger's own copy, which ends at `have`.
    Fetch { have: Option<CopyEnd> },
    /// Only report where the copy ends.
    Report,
    /// If the copy ends at `expects`, take this step and sync. Clients may read up to `released`.
    Write { expects: Option<CopyEnd>, step: LogCopyStep, released: Option<LogMark> },
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LogReplyHead {
    /// Why the node cannot take part at the moment. The other fields then mean nothing.
    pub failure: Option<String>,
    pub promised: MergerTerm,
    /// Whether the order was carried out.
    pub is_done: bool,
    /// Where the node's copy ends now, including an incomplete transaction.
    pub end: Option<CopyEnd>,
    /// After a write, the end of the complete transactions, which are the merger's and are on disk.
    pub synced: Option<ArchivePosition>,
    /// The reply to a fetch.
    pub step: Option<LogCopyStep>,
}

impl LogRequest {
    pub fn of(instance: &str, term: MergerTerm, order: LogOrder, bytes: Vec<u8>) -> LogRequest {
        LogMessage { head: LogRequestHead { instance: instance.to_owned(), term, order }, bytes }
    }
}

impl LogReply {
    pub fn failed(why: String) -> LogReply {
        LogMessage { head: LogReplyHead { failure: Some(why), ..LogReplyHead::default() }, bytes: Vec::new() }
    }
}

impl<Head: Serialize + DeserializeOwned> LogMessage<Head> {
    pub fn encode(&self) -> Vec<u8> {
        let head = serde_json::to_vec(&self.head).expect("plain data is always JSON");
        [&head[..], b"\n", &self.bytes].concat()
    }

    /// # Errors
    /// The bytes do not start with a valid header.
    pub fn decode(bytes: &[u8]) -> Result<LogMessage<Head>, String> {
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or("it has no header")?;
        let head = serde_json::from_slice(&bytes[..end]).map_err(|error| error.to_string())?;
        Ok(LogMessage { head, bytes: bytes[end + 1..].to_vec() })
    }
}
