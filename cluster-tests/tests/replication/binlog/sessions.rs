//! Tests client sessions of the binlog server: privileges, TLS, and the same errors for misbehaving clients
//! as a database gives.

use std::io::Write;

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error};

use super::site::{BINLOG, Site, error_of, login, options, output, primary, replica_status, wait_replicated};
use super::wire::{ENDS, RawClient, by_position};
use crate::switch::word;

on_both_flavours! {
    statements_run_in_a_session_of_the_clients_own_with_its_rights_also_for_what_weft_answers
    a_replica_attaches_over_tls_and_keeps_its_session_over_a_new_configuration
}

const HEARTBEAT: u8 = 27;

async fn refusal(port: u16, user: &str, password: &str) -> Option<u16> {
    match Conn::new(login(port, user, password)).await {
        Err(Error::Server(error)) => Some(error.code),
        other => other.map(|_| None).expect("it is answered"),
    }
}

/// The code with which a dump of this account ends, by the flavour's own tool.
fn dump_as(flavour: Flavour, port: u16, account: &[&str]) -> Result<(), String> {
    let mut tool = flavour.binlog_printer();
    tool.args([
        "--no-defaults",
        "--read-from-remote-server",
        "--host=127.0.0.1",
        &format!("--port={port}"),
        "binlog.000001",
    ]);
    let ran = tool.args(account).output().expect("it is installed");
    ran.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&ran.stderr).into_owned())
}

async fn statements_run_in_a_session_of_the_clients_own_with_its_rights_also_for_what_weft_answers(
    flavour: Flavour,
) {
    let mut server = primary(options(flavour, 11)).await;
    server.execute("CREATE PROCEDURE shop.two() BEGIN SELECT 1; SELECT 2; END").await;
    let mut site = Site::quiet(&server).await;
    let port = site.port(0);
    for (user, password) in [("repl", "wrong"), ("repl", ""), ("root", "any"), ("weft", "")] {
        assert_eq!(refusal(port, user, password).await, Some(1045), "{user} with {password:?}");
    }

    let mut app = Conn::new(login(port, "app", "").db_name(Some("shop"))).await.expect("it gets in");
    let mut root = Conn::new(login(port, "root", "")).await.expect("it gets in");
    app.exec_drop("INSERT INTO t VALUES (?, ?)", (1, "prepared é")).await.expect("it may");
    assert_eq!(
        app.exec_first("SELECT CURRENT_USER(), v FROM t WHERE id = ?", (1,)).await.ok(),
        Some(Some(("app@%".to_owned(), "prepared é".to_owned())))
    );
    let kill = format!("KILL {}", root.id());
    let at_database = format!("KILL {}", server.conn().await.id());
    for (sql, code) in [
        ("SELECT * FROM mysql.user", 1142),
        ("SHOW BINARY LOGS", 1227),
        ("SHOW BINLOG EVENTS", 1227),
        ("SELEKT", 1064),
        (&format!("SELECT 1; {at_database}"), 1235),
        (&kill, 1095),
        (&at_database, 1094),
        ("KILL USER root", 1235),
    ] {
        assert_eq!(error_of(&mut app, sql).await, Some(code), "{sql}");
    }
    assert!(error_of(&mut root, "LOAD DATA LOCAL INFILE 'rows' INTO TABLE shop.t").await.is_some());
    let mut results = root.query_iter("CALL shop.two()").await.expect("it may");
    assert_eq!(
        [results.collect::<u8>().await.ok(), results.collect().await.ok()],
        [Some(vec![1]), Some(vec![2])]
    );
    results.drop_result().await.expect("it ends");
    assert!(dump_as(flavour, port, &["--user=app"]).is_err_and(|said| said.contains("ccess denied")));

    // Its lock holds until it goes, and it goes when its session at the database does.
    root.query_drop("FLUSH TABLES WITH READ LOCK").await.expect("it may");
    assert_eq!(error_of(&mut app, "SET lock_wait_timeout = 1").await, None);
    assert_eq!(error_of(&mut app, "DELETE FROM t").await, Some(1205));
    let own: Option<u64> = root.query_first("SELECT CONNECTION_ID() + 0").await.expect("it may");
    server.execute(&format!("KILL {}", own.expect("it has an id"))).await;
    assert!(root.query_drop("SELECT 1").await.is_err());
    assert_eq!(
        error_of(&mut app, "SET lock_wait_timeout = 60").await.or(error_of(&mut app, "DELETE FROM t").await),
        None
    );

    // What the database has granted holds while it is down, also for a node that starts then.
    let repl = ["--user=repl", "--password=secret"];
    assert_eq!(dump_as(flavour, port, &repl), Ok(()));
    server.kill9();
    site.nodes.kill9(0);
    site.nodes.start(0);
    wait_until(PATIENCE, "a dump is served", async || dump_as(flavour, port, &repl)).await;
    assert!(dump_as(flavour, port, &["--user=app"]).is_err_and(|said| said.contains("database is down")));
    assert_eq!(RawClient::connect(port).query("SELECT 1"), Err(1105));
    server.restart().await;
    server.execute("DROP USER repl@'%'").await;
    assert_eq!(refusal(port, "repl", "secret").await, Some(1045));
    site.nodes.kill9(0);
    site.nodes.start(0);
    let is_told = async || {
        site.archive(0)
            .await?
            .reason
            .filter(|why| why.contains("repl from this node"))
            .ok_or_else(String::new)
    };
    wait_until(PATIENCE, "the status names the account", is_told).await;
    server.kill9();
    assert!(dump_as(flavour, port, &repl).is_err());
}

