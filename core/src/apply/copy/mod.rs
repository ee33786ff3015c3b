//! The logic of a copy (an initial load), which brings a table's existing rows to a target while applications
//! keep writing at all sites.
//!
//! A table is *filled* in chunks. A chunk is one `SELECT` in primary key order, without locks or a long-lived
//! snapshot. Chunks are fetched separately from the stream of changes, and the direction merges each one into
//! that stream:
//!
//! 1. The direction opens a *window*, in which it records the table's keys that change in the stream.
//! 2. The source commits a write, which makes all changes that were streamed before visible. It then reads
//!    the rows and reports an SCN, `high`, that covers every change that the read may have seen.
//! 3. Once the stream has passed `high`, the recorded keys are dropped from the chunk, and the remaining rows
//!    are scheduled.
//!
//! Each remaining row therefore equals the source's row at that point of the stream, and the stream delivers
//! each dropped row. The changes of a key stay in order with the chunk. A chunk inserts only missing rows, so
//! applying it twice is harmless. Its rows get no version, so every change wins over them and they are not
//! replicated back.
//!
//! A comparison then handles what chunks cannot: rows that the target already had, and rows that collided
//! with a write at the target. The comparison is a [repair](crate::apply::repair) with its own rule for which
//! instance is authoritative.
//!
//! | Module | Purpose |
//! |---|---|
//! | `job` | The steps and progress of one table's copy. |
//! | `definition` | Parses the output of `SHOW CREATE TABLE`. |
//! | `cascade_keys` | Reads cascading foreign keys from that output. |
//! | `defaults` | Corrects column defaults that the server prints inexactly. |
//! | `create` | Builds the statement that creates a table at the target. |
//! | `moves` | Updates a job whose table is renamed, truncated or dropped at the source. |
//! | `pair` | The state of a table at the source and at the target. |
//! | `options` | Validates an operator's request. |
//! | `safety` | Decides when a job may replace rows, and when it must compare them or wait. |
//! | `deletes` | Counts the rows that a job would delete, and decides whether that needs approval. |
//! | `chunk` | The rows of one read, as they are sent between nodes. |
//! | `window` | Holds chunks until the stream reaches them. |
//! | `reload` | Replaces all rows of a table without a key. |
//! | `rate` | Estimates rows per second and the remaining time. |

mod cascade_keys;
pub mod chunk;
pub mod create;
pub mod defaults;
pub mod definition;
pub mod deletes;
#[cfg(test)]
mod hostile_tests;
pub mod job;
pub mod moves;
pub mod options;
pub mod pair;
pub mod rate;
pub mod reload;
pub mod safety;
pub mod window;
