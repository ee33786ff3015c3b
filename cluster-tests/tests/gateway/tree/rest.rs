//! Uses the tree over REST and event streams.

use cluster_tests::gateway::{GatewayWorld, token, unix_seconds};
use cluster_tests::nodes::PATIENCE;
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use reqwest::{Method, RequestBuilder, Response};
use serde_json::{Value, json};

use super::{RULES, TABLES, ann};

on_both_flavours!(the_five_methods_queries_and_entity_tags_work);

/// Builds a request from a line such as `GET /todo.json?shallow=true`.
fn request(world: &GatewayWorld, line: &str) -> RequestBuilder {
    let (method, target) = line.split_once(' ').expect("a method and a target");
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    world.deployment.client.request(method, format!("{}{target}", world.url(0))).query(&[("ns", "shop")])
}

async fn outcome(request: RequestBuilder) -> (u16, Value) {
    let response = request.send().await.expect("the gateway responds");
    (response.status().as_u16(), response.json().await.unwrap_or_default())
}

async fn as_ann(world: &GatewayWorld, line: &str, body: &str) -> (u16, Value) {
    outcome(request(world, line).bearer_auth(ann()).body(body.to_owned())).await
}

async fn the_five_methods_queries_and_entity_tags_work(flavour: Flavour) {
    let world = GatewayWorld::start(flavour, TABLES, RULES).await;
    let server = &world.servers[0];
    let call = async |line: &str, body: &str| as_ann(&world, line, body).await;
    let milk = json!({ "id": 1, "list_id": 7, "title": "milk", "done": false, "likes": 0 });
    assert_eq!(call("PUT /todo/1.json", r#"{"list_id":7,"title":"milk"}"#).await.0, 200);
    assert_eq!(call("GET /todo/1.json", "").await, (200, milk.clone()));
    assert_eq!(call("GET /todo.json", "").await, (200, json!({ "1": milk })));
    let patch = r#"{"1/likes":{".sv":{"increment":4}},"2":{"list_id":7,"title":"tea","likes":9}}"#;
    assert_eq!(call("PATCH /todo.json", patch).await.1["1/likes"], 4);
    assert_eq!(server.text("SELECT id, title, likes FROM shop.todo").await, ["1|milk|4", "2|tea|9"]);

    assert_eq!(call("GET /todo.json?shallow=true", "").await.1, json!({ "1": true, "2": true }));
    for query in [
        r#"orderBy="likes"&limitToLast=1"#,
        r#"orderBy="$key"&startAfter="1""#,
        r#"orderBy="title"&equalTo="tea""#,
    ] {
        let (_, rows) = call(&format!("GET /todo.json?{query}"), "").await;
        assert_eq!(Vec::from_iter(rows.as_object().expect("rows").keys()), ["2"], "{query}: {rows}");
    }

    let (status, created) = call("POST /message.json", r#"{"list_id":7,"body":"hello"}"#).await;
    assert_eq!(status, 200, "{created}");
    assert_eq!(server.text("SELECT id FROM shop.message").await, [created["name"].as_str().expect("a key")]);
    assert_eq!(call("DELETE /todo/2.json?print=silent", "").await.0, 204);
    assert_eq!(call("GET /todo/2.json", "").await, (200, Value::Null));

    let tagged =
        request(&world, "GET /todo/1/likes.json").bearer_auth(ann()).header("x-firebase-etag", "true");
    let tag = tagged.send().await.expect("the gateway responds").headers()["etag"].clone();
    let put_if = |tag: &[u8], line: &str, body: &'static str| {
        request(&world, line).bearer_auth(ann()).header("if-match", tag).body(body)
    };
    assert_eq!(outcome(put_if(tag.as_bytes(), "PUT /todo/1/likes.json", "5")).await, (200, json!(5)));
    let stale =
        put_if(tag.as_bytes(), "PUT /todo/1/likes.json", "6").send().await.expect("the gateway responds");
    let current = stale.headers()["etag"].clone();
    assert_eq!((stale.status().as_u16(), stale.json::<u64>().await.ok()), (412, Some(5)));
    assert_eq!(outcome(put_if(current.as_bytes(), "PUT /todo/1/likes.json", "6")).await.0, 200);
    assert_eq!(outcome(put_if(b"null_etag", "DELETE /todo/1.json", "")).await.0, 412);
    assert_eq!(outcome(put_if(b"null_etag", "PUT /todo/3.json", r#"{"list_id":7}"#)).await.0, 200);

    server
        .execute("INSERT INTO shop.member VALUES (7, 'ann'); INSERT INTO shop.note VALUES (7, 'a.b,c', 'x')")
        .await;
    assert_eq!(call("GET /note.json?shallow=true", "").await.1, json!({ "7,a%2Eb%2Cc": true }));
    assert_eq!(call("PUT /note/7,a%252Eb%252Cc/body.json", r#""y""#).await.0, 200);
    assert_eq!(call("GET /note/7,a%252Eb%252Cc/body.json", "").await.1, "y");
    assert_eq!(call("GET /note/7,A%252Eb%252Cc.json", "").await, (200, Value::Null), "keys match exactly");
}

#[tokio::test]
async fn bad_requests_are_refused_with_their_cause() {
    let world = GatewayWorld::start(Flavour::MariaDb, TABLES, RULES).await;
    let fill = "INSERT INTO shop.todo (id, list_id) SELECT seq, IF(seq = 1, 8, 7) FROM shop.seq_1_to_10002";
    world.servers[0].execute(fill).await;
    let (deep, large) =
        (format!("{}1{}", "[".repeat(40), "]".repeat(40)), format!("\"{}\"", "x".repeat(1 << 20)));
    let cases = [
        ("GET /.json", "", 400, "root"),
        ("GET /unlisted.json", "", 401, "table"),
        ("GET /todo.json", "", 413, "10000 rows"),
        ("GET /todo.json?limitToFirst=1", "", 400, "orderBy"),
        ("GET /todo.json?format=export", "", 400, "format"),
        ("GET /todo.json?orderBy=\"$priority\"", "", 400, "priorities"),
        ("GET /.lp", "", 400, "long polling"),
        ("PUT /todo.json", "{}", 400, "whole table"),
        ("PUT /todo/2.json", "{", 400, "JSON"),
        ("PUT /todo/2.json", r#"{"id":3}"#, 400, "primary key"),
        ("PUT /todo/2/likes.json", "1.5", 400, "integer"),
        ("PUT /todo/2/hidden.json", "1", 400, "no column"),
        ("PUT /todo/2/list_id.json", "8", 401, ""),
        ("PUT /todo/02/likes.json", "1", 400, "primary key"),
        ("POST /todo.json", r#"{"list_id":7}"#, 400, "primary key"),
        ("PATCH /todo/2.json", r#"{"extra":{},"extra/a":1}"#, 400, "inside another"),
        ("PUT /todo/2/extra.json", deep.as_str(), 413, "levels"),
        ("PUT /todo/2/extra.json", large.as_str(), 413, ""),
    ];
    let mut wrong = Vec::new();
    for (line, body, status, cause) in cases {
        let seen = as_ann(&world, line, body).await;
        if seen.0 != status || !seen.1["error"].as_str().is_some_and(|error| error.contains(cause)) {
            wrong.push(format!("{line}: {seen:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(as_ann(&world, "GET /todo/1.json", "").await, (200, Value::Null), "a hidden row looks absent");
    assert_eq!(outcome(request(&world, "GET /todo/2.json")).await.0, 401);
    let foreign = request(&world, "GET /setting.json").header("origin", "https://other.example");
    assert_eq!(outcome(foreign).await.0, 403);
}

struct EventStream {
    response: Response,
    unread: String,
}

impl EventStream {
    async fn open(world: &GatewayWorld, path: &str, token: &str) -> EventStream {
        let request =
            request(world, &format!("GET {path}?auth={token}")).header("accept", "text/event-stream");
        let response = request.send().await.and_then(Response::error_for_status).expect("the stream opens");
        EventStream { response, unread: String::new() }
    }

    /// Returns the name and the data of the next event that is not a keep-alive.
    async fn next(&mut self) -> (String, Value) {
        loop {
            let Some((event, rest)) = self.unread.split_once("\n\n") else {
                let chunk =
                    tokio::time::timeout(PATIENCE, self.response.chunk()).await.expect("an event arrives");
                self.unread += &String::from_utf8_lossy(&chunk.ok().flatten().expect("the stream continues"));
                continue;
            };
            let (name, data) = event.split_once("\ndata: ").expect("an event has data");
            let event = (name.replace("event: ", ""), serde_json::from_str(data).expect("the data is JSON"));
            self.unread = rest.to_owned();
            if event.0 != "keep-alive" {
                return event;
            }
        }
    }
}

#[tokio::test]
async fn an_event_stream_follows_its_path_until_its_token_expires() {
    let world = GatewayWorld::start(Flavour::MariaDb, TABLES, RULES).await;
    let event = |name: &str, data: Value| (name.to_owned(), json!({ "path": "/", "data": data }));
    let mut stream = EventStream::open(&world, "/message.json", &ann()).await;
    assert_eq!(stream.next().await, event("put", Value::Null));
    world.servers[0].execute("INSERT INTO shop.message (id, list_id) VALUES ('a', 7), ('b', 8)").await;
    assert_eq!(stream.next().await, event("patch", json!({ "a": { "id": "a", "list_id": 7 } })));
    world.servers[0].execute("DELETE FROM shop.message").await;
    assert_eq!(stream.next().await, event("patch", json!({ "a": null })));

    let brief = token(json!({ "sub": "ann", "lists": [7], "exp": unix_seconds() + 8 }));
    let mut stream = EventStream::open(&world, "/message/a.json", &brief).await;
    assert_eq!(stream.next().await, event("put", Value::Null));
    assert_eq!(stream.next().await.0, "auth_revoked");
    assert!(matches!(stream.response.chunk().await, Ok(None)), "the stream ends");
    assert!(!world.deployment.log(0).contains(&brief), "tokens are never logged");
}
