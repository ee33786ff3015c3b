//! The capture engine: events of a binlog in, stamped transactions out.
//!
//! Whoever runs it pushes an event, and then carries out one [`CaptureEffect`] after the other until there is none.
//! Some are questions, whose answer is given before the next is asked for. The same engine serves the capture and
//! history that is read again, so both give the same frames.
//!
//! | file | what |
//! |---|---|
//! | `effect` | what the engine asks for, and what it may look at |
//! | `error` | why it cannot go on |
//! | `engine` | what comes next |
//! | `schema` | the format and the table versions that rows are read with |
//! | `commit` | a committed transaction, on its way to frames |
//! | `inexact` | the note for feeds that the binlog may not show exactly what a transaction did |
//! | `stamper`, `large` | its versions: at once, or in two passes and parts |
//! | `prepared`, `search` | XA transactions before their commit, and those from before the dump began |
//! | `listed` | GTIDs that passed before the dump began, and left no trace |
//! | `unlogged` | servers whose binlog lacks what is to be captured |

mod commit;
mod effect;
mod engine;
mod error;
pub mod inexact;
mod large;
mod listed;
mod prepared;
mod schema;
mod search;
mod stamper;
#[cfg(test)]
mod tests;
mod unlogged;

pub use effect::{CaptureEffect, CaptureMemory, SpillId};
pub use engine::{CaptureConfig, CaptureEngine, DumpStart};
pub use error::EngineError;
pub use listed::ListedGtids;
pub use stamper::Reading;
pub use unlogged::refuse_unlogged;
