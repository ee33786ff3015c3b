//! Tests that archived binlog files equal the server's byte for byte, and that the oldest are deleted.

use cluster_tests::nodes::{PATIENCE, run_program};
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server};
use cluster_tests::wait::wait_until;
use cluster_tests::{on_both_flavours, on_mariadb11};
use mysql_async::prelude::Queryable;

use super::site::{
    BINLOG, Site, attach, options, output, primary, wait_checkpoint, wait_replicated, write_all_kinds,
};
use super::wire::{ENDS, RawClient, by_position};
use crate::refill::purge;

on_both_flavours! {
    files_are_the_servers_over_restarts_and_a_replica_gets_what_the_server_has_purged
    a_transaction_of_5_gib_is_archived_and_sent
}

on_mariadb11! {
    files_are_the_servers_over_restarts_and_a_replica_gets_what_the_server_has_purged
}

/// In the flags of a file's first event.
const IN_USE_AT: usize = 21;

async fn assert_same_files(site: &Site, server: &Server) {
    wait_checkpoint(server).await;
    site.wait_archived(0, server).await;
    for name in server.binlog_files().await {
        let mut theirs = std::fs::read(server.data_directory().join(&name)).expect("it is there");
        theirs[IN_USE_AT] &= !1;
        let ours = site.instance(0, &["binlog", "sh.main", &name]);
        let differs = ours.iter().zip(&theirs).position(|(ours, theirs)| ours != theirs);
        assert_eq!((ours.len(), differs), (theirs.len(), None), "{name}");
    }
}

async fn files_are_the_servers_over_restarts_and_a_replica_gets_what_the_server_has_purged(flavour: Flavour) {
    let roomy = |id| options(flavour, id).arg("--max-allowed-packet=64M");
    let (mut server, replica) = tokio::join!(primary(roomy(11)), Server::start(roomy(12)));
    let mut site = Site::quiet(&server).await;
    write_all_kinds(&server).await;
    server.execute("INSERT INTO shop.b VALUES (3, REPEAT('large', 3400000))").await;
    site.nodes.kill9(0);
    server.execute("SET GLOBAL binlog_checksum = NONE; INSERT INTO shop.t VALUES (30, 'no checksum')").await;
    // One file ends with a stop event, and one with nothing.
    server.stop().await;
    server.restart().await;
    site.nodes.start_all().await;
    server.execute("INSERT INTO shop.t VALUES (31, 'before a crash')").await;
    site.wait_archived(0, &server).await;
    server.kill9();
    server.restart().await;
    server.execute("INSERT INTO shop.t VALUES (32, 'behind it')").await;
    assert_same_files(&site, &server).await;

    let packed = site.nodes.sites[0].data.join("archive/sh.main/000003.zst");
    wait_until(PATIENCE, "it is compressed", async || packed.exists().then_some(()).ok_or_else(String::new))
        .await;
    purge(&server).await;
    attach(&replica, site.port(0), false).await;
    wait_replicated(&server, &replica).await;
    let sums = "CHECKSUM TABLE shop.t, shop.b, shop.c, shop.m";
    assert_eq!(replica.text(sums).await, server.text(sums).await);
}

#[tokio::test]
async fn an_encrypted_binlog_is_kept_in_plain_at_the_same_positions_and_check_says_so() {
    let keys = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&keys, format!("1;{}\n", "7".repeat(64))).expect("writable");
    let plugin =
        options(Flavour::MariaDb, 11).arg("--plugin-load-add=file_key_management").arg("--encrypt-binlog=ON");
    let encrypting = plugin.arg(format!("--file-key-management-filename={}", keys.path().display()));
    let (server, replica) = tokio::join!(primary(encrypting), Server::start(options(Flavour::MariaDb, 12)));
    let mut site = Site::quiet(&server).await;
    write_all_kinds(&server).await;
    site.wait_archived(0, &server).await;
    site.nodes.kill9(0);
    server.execute("INSERT INTO shop.t VALUES (30, 'within a file')").await;
    site.nodes.start_all().await;
    let (file, length) = site.wait_archived(0, &server).await;
    let bytes = site.instance(0, &["binlog", "sh.main", &file]);
    assert!(bytes.len() as u64 == length && bytes.windows(13).any(|text| text == b"within a file"));
    let copy = site.nodes.directory.path().join(&file);
    std::fs::write(&copy, bytes).expect("writable");
    let printed =
        output(Flavour::MariaDb.binlog_printer().args(["--verbose", "--verify-binlog-checksum"]).arg(copy));
    assert!(String::from_utf8_lossy(&printed).contains("@2='within a file'"));
    attach(&replica, site.port(0), false).await;
    wait_replicated(&server, &replica).await;

    server
        .execute("SET GLOBAL rpl_semi_sync_master_timeout = 1, GLOBAL rpl_semi_sync_master_enabled = ON")
        .await;
    let (_, out, _) = run_program(&["check", "--config", &site.nodes.config().display().to_string()]);
    for said in [
        "warning  [archive-plain]",
        "warning  [archive-semi-sync]",
        "error    [archive-account]",
        "GRANT REPLICATION SLAVE ON *.* TO 'app'@'%'",
    ] {
        assert!(out.contains(said), "{said} in {out}");
    }
    assert!(!out.contains("TO 'repl'@'%'"), "{out}");
}

