//! Checks the messages on the tree's WebSocket: their order, and what happens when a client's access changes.

use cluster_tests::gateway::{GatewayPlan, GatewayWorld, TreeSocket, token, unix_seconds};
use cluster_tests::servers::Flavour;
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};

use super::{RULES, TABLES, ann};

async fn listen(socket: &mut TreeSocket, path: &str) -> Value {
    let (mut pushes, reply) = socket.request("q", json!({ "p": path, "h": "" })).await;
    assert_eq!(reply["s"], "ok", "{reply}");
    pushes.pop().expect("the data comes before the reply")["b"]["d"].take()
}

/// Each transaction raises two rows together. Whenever the socket answers a request, both must be equal.
#[tokio::test]
async fn listeners_of_one_socket_advance_together_on_a_following_node() {
    let world = GatewayPlan { nodes: 3, ..GatewayPlan::new(TABLES, RULES) }.start().await;
    let server = &world.servers[0];
    server.execute("INSERT INTO shop.todo (id, list_id) VALUES (1, 7); INSERT INTO shop.message VALUES ('a', 7, '', 0)").await;
    let mut writer = server.conn().await;
    let writing = tokio::spawn(async move {
        let sql = "UPDATE shop.todo, shop.message SET likes = likes + 1, sent = sent + 1";
        while writer.query_drop(sql).await.is_ok() {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    });
    for node in 0..3 {
        let mut socket = TreeSocket::connect(world.port(node), Some(&ann())).await;
        let mut seen = json!({});
        let listens = ["/todo/1/likes", "/message/a/sent"].map(|path| ("q", path));
        for (index, (action, path)) in listens.into_iter().chain([("g", "/todo/1/likes"); 30]).enumerate() {
            let (pushes, reply) = socket.request(action, json!({ "p": path })).await;
            for push in pushes {
                seen[push["b"]["p"].as_str().expect("a path")] = push["b"]["d"].clone();
            }
            assert!(index == 0 || seen["/todo/1/likes"] == seen["/message/a/sent"], "{seen}");
            assert!(action == "q" || reply["d"] == seen["/todo/1/likes"], "{reply} after {seen}");
        }
        assert!(seen["/todo/1/likes"].as_u64() > Some(0), "{seen}");
    }
    writing.abort();
}

#[tokio::test]
async fn listeners_follow_changes_of_the_token_and_of_memberships() {
    let world = GatewayWorld::start(Flavour::MariaDb, TABLES, RULES).await;
    let server = &world.servers[0];
    let rows = "INSERT INTO shop.message (id, list_id) VALUES ('a', 7), ('b', 8); \
                INSERT INTO shop.member VALUES (7, 'ann'); INSERT INTO shop.note VALUES (7, 'n', 'before')";
    server.execute(rows).await;
    let mut socket = TreeSocket::connect(world.port(0), Some(&ann())).await;
    assert_eq!(listen(&mut socket, "/note/7,n/body").await, "before");
    server.execute("DELETE FROM shop.member; UPDATE shop.note SET body = 'after'").await;
    assert_eq!(socket.message().await["b"]["d"], Value::Null, "a former member sees no later change");
    server.execute("INSERT INTO shop.member VALUES (7, 'ann')").await;
    assert_eq!(socket.message().await["b"]["d"], "after");
    socket.request("n", json!({ "p": "/note/7,n/body" })).await;

    assert_eq!(listen(&mut socket, "/message").await, json!({ "a": { "id": "a", "list_id": 7 } }));
    let (pushes, _) =
        socket.request("auth", json!({ "cred": token(json!({ "sub": "bo", "lists": [8] })) })).await;
    assert_eq!(
        pushes,
        [json!({ "a": "d", "b": { "p": "/message", "d": { "b": { "id": "b", "list_id": 8 } } } })]
    );
    let (pushes, _) = socket.request("unauth", json!({})).await;
    assert_eq!(pushes, [json!({ "a": "c", "b": { "p": "/message" } })]);

    let expiring = |seconds| json!({ "cred": token(json!({ "sub": "ann", "lists": [7], "exp": seconds })) });
    let refused =
        [(expiring(unix_seconds() - 3600), "expired_token"), (json!({ "cred": "owner" }), "invalid_token")];
    for (body, status) in refused {
        let mut other = TreeSocket::connect(world.port(0), None).await;
        assert_eq!(other.request("auth", body).await.1["s"], status);
        assert!(other.text().await.is_none(), "a refused token ends its connection");
    }
    assert_eq!(socket.request("auth", expiring(unix_seconds() + 8)).await.1["s"], "ok");
    listen(&mut socket, "/message").await;
    assert_eq!(socket.message().await["a"], "ac");
    assert!(socket.text().await.is_none(), "the connection ends with its token");
}

#[tokio::test]
async fn limits_and_malformed_messages_affect_only_their_socket() {
    let config = format!("{RULES}[apps.shop.limits]\nsubscriptions_per_user = 3\n");
    let world = GatewayWorld::start(Flavour::MariaDb, TABLES, &config).await;
    let mut socket = TreeSocket::connect(world.port(0), Some(&ann())).await;
    for id in 1..=3 {
        listen(&mut socket, &format!("/todo/{id}")).await;
    }
    let (_, refused) = socket.request("q", json!({ "p": "/todo/4" })).await;
    assert!(refused["s"].as_str().is_some_and(|status| status.starts_with("limited")), "{refused}");
    socket.request("n", json!({ "p": "/todo/1" })).await;
    listen(&mut socket, "/todo/4").await;

    for frame in ["not JSON", "[]", r#"{"t":"d","d":7}"#] {
        let mut other = TreeSocket::connect(world.port(0), None).await;
        other.send(frame).await;
        assert!(other.text().await.is_none(), "{frame} ends its connection");
    }
    socket.send("0").await;
    socket.send(r#"{"t":"c","d":{"t":"p","d":{}}}"#).await;
    assert_eq!(socket.message().await["t"], "o");
}
