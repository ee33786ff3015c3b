//! Tests everyday operations on real nodes: status, metrics, changes of channels and tokens, and
//! uninstalling.

use std::path::Path;
use std::time::Duration;

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::process::Process;
use cluster_tests::wait::wait_until;
use weft::admin::ChannelView;

use crate::dashboards::promtool_accepts;
use crate::pair::{BJ, BOTH_WAYS, Pair, SH, metrics, wait_metric};

#[tokio::test]
async fn status_metrics_and_uninstall_serve_an_operator() {
    // With a rule that asks, so that its metrics are there too; there is nothing to ask about.
    let asking =
        format!("{BOTH_WAYS}conflict = \"webhook\"\nwebhook = {{ url = \"http://127.0.0.1:9/\" }}\n");
    let mut pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)", &asking).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1), (2)").await;
    pair.bj.execute("INSERT INTO shop.t VALUES (3)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;

    for site in [SH, BJ] {
        let (status, out, err) = run_program(&["status", "--admin", &pair.deployment.admin_url(site)]);
        assert_eq!((status, err.as_str()), (Some(0), ""), "{out}");
        for word in ["sh-1", "bj-1", "sh.main", "bj.main", "orders", "running", "binlog.00000"] {
            assert!(out.contains(word), "{word} in {out}");
        }
    }
    wait_metric(&pair.deployment, SH, "weft_referee_oldest_open_age_seconds", |age| age == 0.0).await;
    let text = metrics(&pair.deployment, SH).await;
    promtool_accepts(&["check", "metrics"], &text);

    // While a node is at work there, nothing is taken away.
    let config = pair.deployment.config().display().to_string();
    let uninstall = ["uninstall", "--config", &config, "--instance", "sh.main"];
    let (status, out, err) = run_program(&uninstall);
    assert_eq!((status, err.trim_end().lines().count()), (Some(1), 1), "{out}{err}");
    assert_eq!((pair.deployment.terminate(SH), pair.deployment.terminate(BJ)), (Some(0), Some(0)));
    let (status, out, err) = run_program(&uninstall);
    assert_eq!((status, err.as_str()), (Some(0), ""), "{out}");
    assert!(out.contains("11-11-") && out.contains("binlog.00000"), "{out}");
    assert_eq!(pair.sh.text("SHOW DATABASES LIKE 'weft'").await, [""; 0]);
    assert_eq!(pair.bj.text("SHOW DATABASES LIKE 'weft'").await, ["weft"]);
    let (status, _, err) = run_program(&["status", "--admin", &pair.deployment.admin_url(SH)]);
    assert_eq!((status, err.trim_end().lines().count()), (Some(1), 1), "{err}");
}

