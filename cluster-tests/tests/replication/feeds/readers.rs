//! Tests the access control of feeds, and that slow or numerous readers cannot harm a node.

use std::process::Command;
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::process::Process;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use weft::config::TokenHash;
use weft_actors::status::ChannelState;

use super::site::{FEED, Site, ask, position, read, wait_feed};
use crate::pair::{BJ, ONE_WAY, Pair, SH, insert_many, metrics, wait_rows};

const T: &str = "CREATE TABLE t (id INT PRIMARY KEY, v TEXT)";

fn resident_kib(nodes: &Deployment, node: usize) -> u64 {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", nodes.process(node).id())).expect("it runs");
    let line = status.lines().find(|line| line.starts_with("RssAnon")).expect("Linux");
    line.split_whitespace().nth(1).and_then(|kib| kib.parse().ok()).expect("a number")
}

fn allow_many_files() {
    let files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let most = rustix::process::Rlimit { current: files.maximum, ..files };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, most).expect("anybody may");
}

/// Reads on until the answer has had this text.
async fn until(answer: &mut reqwest::Response, wanted: &str) {
    let mut text = Vec::new();
    while !text.windows(wanted.len()).any(|part| part == wanted.as_bytes()) {
        text.drain(..text.len().saturating_sub(wanted.len()));
        let chunk = tokio::time::timeout(PATIENCE, answer.chunk()).await.expect("in time").expect("unbroken");
        text.extend(chunk.unwrap_or_else(|| panic!("it ends without {wanted}")));
    }
}

#[tokio::test]
async fn a_reader_has_its_own_feed_and_nothing_else_until_its_token_is_taken_away() {
    let account = |name: &str, role: &str| {
        format!("[[admin.tokens]]\nname = '{name}'\nhash = '{}'\nrole = {role}\n", TokenHash::of(name))
    };
    let reader = account("shop", "'reader'\nfeeds = ['orders']");
    let accounts = [account("root", "'admin'"), account("oncall", "'operator'"), reader.clone()].concat();
    let site =
        Site::start(Flavour::MariaDb, T, &format!("{FEED}{}{accounts}", FEED.replace("orders", "other")))
            .await;
    let get = async |path: &str, who: &str| {
        let url = format!("{}/{path}", site.nodes.admin_url(0));
        site.nodes.client.get(url).bearer_auth(who).send().await.expect("answered")
    };
    for (path, who, code) in [
        ("v1/feeds/orders", "shop", 200),
        ("v1/feeds/orders/tables", "shop", 200),
        ("v1/feeds/other/changes", "shop", 403),
        ("v1/feeds/other/tables", "shop", 403),
        ("v1/feeds/other", "shop", 403),
        ("v1/feeds", "shop", 403),
        ("v1/status", "shop", 403),
        ("metrics", "shop", 403),
        ("v1/feeds/orders/changes", "oncall", 403),
        ("v1/feeds/orders/changes", "guess", 401),
        ("v1/feeds/other/changes", "root", 200),
    ] {
        assert_eq!(get(path, who).await.status(), code, "{path} as {who}");
    }
    let (mut ending, mut staying) =
        (get("v1/feeds/orders/changes", "shop").await, get("v1/feeds/orders/changes", "root").await);
    site.server.execute("INSERT INTO shop.t VALUES (1, 'before')").await;
    until(&mut ending, "before").await;
    let token = site.nodes.directory.path().join("root");
    std::fs::write(&token, "root").expect("writable");
    site.apply(&reader, "", &["--token-file", &token.display().to_string()]);
    let taken = Instant::now();
    until(&mut ending, "\"code\":401").await;
    // Half a second by itself; the rest is for a busy machine.
    assert!(
        taken.elapsed() < Duration::from_secs(if is_quick_profile() { 3 } else { 1 }),
        "{:?}",
        taken.elapsed()
    );
    site.server.execute("INSERT INTO shop.t VALUES (2, 'behind')").await;
    until(&mut staying, "behind").await;
    assert_eq!(ending.chunk().await.expect("unbroken"), None);
}

#[tokio::test]
async fn a_reader_that_stops_holds_little_and_falls_behind_alone() {
    let pair = Pair::start(T, &format!("{ONE_WAY}{FEED}")).await;
    let nodes = &pair.deployment;
    for thousand in 0..30 {
        let rows =
            insert_many(Flavour::MariaDb, "t", &format!("seq + {thousand}000, REPEAT('x', 1000)"), 1_000);
        pair.sh.execute(&format!("USE shop; {rows}")).await;
    }
    wait_rows(&pair.bj, "SELECT COUNT(*) FROM shop.t", &["30000"]).await;
    // Threads and their arenas are there from the first reader on.
    read(nodes, SH, "orders/changes?after=oldest&limit=3000").await;
    let own_kib = || resident_kib(nodes, SH);
    let (before, url) = (own_kib(), format!("{}/v1/feeds/orders/changes?after=oldest", nodes.admin_url(SH)));
    let mut stopped = nodes.client.get(url).send().await.expect("answered");
    let seconds = if is_quick_profile() { 12 } else { 60 };
    for second in 0..seconds {
        pair.sh.execute(&format!("UPDATE shop.t SET v = 'at {second}' WHERE id = 1")).await;
        wait_rows(&pair.bj, "SELECT v FROM shop.t WHERE id = 1", &[&format!("at {second}")]).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(own_kib() < before + 5 * 1024, "from {before} to {} KiB", own_kib());
    }
    let feed = wait_feed(nodes, SH, "orders", ChannelState::Running).await;
    assert!(feed.reader_count == 1 && feed.readers[0].lag_ms > 10_000, "{feed:?}");
    until(&mut stopped, &format!("\"at {}\"", seconds - 1)).await;
}

