//! Tests that a site stays fenced when its server is restarted or replaced.

use cluster_tests::nodes::{Deployment, PATIENCE};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::wait::wait_until;
use weft_core::common::stop::StopCode;

use super::{IDS, TABLES, TO_BJ, TO_SH, accepts, sites, switchover_grant, wait_fenced, weft_at};
use crate::copy::edit;
use crate::pair::{BJ, BOTH_WAYS, SH, wait_rows};
use crate::switch::{accounts, promote, replicate};

on_both_flavours! {
    a_restarted_server_is_fenced_again_but_not_written_while_it_starts_read_only
    a_replica_that_is_promoted_at_the_fenced_site_is_fenced_and_receives_changes
}

async fn a_restarted_server_is_fenced_again_but_not_written_while_it_starts_read_only(flavour: Flavour) {
    let mut pair = sites(flavour, switchover_grant(flavour)).await;
    weft_at(&pair.deployment, BJ, TO_BJ, 0).await;
    pair.sh.stop().await;
    pair.sh.restart().await;
    wait_fenced(&pair.deployment, SH).await;
    assert!(!accepts(&pair.sh, 1).await && accepts(&pair.bj, 1).await);
    wait_rows(&pair.sh, IDS, &["1"]).await;

    pair.sh.stop().await;
    pair.sh.restart_with(ServerOptions::of(flavour, pair.sh.server_id()).arg("--read-only=ON")).await;
    assert!(accepts(&pair.bj, 2).await);
    pair.deployment.wait_stop((SH, "orders", "bj.main"), StopCode::ReadOnly, &["sh.main"]).await;
    assert_eq!(pair.sh.text(IDS).await, ["1"]);
    pair.sh.execute("SET GLOBAL read_only = OFF").await;
    wait_fenced(&pair.deployment, SH).await;
    wait_rows(&pair.sh, IDS, &["1", "2"]).await;
    weft_at(&pair.deployment, BJ, TO_SH, 0).await;
    assert!(accepts(&pair.sh, 3).await && !accepts(&pair.bj, 4).await);
}

async fn a_replica_that_is_promoted_at_the_fenced_site_is_fenced_and_receives_changes(flavour: Flavour) {
    let options = |id| ServerOptions::of(flavour, id).gtid_domain(11);
    let (primary, replica, bj) = tokio::join!(
        Server::start(options(11)),
        Server::start(options(13).arg("--read-only=ON")),
        Server::start(ServerOptions::of(flavour, 12))
    );
    replicate(&replica, &primary).await;
    for server in [&primary, &bj] {
        server.execute(&format!("{TABLES}; {}; {}", accounts(flavour), switchover_grant(flavour))).await;
    }
    let mut deployment = Deployment::new(&["sh", "bj"], &[&primary, &bj], "", BOTH_WAYS);
    let both = format!("urls = [\"{}\", \"{}\"]", replica.url(), primary.url());
    edit(&deployment, &format!("url = \"{}\"", primary.url()), &both);
    edit(&deployment, "mysql://root@", "mysql://weft@");
    wait_replicated(&primary, &replica).await;
    deployment.start_all().await;
    weft_at(&deployment, BJ, TO_BJ, 0).await;

    // Every server of the instance is read-only now, and the restarted node must find the fenced one.
    deployment.kill9(SH);
    deployment.start(SH);
    assert!(accepts(&bj, 1).await);
    wait_rows(&primary, IDS, &["1"]).await;
    weft_at(&deployment, SH, "check", 0).await;

    weft_at(&deployment, BJ, "switchover orders --from sh.main --to bj.main --release", 0).await;
    assert!(accepts(&bj, 2).await);
    deployment.wait_stop((SH, "orders", "bj.main"), StopCode::ReadOnly, &["sh.main"]).await;
    wait_replicated(&primary, &replica).await;
    promote(&replica).await;
    wait_fenced(&deployment, SH).await;
    wait_rows(&replica, IDS, &["1", "2"]).await;
    assert_eq!(primary.text(IDS).await, ["1"]);
    assert!(!accepts(&replica, 3).await);

    weft_at(&deployment, BJ, TO_SH, 0).await;
    assert!(accepts(&replica, 3).await);
    wait_rows(&bj, IDS, &["1", "2", "3"]).await;
}

async fn wait_replicated(primary: &Server, replica: &Server) {
    let gtids = match primary.flavour().is_mariadb() {
        true => "SELECT @@GLOBAL.gtid_binlog_pos",
        false => "SELECT @@GLOBAL.gtid_executed",
    };
    wait_until(PATIENCE, "the replica has everything", async || {
        let (replicated, logged) = (replica.text(gtids).await, primary.text(gtids).await);
        if replicated == logged { Ok(()) } else { Err(format!("{replicated:?} of {logged:?}")) }
    })
    .await;
}
