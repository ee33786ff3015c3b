//! The types that every other part of the crate uses: positions, versions, tables and transactions.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`time`] | Times in microseconds, and calendar dates. |
//! | [`instance`] | The id of an instance, and the name of a direction. |
//! | [`scn`] | The SCN, which is a position in an instance's history. |
//! | [`version`] | The version of a row, which decides between two writes. |
//! | [`moment`] | A point in history that an operator gives as a time or an SCN. |
//! | [`flavour`] | Whether a server is MySQL or MariaDB. |
//! | [`formats`] | Which generation of formats a node writes during an upgrade. |
//! | [`tables`] | Table names, and the patterns that select tables. |
//! | [`charset`] | Character sets. |
//! | [`byte_cursor`] | Reads numbers and slices from bytes, with bounds checks. |
//! | [`gtid`] | GTIDs and GTID sets of both flavours. |
//! | [`terminal_text`] | Makes text safe to print on a terminal. |
//! | [`phrases`] | Counts and lists for messages. |
//! | [`catalog`] | The table definitions and binlog formats that frames refer to. |
//! | [`key_hash`] | The hash that identifies a row. |
//! | [`transaction`] | A captured transaction with its stamped rows. |
//! | [`stop`] | The codes and reasons of stops and holds. |
//! | [`unverified`] | Why a table may differ between sites. |

pub mod byte_cursor;
pub mod catalog;
pub mod charset;
pub mod flavour;
pub mod formats;
pub mod gtid;
pub mod instance;
pub mod key_hash;
pub mod moment;
pub mod phrases;
pub mod scn;
pub mod stop;
pub mod tables;
pub mod terminal_text;
pub mod time;
pub mod transaction;
pub mod unverified;
pub mod version;
