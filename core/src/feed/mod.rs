//! Feeds: what an instance's tables go through, change by change, as lines of JSON in Debezium's envelope.
//!
//! The reader keeps its [position](position::FeedPosition), and nodes keep nothing of it. Whole transactions only: each
//! ends with a line that has the position behind it.
//!
//! | file | what |
//! |---|---|
//! | `position` | where a reader is |
//! | `error` | why it gets no further |
//! | `captured` | since when the event buffer has the tables of a feed |
//! | `cascades` | which changes made the server change other rows without logging them |
//! | `seek` | finds a position again in the binlog of another server |
//! | `failover` | translates a position of another site |
//! | `value`, `connect` | values as JSON, and Kafka Connect's schema of them |
//! | `change` | changes as typed values, and the trait for encoding them |
//! | `output`, `envelope` | the encoding of changes as lines of JSON |
//! | `select` | what a feed has of a frame, and what its readers may not see |
//! | `existing` | rows that were there before, on their way to their place among the changes |
//! | `engine` | turns frames into typed changes, and passes them to an encoder |
//! | `outbox` | lines as messages of a queue, and how far those are sent |
//! | `batching` | which messages are sent together, and which one a sink has rejected |
//! | `topics` | the topic of each table, and which keys must name their table |
//! | `ration` | the processor time of readers while a channel catches up |

pub mod batching;
pub mod captured;
pub mod cascades;
pub mod change;
mod connect;
pub mod engine;
pub mod envelope;
pub mod error;
pub mod existing;
pub mod failover;
pub mod outbox;
#[cfg(test)]
mod outbox_tests;
pub mod output;
pub mod position;
pub mod ration;
pub mod seek;
pub mod select;
#[cfg(test)]
mod tests;
mod topics;
mod value;