#[tokio::test]
async fn the_oldest_files_are_given_up_and_who_asks_for_one_is_told_as_by_a_server() {
    let server = primary(options(Flavour::MariaDb, 11)).await;
    let mut site = Site::new(1, &[&server], "", &format!("{BINLOG}keep = '1MiB'"));
    site.nodes.start_all().await;
    site.wait_archived(0, &server).await;
    server.execute("CREATE TABLE shop.b (id INT PRIMARY KEY, v BLOB)").await;
    for file in 0..4 {
        let random = format!(
            "INSERT INTO shop.b SELECT {file} * 1000 + seq, RANDOM_BYTES(1000) FROM shop.seq_1_to_400"
        );
        server.execute(&format!("{random}; FLUSH BINARY LOGS")).await;
    }
    wait_until(PATIENCE, "two closed files are left", async || {
        let archive = site.archive(0).await?;
        (archive.first.as_deref() == Some("binlog.000003") && archive.bytes < 1 << 20)
            .then_some(())
            .ok_or(format!("{archive:?}"))
    })
    .await;
    for (state, file, expected) in [
        ("", "binlog.000002", Err(1236)),
        ("; SET @slave_connect_state=''", "", Err(1236)),
        ("", "binlog.000003", Ok(())),
    ] {
        let mut client = RawClient::connect(site.port(0));
        format!("SET @master_binlog_checksum='NONE'{state}")
            .split("; ")
            .for_each(|sql| drop(client.query(sql)));
        assert_eq!(
            client.dump(&by_position(&(file.to_owned(), 4), ENDS, 99)).map(drop),
            expected,
            "{file}{state}"
        );
    }
}

/// The node is killed when it has passed 4 GiB of the file, where no dump can be asked for.
async fn a_transaction_of_5_gib_is_archived_and_sent(flavour: Flavour) {
    assert!(!is_quick_profile(), "this is for make test-all: it needs 20 GiB of disk");
    let server = primary(options(flavour, 11).arg("--max-allowed-packet=64M")).await;
    let mut site = Site::quiet(&server).await;
    let (first, mut conn) = (server.binlog_position().await, server.conn().await);
    // The rows of a table that keeps none are logged all the same.
    let plugin = if flavour.is_mariadb() { "INSTALL SONAME 'ha_blackhole'; " } else { "" };
    server.execute(&format!("{plugin}CREATE TABLE shop.hole (id INT, v LONGBLOB) ENGINE = BLACKHOLE")).await;
    conn.query_drop("BEGIN; INSERT INTO shop.t VALUES (1, 'begins')").await.expect("it is new");
    for id in 0..640 {
        conn.query_drop(format!("INSERT INTO shop.hole VALUES ({id}, REPEAT('{}', 8 << 20))", id % 10))
            .await
            .expect("it has room");
    }
    conn.query_drop("COMMIT").await.expect("it has room");
    let growing = site.nodes.sites[0].data.join("archive/sh.main/000001");
    let is_long = async || {
        growing.metadata().is_ok_and(|file| file.len() > 4 << 30).then_some(()).ok_or_else(String::new)
    };
    wait_until(PATIENCE * 5, "4 GiB are archived", is_long).await;
    site.nodes.kill9(0);
    site.nodes.start(0);
    server.execute("INSERT INTO shop.t VALUES (2, 'behind it')").await;
    let has_all = async || {
        site.archive(0).await?.end.filter(|end| end.starts_with("binlog.000002")).ok_or_else(String::new)
    };
    wait_until(PATIENCE * 5, "it is archived", has_all).await;
    let (program, admin, data) =
        (cluster_tests::nodes::program(), site.nodes.admin_url(0), server.data_directory());
    let compare = format!(
        "{} instance binlog sh.main binlog.000001 --admin {admin} | cmp - {}/binlog.000001",
        program.display(),
        data.display()
    );
    output(std::process::Command::new("sh").args(["-c", &compare]));
    let mut clients = [server.port(), site.port(0)].map(RawClient::connect);
    for client in &mut clients {
        assert_eq!(
            client.query("SET @master_binlog_checksum = 'CRC32', @mariadb_slave_capability = 4"),
            Ok(Vec::new())
        );
        client.send(&by_position(&first, ENDS, 99));
    }
    let mut bytes = 0;
    while let [Ok(theirs), Ok(ours)] = clients.each_mut().map(RawClient::read) {
        assert!(
            ours[..ours.len().min(1)] == [0xfe] && theirs[0] == 0xfe || ours == theirs,
            "behind {bytes} bytes"
        );
        bytes += ours.len();
    }
    assert!(bytes > 5 << 30, "{bytes}");
}
