//! Tests access control of the HTTP API over real sockets: the role of every route, tokens, and the audit
//! log.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use reqwest::{Client, RequestBuilder};
use weft::admin::{ApiRoute, AuditEntry, Caller, ChannelView, routes};
use weft::config::{Account, Role, TokenHash};
use weft_core::cluster::site::audit::Record;

use crate::admin::{command, start_as, words};
use crate::program::weft;

/// The token of an account is its name.
pub fn accounts() -> Vec<Account> {
    let account = |name: &str, role| Account {
        feeds: vec!["orders".to_owned()],
        name: name.to_owned(),
        role,
        hash: Some(TokenHash::of(name)),
    };
    let roles = [
        ("shop", Role::Reader),
        ("grafana", Role::Viewer),
        ("oncall", Role::Operator),
        ("deploy", Role::Admin),
    ];
    roles.into_iter().map(|(name, role)| account(name, role)).collect()
}

/// The client knows HTTP by another release of the same library.
fn method(route: &ApiRoute) -> reqwest::Method {
    route.method.as_str().parse().expect("a method")
}

/// With names of things that are there.
fn path(route: &ApiRoute) -> String {
    let (name, verb, id) = match route.path.split('/').nth(2) {
        Some("nodes") => ("sh-1", "drain", ""),
        Some("instances") => ("sh.main", "", "7"),
        Some("held") => ("", "skip", ""),
        Some("conflicts") => ("", "", "7"),
        Some("verify" | "repairs") => ("", "", "3"),
        Some("{name}") => ("main.js", "", ""),
        _ => ("orders", "pause", ""),
    };
    let path = route.path.replace("{name}", name).replace("{verb}", verb);
    path.replace("{instance}", "bj.main")
        .replace("{id}", id)
        .replace("{number}", "123456")
        .replace("{file}", "binlog.000001")
}

pub async fn status_of(request: RequestBuilder) -> u16 {
    request.send().await.expect("answered").status().as_u16()
}

#[tokio::test]
async fn every_route_asks_for_its_role() {
    let (node, server, address) = start_as(accounts(), None).await;
    node.hold();
    let client = Client::new();
    for route in routes() {
        let path = path(&route);
        let ask = || client.request(method(&route), format!("http://{address}{path}"));
        let at = format!("{} {path}", route.method);
        let Some(needs) = route.needs else {
            assert!([200, 503].contains(&status_of(ask()).await), "{at} is for everybody");
            continue;
        };
        assert_eq!(status_of(ask()).await, 401, "{at} without a token");
        assert_eq!(status_of(ask().bearer_auth("guess")).await, 401, "{at} with an odd token");
        for account in accounts() {
            let code = status_of(ask().bearer_auth(&account.name)).await;
            assert_eq!(code == 403, account.role < needs, "{at} as {}: {code}", account.role);
            assert_ne!(code, 401, "{at} as {}", account.role);
        }
    }
    let denied = client.get(format!("http://{address}/v1/config")).bearer_auth("grafana").send().await;
    let denied: serde_json::Value = denied.expect("answered").json().await.expect("a problem");
    assert_eq!(denied["role"], "viewer", "the console reads the caller's role from the error");
    let open: Vec<&str> =
        routes().iter().filter(|route| route.needs.is_none()).map(|route| route.path).collect();
    assert_eq!(open, ["/", "/console/{name}", "/healthz", "/readyz"]);
    server.stop().await;
}

#[tokio::test]
async fn only_an_admin_passes_what_takes_rows_away_and_who_else_tried_is_on_record() {
    let (node, server, address) = start_as(accounts(), None).await;
    node.hold();
    let held = async |line: &str, who: &str| {
        let token = tempfile::NamedTempFile::new().expect("a file");
        fs::write(token.path(), who).expect("writable");
        command(words(&format!("held {line} --admin {address} --token-file {}", token.path().display())))
            .await
    };
    assert_eq!(
        held("list", "grafana").await.stdout,
        "123456  shop.t: orders from sh.main to bj.main, since 1970-01-01 00:00:00 UTC\n  DROP TABLE t\n  \
         would delete 2 rows at bj.main\n  reason: [ddl-needs-approval] it takes rows\n  weft held pass 123456: runs it\n  weft \
         held skip 123456: continues without it\n  tables at bj.main:\n    shop.t (about 2 rows)\n  \
         waiting statements:\n    CREATE TABLE t (id INT)\n"
    );
    let denied = held("pass --all", "oncall").await;
    assert!(denied.status == 1 && denied.stderr.contains("requires the role admin"), "{denied:?}");
    assert_eq!(
        std::mem::take(&mut *node.records.lock().expect("nobody panicked")).len(),
        1,
        "it is only refused"
    );
    let denied = held("pass 123456", "oncall").await;
    assert!(denied.status != 0 && denied.one_line().contains("requires the role admin"), "{denied:?}");
    let records = std::mem::take(&mut *node.records.lock().expect("nobody panicked"));
    let [Record { who, action, outcome: Some(_), .. }] = records.as_slice() else { panic!("{records:?}") };
    assert_eq!((who.as_str(), action.as_str()), ("oncall", "pass"));
    assert_eq!(
        held("skip 123456", "oncall").await.stdout,
        "skipped change 123456, which continues without it\n"
    );
    // This node's status never shows that the statement has run.
    assert_eq!(
        held("pass 123456", "deploy").await.stdout,
        "passed change 123456, which runs it; the statement has not finished yet, so check it with weft held list\n"
    );
    assert!(held("pass 654321", "deploy").await.one_line().contains("no held change 654321"));
    server.stop().await;
}

