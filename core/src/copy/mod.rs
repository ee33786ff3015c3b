//! Copy: brings the rows that a table had before its channel began, while all sites write.
//!
//! A table is *filled* in chunks. A chunk is one SELECT by primary key, without a lock or a snapshot that stays open.
//! It travels beside the pull, and the direction puts it into its own order of changes:
//!
//! 1. The direction opens a *window*: it notes the keys of the table that it pulls from now on.
//! 2. The source commits a write, behind which all that was pulled before is visible. It reads the rows, and names an
//!    SCN, `high`, which holds every change that the read may have seen.
//! 3. Once the pull has passed `high`, the noted keys are dropped from the chunk, and the rest is scheduled.
//!
//! So each row of a chunk is the source's at that place of the stream, and the stream brings each row that was dropped.
//! Changes of a key stay in order with the chunk. A chunk only inserts what is missing, so it may come twice. Its rows
//! get no version: every change wins over them, and they do not travel back.
//!
//! What chunks cannot settle, a comparison does: rows that the target had before, and rows that met a write there. That
//! is a [repair](crate::repair), with a rule of its own for who is right.
//!
//! | file | what |
//! |---|---|
//! | `job` | what is done for one table, and how far that is |
//! | `definition` | the output of `SHOW CREATE TABLE`, read by tokens |
//! | `cascade_keys` | the cascading foreign keys in it |
//! | `defaults` | the column defaults that the server prints inexactly |
//! | `create` | the statement that makes a table at the target |
//! | `moves` | what becomes of a job whose table is renamed, emptied or dropped at the source |
//! | `pair` | a table as the source and the target have it |
//! | `order` | which of an operator's requests are refused |
//! | `safety` | when a job may replace rows, and when it must compare them or wait |
//! | `deletes` | how many rows a job would delete, and whether that needs approval |
//! | `chunk` | rows as they travel, and as a delivery |
//! | `window` | the chunks that wait for their place in the stream |
//! | `reload` | a table without a key, which is replaced as a whole |
//! | `rate` | rows a second, and the time left |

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
pub mod order;
pub mod pair;
pub mod rate;
pub mod reload;
pub mod safety;
pub mod window;
