//! The logic of feeds (change data capture). A feed is the stream of changes to some of an instance's tables,
//! as lines of JSON in Debezium's envelope or in another [format](format::FeedFormat).
//!
//! The reader stores its own [position](position::FeedPosition), and nodes keep no state for it. A feed
//! contains only whole transactions, and each ends with a line that has the position after it.
//!
//! | Module | Purpose |
//! |---|---|
//! | `position` | A reader's position. |
//! | `error` | The errors that stop a reader. |
//! | `captured` | Records from which SCN the event buffer has a feed's tables. |
//! | `cascades` | Finds changes that caused unlogged cascades. |
//! | `seek` | Finds a position again in the binlog of another server. |
//! | `failover` | Translates a position of another site. |
//! | `value`, `connect` | Encode values as JSON, and add Kafka Connect's schemas. |
//! | `change` | Changes as typed values, and the trait for encoding them. |
//! | `format` | The formats that a reader can choose. |
//! | `output`, `records`, `json_row` | What the encoders share: their buffer, the ids of records, and rows as JSON. |
//! | `envelope` | Encodes changes as lines of JSON in Debezium's envelope. |
//! | `avro` | Encodes that envelope as Avro. |
//! | `encoders` | The formats of Canal and Maxwell, and the choice of an encoder. |
//! | `select` | Decides which tables and statements a reader may see. |
//! | `existing` | Merges existing rows into the changes. |
//! | `engine` | Turns frames into typed changes, and passes them to an encoder. |
//! | `outbox` | Turns lines into messages for a sink, and tracks which are sent. |
//! | `batching` | Forms batches of messages, and finds the one that a sink has rejected. |
//! | `topics` | Chooses each table's topic, and which keys must name their table. |
//! | `throttle` | Limits the CPU time of readers while a channel catches up. |

mod avro;
pub mod batching;
pub mod captured;
pub mod cascades;
pub mod change;
mod connect;
pub mod encoders;
pub mod engine;
pub mod envelope;
pub mod error;
pub mod existing;
pub mod failover;
pub mod format;
mod json_row;
pub mod outbox;
#[cfg(test)]
mod outbox_tests;
pub mod output;
pub mod position;
mod records;
pub mod seek;
pub mod select;
#[cfg(test)]
mod tests;
pub mod throttle;
mod topics;
mod value;
