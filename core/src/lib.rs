//! What is true: positions, versions, decoding, deciding and scheduling.
//!
//! Nothing here reads a clock, a file or a socket, starts a thread or sends a message. Whatever a
//! decision needs is passed in, so that every decision can be tested in microseconds and repeated
//! exactly.
//!
//! The rooms are a ladder: each imports only those above it in this table.
//!
//! | rooms | what |
//! |---|---|
//! | `time`, `instance`, `scn`, `version`, `moment`, `flavour`, `formats`, `tables`, `charset`, `cursor`, `gtid`, `lines`, `words` | words that all others use |
//! | `catalog`, `key_hash`, `transaction`, `stop`, `unverified` | tables, and what changed them |
//! | `binlog` | what servers write, read and written |
//! | `paste` | names and statements in advice that people paste into a shell or an SQL client |
//! | `ddl` | what a statement does to a table, and whether another site may run it |
//! | `schema_history` | what tables were at an SCN |
//! | `key`, `mark`, `ledger`, `stamp` | which row a change is of, and which of two is the later |
//! | `capture` | all of that as one engine: events in, frames out |
//! | `buffer`, `delivery` | transactions as they are kept, and as they arrive |
//! | `cascade` | foreign keys that change rows which the binlog does not show |
//! | `filter`, `channel`, `sink` | what is wanted and who wins, in which order, and by which steps at the target |
//! | `hold` | tables that wait for an operator while the others go on |
//! | `link`, `site`, `gossip` | what nodes say to each other, and agree on |
//! | `verify`, `repair`, `copy`, `trace` | comparing sites, making them equal, filling one, and following one transaction |
//! | `home` | which site writes the rows of each key, and moves between sites |
//! | `switchover` | moving all writes from one instance to another |
//! | `feed` | changes as lines of JSON, for programs and queues |
//! | `archive`, `serve` | binlog files as their servers wrote them, and dumps of them for replicas |

pub mod archive;
pub mod binlog;
pub mod buffer;
pub mod capture;
pub mod cascade;
pub mod catalog;
pub mod channel;
pub mod charset;
pub mod copy;
pub mod cursor;
pub mod ddl;
pub mod delivery;
pub mod feed;
pub mod filter;
pub mod flavour;
pub mod formats;
pub mod gossip;
pub mod gtid;
pub mod hold;
pub mod home;
pub mod instance;
pub mod key;
pub mod key_hash;
pub mod ledger;
pub mod lines;
pub mod link;
pub mod mark;
pub mod moment;
pub mod paste;
pub mod repair;
pub mod schema_history;
pub mod scn;
pub mod serve;
pub mod sink;
pub mod site;
pub mod stamp;
pub mod stop;
pub mod switchover;
pub mod tables;
pub mod time;
pub mod trace;
pub mod transaction;
pub mod unverified;
pub mod verify;
pub mod version;
pub mod words;