/// What to send to a route so that it changes something.
fn change_by(route: &ApiRoute) -> &'static str {
    match route.path {
        "/v1/channels/{name}/{verb}" => "{\"to\":\"bj.main\"}",
        "/v1/channels/{name}" => "{\"from\":\"sh.main\"}",
        "/v1/nodes/{name}" | "/v1/nodes/{name}/{verb}" | "/v1/held/{number}/{verb}" => "",
        "/v1/conflicts/{instance}/{id}/replay" | "/v1/verify/{id}" | "/v1/repairs/{id}" => "",
        "/v1/feeds/{name}/{verb}" | "/v1/instances/{name}/skip" => "",
        "/v1/instances/{name}/switch" => "{\"to\":\"db2:3306\"}",
        "/v1/verify" | "/v1/repairs" | "/v1/unverified/dismiss" => "{\"channel\":\"orders\"}",
        "/v1/differences" => "{\"channel\":\"orders\",\"took_ms\":0,\"tables\":[]}",
        "/v1/copies" | "/v1/copies/approve" => "{\"channel\":\"orders\",\"to\":\"bj.main\"}",
        "/v1/homes/{name}/moves" => r#"{"buckets": "1", "to": "bj"}"#,
        "/v1/held/pass" => "{}",
        "/v1/instances/{name}/migrations" => "{\"channel\":\"orders\"}",
        "/v1/instances/{name}/migrations/{id}/finish" => "",
        "/v1/switchovers" => r#"{"channel": "orders", "from": "sh.main", "to": "bj.main"}"#,
        "/v1/instances/{name}/switchover/abort" | "/v1/instances/{name}/switchover/release" => "",
        "/v1/config" => "cluster",
        "/v1/log" => "{\"level\":\"info\"}",
        "/v1/compared" => {
            "[{\"channel\":\"orders\",\"left\":\"sh.main\",\"right\":\"bj.main\",\"different\":0}]"
        }
        other => panic!("say here what {} {other} changes", route.method),
    }
}

#[tokio::test]
async fn why_a_node_is_not_ready_is_told_only_to_who_may_look() {
    let (node, server, address) = start_as(accounts(), None).await;
    node.reasons.lock().expect("nobody panicked").push("weft@db1 cannot log in".to_owned());
    let ask = || Client::new().get(format!("http://{address}/readyz"));
    for (request, said) in [
        (ask(), "requires a token"),
        (ask().bearer_auth("guess"), "not listed in admin.tokens"),
        (ask().bearer_auth("grafana"), "weft@db1 cannot log in"),
    ] {
        let answer = request.send().await.expect("answered");
        assert_eq!(answer.status(), 503);
        let answer: serde_json::Value = answer.json().await.expect("JSON");
        let reasons = answer["reasons"].as_array().expect("a list");
        assert!(answer["ready"] == false && reasons.len() == 1, "{answer}");
        let reason = reasons[0].as_str().expect("a line");
        assert!(reason.contains(said) && reason.contains("db1") == said.contains("db1"), "{answer}");
    }
    let token = tempfile::NamedTempFile::new().expect("a file");
    fs::write(token.path(), "grafana").expect("writable");
    let ready = format!("ready --admin {address} --token-file {}", token.path().display());
    let told = command(words(&ready)).await;
    assert!(
        told.status == 1 && told.one_line().ends_with("is not ready: weft@db1 cannot log in"),
        "{told:?}"
    );
    server.stop().await;
}

