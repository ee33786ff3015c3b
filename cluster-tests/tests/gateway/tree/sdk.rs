//! Runs Firebase's unmodified SDK against the tree.

use cluster_tests::browser::chromium_or_skip;
use cluster_tests::gateway::GatewayWorld;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use serde_json::Value;

use super::{RULES, TABLES};

on_both_flavours!(firebase_listens_queries_writes_and_runs_transactions);

async fn firebase_listens_queries_writes_and_runs_transactions(flavour: Flavour) {
    GatewayWorld::start(flavour, TABLES, RULES).await.script("firebase-sdk.js", Value::Null).await;
}

#[tokio::test]
async fn firebase_and_an_event_source_work_in_a_browser() {
    if chromium_or_skip().is_some() {
        GatewayWorld::start(Flavour::MariaDb, TABLES, RULES)
            .await
            .script("firebase-browser.js", Value::Null)
            .await;
    }
}
