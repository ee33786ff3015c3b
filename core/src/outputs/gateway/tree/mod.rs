//! The JSON tree: an application's tables as one document that clients address by path, as in Firebase's Realtime
//! Database. A path names a table, a primary key, a column, and then members of a JSON column.
//!
//! | Module | Contents |
//! |---|---|
//! | [`error`] | Why a request is refused. |
//! | [`path`] | Keys, their order and their escaping, and paths. |
//! | [`value`] | Values, their order, their hashes and their JSON. |
//! | [`new_value`] | Values that clients write, with server values. |
//! | [`query`] | Ordering, bounds and limits. |
//! | [`table`] | How rows appear in the tree. |
//! | [`edit`] | Turns writes to paths into changes of rows. |
//! | [`view`] | What one listener shows, and what it is sent when rows change. |
//! | [`message`] | The messages of Firebase's WebSocket protocol. |
//! | [`rest`] | The parameters and event streams of the REST interface. |

pub mod edit;
pub mod error;
pub mod message;
pub mod new_value;
pub mod path;
pub mod query;
pub mod rest;
pub mod table;
pub mod value;
pub mod view;

/// The largest message or request body that a client may send.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The most keys between the root and any value that a request names or writes.
pub const DEPTH_MAX: usize = 32;

/// The longest key, in UTF-8.
pub const KEY_BYTES_MAX: usize = 768;

/// The longest path, in UTF-8. A listener keeps its path in memory.
pub const PATH_BYTES_MAX: usize = 2048;

/// The most rows that a read may select before its limit is applied.
pub const ROWS_MAX: usize = 10_000;

/// The most data that a read or one push may return.
pub const RESULT_BYTES_MAX: usize = 16 << 20;
