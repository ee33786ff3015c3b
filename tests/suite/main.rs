//! The node package from outside: configuration files, admin HTTP, and the `weft` program itself.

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
mod input;
mod insights;
mod migrations;
mod operations;
mod program;
mod reference;
mod rooms;
mod rows;
mod rules;
mod shell;
mod switchovers;
mod transforms;
mod verbs;
mod waits;
