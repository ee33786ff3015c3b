//! Tests the HTTP API and the commands that call it against a fake node, which other tests share.

use std::sync::{Arc, Mutex};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft::admin::binlogs::Binlogs;
use weft::admin::conflicts::Conflicts;
use weft::admin::copies::Copies;
use weft::admin::feeds::Feeds;
use weft::admin::held::HeldDetails;
use weft::admin::homes::Homes;
use weft::admin::insights::Insights;
use weft::admin::instances::Instances;
use weft::admin::migrations::Migrations;
use weft::admin::repairs::Repairs;
use weft::admin::switchovers::Switchovers;
use weft::admin::verify::Verifications;
use weft::admin::{
    AdminError, AdminServer, AdminState, AdminTls, Applied, ApplyDepth, ChannelCommand, ChannelVerb,
    CommandError, Compared, Edit, NodeCommand, Problem, metrics, serve,
};
use weft::config::{Account, Address};
use weft_actors::status::{ChannelState, ChannelStatus, HeldStatus, NodeStatus, StatusReport};
use weft_core::cluster::site::audit::Record;
use weft_core::common::stop::StopCode;

use crate::binlogs::FakeBinlogs;
use crate::config::TWO_SITES;
use crate::feeds::FakeFeeds;
use crate::migrations::FakeMigrations;
use crate::operations::{FakeCopies, FakeDatabases, FakeLog, FakeRepairs, FakeRuns};
use crate::program::{Ended, weft};

#[derive(Default)]
pub struct FakeNode {
    accounts: Vec<Account>,
    pub records: Mutex<Vec<Record>>,
    pub reasons: Mutex<Vec<String>>,
    /// Why its channel is stopped, if it is.
    pub channel: Mutex<Option<String>>,
    commands: Mutex<Vec<ChannelCommand>>,
    /// It has none until it holds a table.
    direction: Mutex<Option<ChannelStatus>>,
}

impl FakeNode {
    /// A DROP waits, as 123456.
    pub fn hold(&self) {
        let held = HeldStatus {
            number: Some(123_456),
            tables: vec!["shop.t".to_owned()],
            since_ms: 0,
            scn: None,
            why: "it takes rows".to_owned(),
            code: Some(StopCode::DdlNeedsApproval),
            statement: Some("DROP TABLE\n  t".to_owned()),
            rows: Some(2),
            pass: Some("runs it".to_owned()),
            skip: Some("continues without it".to_owned()),
            destroys: true,
        };
        *self.direction.lock().expect("nobody panicked") = Some(ChannelStatus {
            name: "orders".to_owned(),
            from: "sh.main".to_owned(),
            to: "bj.main".to_owned(),
            node: "sh-1".to_owned(),
            state: ChannelState::Running,
            reason: None,
            code: None,
            watermark: None,
            lag_ms: None,
            lag_bytes: Some(0),
            transactions_applied: 0,
            rows_applied: 0,
            rows_skipped: 0,
            conflicts: 0,
            conflicts_24h: None,
            stopped_at: None,
            held: vec![held],
            verify: None,
            not_compared: None,
            waits_for: None,
            last_heard_ms: None,
        });
    }
}

impl AdminState for FakeNode {
    fn name(&self) -> String {
        "sh-1".to_owned()
    }

