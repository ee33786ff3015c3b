//! The archive as a source of replicas and tools: what they say, and what they are sent.
//!
//! | file | what |
//! |---|---|
//! | `request` | a client's packets |
//! | `statement` | the statements that are not for the database |
//! | `terms` | what a client wants of its dump |
//! | `primary` | what the primary has without having logged it |
//! | `find` | where that begins |
//! | `made_up` | events that are in no file |
//! | `mariadb`, `dump` | which events are sent, and as what |
//! | `describe` | an event in words, for `SHOW BINLOG EVENTS` |
//! | `recovery` | one binlog up to a point in time |
//!
//! Sources: MySQL source documentation, "Replication Protocol"; MariaDB Knowledge Base, "Replication Protocol".

pub mod describe;
pub mod dump;
#[cfg(test)]
mod dump_tests;
pub mod find;
mod made_up;
mod mariadb;
pub mod primary;
pub mod recovery;
pub mod request;
pub mod statement;
pub mod terms;
