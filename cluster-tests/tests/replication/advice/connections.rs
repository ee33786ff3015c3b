//! Tests the advice for stops in which a server or another node refuses the connection.

use std::net::Ipv4Addr;
use std::process::Command;

use cluster_tests::nodes::{PATIENCE, has_small_disks};
use cluster_tests::proxy::Proxy;
use cluster_tests::servers::ServerOptions;
use cluster_tests::wait::wait_until;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use weft_actors::status::ChannelState;
use weft_core::common::stop::StopCode;
use weft_core::transport::link::codec::preamble;
use weft_core::transport::link::message::PROTOCOL;

use super::servers::ACCOUNT;
use crate::copy::edit;
use crate::pair::{BJ, ONE_WAY, Pair, SH, wait_rows};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY)";

async fn assert_arrives(pair: &Pair) {
    pair.sh.execute("INSERT INTO shop.t VALUES (1)").await;
    wait_rows(&pair.bj, "SELECT id FROM shop.t", &["1"]).await;
}

/// As a load balancer's checks of the port do. Servers never block 127.0.0.1.
#[tokio::test]
async fn a_host_that_is_blocked_for_broken_handshakes_is_flushed() {
    if !has_small_disks("a_host_that_is_blocked_for_broken_handshakes_is_flushed") {
        return;
    }
    let mut pair = Pair::servers(&format!("{TABLE}; {ACCOUNT}"), "", ONE_WAY).await;
    pair.bj.stop().await;
    pair.bj.restart_with(ServerOptions::new(12).with_host_cache().arg("--max-connect-errors=3")).await;
    let proxy = Proxy::to(pair.bj.port()).await;
    proxy.come_from(Ipv4Addr::new(127, 0, 0, 2));
    edit(&pair.deployment, &pair.bj.url(), &format!("mysql://weft:p@127.0.0.1:{}", proxy.port()));
    pair.deployment.start_all().await;
    // A session that begins sets the count back.
    pair.channel("pause");
    pair.state(ChannelState::Paused).await;
    wait_until(PATIENCE, "the host is blocked", async || {
        let mut check = TcpStream::connect((Ipv4Addr::LOCALHOST, proxy.port())).await.expect("it listens");
        let mut greeting = Vec::with_capacity(256);
        check.read_buf(&mut greeting).await.expect("the server speaks first");
        let greeting = String::from_utf8_lossy(&greeting).into_owned();
        if greeting.contains("is blocked") { Ok(()) } else { Err(greeting) }
    })
    .await;
    pair.channel("resume");
    pair.stop(StopCode::LoginRefused, &["host cache", "admin flush-hosts"]).await;
    assert!(
        pair.bj.aim(Command::new("mariadb-admin")).arg("flush-hosts").status().expect("it runs").success()
    );
    assert_arrives(&pair).await;
}

/// No release has another protocol yet: a proxy says that it is one.
#[tokio::test]
async fn a_node_that_is_releases_ahead_is_served_once_it_speaks_as_the_others() {
    let mut pair = Pair::servers(TABLE, "", ONE_WAY).await;
    let proxy = Proxy::to(pair.deployment.peer_port(SH)).await;
    proxy.open_with(&preamble(PROTOCOL + 2));
    pair.deployment.reach_through(BJ, SH, proxy.port());
    [SH, BJ].into_iter().for_each(|node| pair.deployment.start(node));
    pair.deployment.wait_ready(SH).await;
    pair.stop(StopCode::PeerRefused, &["one release at a time"]).await;
    proxy.open_with(&preamble(PROTOCOL));
    assert_arrives(&pair).await;
}

#[tokio::test]
async fn a_peer_address_that_leads_to_the_caller_itself_is_corrected() {
    let mut pair = Pair::servers(TABLE, "", ONE_WAY).await;
    let proxy = Proxy::to(pair.deployment.peer_port(BJ)).await;
    pair.deployment.reach_through(BJ, SH, proxy.port());
    [SH, BJ].into_iter().for_each(|node| pair.deployment.start(node));
    pair.deployment.wait_ready(SH).await;
    pair.stop(StopCode::PeerRefused, &["its own name"]).await;
    proxy.lead_to(pair.deployment.peer_port(SH));
    assert_arrives(&pair).await;
}
