//! Tests the OpenTelemetry traces that show where a slow change spent its time.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_tests::collector::{Collector, Received};
use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::ports::Port;
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use rcgen::{CertificateParams, KeyPair};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use weft_actors::status::ChannelState;

use crate::pair::{BJ, BOTH_WAYS, Pair, SH, wait_metric, wait_rows};
use crate::secured::{Authority, authority};

const CREATE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT)";

/// By trace, and then by name.
fn traces(collector: &Collector) -> BTreeMap<Vec<u8>, BTreeMap<String, Received>> {
    let mut traces: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for received in collector.spans() {
        let trace = traces.entry(received.span.trace_id.clone()).or_default();
        trace.insert(received.span.name.clone(), received);
    }
    traces
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn took(received: &Received) -> Duration {
    Duration::from_nanos(received.span.end_time_unix_nano - received.span.start_time_unix_nano)
}

/// The clock of the target's node is an hour behind, and somebody holds the row there.
#[tokio::test]
async fn one_trace_from_both_nodes_says_why_a_change_took_so_long() {
    let collector = Collector::start().await;
    let tracing = format!("{BOTH_WAYS}[tracing]\nurl = \"{}\"\none_in = 1\n", collector.url());
    let mut pair = Pair::servers(CREATE, "", &tracing).await;
    pair.deployment.start(SH);
    pair.deployment.start_an_hour_behind(BJ);
    for site in [SH, BJ] {
        pair.deployment.wait_ready(site).await;
    }
    let mut row = 0;
    wait_until(PATIENCE, "bj-1 knows how far the clocks are apart", async || {
        row += 1;
        pair.sh.execute(&format!("INSERT INTO shop.t VALUES ({row}, 0)")).await;
        wait_rows(&pair.bj, &format!("SELECT v FROM shop.t WHERE id = {row}"), &["0"]).await;
        let arrived: Vec<Received> =
            collector.spans().into_iter().filter(|one| one.span.name == "to bj.main").collect();
        let known = arrived.iter().any(|one| one.fact("weft.clock_moved_us").is_some());
        if known { Ok(()) } else { Err(format!("{} changes arrived", arrived.len())) }
    })
    .await;

    let before = traces(&collector).len();
    let mut holder = pair.bj.conn().await;
    holder.query_drop("BEGIN").await.expect("begun");
    holder.query_drop("SELECT * FROM shop.t WHERE id = 1 FOR UPDATE").await.expect("locked");
    let began = SystemTime::now();
    pair.sh.execute("UPDATE shop.t SET v = 7 WHERE id = 1").await;
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    holder.query_drop("ROLLBACK").await.expect("it rolls back");
    let trace = wait_until(PATIENCE, "the trace is whole", async || {
        let slow = |trace: &BTreeMap<String, Received>| {
            trace.get("to bj.main").is_some_and(|way| took(way) >= Duration::from_millis(1_400))
        };
        let traces = traces(&collector);
        let found = traces.values().find(|trace| slow(trace) && trace.contains_key("change"));
        found.cloned().ok_or_else(|| format!("{} traces, {before} before", traces.len()))
    })
    .await;
    let names: Vec<&str> = trace.keys().map(String::as_str).collect();
    for name in
        ["change", "read", "store", "buffer", "to bj.main", "link", "keys", "queue", "batch", "commit"]
    {
        assert!(names.contains(&name), "{name} is not in {names:?}");
    }
    let by_node = |name: &str| trace[name].node.as_str();
    assert_eq!((by_node("change"), by_node("buffer")), ("sh-1", "sh-1"));
    assert_eq!((by_node("link"), by_node("commit")), ("bj-1", "bj-1"));
    assert!(took(&trace["lock"]) >= Duration::from_millis(1_400), "the wait was for the row: {trace:?}");

    let ids: BTreeSet<&[u8]> = trace.values().map(|one| &*one.span.span_id).collect();
    let (roots, others): (Vec<&Received>, Vec<&Received>) =
        trace.values().partition(|one| one.span.parent_span_id.is_empty());
    assert_eq!(roots.iter().map(|one| one.span.name.as_str()).collect::<Vec<_>>(), ["change"]);
    assert!(others.iter().all(|one| ids.contains(&*one.span.parent_span_id)), "{trace:?}");
    assert_eq!(trace["change"].fact("weft.scn"), trace["to bj.main"].fact("weft.scn"));
    assert_eq!(trace["change"].fact("weft.tables").as_deref(), Some("shop.t"));
    // By the clock at sh, each stage follows the one before it.
    let nanos = |time: SystemTime| time.duration_since(UNIX_EPOCH).expect("after 1970").as_nanos() as u64;
    let stages = ["read", "store", "buffer", "link", "keys", "queue", "batch"];
    let mut last = nanos(began) - 1_000_000_000;
    for name in stages {
        let span = &trace[name].span;
        let slack = if name == "link" { 1_000_000_000 } else { 0 };
        assert!(
            span.start_time_unix_nano + slack >= last,
            "{name} begins before the stage before it: {trace:?}"
        );
        last = span.end_time_unix_nano;
    }
    assert!(last <= nanos(SystemTime::now()) + 1_000_000_000, "{trace:?}");

    // What came from sh goes nowhere from bj, and a statement that stops the direction is in the log by its trace.
    assert!(collector.spans().iter().all(|one| one.node == "sh-1" || one.span.name != "change"));
    pair.sh.execute("TRUNCATE TABLE shop.t").await;
    pair.state(ChannelState::Stopped).await;
    let stopped = wait_until(PATIENCE, "the stop is traced", async || {
        collector.spans().into_iter().find(|one| one.span.name == "stopped").ok_or("not yet".to_owned())
    })
    .await;
    let (log, id) = (pair.deployment.log(BJ), hex(&stopped.span.trace_id));
    let line = log.lines().find(|line| line.contains("TRUNCATE")).expect("the log says why");
    let scn = stopped.fact("weft.scn").expect("of a change");
    assert!(line.contains(&id) && line.contains(&scn), "{id} and {scn} are not in {line}");
    assert!(traces(&collector)[&stopped.span.trace_id].contains_key("change"));
}

#[tokio::test]
async fn traces_are_switched_on_while_all_run_and_a_collector_that_is_away_holds_nothing_up() {
    let mut pair = Pair::start(CREATE, BOTH_WAYS).await;
    let port = Port::take();
    let token = pair.deployment.directory.path().join("token");
    fs::write(&token, "hunter2\n").expect("writable");
    let text = fs::read_to_string(pair.deployment.config()).expect("readable");
    let tracing = format!(
        "[tracing]\nurl = \"http://127.0.0.1:{}\"\none_in = 4\ntoken_file = \"{}\"\n",
        port.number(),
        token.display()
    );
    fs::write(pair.deployment.config(), format!("{text}{tracing}")).expect("writable");
    let config = pair.deployment.config().display().to_string();
    let (status, out, err) =
        run_program(&["apply", "--config", &config, "--admin", &pair.deployment.admin_url(SH)]);
    assert_eq!(status, Some(0), "{out}{err}");
    assert!(out.contains("+ tracing.one_in = 4"), "{out}");

    insert(&pair, 1..=60).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    for site in [SH, BJ] {
        let dropped = "weft_trace_dropped_spans_total{reason=\"unreachable\"}";
        wait_metric(&pair.deployment, site, dropped, |spans| spans > 0.0).await;
        let log = pair.deployment.log(site);
        let told = log.lines().filter(|line| line.contains("does not accept traces")).count();
        assert_eq!(told, 1, "{log}");
    }

    let collector = Collector::at(port.number(), "200 OK", Vec::new()).await;
    let mut next = 60;
    wait_until(PATIENCE, "traces arrive", async || {
        insert(&pair, next + 1..=next + 10).await;
        next += 10;
        tokio::time::sleep(Duration::from_millis(300)).await;
        let nodes: BTreeSet<String> = collector.spans().into_iter().map(|one| one.node).collect();
        if nodes.len() == 2 { Ok(()) } else { Err(format!("from {nodes:?}")) }
    })
    .await;
    let before = traces(&collector);
    insert(&pair, next + 1..=next + 200).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    // Both nodes drew the same changes, about a quarter of them.
    let whole = || {
        let mut new = traces(&collector);
        new.retain(|id, _| !before.contains_key(id));
        let ends = ["change", "to bj.main"];
        let broken = new.values().filter(|trace| !ends.iter().all(|end| trace.contains_key(*end))).count();
        if broken == 0 && !new.is_empty() { Ok(new.len()) } else { Err(format!("{broken} of {}", new.len())) }
    };
    let drawn = wait_until(PATIENCE, "all traces are whole", async || whole()).await;
    assert!((20..=90).contains(&drawn), "{drawn} of 200 changes were drawn");
    assert!(collector.heads().iter().all(|head| {
        head.starts_with("post /v1/traces ") && head.contains("\r\nauthorization: bearer hunter2")
    }));
    wait_metric(&pair.deployment, SH, "weft_trace_sent_spans_total", |spans| spans > 0.0).await;
    // What was traced last is sent before a node ends.
    insert(&pair, 100_001..=100_040).await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;
    assert_eq!((pair.deployment.terminate(SH), pair.deployment.terminate(BJ)), (Some(0), Some(0)));
    assert!(whole().is_ok_and(|traces| traces > drawn), "{:?} after {drawn}", whole());
    assert!(!pair.deployment.log(SH).contains("hunter2"), "a token is in the log");
}

#[tokio::test]
async fn traces_go_over_tls_to_a_collector_whose_authority_is_named() {
    let collector = Collector::start().await;
    let (right, wrong) = (authority(), authority());
    let port = tls_before(collector.port, &right).await;
    let place = format!("url = \"https://127.0.0.1:{port}\"\nca = \"collector.pem\"");
    let mut pair = Pair::servers(CREATE, "", &format!("{BOTH_WAYS}[tracing]\n{place}\none_in = 1\n")).await;
    let file = pair.deployment.directory.path().join("collector.pem");
    fs::write(&file, wrong.pem()).expect("writable");
    pair.deployment.start_all().await;
    insert(&pair, 1..=3).await;
    wait_until(PATIENCE, "the log says why nothing is sent", async || {
        let log = pair.deployment.log(SH);
        let said = log.contains("does not accept traces: its certificate is not trusted");
        if said { Ok(()) } else { Err(log) }
    })
    .await;
    assert!(collector.heads().is_empty(), "something was sent to a stranger");
    // Without a restart.
    fs::write(&file, right.pem()).expect("writable");
    let mut next = 3;
    wait_until(PATIENCE, "traces arrive from both nodes", async || {
        next += 1;
        insert(&pair, next..=next).await;
        let nodes: BTreeSet<String> = collector.spans().into_iter().map(|one| one.node).collect();
        if nodes.len() == 2 { Ok(()) } else { Err(format!("from {nodes:?}")) }
    })
    .await;
}

/// Speaks TLS at the port that it gives, and passes on what it hears to `port`.
pub async fn tls_before(port: u16, authority: &Authority) -> u16 {
    let key = KeyPair::generate().expect("a key");
    let params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
    let certificate = params.signed_by(&key, authority).expect("signed").der().clone();
    let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
    let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has suites of both versions")
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .expect("a certificate and its key");
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a loopback port");
    let own = listener.local_addr().expect("it is bound").port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let Ok(mut outer) = acceptor.accept(stream).await else { return };
                let mut inner = TcpStream::connect(("127.0.0.1", port)).await.expect("somebody listens");
                let _ = copy_bidirectional(&mut outer, &mut inner).await;
            });
        }
    });
    own
}

/// Each row in a transaction of its own.
async fn insert(pair: &Pair, ids: std::ops::RangeInclusive<i32>) {
    for id in ids {
        pair.sh.execute(&format!("INSERT INTO shop.t VALUES ({id}, 0)")).await;
    }
}
