//! The logic of the binlog server, which lets replicas and tools read the binlog archive as if Weft were a
//! MySQL or MariaDB source.
//!
//! | Module | Purpose |
//! |---|---|
//! | `request` | Parses a client's packets. |
//! | `statement` | Parses the statements that Weft answers without the database. |
//! | `merged` | Classifies the other statements, for a global instance. |
//! | `options` | The options of a client's binlog dump. |
//! | `primary` | The GTIDs that the primary has applied but not logged. |
//! | `find` | Finds where a dump starts. |
//! | `artificial` | Builds events that are in no file. |
//! | `mariadb`, `dump` | Decide which events are sent, and in what form. |
//! | `describe` | Formats events for `SHOW BINLOG EVENTS`. |
//! | `recovery` | Builds one binlog for point-in-time recovery. |
//!
//! Sources: MySQL source documentation, "Replication Protocol"; MariaDB Knowledge Base, "Replication
//! Protocol".

mod artificial;
pub mod describe;
pub mod dump;
#[cfg(test)]
mod dump_tests;
pub mod find;
mod mariadb;
pub mod merged;
pub mod options;
pub mod primary;
pub mod recovery;
pub mod request;
pub mod statement;
