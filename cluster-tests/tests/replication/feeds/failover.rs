//! Tests feed readers while nodes and primaries die. A reader that stores its position with its data must
//! miss and repeat nothing, or else get an error.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::on_both_flavours;
use cluster_tests::process::Process;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use weft_sinks::testing::RedisServer;

use super::mirror::{Mirror, row_text, same};
use super::site::{
    FEED, PYTHON, ask, ask_until_served, kill_serving, load, position, prepare, python, python_client, read,
    serving, told,
};
use crate::pair::wait_rows;
use crate::switch::{accounts, promote, replicate, word};

on_both_flavours! {
    every_client_has_each_change_once_while_nodes_and_primaries_die
    who_has_read_what_a_promoted_replica_lacks_is_told_so
}

const ROWS: u32 = 3_000;

type Shared = Arc<Mutex<Mirror>>;

/// A primary, its replica, and a site of so many nodes that has not started.
async fn replicated(flavour: Flavour, nodes: usize) -> (Deployment, Server, Server) {
    let options = |id| ServerOptions::of(flavour, id).gtid_domain(11);
    let (primary, replica) =
        tokio::join!(Server::start(options(11)), Server::start(options(13).arg("--read-only=ON")));
    replicate(&replica, &primary).await;
    primary.execute(&format!("CREATE DATABASE shop; {}", accounts(flavour))).await;
    let nodes = Deployment::clustered(&["sh"], nodes, &[&primary], "", FEED);
    let text = std::fs::read_to_string(nodes.config()).expect("readable");
    let urls = format!("urls = [\"{}\", \"{}\"]", primary.url(), replica.url());
    let text = text.replace(&format!("url = \"{}\"", primary.url()), &urls).replace("root@", "weft@");
    std::fs::write(nodes.config(), text).expect("writable");
    (nodes, primary, replica)
}

/// Where the primary commits nothing but heartbeats.
async fn wait_replicated(primary: &Server, replica: &Server) {
    let logged = if primary.flavour().is_mariadb() { "@@gtid_binlog_pos" } else { "@@GLOBAL.gtid_executed" };
    wait_until(PATIENCE, "the replica has everything", async || {
        let sql = format!("SELECT {logged}");
        let (there, here) = (replica.text(&sql).await, primary.text(&sql).await);
        (here == there).then_some(()).ok_or_else(|| format!("{there:?} of {here:?}"))
    })
    .await;
}

