//! Reports the state of the applications that this node serves.

use weft_actors::status::app::AppStatus;

use super::NodeGateway;
use crate::gateway::state::GatewayApp;

impl NodeGateway {
    pub fn status(&self) -> Vec<AppStatus> {
        self.state.running().unwrap_or_default().iter().map(|app| status_of(app, &self.node.id)).collect()
    }
}

fn status_of(app: &GatewayApp, node: &str) -> AppStatus {
    let (reads, ready) = (app.reads.report(), app.is_ready());
    let without_trouble = if reads.is_ready {
        "the keys that verify tokens have not been loaded; check that this node can reach tokens.jwks"
    } else {
        "the node is still reading recent changes"
    };
    AppStatus {
        name: app.spec.name.clone(),
        node: node.to_owned(),
        instance: app.instance.clone(),
        ready,
        reason: (!ready).then(|| reads.trouble.unwrap_or_else(|| without_trouble.to_owned())),
        subscriptions: reads.subscriptions as u64,
        subscriptions_max: app.spec.limits.subscriptions as u64,
        connections: app.tree.connections() as u64,
        window_bytes: reads.window_bytes as u64,
        window_bytes_max: app.spec.limits.window_bytes as u64,
        lag_ms: ready.then_some(reads.lag_us / 1_000),
        tables: app.spec.tables.iter().map(|table| table.name.to_string()).collect(),
        broken_tables: reads
            .broken_tables
            .into_iter()
            .map(|(table, reason)| (table.to_string(), reason))
            .collect(),
    }
}
