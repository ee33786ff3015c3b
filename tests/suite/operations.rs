//! Tests the HTTP routes for conflicts, comparisons, repairs and the web console, against a fake node.

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use serde_json::{Value, json};
use weft::admin::CommandError;
use weft::admin::conflicts::{Conflict, ConflictList, ConflictQuery, Conflicts};
use weft::admin::copies::Copies;
use weft::admin::globals::SyncedLog;
use weft::admin::instances::{
    ColumnView, InstancePlace, Instances, SchemaQuery, SchemaView, StatementView, TableView,
};
use weft::admin::repairs::{Repairs, no_such_repair};
use weft::admin::verify::{ChannelFindings, Dismissal, Run, RunState, Verifications, no_such_run};
use weft::admin::waits::WaitError;
use weft::config::Address;
use weft::repair::report::{RepairOrder, RepairRun};
use weft::watch::report::WatchedTable;
use weft_actors::copier::report::{CopyApproval, CopyChoice, CopyOrder, DirectionCopy, PlannedTable};

use crate::admin::{command, get, start, words};

/// Conflict 7: a row that was changed at both sites.
fn conflict() -> Conflict {
    let side = |instance: &str, v: &str| {
        json!({
            "row": { "id": "1", "v": v, "w": null }, "too_long": false, "time_ms": 951_782_399_000_u64,
            "instance": instance, "site": "sh"
        })
    };
    let conflict = json!({
        "id": 7, "time_ms": 951_782_400_000_u64, "channel": "orders", "source": "sh.main", "scn": "1-1-4",
        "table": "shop.t", "key": { "id": "1" }, "incoming": side("sh.main", "a"), "local": side("bj.main", "b"),
        "verdict": "incoming-won", "ruling": null, "ruled_by": null, "replayable": true
    });
    serde_json::from_value(conflict).expect("a conflict")
}

/// An instance whose conflict 7 can be replayed.
pub struct FakeLog;

impl Conflicts for FakeLog {
    /// Says as the instance's name what it was asked.
    fn list(&self, wanted: ConflictQuery) -> BoxFuture<'_, Result<ConflictList, CommandError>> {
        let instance = serde_json::to_string(&wanted).expect("plain data");
        let conflicts = if wanted.before == Some(8) { vec![conflict()] } else { Vec::new() };
        ready(Ok(ConflictList { instance, conflicts })).boxed()
    }

    fn replay(&self, instance: String, id: u64) -> BoxFuture<'_, Result<(), CommandError>> {
        let answer = match (instance.as_str(), id) {
            ("bj.main", 7) => Ok(()),
            ("bj.main", _) => Err(CommandError::Conflict("the row was changed".to_owned())),
            _ => Err(CommandError::NotFound("there is no such instance".to_owned())),
        };
        ready(answer).boxed()
    }
}

/// One instance, whose replica db2 was promoted.
pub struct FakeDatabases;

impl Instances for FakeDatabases {
    fn places(&self) -> Vec<InstancePlace> {
        let servers = vec!["db1:3306".to_owned()];
        vec![InstancePlace {
            instance: "sh.main".to_owned(),
            site: "sh".to_owned(),
            servers,
            members: Vec::new(),
        }]
    }