#[tokio::test]
async fn readers_that_are_behind_give_way_at_both_ends_of_a_channel_that_catches_up_and_only_then() {
    let pair = Pair::start(
        T,
        &format!("{ONE_WAY}{FEED}{}", FEED.replace("orders", "at_bj").replace("sh.main", "bj.main")),
    )
    .await;
    let (nodes, ends) = (&pair.deployment, [(SH, "orders"), (BJ, "at_bj")]);
    // Ended with the test; any machine is busy with them.
    let spin = |_| {
        let mut command = Command::new("sha256sum");
        command.arg("/dev/zero");
        Process::spawn(command)
    };
    let _busy: Vec<Process> = (0..available_parallelism().map_or(1, usize::from)).map(spin).collect();
    let pauses_of_a_reader = async |(node, feed): (usize, &str)| {
        let pauses = async || {
            let text = metrics(nodes, node).await;
            text.lines()
                .find_map(|line| line.strip_prefix("weft_feed_pauses_total ")?.parse().ok())
                .unwrap_or(0_u64)
        };
        let before = pauses().await;
        read(nodes, node, &format!("{feed}/changes?after=oldest&limit=1")).await;
        pauses().await - before
    };
    let rows = insert_many(Flavour::MariaDb, "t", "seq, REPEAT('x', 1000)", 300);
    pair.sh.execute(&format!("USE shop; {rows}")).await;
    for end in ends {
        wait_until(PATIENCE, "a reader pauses", async || {
            pair.sh.execute(&"UPDATE shop.t SET v = REPEAT(MD5(RAND()), 30);".repeat(5)).await;
            (pauses_of_a_reader(end).await > 0).then_some(()).ok_or_else(|| format!("{end:?}"))
        })
        .await;
    }
    for end in ends {
        let goes_on =
            async || (pauses_of_a_reader(end).await == 0).then_some(()).ok_or_else(|| format!("{end:?}"));
        wait_until(PATIENCE, "a reader does not pause", goes_on).await;
    }
}

#[tokio::test]
async fn a_thousand_readers_get_each_change_and_one_more_is_sent_away() {
    let site = Site::start(Flavour::MariaDb, T, FEED).await;
    allow_many_files();
    let after = position(&site.read("wait=1ms").await);
    let (url, mut readers) =
        (format!("{}/v1/feeds/orders/changes?after={after}", site.nodes.admin_url(0)), Vec::new());
    let seated = async || {
        let answer = site.nodes.client.get(&url).send().await.expect("answered");
        if answer.status() == 200 { Ok(answer) } else { Err(format!("{answer:?}")) }
    };
    for _ in 0..1_000 {
        readers.push(wait_until(PATIENCE, "a reader has a seat", seated).await);
    }
    let (code, why) = ask(&site.nodes, 0, "orders/changes?wait=1ms").await;
    assert!(code == 503 && why.contains("1000"), "{code} {why}");
    site.server.execute("INSERT INTO shop.t VALUES (1, 'for all')").await;
    for reader in &mut readers {
        until(reader, "for all").await;
    }
    readers.pop();
    wait_until(PATIENCE, "a seat is free again", seated).await;
}

#[tokio::test]
async fn memory_is_returned_after_a_thousand_stalled_readers_disconnect() {
    let site = Site::start(Flavour::MariaDb, T, FEED).await;
    allow_many_files();
    for hundred in 0..8 {
        let rows = insert_many(Flavour::MariaDb, "t", &format!("seq + {hundred}00, REPEAT('x', 10000)"), 100);
        site.server.execute(&format!("USE shop; {rows}")).await;
    }
    site.read("after=oldest&limit=800").await;
    let (before, mut readers) = (resident_kib(&site.nodes, 0), Vec::new());
    let address = site.nodes.admin_url(0).replace("http://", "");
    for _ in 0..1_000 {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_recv_buffer_size(4_096).expect("any size will do");
        let mut stream = socket.connect(address.parse().expect("an address")).await.expect("it listens");
        let request =
            format!("GET /v1/feeds/orders/changes?after=oldest HTTP/1.1\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("it is connected");
        readers.push(stream);
    }
    let grown = async || {
        let kib = resident_kib(&site.nodes, 0);
        (kib > before + 250 * 1024)
            .then_some(kib)
            .ok_or_else(|| format!("{kib} KiB, and {before} KiB at first"))
    };
    let stalled = wait_until(PATIENCE, "the readers hold their buffers", grown).await;
    drop(readers);
    let left = Instant::now();
    let after = wait_until(PATIENCE, "the memory is returned", async || {
        let kib = resident_kib(&site.nodes, 0);
        (kib < before + 40 * 1024)
            .then_some(kib)
            .ok_or_else(|| format!("{kib} KiB, and {before} KiB at first"))
    })
    .await;
    println!("{before} KiB at first, {stalled} KiB with the readers, {after} KiB after {:?}", left.elapsed());
}
