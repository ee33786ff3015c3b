//! Integration tests of the `weft` program that need no database: its configuration files, HTTP API, commands
//! and manual.

mod access;
mod admin;
mod alert_delivery;
mod alerts;
mod binlogs;
mod certificates;
mod cli;
mod config;
mod demo;
mod deploy;
mod feeds;
mod guide;
mod homes;
mod input;
mod insights;
mod migrations;
mod operations;
mod program;
mod reference;
mod rows;
mod rules;
mod shell;
mod structure;
mod switchovers;
mod transforms;
mod verbs;
mod waits;
