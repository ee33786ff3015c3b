//! Tests the loss of a machine that ran both the primary and its node. Changes that the other site already
//! has are captured again from the replica with new SCNs, and must not be applied twice.

use cluster_tests::nodes::{PATIENCE, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;
use weft_core::common::stop::StopCode;

use super::{Sites, both, copy_directory, promote, replicate};
use crate::pair::{BJ, BOTH_WAYS, ONE_WAY, SH, insert_many, wait_metric, wait_rows};
use crate::refill::wait_captured;

on_both_flavours! {
    an_increment_that_comes_again_counts_once
    a_change_that_comes_again_overturns_nothing_that_was_made_upon_it
    a_transaction_that_was_committed_late_keeps_its_version
    one_way_neither_rows_nor_statements_are_applied_again
    the_last_change_by_rows_is_known_to_a_node_that_was_restarted
    a_node_that_had_come_further_than_the_one_that_went_on_keeps_its_versions
    a_node_that_missed_two_switches_has_all_for_a_direction_that_stands_between_them
}

pub(super) const STOCK: &str = "CREATE DATABASE shop; CREATE TABLE shop.stock (id INT PRIMARY KEY, n INT NOT NULL); \
     INSERT INTO shop.stock VALUES (1, 0)";
pub(super) const N: &str = "SELECT n FROM shop.stock WHERE id = 1";

/// What the other site knows of the changes that it has got.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Knows {
    Memory,
    MarksOnly,
}

impl Sites {
    /// Ends once all that was read again has arrived.
    pub(super) async fn lose_machine(&mut self, knows: Knows) {
        self.deployment.kill9(SH);
        if knows == Knows::MarksOnly {
            self.deployment.kill9(BJ);
        }
        self.wait_replicated().await;
        self.primary.kill9();
        std::fs::remove_dir_all(&self.deployment.sites[SH].data).expect("the node is down");
        self.promote().await;
        self.deployment.start(SH);
        if knows == Knows::MarksOnly {
            self.deployment.start(BJ);
        }
        self.replica.execute("INSERT INTO shop.stock VALUES (2, 0)").await;
        wait_rows(&self.bj, "SELECT COUNT(*) FROM shop.stock WHERE id = 2", &["1"]).await;
    }

    /// The message appears once for each start of the direction, which restarts if the link cuts off a large
    /// transaction.
    fn assert_told_of_repeats(&self) {
        let log = self.deployment.log(BJ);
        let told = |life: &str| life.matches("a promoted server sends transactions again").count();
        assert_eq!(log.split("fetching changes").map(told).max(), Some(1), "{log}");
    }
}

async fn an_increment_that_comes_again_counts_once(flavour: Flavour) {
    let channel = format!("{BOTH_WAYS}conflict = \"merge\"\nsums = [\"shop.stock.n\"]\ndecides = \"bj\"\n");
    for knows in [Knows::Memory, Knows::MarksOnly] {
        let mut sites = Sites::of(flavour, STOCK, &channel, both).await;
        for round in 1..=3 {
            sites.primary.execute("UPDATE shop.stock SET n = n + 1").await;
            wait_rows(&sites.bj, N, &[&(101 * round - 100).to_string()]).await;
            sites.bj.execute("UPDATE shop.stock SET n = n + 100").await;
            wait_rows(&sites.primary, N, &[&(101 * round).to_string()]).await;
        }
        sites.lose_machine(knows).await;
        assert_eq!(sites.bj.text(N).await, ["303"]);
        sites.assert_told_of_repeats();
        sites.replica.execute("UPDATE shop.stock SET n = n + 1 WHERE id = 1").await;
        wait_rows(&sites.bj, N, &["304"]).await;
        wait_equal(&[&sites.replica, &sites.bj], &["shop.stock"]).await;
    }
}

async fn a_change_that_comes_again_overturns_nothing_that_was_made_upon_it(flavour: Flavour) {
    let rule = "conflict = \"site-priority\"\nsite_priority = [\"sh\", \"bj\"]\ndecides = \"bj\"\n";
    let mut sites = Sites::of(flavour, STOCK, &format!("{BOTH_WAYS}{rule}"), both).await;
    sites.primary.execute("UPDATE shop.stock SET n = 1").await;
    wait_rows(&sites.bj, N, &["1"]).await;
    sites.bj.execute("UPDATE shop.stock SET n = 2").await;
    wait_rows(&sites.primary, N, &["2"]).await;
    sites.lose_machine(Knows::MarksOnly).await;
    assert_eq!(sites.bj.text("SELECT CONCAT(verdict, ' ', ruling) FROM weft.conflict").await, [""; 0]);
    assert_eq!(sites.bj.text(N).await, ["2"]);
    sites.assert_told_of_repeats();
}

