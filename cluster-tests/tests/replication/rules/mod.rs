//! Rules that decide conflicts beyond the last write: real servers, real nodes, and a real little web
//! server for the webhook.

mod answers;
mod column;
mod fulltext;
mod histories;
mod large;
mod merge;
mod mesh;
mod operator;
mod printed;
mod retyped;
mod support;
mod verdicts;
mod webhook;