/// What a shell script would do.
async fn by_curl(urls: Vec<String>, mirror: Shared) {
    let mut after = "copy".to_owned();
    for url in urls.iter().cycle() {
        let mut curl = tokio::process::Command::new("curl");
        curl.args(["-sN", "--noproxy", "*", &format!("{url}/v1/feeds/orders/changes?after={after}")]);
        let mut curl = curl.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it is installed");
        let (mut lines, mut open) = (BufReader::new(curl.stdout.take().expect("piped")).lines(), Vec::new());
        while let Ok(Some(text)) = lines.next_line().await {
            let Ok(line) = serde_json::from_str::<Value>(&text) else { continue };
            match (line["status"].as_str(), line["position"].as_str()) {
                (Some("END" | "POSITION"), Some(position)) => {
                    let mut mirror = mirror.lock().expect("it held so far");
                    open.drain(..).for_each(|row| mirror.apply(&row, line["copying"] == true));
                    position.clone_into(&mut after);
                }
                _ if line["status"].is_null() => open.push(line),
                _ => assert!(line["status"] == 503 || line["code"] == 503, "{line}"),
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn by_rust(urls: Vec<String>, mirror: Shared) {
    let mut feed = weft_client::Feed::new(urls, "orders").after("copy");
    loop {
        let transaction = feed.next().await.expect("nothing is lost");
        let mut mirror = mirror.lock().expect("it held so far");
        transaction.changes.iter().for_each(|change| mirror.apply(&change.envelope, transaction.copying));
    }
}

fn example(name: &str, urls: &[String], into: &str) -> Process {
    let mut command = Command::new(PYTHON);
    command.arg("-B").arg(python_client().join("examples").join(name)).args([
        &urls.join(","),
        "orders",
        into,
    ]);
    command.env("PYTHONPATH", python_client().join("src"));
    Process::spawn(command)
}

pub fn sqlite(file: &Path, sql: &str) -> Result<Vec<String>, String> {
    let program = "import sqlite3, sys\nfor row in sqlite3.connect(sys.argv[1], 60).execute(sys.argv[2]): \
                   print(*row, sep='|')";
    Ok(python(program, &[&file.display().to_string(), sql])?.lines().map(str::to_owned).collect())
}

fn cached(redis: &RedisServer) -> Vec<String> {
    let keys: Vec<String> = (1..=ROWS).map(|id| format!("weft:orders:shop:sbtest1:{id}")).collect();
    let words: Vec<&str> = ["MGET"].into_iter().chain(keys.iter().map(String::as_str)).collect();
    let rows: Vec<Option<String>> = redis.ask(&words);
    rows.iter().flatten().map(|row| row_text(&serde_json::from_str(row).expect("JSON"))).collect()
}

async fn every_client_has_each_change_once_while_nodes_and_primaries_die(flavour: Flavour) {
    let Some(redis) = RedisServer::start() else { return };
    let (mut nodes, first, mut second) = replicated(flavour, 3).await;
    prepare(&first, ROWS);
    nodes.start_all().await;
    let (urls, file) =
        (Vec::from_iter((0..3).map(|node| nodes.admin_url(node))), nodes.config().with_extension("db"));
    let mirrors = [Shared::default(), Shared::default()];
    let mut writing = load(&first, "app", ROWS);
    let tasks = [
        tokio::spawn(by_curl(urls.clone(), mirrors[0].clone())),
        tokio::spawn(by_rust(urls.clone(), mirrors[1].clone())),
    ];
    let _examples = [
        example("sqlite_copy.py", &urls, &file.display().to_string()),
        example("redis_cache.py", &urls, &redis.url()),
    ];
    let writes = || mirrors.each_ref().map(|mirror| mirror.lock().expect("each change fits").writes);
    let all_equal = async |server: &Server| {
        // A writer that was killed may have sent a COMMIT which is still to be carried out.
        wait_rows(server, "SELECT id FROM information_schema.processlist WHERE user = 'app'", &[]).await;
        wait_until(PATIENCE, "all readers have the table", async || {
            assert!(!tasks.iter().any(tokio::task::JoinHandle::is_finished), "a reader has failed");
            for mirror in &mirrors {
                let rows = mirror.lock().expect("each change fits").text();
                same(&rows, server).await?;
            }
            same(&sqlite(&file, "SELECT * FROM \"shop.sbtest1\" ORDER BY id")?, server).await?;
            same(&cached(&redis), server).await
        })
        .await;
    };
    let written = async || {
        let before = writes()[0];
        let more = async || (writes()[0] > before + 50).then_some(()).ok_or_else(String::new);
        wait_until(PATIENCE, "changes come", more).await;
    };

    // The copy went on under load. From here on SQLite counts what is written into it.
    written().await;
    drop(writing);
    all_equal(&first).await;
    sqlite(&file, "CREATE TABLE writes (id)").expect("it is new");
    let counts = "CREATE TRIGGER counts AFTER INSERT ON \"shop.sbtest1\" BEGIN INSERT INTO writes VALUES (NEW.id); END";
    sqlite(&file, counts).expect("it is new");
    let before = writes();

    writing = load(&first, "app", ROWS);
    for _ in 0..if is_quick_profile() { 1 } else { 10 } {
        written().await;
        kill_serving(&mut nodes, "orders").await;
    }
    first.execute("SET GLOBAL read_only = ON").await;
    wait_replicated(&first, &second).await;
    promote(&second).await;
    replicate(&first, &second).await;
    drop(writing);
    writing = load(&second, "app", ROWS);
    written().await;

    // Under the lock nothing commits that the replica would lack.
    let (victim, mut lock) = (serving(&nodes, "orders").await, second.conn().await);
    lock.query_drop("FLUSH TABLES WITH READ LOCK").await.expect("it is root");
    wait_replicated(&second, &first).await;
    nodes.kill9(victim);
    second.kill9();
    promote(&first).await;
    drop(writing);
    writing = load(&first, "app", ROWS);
    written().await;
    drop(writing);

    all_equal(&first).await;
    let after = writes();
    assert_eq!(after[0] - before[0], after[1] - before[1]);
    assert_eq!(sqlite(&file, "SELECT COUNT(*) FROM writes"), Ok(vec![(after[0] - before[0]).to_string()]));
    tasks.iter().for_each(tokio::task::JoinHandle::abort);
}

async fn who_has_read_what_a_promoted_replica_lacks_is_told_so(flavour: Flavour) {
    let (mut nodes, mut primary, replica) = replicated(flavour, 1).await;
    primary.execute("CREATE TABLE shop.t (id INT PRIMARY KEY); INSERT INTO shop.t VALUES (1)").await;
    wait_replicated(&primary, &replica).await;
    nodes.start_all().await;
    // The replica is to lack a transaction, and not also where the history begins.
    wait_replicated(&primary, &replica).await;
    let now = position(&read(&nodes, 0, "orders/changes?wait=1ms").await);
    replica.execute(&format!("STOP {}", word(&replica))).await;
    primary.execute("INSERT INTO shop.t VALUES (2)").await;
    let lines = read(&nodes, 0, &format!("orders/changes?after={now}&limit=1")).await;
    let (lost, gtid) = (position(&lines), lines[lines.len() - 1]["id"].as_str().expect("an END"));
    wait_until(PATIENCE, "a heartbeat stands behind it", async || {
        let newest = position(&read(&nodes, 0, "orders/changes?wait=1ms").await);
        (newest != lost).then_some(()).ok_or(newest)
    })
    .await;
    primary.kill9();
    promote(&replica).await;
    replica.execute("INSERT INTO shop.t VALUES (3)").await;
    let is_told = async || {
        wait_until(PATIENCE, "the reader is notified", async || {
            // Heartbeats that were lost with it stand behind its position.
            let mut at = lost.clone();
            loop {
                let (code, text) = ask(&nodes, 0, &format!("orders/changes?after={at}&wait=100ms")).await;
                assert!(!text.contains("\"op\""), "{text}");
                if code == 409 || text.contains("\"code\":409") {
                    return Ok(text);
                }
                let next = text.lines().last().and_then(|line| serde_json::from_str::<Value>(line).ok());
                let next = next.and_then(|line| line["position"].as_str().map(str::to_owned));
                at = next.filter(|next| *next != at).ok_or(text)?;
            }
        })
        .await
    };
    assert!(is_told().await.contains("after=copy"));
    let (status, out, err) =
        cluster_tests::nodes::run_program(&["feed", "skip", "orders", "--admin", &nodes.admin_url(0)]);
    assert_eq!(status, Some(0), "{out}{err}");
    // Only a heartbeat of the new history tells that the transaction will not come.
    let (code, text) = ask_until_served(&nodes, 0, &format!("orders/changes?after={lost}&wait=1s")).await;
    assert!([409, 410].contains(&code) && text.contains("after=copy"), "{gtid}: {code} {text}");
    let copied = read(&nodes, 0, "orders/changes?after=copy&limit=2").await;
    assert_eq!(told(&copied), ["r t {id:1}", "r t {id:3}"]);
}