#[tokio::test]
async fn channels_and_tokens_change_while_all_run() {
    let pair = Pair::start("CREATE TABLE t (id INT PRIMARY KEY)", BOTH_WAYS).await;
    let admin = [SH, BJ].map(|site| pair.deployment.admin_url(site));
    let url = format!("{}/v1/channels/orders", admin[SH]);
    let client = &pair.deployment.client;
    // What the other site does is heard of a moment later.
    let mut channel = wait_until(PATIENCE, "both directions are known", async || {
        let answer = client.get(&url).send().await.expect("answered");
        let channel: ChannelView = answer.json().await.expect("a channel");
        if channel.directions.len() == 2 { Ok(channel) } else { Err(format!("{channel:?}")) }
    })
    .await;
    let recorded = "INSERT INTO weft.conflict (at, channel, source, scn, table_name, verdict) VALUES \
                    (NOW() - INTERVAL 23 HOUR, 'orders', 'sh.main', '', 't', 'local-won'), \
                    (NOW() - INTERVAL 25 HOUR, 'orders', 'sh.main', '', 't', 'local-won')";
    pair.bj.execute(recorded).await;
    channel.settings.0.insert("shards".to_owned(), 4.into());
    let applied = client.put(&url).json(&channel.settings).send().await.expect("answered");
    let applied = applied.text().await.expect("text");
    assert!(applied.starts_with(r#"{"changes":["+ channels.orders.shards = 4"],"missed":[]"#), "{applied}");
    wait_until(PATIENCE, "the conflicts of the last day outlast the change", async || {
        let now = pair.deployment.direction(BJ, "orders", "sh.main").await?;
        if now.conflicts_24h == Some(1) { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    rows_that_would_stay_behind_are_named(&pair).await;
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t"]).await;

    let (_, made, _) = run_program(&["token", "--name", "oncall", "--role", "viewer"]);
    let (token, entry) = made.split_once('\n').expect("two lines");
    let (_, admin_made, _) = run_program(&["token", "--name", "deploy", "--role", "admin"]);
    let (_, other) = admin_made.split_once('\n').expect("two lines");
    let directory = pair.deployment.directory.path();
    let (file, new) = (directory.join("oncall"), directory.join("new.toml"));
    std::fs::write(&file, token).expect("writable");
    let old = std::fs::read_to_string(pair.deployment.config()).expect("readable");
    std::fs::write(&new, format!("{old}\n[admin]\ntokens = [{entry}, {other}]\n")).expect("writable");
    let apply = ["apply", "--config", &new.display().to_string(), "--admin", &admin[SH]];
    let (status, out, err) = run_program(&apply);
    assert_eq!((status, err.as_str()), (Some(0), ""), "{out}");
    assert!(out.contains("+ admin.tokens.oncall.role = \"viewer\"") && !out.contains("sha256"), "{out}");
    assert!(out.contains("grafana/prometheus.yml"), "{out}");
    for admin in &admin {
        let (status, _, err) = run_program(&["status", "--admin", admin]);
        assert!(status == Some(1) && err.contains("requires a token"), "{err}");
        let known = ["--admin", admin, "--token-file", &file.display().to_string()];
        let (status, out, err) = run_program(&[&["audit"], &known[..]].concat());
        assert_eq!((status, err.as_str()), (Some(0), ""), "{out}");
        assert!(out.contains("set channel orders") && out.contains("apply configuration"), "{out}");
        let (status, _, err) = run_program(&[&["log", "debug"], &known[..]].concat());
        assert!(status == Some(1) && err.contains("role admin, but oncall has the role viewer"), "{err}");
    }
}

/// How long the one thread that serves HTTP has had a processor.
fn cpu_time_of_http(node: &Process) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.id())).expect("it runs");
    let read = |thread: &Path, file| std::fs::read_to_string(thread.join(file)).unwrap_or_default();
    let mut threads = threads.flatten().map(|thread| thread.path());
    let http = threads.find(|thread| read(thread, "comm").starts_with("actix-server wo")).expect("it serves");
    let nanos = read(&http, "schedstat").split(' ').next().and_then(|nanos| nanos.parse().ok());
    Duration::from_nanos(nanos.expect("the kernel counts it"))
}

/// `/healthz` waited for minutes. Processor time tells who does the work, however busy the machine is.
#[tokio::test]
async fn thousands_of_channels_are_tried_beside_the_thread_that_serves_http() {
    let Pair { deployment, .. } = &Pair::start("CREATE TABLE t (id INT PRIMARY KEY)", BOTH_WAYS).await;
    let channel = |n| format!("[channels.c{n}]\nbetween = ['sh.main', 'bj.main']\ntables = ['crm.t{n}']\n");
    let text = std::fs::read_to_string(deployment.config()).expect("readable");
    let text = text + &String::from_iter((0..3_000).map(channel));
    let (node, url) =
        (deployment.process(SH), format!("{}/v1/config?dry_run=true", deployment.admin_url(SH)));
    let before = (cpu_time_of_http(node), node.cpu_time());
    let answer = deployment.client.post(url).body(text).send().await.expect("it answers");
    let (status, said) = (answer.status(), answer.text().await.expect("it is whole"));
    assert!(status.is_success() && said.contains("c2999"), "{said}");
    let (http, all) = (cpu_time_of_http(node) - before.0, node.cpu_time() - before.1);
    assert!(http < all / 2, "{http:?} of {all:?}");
}

/// A channel was put for tables that one site alone had rows in: it ran, and nothing said that they were missing.
async fn rows_that_would_stay_behind_are_named(pair: &Pair) {
    let tables =
        "CREATE DATABASE crm; CREATE TABLE crm.a (id INT PRIMARY KEY); CREATE TABLE crm.b LIKE crm.a";
    pair.sh.execute(tables).await;
    pair.bj.execute(&format!("{tables}; INSERT INTO crm.a VALUES (1)")).await;
    let crm = BOTH_WAYS.replace("orders", "crm").replace("shop", "crm");
    let running = std::fs::read_to_string(pair.deployment.config()).expect("readable");
    let (file, admin) = (pair.deployment.directory.path().join("crm.toml"), pair.deployment.admin_url(SH));
    let file = file.to_str().expect("UTF-8");
    let findings = |words: &[&str], text: &str| {
        std::fs::write(file, text).expect("writable");
        let (status, out, err) = run_program(&[words, &[file]].concat());
        assert_eq!(status, Some(0), "{out}{err}");
        let is_one =
            |line: &&str| ["error ", "warning ", "note "].iter().any(|level| line.starts_with(level));
        // A busy machine may make clocks look apart for one of them.
        out.lines().filter(is_one).filter(|line| !line.contains("[clocks]")).collect::<Vec<_>>().join("\n")
    };
    let dry_run = ["apply", "--dry-run", "--admin", &admin, "--config"];
    let copying = format!("{running}\n{crm}start = 'copy'\n");
    // What does not answer within seconds is not looked at, and one asks again.
    let dry_run_finds = |text: &str, expected: &str| {
        let now = findings(&dry_run, text);
        if now == expected { Ok(()) } else { Err(format!("{now}\ninstead of\n{expected}")) }
    };
    let planned = findings(&["check", "--config"], &copying);
    assert!(planned.contains("crm.a") && !planned.contains("[rows-already]"), "{planned}");
    wait_until(PATIENCE, "a dry run plans the same", async || dry_run_finds(&copying, &planned)).await;

    let plain = format!("{running}\n{crm}");
    let named = "warning  [rows-already] at sh.main, channel crm";
    let found = wait_until(PATIENCE, named, async || {
        let now = findings(&["check", "--config"], &plain);
        if now.lines().any(|line| line.starts_with(named) && line.contains("crm.a")) {
            Ok(now)
        } else {
            Err(now)
        }
    })
    .await;
    wait_until(PATIENCE, "a dry run finds the same", async || dry_run_finds(&plain, &found)).await;
    let (_, settings) = crm.split_once('\n').expect("it has a heading");
    assert_eq!(findings(&["channel", "put", "crm", "--admin", &admin, "--file"], settings), found);

    // What was found to differ ends with the channel.
    assert_eq!(run_program(&["verify", "start", "crm", "--wait", "--admin", &admin]).0, Some(1));
    let differing = "weft_verify_different_keys{channel=\"crm\"";
    wait_metric(&pair.deployment, SH, differing, |keys| keys == 1.0).await;
    assert_eq!(run_program(&["channel", "remove", "crm", "--admin", &admin]).0, Some(0));
    wait_metric(&pair.deployment, SH, differing, f64::is_nan).await;
    assert_eq!(metrics(&pair.deployment, SH).await.matches("\"crm\"").count(), 1);
}
