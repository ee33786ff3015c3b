//! The transactions and changes that a feed returns, and how they are assembled from its JSON lines.

use std::mem;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use crate::error::{Problem, StreamEnd};

/// Values by the names of their columns. Integers are exact, DECIMAL is a string, bytes are base64.
pub type Row = serde_json::Map<String, Value>;

/// A whole transaction. If it has no changes, it only reports a position.
#[derive(Debug, Clone, PartialEq)]
pub struct Transaction {
    pub changes: Vec<Change>,
    /// Pass this to [`after`](crate::Feed::after) to resume after this transaction, at any node.
    pub position: String,
    /// Whether existing rows are still to come. While they are, treat `Create`, `Update` and `Read` as
    /// upserts, and expect a `Delete` of a row that never arrived.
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
    /// An operation from a later release of Weft. See `op` in the envelope.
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

    /// Returns the schema, which is `None` only for some statements.
    pub fn schema(&self) -> Option<&str> {
        self.envelope["source"]["db"].as_str()
    }

    /// Returns the table, which is `None` only for some statements.
    pub fn table(&self) -> Option<&str> {
        self.envelope["source"]["table"].as_str()
    }

    /// The primary key. None for a table without one, and for `Truncate` and `Ddl`.
    pub fn key(&self) -> Option<&Row> {
        self.envelope["key"].as_object()
    }

    /// Returns the row before an `Update` or `Delete`.
    pub fn before(&self) -> Option<&Row> {
        self.envelope["before"].as_object()
    }

    /// Returns the row after a `Create`, `Update` or `Read`.
    pub fn after(&self) -> Option<&Row> {
        self.envelope["after"].as_object()
    }
}

/// The changes that no `END` line has followed yet. They are discarded if the response stream ends.
#[derive(Default)]
pub(crate) struct OpenTransaction {
    changes: Vec<Change>,
}

impl OpenTransaction {
    /// Takes one line, and returns a transaction for each `END` and `POSITION` line.
    pub fn push(&mut self, text: &[u8]) -> Result<Option<Transaction>, StreamEnd> {
        // Skipping an invalid line could lose a row. Its text is not logged, because it may contain user
        // data.
        let garbled = || StreamEnd::broken("the node sent a line that is not a valid feed line");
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
                Err(StreamEnd::broken("the node sent a position line in the middle of a transaction"))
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