#[tokio::test]
async fn half_handshakes_strange_commands_and_a_thousand_idle_connections_disturb_no_dump() {
    let server = primary(options(Flavour::MariaDb, 11)).await;
    let site = Site::quiet(&server).await;
    let (port, end) = (site.port(0), server.binlog_position().await);
    let dumping = |server_id, place: &(String, u64), more: &str| {
        let mut client = RawClient::connect(port);
        let introduction =
            format!("SET @master_binlog_checksum = 'CRC32', @master_heartbeat_period = 50000000{more}");
        assert_eq!(client.query(&introduction), Ok(Vec::new()));
        client.send(&by_position(place, 0, server_id));
        client
    };
    let (mut first, mut ahead) = (dumping(99, &end, ""), dumping(98, &(end.0.clone(), end.1 + 5_000), ""));
    let _ = rustix::process::setrlimit(rustix::process::Resource::Nofile, {
        let most = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
        rustix::process::Rlimit { current: most, maximum: most }
    });
    let mut idle: Vec<RawClient> = (0..1_000).map(|_| RawClient::greeted(port)).collect();
    idle[0].stream.write_all(b"\x40\0\0\x01half").expect("it is open");
    let mut strange = RawClient::greeted(port);
    strange.write(b"GET / HTTP/1.1\r\n\r\n");
    assert_eq!((strange.read(), strange.read()), (Err(1043), Err(0)));

    let mut client = RawClient::connect(port);
    // Another user; several statements at once; shut down; none; half a dump.
    for (command, code) in [
        (&b"\x11app\0"[..], 1047),
        (b"\x1b\0\0", 1047),
        (b"\x08", 1047),
        (b"\xee", 1047),
        (b"\x12\x04", 1835),
    ] {
        client.send(command);
        assert_eq!(client.read(), Err(code), "{command:?}");
    }
    assert_eq!(client.query("SELECT @@GLOBAL.server_uuid"), Err(1193));
    let beat = first.next_of(HEARTBEAT).expect("it is idle");
    assert_eq!(
        (&beat[13..17], &beat[19..beat.len() - 4]),
        (&(end.1 as u32).to_le_bytes()[..], end.0.as_bytes())
    );
    let mut semi_sync = dumping(97, &end, ", @rpl_semi_sync_slave = 1");
    assert_eq!(semi_sync.read().map(|packet| (packet[1], packet[2], packet[7])), Ok((0xef, 0, 4)));
    assert_eq!(client.query(&format!("KILL CONNECTION {}", semi_sync.id)), Ok(Vec::new()));
    assert_eq!(std::iter::repeat_with(|| semi_sync.read()).find_map(Result::err), Some(0));
    let mut second = dumping(99, &end, "");
    assert_eq!(first.next_of(0), Err(4052), "the same replica has come again");

    let shown = String::from_utf8(site.instance(0, &["replicas", "sh.main"])).expect("text");
    assert!(shown.contains(&format!("{}:{}", end.0, end.1)), "{shown}");
    assert_eq!(ahead.read(), Err(0), "no error, which would stop a replica");
    assert!(idle.iter_mut().all(|client| client.read() == Err(0)), "they have not logged in in time");
    server.execute("INSERT INTO shop.t VALUES (1, 'still')").await;
    assert!(second.next_of(16).is_ok());
    assert_eq!(
        RawClient::connect(port).dump(&by_position(&end, ENDS, 96)),
        Err(1236),
        "it knows no checksums"
    );

    // An instance's url that leads here is no database.
    let text = std::fs::read_to_string(site.nodes.config()).expect("readable");
    let circle = site.nodes.directory.path().join("circle.toml");
    for user in ["root", "weft"] {
        std::fs::write(
            &circle,
            text.replace(&format!("weft@127.0.0.1:{}", server.port()), &format!("{user}@127.0.0.1:{port}")),
        )
        .expect("writable");
        let (status, out, _) = run_program(&["check", "--config", &circle.display().to_string()]);
        assert!(status == Some(1) && out.contains("[own-listener]"), "{out}");
    }
}

