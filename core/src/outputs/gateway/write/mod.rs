//! The decisions about clients' writes. `weft_actors::gateway::writer` runs them, in these steps:
//!
//! 1. Lock the client's row in `weft.client`. A repeated number returns the stored outcome ([`ClientRecords`]).
//! 2. Lock each target row, and check the read rule, the write rule and the hash ([`WriteTable::plan`]).
//! 3. Write the row, read it back, and check the write rule again ([`WriteTable::confirm`]).
//! 4. Store the number and the outcome, and commit.
//!
//! Writes that wait for a connection share a transaction ([`batch`]).

pub mod batch;
mod clients;
mod rate;
mod request;
mod table;
mod value;

use std::fmt::Debug;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use clients::{ClientId, ClientRecord, ClientRecords};
pub use rate::WriteRates;
pub use table::{LockedRow, RowPlan, WriteTable};
pub use value::BoundValue;

use super::error::GatewayError;

/// The largest body of a write request.
pub const WRITE_BYTES_MAX: usize = 1 << 20;
/// The most operations in one write.
pub const OPERATIONS_MAX: usize = 1_000;

/// One transaction of a client.
#[derive(Debug, Clone)]
pub struct WriteRequest {
    /// Without a number, a repeated request is applied again.
    pub numbered: Option<WriteNumber>,
    pub operations: Vec<Operation>,
}

/// Identifies a write among all that its user sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteNumber {
    pub client: String,
    /// Rises with each write of the client, and may skip numbers.
    pub seq: u64,
    /// The full name of the only instance that may apply the write. Others do not know whether it was applied.
    pub instance: String,
}

/// A change of one row.
#[derive(Debug, Clone)]
pub struct Operation {
    /// As the client wrote it, with or without the schema.
    pub table: String,
    pub action: OperationKind,
}

#[derive(Debug, Clone)]
pub enum OperationKind {
    Insert {
        values: RowValues,
    },
    Update {
        key: RowValues,
        values: RowValues,
        if_hash: Option<String>,
    },
    Delete {
        key: RowValues,
        if_hash: Option<String>,
    },
    /// Computes the change while the row is locked.
    Edit {
        key: RowValues,
        edit: Arc<dyn RowEdit>,
    },
}

/// Values by the names of their columns.
pub type RowValues = Vec<(String, ClientValue)>;

/// What a client wants a column to hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientValue {
    Null,
    /// The column's default.
    Default,
    /// In the form in which shapes send values.
    Text(String),
    Bool(bool),
}

/// Derives a change from a row's current values. It may be called again if the transaction is retried.
pub trait RowEdit: Debug + Send + Sync {
    /// `current` has the texts of the configured columns. It is `None` if the row is absent or hidden, or if its key is
    /// spelled differently.
    ///
    /// # Errors
    /// The whole write is rejected with this error.
    fn edit(&self, table: &WriteTable, current: Option<&[Option<String>]>) -> Result<Edited, WriteError>;
}

/// The result of a [`RowEdit`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edited {
    Keep,
    Delete,
    /// Updates the row, or inserts it. Columns that are not writable may be repeated unchanged.
    Put(RowValues),
}

/// A committed write.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The sequence number of the transaction's GTID. It is `None` if no row changed, the server does not tell, or the
    /// write was applied by an earlier request.
    #[serde(skip)]
    pub txid: Option<u64>,
    /// The columns and texts of each operation's primary key.
    pub keys: Vec<Vec<(String, String)>>,
}

/// A row whose hash is not the expected one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaleRow {
    pub values: Vec<(String, Option<String>)>,
    pub hash: String,
}

/// The result of a write.
pub type WriteOutcome = Result<Written, WriteError>;

/// Why a write was not applied. Clients read these messages, so none contains text from a database.
///
/// Rejections are stored in `weft.client` under the names of these variants.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WriteError {
    #[error("{0}")]
    Invalid(String),
    #[error("a write requires a token with the claim sub")]
    Unauthorized,
    #[error("{0}")]
    Forbidden(String),
    /// A row that the user may not read looks absent.
    #[error("the table or the row does not exist")]
    NotFound,
    #[error("this client has already sent a write with a higher number")]
    Superseded,
    #[error("the write names another instance than the one that this site writes to")]
    WrongInstance,
    #[error("the row has changed since it was read")]
    Stale {
        /// The row is not stored, because the user may have lost access to it when the write is repeated.
        #[serde(skip)]
        row: Option<StaleRow>,
    },
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    Constraint(String),
    #[error("too many writes were sent; try again in a second")]
    Limited,
    /// This request has changed nothing.
    #[error("the database cannot accept the write now; try again")]
    Unavailable,
    #[error("the database did not confirm the commit; send the write again with the same number")]
    Unknown,
}

impl WriteError {
    /// Whether the same request may succeed later. Other errors are the write's final outcome.
    pub fn is_temporary(&self) -> bool {
        matches!(self, WriteError::Limited | WriteError::Unavailable | WriteError::Unknown)
    }
}

impl From<GatewayError> for WriteError {
    fn from(error: GatewayError) -> WriteError {
        match error {
            GatewayError::Invalid(detail) => WriteError::Invalid(detail),
            GatewayError::Unauthorized => WriteError::Unauthorized,
            GatewayError::Forbidden(detail) => WriteError::Forbidden(detail),
            GatewayError::NotFound(_) => WriteError::NotFound,
            GatewayError::TooLarge(detail) => WriteError::TooLarge(detail),
            GatewayError::Limited(_) => WriteError::Limited,
            GatewayError::Unavailable(_) | GatewayError::Reset(_) => WriteError::Unavailable,
        }
    }
}

/// Shortens a client's text for a message.
fn excerpt(text: &str) -> String {
    format!("{:?}", text.chars().take(64).collect::<String>())
}
