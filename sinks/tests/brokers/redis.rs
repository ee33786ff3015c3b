//! Tests the Redis sink against a real server.

use std::time::{Duration, Instant};

use weft_sinks::SinkOptions;
use weft_sinks::testing::{FreePort, RedisServer};

use crate::{
    Certificate, PASSWORD, assert_fails, check, impatient_once_served, of_size, options, publish, rows,
    take_over,
};

fn ids(server: &RedisServer, stream: &str) -> Vec<String> {
    server.entries(stream).iter().map(|entry| entry["id"].clone()).collect()
}

fn progress(server: &RedisServer) -> Option<String> {
    server.ask(&["HGET", "weft:prod:{orders}", "progress"])
}

#[tokio::test]
async fn entries_and_progress_are_there_after_redis_was_killed() {
    let Some(mut server) = RedisServer::start() else { return };
    let options = options(&server.url());
    let (mut publisher, found) = take_over(&options, 1).await.unwrap();
    assert_eq!(found, None);
    let mut batch = [rows("a", 0..2), rows("b", 2..3), rows("a", 3..4)].concat();
    batch[2].key = None;
    publisher.publish(&batch, "first").await.unwrap();
    publisher.publish(&[], "second").await.unwrap();
    server.restart();
    assert_fails(publisher.publish(&batch, "third").await, "Unreachable", "");
    assert_eq!(take_over(&options, 1).await.unwrap().1.as_deref(), Some("second"));
    assert_eq!(ids(&server, "a"), ["p:0", "p:1", "p:3"]);
    assert_eq!(Vec::from_iter(server.entries("a")[1].values()), ["p:1", r#"{"id":1}"#, r#"{"n":1}"#]);
    assert_eq!(Vec::from_iter(server.entries("b")[0].keys()), ["id", "value"]);
}

#[tokio::test]
async fn the_last_to_recover_owns_the_feed_whatever_its_epoch() {
    let Some(server) = RedisServer::start() else { return };
    let options = options(&server.url());
    let (mut owner, _) = take_over(&options, 7).await.unwrap();
    // A successor, the same owner again, and an owner at a site whose epochs have restarted.
    for (number, epoch) in [8, 8, 1].into_iter().enumerate() {
        let (successor, _) = take_over(&options, epoch).await.unwrap();
        assert_fails(owner.publish(&rows("a", 9..10), "stale").await, "Fenced", &format!("epoch {epoch}"));
        owner = successor;
        owner.publish(&rows("a", number..number + 1), &number.to_string()).await.unwrap();
    }
    assert_eq!(ids(&server, "a"), ["p:0", "p:1", "p:2"]);
}

#[tokio::test]
async fn a_redis_that_has_lost_writes_takes_nothing_behind_the_gap() {
    let Some(server) = RedisServer::start() else { return };
    for loss in [&["HSET", "weft:prod:{orders}", "progress", "earlier"][..], &["FLUSHALL"]] {
        let (mut publisher, _) = take_over(&options(&server.url()), 1).await.unwrap();
        publisher.publish(&[], "later").await.unwrap();
        server.ask::<()>(loss);
        assert_fails(publisher.publish(&rows("a", 0..1), "last").await, "Fenced", "lost writes");
        assert!(ids(&server, "a").is_empty());
    }
}

#[tokio::test]
async fn a_batch_that_fails_midway_leaves_nothing() {
    let Some(server) = RedisServer::start() else { return };
    server.ask::<()>(&["SET", "text", "no stream"]);
    server.ask::<()>(&["XADD", "ended", &format!("{0}-{0}", u64::MAX), "a", "b"]);
    for (stream, words) in [("text", "key text that is not a stream"), ("ended", "exhausted")] {
        let batch = [rows("a", 0..2), rows("b", 2..3), rows(stream, 3..4)].concat();
        assert_fails(publish(&options(&server.url()), &batch).await, "Stopped", words);
        assert_eq!((ids(&server, "a").len(), ids(&server, "b").len(), progress(&server)), (0, 0, None));
    }
}

#[tokio::test]
async fn a_batch_that_passes_maxmemory_is_whole_and_the_next_is_refused_whole() {
    let Some(server) = RedisServer::start_with(&["--maxmemory", "8mb"]) else { return };
    let (mut publisher, _) = take_over(&options(&server.url()), 1).await.unwrap();
    let mut batches = 0;
    let outcome = loop {
        match publisher.publish(&of_size(10_000, rows("a", 0..200)), &(batches + 1).to_string()).await {
            Ok(()) if batches < 20 => batches += 1,
            outcome => break outcome,
        }
    };
    assert_fails(outcome, "Stopped", "XTRIM");
    assert_eq!((server.ask(&["XLEN", "a"]), progress(&server)), (batches * 200, Some(batches.to_string())));
}

#[tokio::test]
async fn the_largest_batch_goes_in_one_script() {
    let Some(server) = RedisServer::start_with(&["--appendonly", "no"]) else { return };
    let (batch, began) = (of_size(335, rows("a", 0..200_000)), Instant::now());
    publish(&options(&server.url()), &batch).await.unwrap();
    eprintln!("200,000 entries took {:?}", began.elapsed());
    assert_eq!(server.ask::<usize>(&["XLEN", "a"]), 200_000);
}

#[tokio::test]
async fn a_batch_whose_answer_never_came_is_not_added_twice() {
    let Some(server) = RedisServer::start() else { return };
    let options = options(&server.url());
    let (mut publisher, batch) = (impatient_once_served(&options, &[]).await, rows("a", 0..2));
    server.freeze();
    assert_fails(publisher.publish(&batch, "sent").await, "Unreachable", "did not respond");
    drop(publisher);
    server.thaw();
    let (mut publisher, found) = take_over(&options, 1).await.unwrap();
    if found.is_none() {
        publisher.publish(&batch, "sent").await.unwrap();
    }
    assert_eq!(ids(&server, "a"), ["p:0", "p:1"]);
}

#[tokio::test]
async fn a_user_needs_the_password_and_the_rights_that_the_error_names() {
    let Some(server) = RedisServer::start() else { return };
    let batch = rows("a", 0..1);
    let url = format!("redis://weft:not-{PASSWORD}@127.0.0.1:{}", server.port());
    let right = SinkOptions { password: Some(PASSWORD.into()), ..options(&url) };
    server.ask::<()>(&["ACL", "SETUSER", "weft", "on", &format!(">{PASSWORD}"), "~*"]);
    assert_fails(publish(&options(&url), &batch).await, "Stopped", "user and password");
    let error = assert_fails(publish(&right, &batch).await, "Stopped", "+xadd").to_string();
    for command in error.split(' ').filter(|word| word.starts_with('+') && *word != "+xdel") {
        assert_fails(publish(&right, &batch).await, "Stopped", "+xadd");
        assert!(ids(&server, "a").is_empty(), "without {command}");
        server.ask::<()>(&["ACL", "SETUSER", "weft", command]);
    }
    publish(&right, &batch).await.unwrap();
    server.ask::<()>(&["CONFIG", "SET", "requirepass", PASSWORD]);
    assert_fails(publish(&options(&server.url()), &batch).await, "Stopped", "user and password");
    publish(&options(&format!("redis://:{PASSWORD}@127.0.0.1:{}/3", server.port())), &batch).await.unwrap();
}

#[tokio::test]
async fn in_a_cluster_the_streams_need_the_feed_as_their_hash_tag() {
    let bus = FreePort::take();
    let settings = ["--cluster-enabled", "yes", "--cluster-port", &bus.number().to_string()];
    let Some(server) = RedisServer::start_with(&settings) else { return };
    let options = options(&server.url());
    assert_fails(take_over(&options, 1).await, "Unreachable", "CLUSTERDOWN");
    server.ask::<()>(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    let began = Instant::now();
    while let Err(error) = take_over(&options, 1).await {
        assert!(began.elapsed() < Duration::from_secs(60), "{error}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_fails(publish(&options, &rows("a", 0..1)).await, "Stopped", "must contain {orders}");
    publish(&options, &[rows("{orders}.a", 0..1), rows("{orders}.b", 1..2)].concat()).await.unwrap();
}

#[tokio::test]
async fn rediss_is_checked_against_the_given_authority() {
    let (certificate, port) = (Certificate::new(), FreePort::take());
    let (cert, key, port_text) =
        (certificate.file("cert"), certificate.file("key"), port.number().to_string());
    let settings = [
        "--tls-port",
        &port_text,
        "--tls-cert-file",
        &cert,
        "--tls-key-file",
        &key,
        "--tls-auth-clients",
        "no",
    ];
    let Some(server) = RedisServer::start_with(&settings) else { return };
    certificate.is_needed_and_enough_for(&format!("rediss://127.0.0.1:{port_text}"), &rows("a", 0..1)).await;
    assert_eq!(ids(&server, "a"), ["p:0"]);
}

#[tokio::test]
async fn a_redis_that_may_evict_streams_is_refused_at_connection_and_when_its_policy_changes() {
    let Some(server) = RedisServer::start_with(&["--maxmemory-policy", "volatile-lru"]) else { return };
    let options = options(&server.url());
    let (mut publisher, _) = take_over(&options, 1).await.unwrap();
    publisher.publish(&rows("a", 0..1), "first").await.unwrap();
    server.ask::<()>(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    let began = Instant::now();
    let outcome = loop {
        match publisher.publish(&[], "first").await {
            Ok(()) if began.elapsed() < crate::PATIENCE => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            outcome => break outcome,
        }
    };
    assert_fails(outcome, "Stopped", "maxmemory-policy allkeys-lru");
    for policy in ["allkeys-lru", "allkeys-lfu", "allkeys-random"] {
        server.ask::<()>(&["CONFIG", "SET", "maxmemory-policy", policy]);
        assert_fails(take_over(&options, 1).await, "Stopped", "CONFIG SET maxmemory-policy noeviction");
    }
    server.ask::<()>(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    publish(&options, &rows("a", 1..2)).await.unwrap();
    assert_eq!(ids(&server, "a"), ["p:0", "p:1"]);
}

#[tokio::test]
async fn a_redis_with_default_tls_settings_gets_the_client_certificate() {
    let (own, client, port) = (Certificate::like_openssls(2999), Certificate::new(), FreePort::take());
    let (cert, key, ca, port) =
        (own.file("cert"), own.file("key"), client.file("cert"), port.number().to_string());
    let settings =
        ["--tls-port", &port, "--tls-cert-file", &cert, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let Some(server) = RedisServer::start_with(&settings) else { return };
    let without = SinkOptions {
        ca: Some(own.made.cert.pem().into()),
        ..options(&format!("rediss://127.0.0.1:{port}"))
    };
    // A busy Redis may reject the connection only after Weft has stopped waiting for that.
    let began = Instant::now();
    while !take_over(&without, 1).await.is_err_and(|error| error.to_string().contains("`cert` and `key`")) {
        assert!(began.elapsed() < crate::PATIENCE, "no error has the advice");
    }
    publish(&SinkOptions { identity: Some(client.identity()), ..without }, &rows("a", 0..1)).await.unwrap();
    assert_eq!(ids(&server, "a"), ["p:0"]);
}

#[tokio::test]
async fn a_check_finds_missing_permissions_and_does_not_disturb_the_owner() {
    let Some(server) = RedisServer::start() else { return };
    let (mut owner, _) = take_over(&options(&server.url()), 1).await.unwrap();
    let allowed = "on >sesame ~weft:* ~a +info +eval +hincrby +hset +hget +hmget +type +xdel";
    server.ask::<()>(&Vec::from_iter(["ACL", "SETUSER", "weft"].into_iter().chain(allowed.split(' '))));
    let restricted = options(&format!("redis://weft:{PASSWORD}@127.0.0.1:{}", server.port()));
    assert_fails(check(&restricted, "a").await, "Stopped", "may not run XADD on a");
    server.ask::<()>(&["ACL", "SETUSER", "weft", "+xadd"]);
    assert_fails(check(&restricted, "b").await, "Stopped", "grant the user");
    check(&restricted, "a").await.unwrap();
    owner.publish(&rows("a", 0..1), "first").await.unwrap();
    assert_eq!(ids(&server, "a"), ["p:0"]);
}
