//! Tests the configuration and HTTP routes of home maps, and `weft home`, without database servers.

use std::path::Path;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use reqwest::Client;
use serde_json::json;
use weft::admin::CommandError;
use weft::admin::homes::{HomeMap, Homes, KeyHome, MisroutedList, MoveOrder, MoveResult, SiteAtRisk};
use weft::config::{ConfigProblem, Deployment, HomeOptions};
use weft_core::cluster::home::SharedMap;

use crate::access::{accounts, status_of};
use crate::admin::{command, get, start_as, words};
use crate::config::TWO_SITES;

const MAP: &str = r#"
[homes.orders]
channel = "orders"
tables = { "shop.users" = "id" }
by = "modulo"
buckets = 8
initial = { sh = "0-3", bj = "4-7" }
"#;

const THIRD_SITE: &str = r#"
[sites.gz.instances.main]
url = "mysql://root@127.0.0.1:3313"
[sites.gz.nodes.gz-1]
peer = "127.0.0.1:7413"
admin = "127.0.0.1:7483"
data = "data/gz-1"
[channels.south]
between = ["bj.main", "gz.main"]
tables = ["shop.*", "!shop.audit_*"]
"#;

/// `two-sites.toml`, whose last section is its channel, followed by the text.
fn parse(text: &str) -> Result<Deployment, ConfigProblem> {
    Deployment::parse(Path::new("weft.toml"), &format!("{TWO_SITES}\n{text}"))
}

fn options(text: &str) -> HomeOptions {
    parse(text).expect("accepted").homes["orders"].clone()
}

/// A move of bucket 0 never finishes.
pub struct FakeHomes;

fn initial_map() -> (HomeOptions, SharedMap) {
    let options = options(MAP);
    let shared = SharedMap::new(options.rule.clone(), &options.initial);
    (options, shared)
}

impl Homes for FakeHomes {
    fn names(&self) -> Vec<String> {
        vec!["orders".to_owned()]
    }

    fn show(&self, _: String, _: Option<u64>, _: Duration) -> BoxFuture<'_, Result<HomeMap, CommandError>> {
        let (options, shared) = initial_map();
        ready(Ok(HomeMap::new(&options, "sh", 1, &shared))).boxed()
    }

    fn lookup(&self, name: String, key: String) -> BoxFuture<'_, Result<KeyHome, CommandError>> {
        ready(KeyHome::new(&name, "sh", 1, &initial_map().1, key)).boxed()
    }

    fn move_buckets(&self, _: String, order: MoveOrder) -> BoxFuture<'_, Result<MoveResult, CommandError>> {
        let finished = !order.buckets.contains(0);
        let at_risk = |site| SiteAtRisk { site, scn: Some("1-2-3".to_owned()), committed: None };
        let result = MoveResult {
            finished,
            proven: finished && order.without.is_empty(),
            at_risk: order.without.into_iter().map(at_risk).collect(),
            waits_for: (!finished).then(|| "a direction is paused".to_owned()),
        };
        ready(Ok(result)).boxed()
    }

    fn misrouted(&self, _: String, _: usize) -> BoxFuture<'_, Result<MisroutedList, CommandError>> {
        ready(Ok(MisroutedList { rows: Vec::new(), missing: vec!["bj.main: no reply".to_owned()] })).boxed()
    }
}

#[test]
fn a_map_covers_the_channels_that_carry_its_tables_on() {
    let map = options(&format!("{THIRD_SITE}{MAP}"));
    assert_eq!(Vec::from_iter(map.instances.values().map(String::as_str)), ["bj.main", "gz.main", "sh.main"]);
    assert_eq!((map.directions.len(), map.drain, map.decider.as_deref()), (4, Duration::from_secs(3), None));
    let hops = |sites: &str| map.hops_among(&sites.split(' ').map(str::to_owned).collect());
    assert_eq!(["sh bj gz", "bj gz", "gz", "sh gz"].map(hops), [Some(2), Some(1), Some(1), None]);
    assert_eq!(options(&format!("conflict = 'home'\ndecides = 'bj'\n{MAP}")).decider.as_deref(), Some("bj"));
}

