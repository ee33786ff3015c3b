//! Defines [`TreeError`], the reasons for which the tree refuses a request before it reaches the database.

use super::{DEPTH_MAX, KEY_BYTES_MAX, MESSAGE_BYTES_MAX, PATH_BYTES_MAX, RESULT_BYTES_MAX, ROWS_MAX};

/// A fault in a client's request. Repeating the request does not help.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TreeError {
    #[error("the request is not valid JSON: {0}")]
    NotJson(String),
    #[error("the request is malformed: {0}")]
    Malformed(&'static str),
    #[error("the query is invalid: {0}")]
    Query(&'static str),
    #[error("Weft does not support {0}")]
    Unsupported(&'static str),
    #[error("Weft does not support the parameter {0:?}")]
    UnknownParameter(String),
    #[error("Weft does not support the action {0:?}")]
    UnknownAction(String),
    #[error("a key must not be empty, or contain a control character or one of . $ # [ ] /")]
    InvalidKey,
    #[error("the key {0:?} is not escaped correctly; write each % in a key as %25")]
    BadEscape(String),
    #[error("{key:?} is not a possible primary key of the table {table}")]
    ImpossibleKey { table: String, key: String },
    #[error("the table {table} has no column {column:?}")]
    UnknownColumn { table: String, column: String },
    #[error("the column {column} requires {expected}")]
    WrongType { column: String, expected: &'static str },
    #[error("the column {0} is part of the primary key, so its value must agree with the path")]
    KeyMismatch(String),
    #[error("a row must be an object whose members are columns")]
    RowIsNotObject,
    #[error("only a number can be incremented, and the result must be finite")]
    NotIncrementable,
    #[error("one path of the update is inside another")]
    OverlappingPaths,
    #[error(
        "the client split the message inside a character; change the length of the text and send it again"
    )]
    SplitCharacter,
    #[error("a key may have at most {KEY_BYTES_MAX} bytes, and a path at most {PATH_BYTES_MAX}")]
    PathTooLong,
    #[error("a value may be at most {DEPTH_MAX} levels below the root")]
    TooDeep,
    #[error("a request may have at most {MESSAGE_BYTES_MAX} bytes")]
    MessageTooLarge,
    #[error("the read selects more than {ROWS_MAX} rows; narrow it with equalTo")]
    TooManyRows,
    #[error("the result has more than {RESULT_BYTES_MAX} bytes")]
    ResultTooLarge,
}

impl TreeError {
    /// Returns whether the request exceeds a limit on size.
    pub fn is_too_large(&self) -> bool {
        matches!(
            self,
            TreeError::PathTooLong
                | TreeError::TooDeep
                | TreeError::MessageTooLarge
                | TreeError::TooManyRows
                | TreeError::ResultTooLarge
        )
    }
}

impl From<serde_json::Error> for TreeError {
    fn from(error: serde_json::Error) -> TreeError {
        TreeError::NotJson(error.to_string())
    }
}