/// Had it an older one at the replica, the change that bj makes upon it would be a conflict there.
async fn a_transaction_that_was_committed_late_keeps_its_version(flavour: Flavour) {
    let mut sites = Sites::of(flavour, STOCK, BOTH_WAYS, both).await;
    sites.primary.execute("BEGIN; UPDATE shop.stock SET n = 1; DO SLEEP(1.1); COMMIT").await;
    wait_rows(&sites.bj, N, &["1"]).await;
    sites.lose_machine(Knows::Memory).await;
    sites.bj.execute("UPDATE shop.stock SET n = 2 WHERE id = 1").await;
    wait_rows(&sites.replica, N, &["2"]).await;
    assert_eq!(sites.replica.text("SELECT verdict FROM weft.conflict").await, [""; 0]);
}

async fn one_way_neither_rows_nor_statements_are_applied_again(flavour: Flavour) {
    let tables = format!("{STOCK}; CREATE TABLE shop.wide (id INT PRIMARY KEY, pad TEXT)");
    let mut sites = Sites::of(flavour, &tables, &format!("{ONE_WAY}ddl = \"replicate\"\n"), both).await;
    let in_parts = insert_many(flavour, "wide", "seq, REPEAT('x', 10000)", 600);
    for sql in [
        &in_parts,
        "CREATE TABLE later (id INT PRIMARY KEY); INSERT INTO later VALUES (1)",
        "ALTER TABLE later ADD a INT; INSERT INTO later VALUES (2, 2)",
        "XA START 'x'; UPDATE stock SET n = 1; XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'",
    ] {
        sites.primary.execute(&format!("USE shop; {sql}")).await;
    }
    wait_rows(&sites.bj, N, &["1"]).await;
    sites.primary.execute("UPDATE shop.stock SET n = 2").await;
    wait_rows(&sites.bj, N, &["2"]).await;
    // What came again would undo this.
    let undone =
        "USE shop; DELETE FROM wide; DELETE FROM later; ALTER TABLE later DROP a; UPDATE stock SET n = 7";
    sites.bj.execute(undone).await;
    sites.lose_machine(Knows::MarksOnly).await;
    let left = "SELECT COUNT(*) FROM shop.wide UNION ALL SELECT COUNT(*) FROM shop.later UNION ALL SELECT COUNT(*) FROM \
         information_schema.columns WHERE table_schema = 'shop' AND column_name = 'a'";
    assert_eq!(sites.bj.text(left).await, ["0"; 3]);
    assert_eq!(sites.bj.text(N).await, ["7"]);
    sites.assert_told_of_repeats();
}

