//! Tests that binlog tools and libraries read the same from Weft as from the database, and can resume at
//! another node from their saved position.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster_tests::servers::{Flavour, has_mysql};
use cluster_tests::{debezium, on_both_flavours};
use serde_json::Value;

use super::site::{BINLOG, Site, options, output, primary};

on_both_flavours! {
    libraries_and_the_binlog_tool_read_what_the_database_gives_and_go_on_at_another_node
}

/// Where `scripts/install-binlog-clients` has put them.
fn installed() -> PathBuf {
    let named = |name: &str| std::env::var_os(name).map(PathBuf::from);
    let folder = named("WEFT_BINLOG_CLIENTS")
        .unwrap_or_else(|| named("HOME").unwrap_or_default().join(".cache/weft/binlog-clients"));
    assert!(folder.is_dir(), "run scripts/install-binlog-clients");
    folder
}

/// So many rows behind a place, each with the place behind it.
fn rows(script: &str, port: u16, place: &str, count: u32) -> Vec<String> {
    let mut command = Command::new("timeout");
    command.arg("120").arg(if script.ends_with(".py") {
        installed().join("bin/python")
    } else {
        "node".into()
    });
    command
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("binlog-clients").join(script))
        .env("NODE_PATH", installed().join("node_modules"));
    command.arg(port.to_string()).args(place.split(':')).arg(count.to_string());
    String::from_utf8(output(&mut command)).expect("text").lines().map(str::to_owned).collect()
}

async fn libraries_and_the_binlog_tool_read_what_the_database_gives_and_go_on_at_another_node(
    flavour: Flavour,
) {
    let server = primary(options(flavour, 11)).await;
    let mut site = Site::new(3, &[&server], "", BINLOG);
    site.nodes.start_all().await;
    let (file, position) = server.binlog_position().await;
    server.execute("USE shop; INSERT INTO t VALUES (1, 'a'), (2, 'b'); FLUSH BINARY LOGS; UPDATE t SET v = 'c' WHERE id = 1").await;
    let (from, victim) = (format!("{file}:{position}"), site.serving(0, None).await);
    let other = (victim + 1) % 3;
    site.wait_archived(other, &server).await;
    let mut tool = flavour.binlog_printer();
    tool.args([
        "--no-defaults",
        "--read-from-remote-server",
        "--stop-never",
        "--verbose",
        "--host=127.0.0.1",
        "--user=repl",
        "--password=secret",
    ]);
    let mut tool = tool
        .args([&format!("--port={}", site.port(other)), &file])
        .stdout(Stdio::piped())
        .spawn()
        .expect("it is installed");

    let scripts = ["rows.py", "rows.cjs"];
    let read = scripts.map(|script| rows(script, site.port(victim), &from, 3));
    assert_eq!(read, scripts.map(|script| rows(script, server.port(), &from, 3)));
    assert!(read.iter().all(|rows| rows.len() == 3 && rows[2].starts_with("1 c binlog.000002:")), "{read:?}");
    site.nodes.kill9(victim);
    server
        .execute("INSERT INTO shop.t VALUES (3, 'after'); INSERT INTO shop.t SELECT id + 10, v FROM shop.t")
        .await;
    for (script, read) in scripts.iter().zip(&read) {
        let next = rows(script, site.port(other), read[2].rsplit(' ').next().expect("a place"), 1);
        assert!(next.len() == 1 && next[0].starts_with("3 after "), "{script}: {next:?}");
    }
    // It flushes what it prints when more comes, which heartbeats bring.
    let printed = BufReader::new(tool.stdout.take().expect("piped"))
        .lines()
        .map_while(Result::ok)
        .any(|line| line.contains("'after'"));
    tool.kill().and_then(|()| tool.wait()).expect("it is ours");
    assert!(printed);
}

#[tokio::test]
async fn debezium_takes_its_snapshot_through_weft_and_goes_on_at_another_node() {
    if !has_mysql("debezium_takes_its_snapshot_through_weft_and_goes_on_at_another_node") {
        return;
    }
    let server = primary(options(Flavour::MySql, 11)).await;
    server
        .execute("GRANT RELOAD, SHOW DATABASES ON *.* TO repl@'%'; INSERT INTO shop.t VALUES (1, 'existing')")
        .await;
    let mut site = Site::new(3, &[&server], "", BINLOG);
    site.nodes.start_all().await;
    let (from, victim) = (site.wait_archived(0, &server).await, site.serving(0, None).await);
    let changes = |lines: Vec<Value>| -> Vec<Value> {
        let change = |line: &Value| {
            serde_json::json!([line["value"]["op"], line["value"]["after"], line["value"]["source"]["gtid"]])
        };
        lines.iter().filter(|line| line["value"].is_object()).map(change).collect()
    };

    // As the guide has it, without an offset: it locks, reads the rows, asks for the position, and dumps.
    let offsets =
        format!("offset.storage.file.filename={}", site.nodes.directory.path().join("offsets").display());
    let mut properties = super::guide::debezium_properties();
    properties.extend([offsets, "snapshot.mode=initial".into(), "snapshot.locking.mode=minimal".into()]);
    properties.extend([
        "database.hostname=127.0.0.1".into(),
        format!("database.port={}", site.port(victim)),
        "database.ssl.mode=disabled".into(),
    ]);
    let (port, place) = (site.port(victim), from.clone());
    let reading = tokio::task::spawn_blocking(move || {
        debezium::read(port, "shop", &place, 2, &Vec::from_iter(properties.iter().map(String::as_str)))
    });
    let is_attached = async || site.archive(victim).await?.replicas.pop().ok_or_else(String::new);
    assert!(
        cluster_tests::wait::wait_until(cluster_tests::nodes::PATIENCE * 2, "it dumps", is_attached)
            .await
            .by_gtid
    );
    server.execute("INSERT INTO shop.t VALUES (2, 'live')").await;
    let first = changes(reading.await.expect("it ran"));
    assert_eq!(
        [&first[0][0], &first[0][1]["v"], &first[1][0], &first[1][1]["v"]],
        ["r", "existing", "c", "live"]
    );

    let stored = server.binlog_position().await;
    site.nodes.kill9(victim);
    server.execute("UPDATE shop.t SET v = 'after'; FLUSH BINARY LOGS; DELETE FROM shop.t WHERE id = 1").await;
    site.wait_archived((victim + 1) % 3, &server).await;
    let [ours, theirs] = [site.port((victim + 1) % 3), server.port()]
        .map(|port| changes(debezium::read(port, "shop", &stored, 3, &[])));
    assert_eq!((ours.len(), &ours), (3, &theirs));
}
