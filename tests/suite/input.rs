//! Tests the errors that the HTTP API returns for an invalid body, query or path.

use reqwest::{Client, Method};
use weft::admin::{Problem, routes};
use weft::config::Address;

use crate::admin::start;

/// Words with which serde, actix and Rust's parsers describe their errors.
const FOREIGN_WORDS: [&str; 14] = [
    "struct ",
    "invalid type",
    "invalid value",
    "invalid length",
    "invalid digit",
    "missing field",
    "unknown field",
    "variant",
    "deserialize",
    "sequence",
    "a map",
    "u64",
    " at line ",
    "EOF",
];

/// It opens a connection for each request, because the node may close one whose body it has not read.
fn client() -> Client {
    Client::builder().pool_max_idle_per_host(0).build().expect("a client")
}

/// The error that a request gets, if it gets status 400 or 404.
async fn problem(client: &Client, address: &Address, request: &str, body: &str) -> Option<Problem> {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    let sent = client.request(method, format!("http://{address}{path}"));
    let sent = sent.header("content-type", "application/json").body(body.to_owned());
    let answer = sent.send().await.expect("answered");
    if ![400, 404].contains(&answer.status().as_u16()) {
        return None;
    }
    let problem: Problem = answer.json().await.expect("a problem");
    let is_plain = !FOREIGN_WORDS.iter().any(|words| problem.detail.contains(words));
    assert!(is_plain && !problem.detail.contains('\n'), "{request} {body}: {problem:?}");
    Some(problem)
}

#[tokio::test]
async fn an_error_names_the_field_what_was_found_and_what_is_expected() {
    let (_, server, address) = start().await;
    let client = client();
    for (request, body, said) in [
        ("POST /v1/copies", r#"{"channel": "orders"}"#, ["required", "\"to\"", "example"]),
        ("POST /v1/copies", r#"{"tables": "t"}"#, ["\"tables\"", "the string \"t\"", "a list"]),
        ("POST /v1/copies", r#"{"anew": 1}"#, ["\"anew\"", "the number 1", "true or false"]),
        ("POST /v1/verify", r#"{"chanel": "x"}"#, ["\"chanel\"", "unknown", "are: channel"]),
        ("POST /v1/verify", "7", ["body", "the number 7", "an object"]),
        ("POST /v1/verify", "", ["no body", "example", "channel"]),
        ("POST /v1/verify", "{\n  channel", ["not valid JSON", "line 2", "column 3"]),
        ("POST /v1/verify", r#"{"channel": "orders"} x"#, ["not valid JSON", "line 1", "column 23"]),
        ("POST /v1/repairs", r#"{"keys": [7]}"#, ["\"keys[0]\"", "a string", "an object"]),
        ("POST /v1/compared", r#"[{"channel": "x"}]"#, ["required", "\"[0].left\"", "example"]),
        ("PUT /v1/channels/orders", r#"{"shards": null}"#, ["\"shards\"", "found null", "a value"]),
        ("GET /v1/audit?limit=many", "", ["\"limit\"", "\"many\"", "a whole number"]),
        ("GET /v1/audit?limit=1&limit=2", "", ["query", "limit", "more than once"]),
        ("GET /readyz?exclude=all", "", ["\"exclude\"", "\"all\"", "\"channels\""]),
        ("POST /v1/config?dry_run=yes", "", ["\"dry_run\"", "\"yes\"", "true or false"]),
        ("DELETE /v1/copies?tabel=t", "", ["\"tabel\"", "unknown", "channel, to, table"]),
        ("GET /v1/repairs/last", "", ["id", "\"last\"", "a whole number"]),
    ] {
        let problem = problem(&client, &address, request, body).await.expect(request);
        assert!(said.iter().all(|words| problem.detail.contains(words)), "{request} {body}: {problem:?}");
    }
    server.stop().await;
}

/// A route that is added with one of the framework's own extractors fails here.
#[tokio::test]
async fn no_route_reports_wrong_input_in_the_words_of_a_library() {
    let (_, server, address) = start().await;
    let client = client();
    let mut refused = 0;
    // A held change that does not exist is waited for, and those routes read neither a query nor a body.
    for route in routes().iter().filter(|route| !route.path.starts_with("/v1/held")) {
        let part = |part: &'static str| match part {
            "{verb}" => "pause",
            "{name}" => "orders",
            _ if part.starts_with('{') => "x",
            _ => part,
        };
        let path = route.path.split('/').map(part).collect::<Vec<_>>().join("/");
        let mut requests = vec![(format!("{} {path}?odd=1", route.method), "")];
        if route.method == "POST" || route.method == "PUT" {
            let bodies = ["{", "7", "[7]", "{}", r#"{"odd": 1}"#, r#"{"channel": 7, "to": 7}"#];
            requests.extend(bodies.map(|body| (format!("{} {path}", route.method), body)));
        }
        for (request, body) in requests {
            refused += usize::from(problem(&client, &address, &request, body).await.is_some());
        }
    }
    assert!(refused > 60, "only {refused} requests were refused");
    server.stop().await;
}
