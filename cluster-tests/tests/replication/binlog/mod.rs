//! Tests of the binlog archive and the binlog server, to which replicas and tools connect as to a database.

mod advice;
mod clients;
mod connectors;
mod dumps;
mod failover;
mod files;
mod guide;
mod history;
mod sessions;
mod site;
mod takeover;
mod unlogged;
mod wire;
