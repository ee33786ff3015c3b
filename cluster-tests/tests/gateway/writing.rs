//! Writes through the gateway, from plain HTTP clients, weft.js, TanStack DB and Chromium.

use std::path::Path;

use cluster_tests::browser::chromium_or_skip;
use cluster_tests::gateway::{GatewayPlan, GatewayWorld, RoundRobin, create_account};
use cluster_tests::nodes::program;
use cluster_tests::ports::Port;
use cluster_tests::servers::{Flavour, has_mysql};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::operator::run_script;
use crate::reading::start_with_replica;

/// The tables of all these tests, and their rules.
const CONFIG: &str = include_str!("../../gateway-clients/write-tables.toml");
const SCHEMA: &str = include_str!("../../gateway-clients/write-tables.sql");

pub fn plan() -> GatewayPlan {
    GatewayPlan::new(SCHEMA, CONFIG)
}

async fn on_one_node(flavour: Flavour) -> GatewayWorld {
    let server_arguments = Vec::from_iter((flavour == Flavour::MySql).then_some("--performance-schema=ON"));
    let mut world = GatewayPlan { flavour, server_arguments, ..plan() }.prepare().await;
    if flavour == Flavour::MySql {
        world.servers[0]
            .execute("GRANT SELECT ON performance_schema.events_transactions_current TO shop_app@'%'")
            .await;
    }
    world.start_nodes().await;
    world
}

#[tokio::test]
async fn writes_obey_their_rules_numbers_and_limits_on_mariadb() {
    run_script(&mut on_one_node(Flavour::MariaDb).await, "write-http.js", Value::Null).await;
}

#[tokio::test]
async fn writes_obey_their_rules_numbers_and_limits_on_mysql() {
    if has_mysql("writes_obey_their_rules_numbers_and_limits_on_mysql") {
        run_script(&mut on_one_node(Flavour::MySql).await, "write-http.js", Value::Null).await;
    }
}

#[tokio::test]
async fn weft_js_shows_writes_at_once_and_twenty_concurrent_changes_add_twenty() {
    run_script(&mut on_one_node(Flavour::MariaDb).await, "write-change.js", Value::Null).await;
}

#[tokio::test]
async fn tanstack_db_settles_its_writes_by_txid_on_mariadb() {
    run_script(&mut on_one_node(Flavour::MariaDb).await, "tanstack.js", Value::Null).await;
}

#[tokio::test]
async fn tanstack_db_settles_its_writes_by_txid_on_mysql() {
    if has_mysql("tanstack_db_settles_its_writes_by_txid_on_mysql") {
        run_script(&mut on_one_node(Flavour::MySql).await, "tanstack.js", Value::Null).await;
    }
}

#[tokio::test]
async fn slow_fifty_clients_write_once_and_in_order_while_nodes_are_killed_and_a_replica_is_promoted() {
    let mut world = start_with_replica(GatewayPlan { nodes: 3, ..plan() }).await;
    create_account(&world.servers[1]).await;
    let balancer = RoundRobin::over((0..3).map(|node| world.port(node)).collect()).await;
    run_script(&mut world, "write-kills.js", json!({ "url": balancer.url() })).await;
}

#[tokio::test]
async fn two_windows_at_two_sites_end_equal_after_one_was_offline_and_reloaded() {
    if chromium_or_skip().is_some() {
        let mut world = GatewayPlan { sites: 2, ..plan() }.prepare().await;
        // Only one site inserts into the table that has an AUTO_INCREMENT key.
        world.deployment.accept(&["auto-increment"]);
        world.start_nodes().await;
        run_script(&mut world, "two-windows.js", Value::Null).await;
    }
}

#[tokio::test]
async fn the_pages_of_the_web_demo_agree_after_the_link_was_cut() {
    let Some(chromium) = chromium_or_skip() else { return };
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let installed = Command::new(root.join("../scripts/install-gateway-clients")).status().await;
    assert!(installed.is_ok_and(|status| status.success()), "scripts/install-gateway-clients failed");
    let mut script = Command::new("node");
    script.arg(root.join("gateway-clients/demo-page.js")).arg(program()).arg(chromium).kill_on_drop(true);
    assert!(
        script.status().await.expect("Node.js is installed").success(),
        "the script's messages are above"
    );
}

#[tokio::test]
async fn the_guide_leads_from_a_table_to_a_live_page() {
    if chromium_or_skip().is_none() {
        return;
    }
    // Only the server is used. The guide creates its own account and configuration.
    let mut world = GatewayPlan::new("CREATE DATABASE shop", "").prepare().await;
    world.servers[0].execute("DROP USER shop_app@'%'").await;
    let (directory, [peer, admin, gateway, page]) =
        (tempfile::tempdir().expect("a directory"), [(); 4].map(|()| Port::take()));
    let ports = json!({
        "3306": world.servers[0].port(), "7400": peer.number(), "7480": admin.number(), "7490": gateway.number(), "8000": page.number(),
    });
    world
        .script(
            "guide-page.js",
            json!({ "program": program(), "directory": directory.path(), "ports": ports }),
        )
        .await;
}
