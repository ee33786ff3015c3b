//! Brings frames from a source's node to the shards at a target's node, in an order that keeps each row correct.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`delivery`] | A transaction as it arrives at the target's node. |
//! | [`cascade`] | Foreign keys that change rows which the binlog does not show. |
//! | [`filter`] | Which rows a channel sends, how they are transformed, and which write wins. |
//! | [`channel`] | Schedules transactions onto shards, and tracks how far all of them are applied. |
//! | [`link`] | The messages that nodes exchange, and their flow control. |

pub mod cascade;
pub mod channel;
pub mod delivery;
pub mod filter;
pub mod link;