/// Its GTID is in no mark, and the direction continues after it.
async fn the_last_change_by_rows_is_known_to_a_node_that_was_restarted(flavour: Flavour) {
    let mut sites = Sites::of(flavour, STOCK, &format!("{ONE_WAY}consistency = \"row\"\n"), both).await;
    sites.primary.execute("UPDATE shop.stock SET n = 1").await;
    wait_rows(&sites.bj, N, &["1"]).await;
    let captured = wait_captured(&sites.deployment, &sites.primary).await;
    wait_until(PATIENCE, "the watermark has passed it", async || {
        let now = sites.deployment.direction(BJ, "orders", "sh.main").await?;
        if now.watermark.as_ref() >= Some(&captured) { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    // No later heartbeat reaches the direction's next incarnation.
    sites.deployment.kill9(SH);
    assert_eq!(sites.deployment.terminate(BJ), Some(0));
    sites.deployment.start(BJ);
    sites.bj.execute("UPDATE shop.stock SET n = 7").await;
    sites.lose_machine(Knows::Memory).await;
    assert_eq!(sites.bj.text(N).await, ["7"]);
}

/// Two data directories take turns, as two nodes of a site do that never hear of each other.
async fn a_node_that_had_come_further_than_the_one_that_went_on_keeps_its_versions(flavour: Flavour) {
    let mut sites = Sites::of(flavour, STOCK, BOTH_WAYS, both).await;
    let data = sites.deployment.sites[SH].data.clone();
    let [behind, further] = ["behind", "further"].map(|name| sites.deployment.directory.path().join(name));
    // Where a server logs this time, only the ledger lifts later changes of the row above it.
    sites.bj.execute("SET timestamp = UNIX_TIMESTAMP() + 300; UPDATE shop.stock SET n = 1").await;
    wait_rows(&sites.primary, N, &["1"]).await;
    wait_captured(&sites.deployment, &sites.primary).await;
    sites.deployment.kill9(SH);
    copy_directory(&data, &behind);
    sites.deployment.start(SH);
    sites.primary.execute("UPDATE shop.stock SET n = 2").await;
    wait_rows(&sites.bj, N, &["2"]).await;
    sites.deployment.terminate(SH);
    sites.wait_replicated().await;
    sites.primary.kill9();
    sites.promote().await;
    std::fs::rename(&data, &further).expect("beside it");
    std::fs::rename(&behind, &data).expect("beside it");
    sites.deployment.start(SH);
    sites.deployment.wait_ready(SH).await;
    wait_metric(&sites.deployment, SH, "weft_binlog_source_switches_total", |count| count == 1.0).await;
    sites.deployment.kill9(SH);
    std::fs::rename(&data, &behind).expect("beside it");
    std::fs::rename(&further, &data).expect("beside it");
    sites.deployment.start(SH);
    sites.replica.execute("UPDATE shop.stock SET n = 3").await;
    wait_rows(&sites.bj, N, &["3"]).await;
    sites.bj.execute("UPDATE shop.stock SET n = 4").await;
    wait_rows(&sites.replica, N, &["4"]).await;
    for server in [&sites.replica, &sites.bj] {
        assert_eq!(server.text("SELECT verdict FROM weft.conflict").await, [""; 0]);
    }
    let log = sites.deployment.log(SH);
    assert!(
        log.contains(StopCode::HistoryReread.as_str()) && !log.contains(StopCode::VersionsDropped.as_str()),
        "{log}"
    );
}

/// It had not come as far as the third epoch begins, and so went on behind its own end.
async fn a_node_that_missed_two_switches_has_all_for_a_direction_that_stands_between_them(flavour: Flavour) {
    let mut sites = Sites::of(flavour, STOCK, ONE_WAY, both).await;
    let data = sites.deployment.sites[SH].data.clone();
    let [behind, further] = ["behind", "further"].map(|name| sites.deployment.directory.path().join(name));
    sites.primary.execute("UPDATE shop.stock SET n = 1").await;
    wait_rows(&sites.bj, N, &["1"]).await;
    sites.deployment.terminate(BJ);
    sites.deployment.terminate(SH);
    copy_directory(&data, &behind);
    sites.deployment.start(SH);
    sites.deployment.wait_ready(SH).await;
    sites.primary.execute("UPDATE shop.stock SET n = 1000").await;
    wait_captured(&sites.deployment, &sites.primary).await;
    sites.deployment.terminate(SH);
    sites.wait_replicated().await;
    sites.primary.execute("SET GLOBAL read_only = ON").await;
    sites.promote().await;
    replicate(&sites.primary, &sites.replica).await;

    // The direction gets into the second epoch, and no further than that change.
    sites.bj.execute("ALTER TABLE shop.stock MODIFY n TINYINT NOT NULL").await;
    std::fs::rename(&data, &further).expect("beside it");
    std::fs::rename(&behind, &data).expect("beside it");
    sites.deployment.start(SH);
    sites.deployment.start(BJ);
    wait_until(PATIENCE, "the direction is in the second epoch", async || {
        let now = sites.deployment.direction(BJ, "orders", "sh.main").await?;
        let is_there = now.watermark.as_ref().is_some_and(|scn| scn.starts_with("00002-"));
        if is_there { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    sites.deployment.terminate(BJ);
    sites.deployment.terminate(SH);

    sites.replica.execute("INSERT INTO shop.stock VALUES (2, 0); SET GLOBAL read_only = ON").await;
    wait_equal(&[&sites.primary, &sites.replica], &["shop.stock"]).await;
    promote(&sites.primary).await;
    sites.deployment.start(SH);
    wait_rows(&sites.primary, "SELECT epoch FROM weft.capture", &["3"]).await;
    sites.deployment.terminate(SH);

    std::fs::rename(&data, &behind).expect("beside it");
    std::fs::rename(&further, &data).expect("beside it");
    sites.bj.execute("ALTER TABLE shop.stock MODIFY n INT NOT NULL").await;
    sites.deployment.start_all().await;
    wait_rows(&sites.bj, "SELECT COUNT(*) FROM shop.stock", &["2"]).await;
    assert_eq!(sites.bj.text(N).await, ["1000"]);
}
