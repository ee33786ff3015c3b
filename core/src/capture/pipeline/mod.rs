//! The capture engine, which turns binlog events into frames: transactions with an SCN, and with a version
//! for each row.
//!
//! The engine does no I/O. Its caller pushes one event, and then carries out each [`CaptureEffect`] until
//! none is left. Some effects are requests, and the caller must supply the reply before it asks for the next
//! effect. The same engine is used for live capture and for reading old binlog again, so both produce the
//! same frames.
//!
//! | file | contents |
//! |---|---|
//! | `effect` | the requests to the caller, and the shared state that the engine reads |
//! | `error` | the errors that stop capture |
//! | `engine` | the state machine |
//! | `schema` | the binlog format and table versions with which rows are decoded |
//! | `commit` | the steps that turn a committed transaction into frames |
//! | `inexact` | the note for feeds that the binlog may not show exactly what a transaction did |
//! | `stamper`, `large` | assigning versions, in one pass or, for a large transaction, in two |
//! | `prepared`, `xa_search` | prepared XA transactions, including those from before the dump began |
//! | `server_gtids` | GTIDs from before the dump began that left no frame |
//! | [`member`] | barriers and XA ids in the frames of a global binlog's members |
//! | `binlog_filter` | detecting binlog filters that hide replicated tables |
//! | `uncleared_stop` | when the error that stopped capture counts as fixed |

mod binlog_filter;
mod commit;
mod effect;
mod engine;
mod error;
pub mod inexact;
mod large;
pub mod member;
mod prepared;
mod schema;
mod server_gtids;
mod stamper;
#[cfg(test)]
mod tests;
mod uncleared_stop;
mod xa_search;

pub use binlog_filter::refuse_unlogged;
pub use effect::{CaptureEffect, CaptureMemory, SpillId};
pub use engine::{CaptureConfig, CaptureEngine, DumpStart};
pub use error::EngineError;
pub use server_gtids::ListedGtids;
pub use stamper::CapturePass;
pub use uncleared_stop::{StopProgress, UnclearedStop};
