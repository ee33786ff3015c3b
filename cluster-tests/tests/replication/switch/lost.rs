//! Tests failovers that lose or repeat commits in ways that the source's node cannot see in the promoted
//! server's GTIDs.

use std::time::Duration;

use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft_core::common::stop::StopCode;

use super::again::{Knows, N, STOCK};
use super::{Sites, both, word};
use crate::copy::{ended, weft};
use crate::lost_commits::{keep, put_back, wait_stopped};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, SH, wait_rows};
use crate::refill::wait_captured;

on_both_flavours! {
    a_change_that_only_the_other_site_still_has_stops_the_direction_until_the_tables_are_copied
    heartbeats_that_only_the_other_site_still_has_stop_nothing
    gtids_that_a_crashed_primary_used_again_stop_capture_at_its_replica
}

impl Sites {
    /// Stops the native replication once the replica has all that was written so far.
    async fn stop_replica(&self) {
        self.primary.execute("CREATE DATABASE replicated").await;
        let created = "SELECT COUNT(*) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'replicated'";
        wait_rows(&self.replica, created, &["1"]).await;
        self.replica.execute(&format!("STOP {}", word(&self.replica))).await;
    }

    /// The primary and its node's disk are lost, and the replica is promoted as it is.
    async fn lose_primary_and_node(&mut self) {
        self.deployment.kill9(SH);
        self.promote_without_history().await;
    }

    /// The same after the node was killed.
    async fn promote_without_history(&mut self) {
        self.primary.kill9();
        std::fs::remove_dir_all(&self.deployment.sites[SH].data).expect("the node is down");
        self.promote().await;
        self.replica.execute("INSERT INTO shop.stock VALUES (2, 0)").await;
        self.deployment.start(SH);
    }

    async fn copy_and_continue(&self) {
        weft(&self.deployment, "copy start orders --to bj.main", 0).await;
        ended(&self.deployment).await;
        self.replica.execute("INSERT INTO shop.stock VALUES (3, 0)").await;
        wait_equal(&[&self.replica, &self.bj], &["shop.stock"]).await;
    }
}

async fn a_change_that_only_the_other_site_still_has_stops_the_direction_until_the_tables_are_copied(
    flavour: Flavour,
) {
    let mut sites = Sites::of(flavour, STOCK, ONE_WAY, both).await;
    sites.stop_replica().await;
    sites.primary.execute("UPDATE shop.stock SET n = 1").await;
    wait_rows(&sites.bj, N, &["1"]).await;
    // Only the marks remember the change.
    sites.deployment.kill9(BJ);
    sites.lose_primary_and_node().await;
    sites.deployment.start(BJ);
    wait_stopped(&sites.deployment, "changes were lost in the failover").await;
    assert_eq!(sites.bj.text("SELECT COUNT(*) FROM shop.stock").await, ["1"]);
    sites.copy_and_continue().await;
}