#[tokio::test]
async fn every_change_is_in_the_audit_log_with_who_made_it_and_what_became_of_it() {
    let (node, server, address) = start_as(accounts(), None).await;
    node.hold();
    // An approval is audited when it starts and when it finishes, and not at each renewal.
    for route in routes().iter().filter(|route| route.method != "GET" && !route.path.ends_with("/renew")) {
        let (path, body) = (path(route), change_by(route));
        let request = Client::new().request(method(route), format!("http://{address}{path}"));
        let request = request.header("content-type", "application/json").body(body).bearer_auth("deploy");
        let answer = request.send().await.expect("answered").text().await;
        let records = std::mem::take(&mut *node.records.lock().expect("nobody panicked"));
        let [before, after] = records.as_slice() else { panic!("{path}: {records:?}, {answer:?}") };
        assert_eq!((before.who.as_str(), before.outcome.as_ref(), before.id), ("deploy", None, after.id));
        assert!(after.outcome.is_some(), "{after:?}");
    }
    let pause = |name: &str| format!("channel pause {name} --to bj.main --admin {address}");
    for name in ["orders", "running"] {
        let token = tempfile::NamedTempFile::new().expect("a file");
        fs::write(token.path(), "oncall").expect("writable");
        command(words(&format!("{} --token-file {}", pause(name), token.path().display()))).await;
    }
    let ask = Client::new().get(format!("http://{address}/v1/audit?limit=1")).bearer_auth("grafana");
    let newest: Vec<AuditEntry> = ask.send().await.expect("answered").json().await.expect("entries");
    let [newest] = newest.as_slice() else { panic!("{newest:?}") };
    assert_eq!(
        (newest.who.as_str(), newest.node.as_str(), newest.action.as_str(), newest.subject.as_str()),
        ("oncall", "sh-1", "pause", "channel running")
    );
    let outcome = "refused: running is not stopped; nothing to skip";
    assert_eq!((newest.detail.as_str(), newest.outcome.as_deref()), ("to bj.main", Some(outcome)));
    server.stop().await;
}

#[tokio::test]
async fn refused_changes_are_in_the_audit_log_and_neither_questions_nor_strangers_are() {
    let (node, server, address) = start_as(accounts(), None).await;
    let post = |path: &str| Client::new().post(format!("http://{address}/v1/{path}"));
    let switch = |to: &str| format!("{{\"to\": \"{to}\"}}");
    for (request, code, recorded) in [
        // A switch to a server that cannot serve, and a configuration that is none.
        (
            post("instances/sh.main/switch").body(switch("db3:3306")),
            409,
            Some("switch instance sh.main to db3:3306"),
        ),
        (post("instances/sh.main/switch?dry_run=true").body(switch("db3:3306")), 409, None),
        (post("config"), 409, Some("apply configuration")),
        (post("config?dry_run=true"), 409, None),
        (post("channels/orders/rewind").body("{\"since\": \"1-1-7\", \"dry_run\": true}"), 200, None),
    ] {
        assert_eq!(status_of(request.bearer_auth("deploy")).await, code);
        let records = std::mem::take(&mut *node.records.lock().expect("nobody panicked"));
        let what = records.iter().map(|record| format!("{} {}", record.action, record.subject));
        assert_eq!(what.collect::<Vec<_>>(), Vec::from_iter(recorded));
        let is_refused =
            |record: &Record| record.outcome.as_ref().is_some_and(|why| why.starts_with("refused: "));
        assert!(records.iter().all(|record| record.who == "deploy" && is_refused(record)), "{records:?}");
    }
    for _ in 0..30 {
        assert_eq!(status_of(post("channels/orders/pause")).await, 401);
        assert_eq!(status_of(post("channels/orders/pause").bearer_auth("guess")).await, 401);
        assert_eq!(status_of(post("channels/orders/pause").bearer_auth("grafana")).await, 403);
    }
    let metrics = Client::new().get(format!("http://{address}/metrics")).bearer_auth("grafana");
    let metrics = metrics.send().await.expect("answered").text().await.expect("text");
    for (reason, count) in [("credentials", 60), ("role", 30), ("page", 0)] {
        let line = format!("weft_admin_denied_requests_total{{reason=\"{reason}\"}} {count}");
        assert!(metrics.contains(&line), "{line} is not in {metrics}");
    }
    let records = std::mem::take(&mut *node.records.lock().expect("nobody panicked"));
    assert_eq!(records.len(), 10, "more a minute are only counted");
    let Record { who, action, subject, outcome, .. } = &records[0];
    assert_eq!(
        (who.as_str(), action.as_str(), subject.as_str()),
        ("grafana", "ask", "POST /v1/channels/orders/pause")
    );
    let why = "refused: this action requires the role operator, but grafana has the role viewer";
    assert!(outcome.as_ref().is_some_and(|outcome| outcome.starts_with(why)), "{outcome:?}");
    server.stop().await;
}