    fn skip(&self, _: String) -> BoxFuture<'_, Result<Option<String>, CommandError>> {
        Box::pin(async { Ok(None) })
    }

    fn sync(&self, instance: String, _: std::time::Duration) -> BoxFuture<'_, Result<SyncedLog, WaitError>> {
        let (file, gtid) = ("global.000001".to_owned(), "7700-7700-5".to_owned());
        ready(Ok(SyncedLog { instance, file, position: 900, gtid })).boxed()
    }

    fn watched(&self) -> BoxFuture<'_, Result<Vec<WatchedTable>, CommandError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn successor(&self, _: String, to: String) -> BoxFuture<'_, Result<Vec<String>, CommandError>> {
        let answer = match to.as_str() {
            "db2:3306" => Ok(Vec::new()),
            _ => Err(CommandError::Conflict(format!("{to} is read-only"))),
        };
        ready(answer).boxed()
    }

    /// One table, named as it was asked for.
    fn schema(&self, wanted: SchemaQuery) -> BoxFuture<'_, Result<SchemaView, CommandError>> {
        let SchemaQuery { instance, at, table } = wanted;
        let scn = at.unwrap_or_else(|| "now".to_owned());
        let column = ColumnView {
            name: "id".to_owned(),
            column_type: Some("int(11)".to_owned()),
            nullable: false,
            default: None,
            generated: false,
        };
        let table = TableView {
            table: table.unwrap_or_else(|| "shop.orders".to_owned()),
            seen: "1-1-4".to_owned(),
            columns: vec![column],
            primary_key: vec!["id".to_owned()],
            unique_keys: Vec::new(),
            foreign_keys: Vec::new(),
            exact: true,
            since: vec![StatementView {
                scn: "1-1-5".to_owned(),
                statement: "ALTER\nTABLE orders".to_owned(),
            }],
        };
        ready(Ok(SchemaView { instance, scn, tables: vec![table] })).boxed()
    }
}

/// A node that compares `orders`, in run 3.
pub struct FakeRuns;

impl Verifications for FakeRuns {
    fn start(&self, channel: &str) -> Result<u64, CommandError> {
        match channel {
            "orders" => Ok(3),
            "busy" => Err(CommandError::Conflict("another run is under way".to_owned())),
            _ => Err(CommandError::NotFound("there is no such channel".to_owned())),
        }
    }

    fn runs(&self) -> Vec<Run> {
        vec![Run {
            id: 3,
            channel: "orders".to_owned(),
            state: RunState::Running,
            started_ms: 1,
            ended_ms: None,
            pairs: Vec::new(),
            problem: None,
            not_applying: Vec::new(),
        }]
    }

    fn stop(&self, id: u64) -> Result<(), CommandError> {
        if id == 3 { Ok(()) } else { Err(no_such_run(id)) }
    }

    fn report(&self, _: ChannelFindings) -> BoxFuture<'_, Result<(), CommandError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn dismiss(&self, _: Dismissal) -> BoxFuture<'_, Result<u64, CommandError>> {
        Box::pin(std::future::ready(Ok(1)))
    }
}

async fn send(address: &Address, method: &str, path: &str, body: Value) -> (u16, Value) {
    let method = method.parse().expect("a method");
    let request = reqwest::Client::new().request(method, format!("http://{address}{path}"));
    let request = if body.is_null() { request } else { request.json(&body) };
    let answer = request.send().await.expect("answered");
    (answer.status().as_u16(), answer.json().await.expect("JSON"))
}