    fn note(&self, record: Record) -> BoxFuture<'_, ()> {
        self.records.lock().expect("nobody panicked").push(record);
        futures::future::ready(()).boxed()
    }

    fn audit(&self, limit: usize) -> Vec<Record> {
        let records = self.records.lock().expect("nobody panicked");
        records.iter().rev().filter(|record| record.outcome.is_some()).take(limit).cloned().collect()
    }

    fn accounts(&self) -> Vec<Account> {
        self.accounts.clone()
    }

    fn status(&self) -> StatusReport {
        let node = NodeStatus {
            id: "sh-1".to_owned(),
            site: "sh".to_owned(),
            alive: true,
            leader: true,
            drained: false,
            config: None,
            databases_down: Vec::new(),
            brokers: Vec::new(),
            reason: None,
        };
        StatusReport {
            feeds: vec![FakeFeeds::status()],
            archives: vec![FakeBinlogs::status()],
            apps: Vec::new(),
            unverified: Vec::new(),
            differences: Vec::new(),
            cluster: "shop".to_owned(),
            site: "sh".to_owned(),
            node: "sh-1".to_owned(),
            version: "0".to_owned(),
            leader: None,
            nodes: vec![node],
            sources: Vec::new(),
            channels: Vec::from_iter(self.direction.lock().expect("nobody panicked").clone()),
        }
    }

    fn ready(&self, channels: bool) -> Result<(), Vec<String>> {
        let mut reasons = self.reasons.lock().expect("nobody panicked").clone();
        reasons.extend(self.channel.lock().expect("nobody panicked").clone().filter(|_| channels));
        if reasons.is_empty() { Ok(()) } else { Err(reasons) }
    }

    fn target_of(&self, command: &ChannelCommand) -> Result<String, CommandError> {
        Ok(command.to.clone().unwrap_or_else(|| "sh.main".to_owned()))
    }

    fn channel_command(
        &self,
        command: ChannelCommand,
    ) -> BoxFuture<'_, Result<Option<String>, CommandError>> {
        let records = self.records.lock().expect("nobody panicked");
        let is_known = records.last().is_some_and(|record| record.outcome.is_none());
        assert!(is_known || command.verb == ChannelVerb::MayRewind, "it comes after its record: {records:?}");
        let answer = match command.channel.as_str() {
            "orders" => Ok(command.since.as_ref().map(|_| "1-1-4".to_owned())),
            "running" => Err(CommandError::Conflict("running is not stopped; nothing to skip".to_owned())),
            _ => Err(CommandError::NotFound("there is no such channel here".to_owned())),
        };
        self.commands.lock().expect("nobody panicked").push(command);
        futures::future::ready(answer).boxed()
    }

    fn node_command(&self, _: NodeCommand) -> BoxFuture<'_, Result<(), CommandError>> {
        futures::future::ready(Ok(())).boxed()
    }

    fn configuration(&self) -> String {
        TWO_SITES.to_owned()
    }

    fn held(&self) -> &dyn HeldDetails {
        &FakeMigrations
    }

    fn homes(&self) -> &dyn Homes {
        &crate::homes::FakeHomes
    }

    fn migrations(&self) -> &dyn Migrations {
        &FakeMigrations
    }

    fn instances(&self) -> &dyn Instances {
        &FakeDatabases
    }

    fn reconfigure(&self, edit: Edit, depth: ApplyDepth) -> BoxFuture<'_, Result<Applied, CommandError>> {
        let dry_run = depth != ApplyDepth::Whole;
        let text = match edit.apply_to(TWO_SITES) {
            Ok(text) => text,
            Err(error) => return futures::future::ready(Err(error.into())).boxed(),
        };
        let answer = match text.as_str() {
            "" => Err(CommandError::Conflict("config key cluster is missing; add it".to_owned())),
            text => Ok(Applied {
                changes: vec![format!("{} bytes, dry_run = {dry_run}", text.len())],
                missed: if dry_run { Vec::new() } else { vec!["bj: it is not reached".to_owned()] },
                ..Applied::default()
            }),
        };
        futures::future::ready(answer).boxed()
    }

    fn compared(&self, found: &[Compared]) -> Result<(), CommandError> {
        match found {
            [] => Err(CommandError::NotFound("nothing was compared".to_owned())),
            _ => Ok(()),
        }
    }

    fn conflicts(&self) -> &dyn Conflicts {
        &FakeLog
    }

    fn copies(&self) -> &dyn Copies {
        &FakeCopies
    }

    fn binlogs(&self) -> &dyn Binlogs {
        &FakeBinlogs
    }

    fn feeds(&self) -> &dyn Feeds {
        &FakeFeeds
    }

    fn insights(&self) -> &dyn Insights {
        &crate::insights::FakeInsights
    }

    fn waits(&self) -> &dyn weft::admin::waits::Waits {
        &crate::waits::FakeWaits
    }

    fn repairs(&self) -> &dyn Repairs {
        &FakeRepairs
    }

    fn switchovers(&self) -> &dyn Switchovers {
        &crate::switchovers::FakeSwitchovers
    }

    fn verifications(&self) -> &dyn Verifications {
        &FakeRuns
    }

    fn measure(&self) {
        ::metrics::counter!("weft_admin_measured_total").increment(1);
    }
}