#[test]
fn a_wrong_map_is_refused_with_its_key_and_the_value_at_fault() {
    let modulo = "by = \"modulo\"\nbuckets = 8";
    let cases = [
        ("channel = \"orders\"", "channel = 'other'", "channel", "other"),
        ("\"shop.users\"", "'shop.audit_log'", "tables", "shop.audit_log"),
        ("\"shop.users\"", "'shop.*'", "tables", "shop.*"),
        ("\"shop.users\"", "users", "tables", "\"users\""),
        ("\"shop.users\" = \"id\"", "", "tables", "empty"),
        ("\"id\"", "''", "tables", "column"),
        ("\"modulo\"", "'hash'", "by", "crc32"),
        ("buckets = 8", "", "buckets", "missing"),
        ("buckets = 8", "buckets = 4097", "buckets", "4096"),
        ("buckets = 8", "buckets = 8\nbounds = [1]", "bounds", "buckets"),
        (modulo, "by = 'range'\nbounds = [5, 5]", "bounds", "5 follows 5"),
        (modulo, "by = 'range'\nbounds = []", "bounds", "0 bounds"),
        (modulo, "by = 'value'\nvalues = ['a', 'a']", "values", "\"a\""),
        ("4-7", "5-7", "initial", "buckets 4 "),
        ("4-7", "3-7", "initial", "buckets 3 "),
        ("4-7", "4-9", "initial", "8-9"),
        ("4-7", "7-4", "initial", "7-4"),
        ("bj =", "gz =", "initial", "gz"),
        ("buckets = 8", "buckets = 8\ndrain = '1h'", "drain", "10m"),
    ];
    for (old, new, key, named) in cases {
        assert!(MAP.contains(old), "{old}");
        let said = parse(&MAP.replacen(old, new, 1)).map(drop).expect_err(new).to_string();
        assert!(said.contains(&format!("homes.orders.{key}")) && said.contains(named), "{new}: {said}");
    }
    let twice = parse(&format!("{MAP}{}", MAP.replace("homes.orders", "homes.second")));
    assert!(matches!(twice, Err(ConfigProblem::Clash { key, .. }) if key == "homes.second.tables"));
    let unmapped = parse("conflict = 'home'");
    assert!(
        matches!(unmapped, Err(ConfigProblem::Unsupported { key, .. }) if key == "channels.orders.conflict")
    );
}

#[test]
fn a_running_map_keeps_its_bucket_rule() {
    let running = parse(MAP).expect("accepted");
    let becomes = |text: &str| running.check_transition(&parse(text).expect("accepted"));
    let crc32 = MAP.replace("modulo", "crc32");
    assert!(matches!(becomes(&crc32), Err(ConfigProblem::Transition { .. })));
    assert_eq!(becomes(&crc32.replace("homes.orders", "homes.second")), Ok(()));
    assert_eq!(becomes(&format!("{MAP}drain = '0s'")), Ok(()));
}

#[tokio::test]
async fn only_an_admin_forces_a_move_and_the_audit_log_says_what_is_at_risk() {
    let (node, server, address) = start_as(accounts(), None).await;
    let post = |who: &str, body: serde_json::Value| {
        status_of(
            Client::new()
                .post(format!("http://{address}/v1/homes/orders/moves"))
                .bearer_auth(who)
                .json(&body),
        )
    };
    let forced = json!({"buckets": "1-2", "to": "bj", "without": ["sh"]});
    assert_eq!(post("deploy", forced.clone()).await, 200);
    let record = node.records.lock().expect("nobody panicked").pop().expect("it is recorded");
    assert_eq!(record.detail, "buckets 1-2 to bj; without sh");
    assert!(record.outcome.is_some_and(|outcome| outcome.contains("1-2-3")));
    assert_eq!(post("oncall", forced).await, 403);
    assert_eq!(post("oncall", json!({"buckets": "0", "to": "bj"})).await, 202);
    for bad in [
        json!({"buckets": "", "to": "bj"}),
        json!({"buckets": "9-1", "to": "bj"}),
        json!({"buckets": "1", "to": "bj", "without": ["bj"]}),
        json!({"buckets": "1", "to": "bj", "timeout": "999999d"}),
    ] {
        assert_eq!(post("deploy", bad.clone()).await, 400, "{bad}");
    }
    server.stop().await;
}

#[tokio::test]
async fn the_commands_show_the_map_and_fail_unless_their_result_is_complete() {
    let (_, server, address) = start_as(Vec::new(), None).await;
    let home = async |line: &str| command(words(&format!("home {line} --admin {address}"))).await;
    let shown = home("show orders").await.stdout;
    let ranges: Vec<Vec<&str>> =
        shown.lines().skip(2).map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(ranges, [["0-3", "sh", "open"], ["4-7", "bj", "open"]], "{shown}");
    assert_eq!(home("show orders --key -1").await.stdout, "key -1: bucket 7, home bj, open\n");
    assert_eq!(get(&address, "/v1/homes/orders/lookup?key=x").await.0, 404);
    assert_eq!(get(&address, "/v1/homes/orders/lookup").await.0, 400);
    assert_eq!(get(&address, "/v1/homes/orders/misrouted?limit=0").await.0, 400);
    for (line, status) in [
        ("move orders --buckets 1-2 --to bj", 0),
        ("move orders --buckets 0-2 --to bj --timeout 0s", 1),
        ("move orders --buckets 2-1 --to bj", 2),
        ("misrouted orders", 1),
    ] {
        let ended = home(line).await;
        assert_eq!(ended.status, status, "{line}: {ended:?}");
    }
    server.stop().await;
}