async fn heartbeats_that_only_the_other_site_still_has_stop_nothing(flavour: Flavour) {
    let mut sites = Sites::of(flavour, STOCK, ONE_WAY, both).await;
    sites.primary.execute("UPDATE shop.stock SET n = 1").await;
    sites.stop_replica().await;
    let captured = wait_captured(&sites.deployment, &sites.primary).await;
    wait_until(PATIENCE, "a heartbeat has arrived that the replica lacks", async || {
        let now = sites.deployment.direction(BJ, "orders", "sh.main").await?;
        if now.watermark.as_ref() > Some(&captured) { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    sites.lose_primary_and_node().await;
    wait_equal(&[&sites.replica, &sites.bj], &["shop.stock"]).await;
}

async fn gtids_that_a_crashed_primary_used_again_stop_capture_at_its_replica(flavour: Flavour) {
    let mut sites = Sites::of(flavour, STOCK, ONE_WAY, both).await;
    sites.stop_replica().await;
    let synced = keep(&mut sites.primary).await;
    sites.primary.execute("UPDATE shop.stock SET n = 1").await;
    wait_rows(&sites.bj, N, &["1"]).await;
    sites.deployment.terminate(SH);
    // Binlog times have whole seconds.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    put_back(&mut sites.primary, &synced).await;
    for id in 100..300 {
        sites.primary.execute(&format!("INSERT INTO shop.stock VALUES ({id}, 0)")).await;
    }
    sites.replica.execute(&format!("START {}", word(&sites.replica))).await;
    sites.wait_replicated().await;
    sites.primary.kill9();
    sites.promote().await;
    sites.deployment.start(SH);
    wait_stopped(&sites.deployment, "used their GTIDs again").await;
    assert_eq!(sites.bj.text("SELECT COUNT(*) FROM shop.stock").await, ["1"]);
    sites.copy_and_continue().await;
}

/// GTID numbers that fell say nothing about what was applied, so the changes are applied again.
#[tokio::test]
async fn changes_that_may_be_applied_twice_mark_the_tables_as_unverified() {
    let mut sites = Sites::of(Flavour::MariaDb, STOCK, ONE_WAY, both).await;
    for server in [&sites.primary, &sites.replica] {
        server.execute("SET GLOBAL gtid_strict_mode = OFF").await;
    }
    for number in [2_000, 1_000, 3_000] {
        sites
            .primary
            .execute(&format!("SET gtid_seq_no = {number}; UPDATE shop.stock SET n = {number}"))
            .await;
        wait_rows(&sites.bj, N, &[&number.to_string()]).await;
    }
    // A difference keeps the comparison from clearing the mark.
    sites.bj.execute("INSERT INTO shop.stock VALUES (9, 9)").await;
    sites.lose_machine(Knows::MarksOnly).await;
    let created = "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'weft' AND TABLE_NAME = 'unverified'";
    wait_rows(&sites.bj, created, &["1"]).await;
    let marked = "SELECT DISTINCT cause FROM weft.unverified WHERE cause = 'applied_twice'";
    wait_rows(&sites.bj, marked, &["applied_twice"]).await;
}

/// Merged a second time, the increments would count twice at both sites, and no comparison would show it.
#[tokio::test]
async fn increments_that_may_have_been_merged_already_wait_for_an_operator() {
    let channel = format!("{BOTH_WAYS}conflict = \"merge\"\nsums = [\"shop.stock.n\"]\ndecides = \"bj\"\n");
    let mut sites = Sites::of(Flavour::MariaDb, STOCK, &channel, both).await;
    for server in [&sites.primary, &sites.replica] {
        server.execute("SET GLOBAL gtid_strict_mode = OFF").await;
    }
    for (number, sum) in [(2_000, "1"), (1_000, "2"), (3_000, "3")] {
        sites.primary.execute(&format!("SET gtid_seq_no = {number}; UPDATE shop.stock SET n = n + 1")).await;
        wait_rows(&sites.bj, N, &[sum]).await;
    }
    sites.deployment.kill9(SH);
    sites.wait_replicated().await;
    sites.promote_without_history().await;
    sites.deployment.wait_stop((BJ, "orders", "sh.main"), StopCode::MergeInDoubt, &["-2000", "3000"]).await;
    weft(&sites.deployment, "channel resume orders --to bj.main", 1).await;
    assert_eq!(sites.bj.text("SELECT n FROM shop.stock").await, ["3"]);

    weft(&sites.deployment, "channel skip orders --to bj.main", 0).await;
    sites.replica.execute("UPDATE shop.stock SET n = n + 10 WHERE id = 1").await;
    wait_rows(&sites.bj, N, &["13"]).await;
    wait_equal(&[&sites.replica, &sites.bj], &["shop.stock"]).await;
    assert_eq!(sites.bj.text("SELECT COUNT(*) FROM weft.conflict WHERE verdict = 'discarded'").await, ["3"]);
}
