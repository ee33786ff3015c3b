//! Tests the advice that a binlog archive gives when it cannot grow or serve clients.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;

use cluster_tests::nodes::{ExpectedCode, PATIENCE, program};
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use mysql_async::Conn;
use weft_core::common::stop::StopCode;

use super::site::{BINLOG, Site, login, options, primary};

/// Waits for a reason with this code and these words, or for none.
async fn wait_reason(site: &Site, wanted: Option<(StopCode, &str)>) {
    wait_until(PATIENCE, &format!("the archive says {wanted:?}"), async || {
        let archive = site.archive(0).await?;
        match (archive.reason, wanted) {
            (None, None) => Ok(()),
            (Some(reason), Some((code, words))) if code.is_met(archive.code, &reason, &[words]) => Ok(()),
            (other, _) => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn clients_attach_once_the_port_is_freed() {
    let server = primary(options(Flavour::MariaDb, 11)).await;
    let mut site = Site::new(1, &[&server], "", BINLOG);
    let squatter = TcpListener::bind((Ipv4Addr::LOCALHOST, site.port(0))).expect("it is kept for this test");
    site.nodes.start(0);
    wait_reason(&site, Some((StopCode::BinlogServerClosed, "binlog.listen"))).await;
    // Its channels and feeds do not wait for the port.
    site.nodes.wait_ready(0).await;
    drop(squatter);
    wait_reason(&site, None).await;
    site.wait_archived(0, &server).await;
    Conn::new(login(site.port(0), "repl", "secret")).await.expect("it listens");
}

#[tokio::test]
async fn an_archive_that_was_kept_from_an_earlier_installation_is_moved_away() {
    let earlier = primary(options(Flavour::MariaDb, 11)).await;
    earlier.execute(&"FLUSH BINARY LOGS;".repeat(3)).await;
    let server = primary(options(Flavour::MariaDb, 11)).await;
    let mut sites = [Site::quiet(&earlier).await, Site::quiet(&server).await];
    let [kept, archive] = sites.each_mut().map(|site| {
        assert_eq!(site.nodes.terminate(0), Some(0));
        site.nodes.sites[0].data.join("archive")
    });
    fs::remove_dir_all(&archive).and_then(|()| fs::rename(&kept, &archive)).expect("the nodes are down");
    let site = &mut sites[1];
    site.nodes.start_all().await;
    wait_reason(site, Some((StopCode::ArchiveUnusable, "move the archive directory away"))).await;
    assert_eq!(site.nodes.terminate(0), Some(0));
    fs::rename(&archive, &kept).expect("the node is down");
    site.nodes.start_all().await;
    site.wait_archived(0, &server).await;
    wait_reason(site, None).await;
}

#[tokio::test]
async fn a_damaged_archive_is_deleted_and_copied_from_the_other_nodes() {
    let server = primary(options(Flavour::MariaDb, 11)).await;
    let mut site = Site::new(3, &[&server], "", BINLOG);
    site.nodes.start_all().await;
    server.execute("INSERT INTO shop.t VALUES (1, 'precious'); FLUSH BINARY LOGS").await;
    for node in 0..3 {
        site.wait_archived(node, &server).await;
    }
    crate::refill::purge(&server).await;
    let asked = ["binlog", "sh.main", "binlog.000001"];
    let sound = site.instance(0, &asked);
    let archive = site.nodes.sites[0].data.join("archive/sh.main");
    wait_until(PATIENCE, "the file is packed", async || {
        if archive.join("000001").exists() { Err("it is plain".to_owned()) } else { Ok(()) }
    })
    .await;
    let mut packed = fs::read(archive.join("000001.zst")).expect("the node's own");
    packed[100..200].fill(0);
    fs::write(archive.join("000001.zst"), packed).expect("writable");
    let mut asking = Command::new(program());
    let answer = asking
        .arg("instance")
        .args(asked)
        .args(["--admin", &site.nodes.admin_url(0)])
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&answer.stderr);
    assert!(!answer.status.success() && said.contains("check the node's log"), "{said}");
    wait_until(PATIENCE, "the log says what to do", async || {
        let log = site.nodes.log(0);
        if log.contains("delete this archive directory") { Ok(()) } else { Err(log) }
    })
    .await;
    assert_eq!(site.nodes.terminate(0), Some(0));
    fs::remove_dir_all(&archive).expect("the node is down");
    site.nodes.start(0);
    site.wait_archived(0, &server).await;
    assert_eq!(site.instance(0, &asked), sound);
}
