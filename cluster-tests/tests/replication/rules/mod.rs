//! Tests of the conflict rules other than last-write-wins, and of restoring a losing row. They use real
//! servers and nodes, and a small web server for the webhook.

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