pub async fn start() -> (Arc<FakeNode>, AdminServer, Address) {
    start_as(Vec::new(), None).await
}

pub async fn start_as(
    accounts: Vec<Account>,
    tls: Option<&AdminTls>,
) -> (Arc<FakeNode>, AdminServer, Address) {
    let node = Arc::new(FakeNode { accounts, ..FakeNode::default() });
    // Another process may take the port between choosing and binding it: choose again.
    for _ in 0..20 {
        let chosen = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = chosen.local_addr().expect("bound").port();
        drop(chosen);
        let address = Address { host: "127.0.0.1".to_owned(), port };
        match serve("k.admin", &address, node.clone(), metrics::install().expect("ours"), tls) {
            Ok(server) => return (node, server, address),
            Err(AdminError::InUse { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
    panic!("no free port in 20 tries");
}

pub async fn get(address: &Address, path: &str) -> (u16, String) {
    let answer = reqwest::get(format!("http://{address}{path}")).await.expect("answered");
    (answer.status().as_u16(), answer.text().await.expect("text"))
}

pub async fn command(arguments: Vec<String>) -> Ended {
    let run = move || weft(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    tokio::task::spawn_blocking(run).await.expect("ran")
}

pub fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

#[tokio::test]
async fn health_readiness_status_and_metrics_are_served() {
    let (node, server, address) = start().await;
    assert_eq!(get(&address, "/healthz").await.0, 200);
    assert_eq!(get(&address, "/readyz").await, (200, r#"{"ready":true,"reasons":[]}"#.to_owned()));
    node.reasons.lock().expect("nobody panicked").push("sh.main is not reachable".to_owned());
    let not_ready = r#"{"ready":false,"reasons":["sh.main is not reachable"]}"#.to_owned();
    assert_eq!(get(&address, "/readyz").await, (503, not_ready));
    let (code, status) = get(&address, "/v1/status").await;
    assert_eq!((code, serde_json::from_str(&status).ok()), (200, Some(node.status())));
    ::metrics::counter!("weft_admin_test_total").increment(3);
    ::metrics::histogram!("weft_admin_test_seconds").record(0.2);
    weft_actors::metrics::BINLOG_RECONNECTS.counter(&[("database", "sh.main")]).increment(1);
    let (code, text) = get(&address, "/metrics").await;
    assert!(text.contains("# HELP weft_binlog_reconnects_total "), "{text}");
    assert!(code == 200 && text.contains("weft_admin_test_total 3"), "{text}");
    assert!(text.contains("weft_admin_measured_total 1"), "measured before it is reported: {text}");
    assert!(text.contains("weft_admin_test_seconds_bucket{le=\"0.25\"} 1"), "{text}");
    let (code, problem) = get(&address, "/v1/nothing").await;
    assert_eq!(code, 404);
    assert!(problem.contains("GET /v1/nothing"), "{problem}");
    server.stop().await;
}

#[tokio::test]
async fn a_port_in_use_is_named_with_its_key_and_is_free_again_after_the_stop() {
    let (node, server, address) = start().await;
    let again =
        serve("sites.sh.nodes.sh-1.admin", &address, node.clone(), metrics::install().expect("ours"), None);
    let error = again.map(|_| ()).expect_err("in use").to_string();
    let expected = format!("config key sites.sh.nodes.sh-1.admin: the address {address} is in use");
    assert!(error.starts_with(&expected), "{error}");
    server.stop().await;
    let rebound = serve("k", &address, node, metrics::install().expect("ours"), None).expect("free again");
    rebound.stop().await;
}

#[tokio::test]
async fn channel_commands_reach_the_node_and_its_reason_reaches_the_operator() {
    let (node, server, address) = start().await;
    let done =
        command(words(&format!("channel skip orders --to bj.main --scn 1-1-7 --admin http://{address}")))
            .await;
    assert_eq!((done.status, done.stdout.as_str()), (0, "skip orders to bj.main: done\n"));
    let expected = ChannelCommand {
        channel: "orders".to_owned(),
        verb: ChannelVerb::Skip,
        to: Some("bj.main".to_owned()),
        scn: Some("00001-0000000001-000000000000007-0000000000".to_owned()),
        since: None,
        held: None,
    };
    assert_eq!(node.commands.lock().expect("nobody panicked").pop(), Some(expected));
    let rewind = format!("channel rewind orders --since 1-1-7 --admin {address}");
    let asked = command(words(&format!("{rewind} --dry-run"))).await;
    let said = "rewind orders to sh.main: would restart after SCN 1-1-4; nothing was changed\n";
    assert_eq!((asked.status, asked.stdout.as_str()), (0, said), "{asked:?}");
    assert_eq!(command(words(&rewind)).await.stdout, "rewind orders to sh.main: done\n");
    let verbs = [ChannelVerb::MayRewind, ChannelVerb::Rewind];
    let told = std::mem::take(&mut *node.commands.lock().expect("nobody panicked"));
    assert_eq!(told.iter().map(|told| told.verb).collect::<Vec<_>>(), verbs);
    for verb in ["pause", "resume"] {
        let both = command(words(&format!("channel {verb} orders --admin {address}"))).await;
        assert_eq!(both.stdout, format!("{verb} orders to sh.main: done\n{verb} orders to bj.main: done\n"));
    }
    node.hold();
    node.direction.lock().expect("nobody panicked").as_mut().expect("it is there").stopped_at =
        Some("1-1-7".to_owned());
    node.commands.lock().expect("nobody panicked").clear();
    let one = command(words(&format!("channel resume orders --admin {address}"))).await;
    assert!(one.stdout.contains("resume orders to bj.main: not resumed"), "{one:?}");
    assert_eq!(node.commands.lock().expect("nobody panicked").len(), 1, "no statement is passed unseen");
    let refused = command(words(&format!("channel skip running --admin {address}"))).await;
    assert_eq!((refused.status, refused.one_line()), (1, "weft: running is not stopped; nothing to skip"));
    let unknown = command(words(&format!("channel pause other --admin {address}"))).await;
    assert_eq!((unknown.status, unknown.one_line()), (1, "weft: there is no such channel here"));
    server.stop().await;
}

#[tokio::test]
async fn odd_commands_are_refused_and_do_not_reach_the_node() {
    let (node, server, address) = start().await;
    let client = reqwest::Client::new();
    let post = |path: &str| client.post(format!("http://{address}/v1/channels/{path}"));
    for (request, code) in [
        (post("orders/stop"), 404),
        (post("orders/pause").body("{\"too\":1}"), 400),
        (post("orders/pause?too=1"), 400),
        (post("orders/pause?dry_run=true"), 400),
        (post("orders/pause").body("x".repeat(20_000)), 413),
        (post("orders/pause").header("origin", "http://evil.example"), 403),
        (client.get(format!("http://{address}/v1/channels/orders/pause")), 404),
    ] {
        let answer = request.send().await.expect("answered");
        assert_eq!(answer.status().as_u16(), code);
    }
    assert!(node.commands.lock().expect("nobody panicked").is_empty());
    let own_page = post("orders/resume").header("origin", format!("http://{address}"));
    assert_eq!(own_page.send().await.expect("answered").status(), 200);
    let led_here = client.get(format!("http://{address}/v1/status")).header("host", "evil.example");
    assert_eq!(led_here.send().await.expect("answered").status(), 403);
    node.commands.lock().expect("nobody panicked").clear();
    let by_query = post("orders/pause?to=bj.main").send().await.expect("answered");
    assert_eq!(by_query.status().as_u16(), 200);
    assert_eq!(node.commands.lock().expect("nobody panicked")[0].to.as_deref(), Some("bj.main"));
    server.stop().await;
}

/// The HTTP framework has answers of its own, as plain text or as nothing.
#[tokio::test]
async fn what_the_framework_refuses_is_told_as_all_refusals_are() {
    let (_, server, address) = start().await;
    let client = reqwest::Client::new();
    let url = |path: &str| format!("http://{address}/v1/{path}");
    let large = || "x".repeat(20_000);
    let too_large = "(20000 bytes); the limit is 16384 bytes";
    for (request, code, said) in [
        (client.put(url("channels/orders")).body(large()), 413, too_large),
        (client.put(url("log")).json(&large()), 413, "16384 bytes"),
        (client.post(url("config")).body(vec![0xff, 0xfe]), 400, "UTF-8"),
        (client.get(url("verify/first")), 404, "first"),
        (client.post(url("conflicts/bj.main/first/replay")), 404, "first"),
    ] {
        let answer = request.send().await.expect("answered");
        let kind = answer.headers().get("content-type").expect("of some type").clone();
        let status = answer.status().as_u16();
        let problem: Problem = answer.json().await.expect("a problem");
        assert_eq!((status, problem.status, kind.as_bytes()), (code, code, &b"application/problem+json"[..]));
        assert!(problem.detail.contains(said) && !problem.detail.contains('\n'), "{problem:?}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_configuration_that_is_too_large_is_refused_with_the_limit() {
    let (_, server, address) = start().await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = format!("{TWO_SITES}\n# {}\n", "x".repeat(5 << 20));
    std::fs::write(file.path(), &text).expect("writable");
    let apply = format!("apply --config {} --admin http://{address}", file.path().display());
    let refused = command(words(&apply)).await;
    let said =
        format!("weft: the request body is too large ({} bytes); the limit is 4194304 bytes", text.len());
    assert_eq!((refused.status, refused.one_line()), (1, said.as_str()));
    server.stop().await;
}

#[tokio::test]
async fn only_what_weft_verify_says_is_taken_for_the_metrics() {
    let (_, server, address) = start().await;
    let post = || reqwest::Client::new().post(format!("http://{address}/v1/compared"));
    let found = Compared {
        channel: "orders".to_owned(),
        left: "sh.main".to_owned(),
        right: "bj.main".to_owned(),
        different: 0,
    };
    for (request, code) in [
        (post().json(&[&found]), 200),
        (post().json(&[&found]).header("origin", "http://evil.example"), 403),
        (post().json(&[0; 0]), 404),
        (post().json(&found), 400),
        (post().body("[]"), 400),
    ] {
        let answer = request.send().await.expect("answered");
        assert_eq!(answer.status().as_u16(), code, "{:?}", answer.text().await);
    }
    server.stop().await;
}

#[tokio::test]
async fn status_prints_the_table_and_the_json_as_it_is() {
    let (node, server, address) = start().await;
    let table = command(words(&format!("status --admin http://{address}"))).await;
    assert_eq!(table.status, 0, "{table:?}");
    assert!(table.stdout.starts_with("cluster shop, seen by sh-1 at sh (weft 0)"), "{table:?}");
    let json = command(words(&format!("status --json --admin http://{address}"))).await;
    assert_eq!(json.stdout.trim_end(), serde_json::to_string(&node.status()).expect("plain data"));
    server.stop().await;
}

#[tokio::test]
async fn a_configuration_is_applied_and_what_did_not_take_it_is_an_error() {
    let (_, server, address) = start().await;
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/two-sites.toml");
    let bytes = std::fs::metadata(file).expect("it is there").len();
    let apply = format!("apply --config {file} --admin http://{address}");
    let shown = command(words(&format!("{apply} --dry-run"))).await;
    let said = format!("{bytes} bytes, dry_run = true\nthis would change; nothing was applied\n");
    assert_eq!((shown.status, shown.stdout), (0, said));
    let missed = command(words(&apply)).await;
    assert_eq!(missed.status, 1);
    assert!(missed.stderr.contains("did not reach every site: bj: it is not reached; fix"), "{missed:?}");
    let refused =
        reqwest::Client::new().post(format!("http://{address}/v1/config")).send().await.expect("answered");
    assert_eq!(refused.status(), 409);
    server.stop().await;
}

#[tokio::test]
async fn export_prints_the_running_configuration() {
    let (_, server, address) = start().await;
    let exported = command(words(&format!("export --admin http://{address}"))).await;
    assert_eq!((exported.status, exported.stderr.as_str()), (0, ""), "{exported:?}");
    let parsed = |text: &str| text.parse::<toml::Table>().expect("it is TOML");
    assert_eq!(parsed(&exported.stdout), parsed(TWO_SITES));
    server.stop().await;
}
