//! What a feed gives, and how lines become that.

use std::mem;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use crate::error::{Ending, Problem};

/// Values by the names of their columns. Integers are exact, DECIMAL is a string, bytes are base64.
pub type Row = serde_json::Map<String, Value>;

/// A whole transaction or, without changes, only a position.
#[derive(Debug, Clone, PartialEq)]
pub struct Transaction {
    pub changes: Vec<Change>,
    /// As [`after`](crate::Feed::after), it gives what follows this transaction, at any node.
    pub position: String,
    /// Whether existing rows are still to come. So long, `Create`, `Update` and `Read` are all upserts, and
    /// a `Delete` may be of a row that never came.
    pub copying: bool,
}

/// What a change does. A changed key is a `Delete` and a `Create`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Op {
    Create,
    Update,
    Delete,
    /// An existing row of a copy.
    Read,
    Truncate,
    /// Any other statement. Its text is `ddl` in the envelope.
    Ddl,
    /// Of a later node: see `op` in the envelope.
    Unknown,
}

/// A changed row, or a statement.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    /// The whole line, with `source`.
    pub envelope: Value,
}

impl Change {
    pub fn op(&self) -> Op {
        match self.envelope["op"].as_str() {
            Some("c") => Op::Create,
            Some("u") => Op::Update,
            Some("d") => Op::Delete,
            Some("r") => Op::Read,
            Some("t") => Op::Truncate,
            Some(_) => Op::Unknown,
            None => Op::Ddl,
        }
    }

    /// None only for some statements.
    pub fn schema(&self) -> Option<&str> {
        self.envelope["source"]["db"].as_str()
    }

    /// None only for some statements.
    pub fn table(&self) -> Option<&str> {
        self.envelope["source"]["table"].as_str()
    }

    /// The primary key. None for a table without one, and for `Truncate` and `Ddl`.
    pub fn key(&self) -> Option<&Row> {
        self.envelope["key"].as_object()
    }

    /// The row that an `Update` or `Delete` met.
    pub fn before(&self) -> Option<&Row> {
        self.envelope["before"].as_object()
    }

    /// The row that a `Create`, `Update` or `Read` leaves.
    pub fn after(&self) -> Option<&Row> {
        self.envelope["after"].as_object()
    }
}

/// The changes of one answer that no `END` has followed yet. They are dropped with the answer.
#[derive(Default)]
pub(crate) struct OpenTransaction {
    changes: Vec<Change>,
}

impl OpenTransaction {
    /// Gives a transaction for each `END` and `POSITION`.
    pub fn push(&mut self, text: &[u8]) -> Result<Option<Transaction>, Ending> {
        // Passing over such a line could lose a row. Its text stays out of the log: it may be somebody's data.
        let garbled = || Ending::broken("the node sent a line that is not a valid feed line");
        if text.trim_ascii().is_empty() {
            return Ok(None);
        }
        let line: Value = serde_json::from_slice(text).map_err(|_| garbled())?;
        match line["status"].as_str() {
            None if line["op"].is_string() || line.get("ddl").is_some() => {
                self.changes.push(Change { envelope: line });
                Ok(None)
            }
            None => Err(garbled()),
            Some("POSITION") if !self.changes.is_empty() => {
                Err(Ending::broken("the node sent a position line in the middle of a transaction"))
            }
            Some("END" | "POSITION") => {
                let position =
                    line["position"].as_str().filter(|text| !text.is_empty()).ok_or_else(garbled)?;
                let (changes, copying) = (mem::take(&mut self.changes), line["copying"] == true);
                Ok(Some(Transaction { changes, position: position.to_owned(), copying }))
            }
            Some("ERROR") => {
                let status = u16::deserialize(&line["code"]).map_err(|_| garbled())?;
                Err(Problem::deserialize(&line).unwrap_or_default().ending(status, Duration::ZERO))
            }
            Some(_) => Ok(None),
        }
    }
}
