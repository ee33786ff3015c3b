//! What operators see of the gateway: its status, its metrics and its page in the console.

use cluster_tests::browser::chromium_or_skip;
use cluster_tests::gateway::{GatewayWorld, TreeSocket};
use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use serde_json::json;
use weft_actors::status::app::AppStatus;

use crate::tree::{RULES, TABLES, ann};

async fn wait_for_app(world: &GatewayWorld, what: &str, holds: impl Fn(&AppStatus) -> bool) {
    let look = async || match world.deployment.status(0).await?.apps.as_slice() {
        [app] if holds(app) => Ok(()),
        apps => Err(format!("{apps:?}")),
    };
    wait_until(PATIENCE, what, look).await;
}

#[tokio::test]
async fn a_renamed_column_is_reported_and_its_listeners_resume_after_the_repair() {
    let mut world = GatewayWorld::start(Flavour::MariaDb, TABLES, RULES).await;
    let mut socket = TreeSocket::connect(world.port(0), Some(&ann())).await;
    assert_eq!(socket.request("q", json!({ "p": "/todo/1/title" })).await.1["s"], "ok");
    wait_for_app(&world, "the listener is counted", |app| {
        app.ready && (app.subscriptions, app.connections) == (1, 1)
    })
    .await;
    let metrics = world.deployment.metrics(0).await.expect("the node responds");
    assert!(metrics.contains("weft_gateway_connections{app=\"shop\",kind=\"websocket\"} 1\n"), "{metrics}");

    let rename = "ALTER TABLE shop.todo RENAME COLUMN title TO name; INSERT INTO shop.todo (id, list_id, name) VALUES (1, 7, 'milk')";
    world.servers[0].execute(rename).await;
    wait_for_app(&world, "the table is reported", |app| app.broken_tables.contains_key("shop.todo")).await;
    let admin = world.deployment.admin_url(0);
    let (_, out, err) = run_program(&["status", "--admin", &admin]);
    assert!(
        out.contains("SUBSCRIPTIONS") && out.contains("shop at sh-1 cannot serve shop.todo"),
        "{out}{err}"
    );
    let (pushes, reply) = socket.request("p", json!({ "p": "/message/a", "d": { "list_id": 7 } })).await;
    assert!(pushes.is_empty() && reply["s"] == "ok", "other tables keep working: {pushes:?} {reply}");
    if chromium_or_skip().is_some() {
        world.script("console.js", json!({ "admin": admin })).await;
    }

    world.servers[0].execute("ALTER TABLE shop.todo RENAME COLUMN name TO title").await;
    assert_eq!(socket.message().await["b"]["d"], "milk");
    drop(socket);
    let is_idle =
        |app: &AppStatus| app.broken_tables.is_empty() && (app.subscriptions, app.connections) == (0, 0);
    wait_for_app(&world, "the table is repaired and the client is gone", is_idle).await;
}
