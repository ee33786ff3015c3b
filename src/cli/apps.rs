//! Prints the applications of the sync gateway for `weft status`.

use weft_actors::status::app::AppStatus;
use weft_core::common::terminal_text::Lines;

use super::text::{bytes, lag};

const HEADS: [&str; 8] =
    ["APP", "NODE", "INSTANCE", "STATE", "LAG", "SUBSCRIPTIONS", "CONNECTIONS", "WINDOW"];

pub(super) fn apps(text: &mut Lines, all: &[AppStatus]) {
    let row = |app: &AppStatus| {
        vec![
            app.name.clone(),
            app.node.clone(),
            app.instance.clone(),
            if app.ready { "ready" } else { "not ready" }.to_owned(),
            lag(app.lag_ms),
            app.subscriptions.to_string(),
            app.connections.to_string(),
            bytes(app.window_bytes),
        ]
    };
    text.table(&HEADS, all.iter().map(row));
    for AppStatus { name, node, reason, broken_tables, .. } in all {
        if let Some(reason) = reason {
            text.add(format!("the application {name} at {node}: {reason}"));
        }
        for (table, reason) in broken_tables {
            text.add(format!("the application {name} at {node} cannot serve {table}: {reason}"));
        }
    }
}