async fn a_replica_attaches_over_tls_and_keeps_its_session_over_a_new_configuration(flavour: Flavour) {
    let (server, replica) = tokio::join!(primary(options(flavour, 11)), Server::start(options(flavour, 12)));
    let mut site = Site::new(
        1,
        &[&server],
        "heartbeat = '1s'",
        &format!("{BINLOG}tls = {{ cert = 'own.pem', key = 'own.key' }}"),
    );
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let (cert, port) = (site.nodes.directory.path().join("own.pem"), site.port(0));
    std::fs::write(&cert, made.cert.pem()).expect("writable");
    std::fs::write(cert.with_extension("key"), made.signing_key.serialize_pem()).expect("writable");
    site.nodes.start_all().await;
    site.wait_archived(0, &server).await;
    let typed = super::guide::change_source(flavour)
        .replace("sh-nodes", "127.0.0.1")
        .replace("7306", &port.to_string());
    replica.execute(&typed.replace("/etc/mysql/weft-ca.pem", &cert.display().to_string())).await;
    wait_replicated(&server, &replica).await;
    let status = replica_status(&replica).await;
    assert_eq!(status("Master_SSL_Allowed") + &status("Source_SSL_Allowed"), "Yes");

    let attached = async || {
        site.archive(0)
            .await
            .expect("it answers")
            .replicas
            .iter()
            .map(|one| (one.id, one.server_id, one.by_gtid))
            .collect::<Vec<_>>()
    };
    let before = attached().await;
    assert!(matches!(before[..], [(_, 12, true)]), "{before:?}");
    site.apply("heartbeat = '1s'", "heartbeat = '500ms'");
    server.execute("INSERT INTO shop.t VALUES (1, 'later')").await;
    wait_replicated(&server, &replica).await;
    assert_eq!(attached().await, before);
    replica.execute(&format!("STOP {}", word(&replica))).await;
    let mut client = flavour.client_program();
    client.args([
        "--no-defaults",
        "--host=127.0.0.1",
        &format!("--port={port}"),
        "--user=repl",
        "--password=secret",
        "--batch",
    ]);
    let rows =
        output(client.arg(format!("--ssl-ca={}", cert.display())).args(["-Ne", "SELECT v FROM shop.t"]));
    assert_eq!(rows, b"later\n");
}

/// A backup got no GTIDs for its position, and Debezium would not have found its file in the list.
#[tokio::test]
async fn what_the_database_has_just_written_is_in_the_next_answer_of_the_archive() {
    let server = primary(options(Flavour::MariaDb, 11)).await;
    let site = Site::quiet(&server).await;
    let mut client = RawClient::connect(site.port(0));
    let mut last = |sql: &str| client.query(sql).expect(sql).pop().unwrap_or_default();
    for round in 0..12 {
        last("FLUSH BINARY LOGS");
        last(&format!("INSERT INTO shop.t VALUES ({round}, 'new')"));
        let status = last("SHOW MASTER STATUS");
        let [file, position, ..] = status.split('|').collect::<Vec<_>>()[..] else { panic!("{status}") };
        match round % 3 {
            0 => assert!(last("SHOW BINARY LOGS").starts_with(file)),
            1 => assert!(last(&format!("SHOW BINLOG EVENTS IN '{file}' LIMIT 1")).contains("Format_desc")),
            _ => assert_eq!(
                last(&format!("SELECT BINLOG_GTID_POS('{file}', {position})")),
                last("SELECT @@gtid_binlog_pos")
            ),
        }
    }
}