#[tokio::test]
async fn the_openapi_document_has_every_route_and_no_other_and_nothing_in_it_is_missing() {
    let (_, server, address) = start_as(Vec::new(), None).await;
    let document = reqwest::get(format!("http://{address}/v1/openapi.json")).await.expect("answered");
    let document: serde_json::Value = document.json().await.expect("JSON");
    assert_eq!(document["openapi"], "3.1.0");
    let paths = document["paths"].as_object().expect("paths").iter();
    let described = paths.flat_map(|(path, item)| {
        let methods = item.as_object().expect("an item").keys();
        methods.map(move |method| format!("{} {path}", method.to_uppercase()))
    });
    let served = routes().into_iter().map(|route| format!("{} {}", route.method, route.path));
    assert_eq!(described.collect::<BTreeSet<_>>(), served.collect::<BTreeSet<_>>());
    for route in routes() {
        let pointer =
            format!("/paths/{}/{}", route.path.replace('/', "~1"), route.method.as_str().to_lowercase());
        let operation = document.pointer(&pointer).expect("it is described");
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            assert!(parameter["schema"].is_object(), "{pointer}: {parameter}");
        }
    }
    let text = document.to_string();
    let references: BTreeSet<&str> =
        text.split("\"$ref\":\"#").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    assert!(references.contains("/components/schemas/Problem"), "{references:?}");
    for reference in references {
        assert!(document.pointer(reference).is_some(), "{reference} is not there");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_channel_is_shown_with_its_settings_and_changed_in_the_text_that_runs() {
    let (_, server, address) = start_as(Vec::new(), None).await;
    let url = format!("http://{address}/v1/channels/orders");
    let mut shown: ChannelView = reqwest::get(&url).await.expect("answered").json().await.expect("a channel");
    assert_eq!(shown.settings.0["between"], serde_json::json!(["sh.main", "bj.main"]));
    assert_eq!(status_of(Client::new().get(format!("{url}s"))).await, 404);
    shown.settings.0.insert("shards".to_owned(), 4.into());
    let set = || Client::new().put(format!("{url}?dry_run=true"));
    let applied = set().json(&shown.settings).send().await.expect("answered");
    assert!(applied.text().await.expect("text").contains("dry_run = true"));
    assert_eq!(status_of(set().body("shards = 4")).await, 200);
    assert_eq!(status_of(set().body("shards: 4")).await, 400);
    assert_eq!(status_of(set().json(&serde_json::json!({ "shards": null }))).await, 400);
    assert_eq!(status_of(Client::new().delete(format!("{url}s"))).await, 404);
    server.stop().await;
}

#[tokio::test]
async fn a_session_says_who_one_is() {
    let (_, server, address) = start_as(accounts(), None).await;
    let ask = || Client::new().get(format!("http://{address}/v1/session"));
    let caller: Caller =
        ask().bearer_auth("oncall").send().await.expect("answered").json().await.expect("it");
    let expected = Caller {
        feeds: vec!["orders".to_owned()],
        name: Some("oncall".to_owned()),
        role: Role::Operator,
        credentials: true,
    };
    assert_eq!(caller, expected);
    let refused = ask().send().await.expect("answered");
    assert_eq!(refused.headers()["www-authenticate"], "Bearer");
    let problem: serde_json::Value = refused.json().await.expect("a problem");
    assert_eq!((&problem["type"], &problem["status"]), (&"about:blank".into(), &401.into()));
    server.stop().await;
    let (_, server, address) = start_as(Vec::new(), None).await;
    let answer = reqwest::get(format!("http://{address}/v1/session")).await.expect("answered").text().await;
    assert_eq!(answer.expect("text"), r#"{"name":null,"role":"admin","credentials":false}"#);
    server.stop().await;
}

#[tokio::test]
async fn commands_show_the_token_that_weft_token_made() {
    let made = weft(&["token", "--name", "night \"shift\"", "--role", "operator"]);
    let (token, entry) = made.stdout.split_once('\n').expect("two lines");
    let admin = weft(&["token", "--name", "deploy", "--role", "admin"]).stdout;
    let (_, admin) = admin.split_once('\n').expect("two lines");
    let text = format!("cluster = \"shop\"\nadmin.tokens = [{entry}, {admin}]");
    let accounts = weft::config::Deployment::parse(Path::new("weft.toml"), &text).expect("sound").accounts;
    assert_eq!((accounts[0].name.as_str(), accounts[0].role), ("night \"shift\"", Role::Operator));
    let (_, server, address) = start_as(accounts, None).await;
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("token");
    fs::write(&file, format!("{token}\n")).expect("writable");
    let known = format!("--admin {address} --token-file {}", file.display());
    let done = command(words(&format!("channel pause orders {known}"))).await;
    assert_eq!(done.status, 0, "{done:?}");
    for (arguments, said) in [
        (format!("status --admin {address}"), "requires a token; use --token-file"),
        (
            format!(
                "apply --config {} {known}",
                concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/two-sites.toml")
            ),
            "requires the role admin, but night \"shift\" has the role operator",
        ),
    ] {
        let refused = command(words(&arguments)).await;
        assert!(refused.status == 1 && refused.one_line().contains(said), "{refused:?}");
    }
    server.stop().await;
}