#[tokio::test]
async fn conflicts_are_listed_as_asked_and_the_other_row_is_written_or_refused_with_the_reason() {
    let (_, server, address) = start().await;
    let (code, text) = get(&address, "/v1/conflicts?instance=bj.main&table=shop.t&key=4%202&before=9").await;
    assert!(code == 200 && text.contains(r#"\"key\":\"4 2\",\"before\":9,\"limit\":50"#), "{text}");
    for query in ["limit=0", "limit=201", "before=x", "what=1"] {
        let (code, text) = get(&address, &format!("/v1/conflicts?instance=bj.main&{query}")).await;
        let (parameter, _) = query.split_once('=').expect("a parameter");
        assert!(code == 400 && text.contains(parameter), "{query}: {text}");
    }
    for (path, code) in [("bj.main/7", 200), ("bj.main/8", 409), ("x.main/7", 404), ("bj.main/x", 404)] {
        let url = format!("http://{address}/v1/conflicts/{path}/replay");
        let answer = reqwest::Client::new().post(url).send().await.expect("answered");
        assert_eq!(answer.status().as_u16(), code, "{path}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_comparison_is_started_looked_at_and_stopped() {
    let (_, server, address) = start().await;
    assert_eq!(
        send(&address, "POST", "/v1/verify", json!({ "channel": "orders" })).await,
        (202, json!({ "id": 3 }))
    );
    for (body, code) in
        [(json!({ "channel": "busy" }), 409), (json!({ "channel": "x" }), 404), (json!({}), 400)]
    {
        let (seen, problem) = send(&address, "POST", "/v1/verify", body).await;
        assert!(seen == code && problem["detail"].is_string(), "{problem}");
    }
    let (code, run) = send(&address, "GET", "/v1/verify/3", Value::Null).await;
    assert_eq!((code, &run["state"]), (200, &json!("running")));
    assert_eq!(send(&address, "GET", "/v1/verify", Value::Null).await, (200, json!([run])));
    assert_eq!(send(&address, "GET", "/v1/verify/4", Value::Null).await.0, 404);
    assert_eq!(send(&address, "DELETE", "/v1/verify/4", Value::Null).await.0, 404);
    assert_eq!(send(&address, "DELETE", "/v1/verify/3", Value::Null).await.0, 200);
    server.stop().await;
}

#[tokio::test]
async fn commands_from_other_web_pages_are_refused_and_those_of_the_console_are_not() {
    let (_, server, address) = start().await;
    let own = format!("http://{address}");
    for (origin, code) in [("http://evil.example", 403), (own.as_str(), 200)] {
        for path in ["/v1/conflicts/bj.main/7/replay", "/v1/channels/orders/pause"] {
            let request = reqwest::Client::new().post(format!("{own}{path}")).header("origin", origin);
            assert_eq!(request.send().await.expect("answered").status().as_u16(), code, "{origin} {path}");
        }
    }
    server.stop().await;
}

#[tokio::test]
async fn the_console_is_served_with_a_policy_and_sent_again_only_when_it_has_changed() {
    let (_, server, address) = start().await;
    let own = format!("http://{address}/");
    let answer = reqwest::get(&own).await.expect("answered");
    let header = |name: &str| answer.headers()[name].to_str().expect("text").to_owned();
    assert!(header("content-type").starts_with("text/html"));
    assert!(header("content-security-policy").starts_with("default-src 'none'"));
    let again = reqwest::Client::new().get(&own).header("if-none-match", header("etag"));
    assert_eq!(again.send().await.expect("answered").status().as_u16(), 304);
    assert_eq!(get(&address, "/console/../Cargo.toml").await.0, 404);
    server.stop().await;
}

/// Of a node that is restarted as soon as it has begun one.
pub struct FakeRepairs;

impl Repairs for FakeRepairs {
    fn start(&self, _: RepairOrder, _: String) -> Result<u64, CommandError> {
        Ok(3)
    }

    fn runs(&self) -> Vec<RepairRun> {
        Vec::new()
    }

    fn stop(&self, id: u64) -> Result<(), CommandError> {
        Err(no_such_repair(id))
    }
}

#[tokio::test]
async fn a_repair_that_is_not_understood_or_was_lost_says_so() {
    let (_, server, address) = start().await;
    for body in [json!({ "channel": "orders", "keys": ["7"] }), json!({ "channel": "orders", "tabel": "t" })]
    {
        assert_eq!(send(&address, "POST", "/v1/repairs", body).await.0, 400);
    }
    let lost = command(words(&format!("repair orders --admin {address}"))).await;
    assert!(lost.status == 3 && lost.one_line().contains("run the repair again"), "{lost:?}");
    server.stop().await;
}

/// Takes every order, and has nothing to do.
pub struct FakeCopies;

impl Copies for FakeCopies {
    fn start(&self, _: CopyOrder) -> BoxFuture<'_, Result<Vec<PlannedTable>, CommandError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn list(&self) -> BoxFuture<'_, Vec<DirectionCopy>> {
        Box::pin(async { Vec::new() })
    }

    fn approve(&self, _: CopyApproval) -> BoxFuture<'_, Result<(), CommandError>> {
        Box::pin(async { Ok(()) })
    }

    fn stop(&self, _: CopyChoice) -> BoxFuture<'_, Result<(), CommandError>> {
        Box::pin(async { Ok(()) })
    }
}
