//! Tests adding a third site with a copy, and changing between a chain and a mesh while changes are in
//! flight.

use cluster_tests::nodes::{Deployment, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use cluster_tests::workload::{TABLES_SQL, WorkloadWriter};
use weft_actors::status::ChannelState;

use super::{COPY, Churn, compared_under_load, edit, ended, make_users, waits_for, weft};
use crate::mesh::{SITES, assert_alike, mesh};
use crate::pair::{BJ, SH, wait_rows};
use crate::relay::chain;
use crate::repair::assert_says;
use crate::start_over_dump::{dump_table, load};
use crate::support::finish;

on_both_flavours! {
    a_third_site_joins_behind_one_and_is_meshed_while_changes_are_on_their_way
    a_row_that_was_deleted_before_a_third_site_got_its_dump_does_not_come_back_there
}

async fn servers(flavour: Flavour) -> [Server; 3] {
    let start = |id| Server::start(ServerOptions::of(flavour, id));
    tokio::join!(start(11), start(12), start(13)).into()
}

fn channel(a: &str, b: &str) -> String {
    format!(
        "[channels.{a}-{b}]\nbetween = ['{a}.main', '{b}.main']\ntables = ['shop.*']\naccept = ['auto-increment']\n"
    )
}

async fn a_third_site_joins_behind_one_and_is_meshed_while_changes_are_on_their_way(flavour: Flavour) {
    let [sh, bj, gz] = &servers(flavour).await;
    for server in [sh, bj] {
        server.execute(TABLES_SQL).await;
        make_users(server, 3_000).await;
    }
    let mut deployment =
        Deployment::new(&SITES, &[sh, bj, gz], "", &format!("{}# more", channel("sh", "bj")));
    deployment.start_all().await;
    let deployment = &deployment;
    let mut writers = vec![WorkloadWriter::start(sh, 1, 1), WorkloadWriter::start(bj, 2, 2)];
    let churn = Churn::start(sh, 2_000);
    // The place of a dump is passed by then: that is said before anything is applied.
    let (file, position) = bj.binlog_position().await;
    let dump = format!("start = {{ 'bj.main' = 'file:{file}:{position}' }}\n");
    edit(deployment, "# more", &format!("{}{dump}batch_rows_max = 200\n# more", channel("bj", "gz")));
    for command in ["check", "apply --dry-run", "apply"] {
        assert_says(
            &weft(deployment, command, 1).await,
            &["bj-gz", &format!("{file}:{position}"), "binlog of bj.main", "start = \"copy\""],
        );
    }
    edit(deployment, &dump, COPY);
    weft(deployment, "apply", 0).await;
    waits_for(deployment, "shop.users").await;
    ended(deployment).await;
    writers.push(WorkloadWriter::start(gz, 3, 3));

    // These two never come by way of bj, and lie before the direct channel.
    weft(deployment, "channel pause bj-gz --to gz.main", 0).await;
    sh.execute("DELETE FROM shop.users WHERE id = 3000; UPDATE shop.users SET v = 'missed' WHERE id = 2999")
        .await;
    edit(deployment, "# more", &format!("{}# more", channel("gz", "sh")));
    for command in ["check", "apply"] {
        assert_says(
            &weft(deployment, command, 1).await,
            &["ring with channels.", "start = \"copy\" in channels.gz-sh"],
        );
    }
    edit(deployment, "# more", COPY);
    weft(deployment, "apply", 0).await;
    waits_for(deployment, "gz-sh").await;
    weft(deployment, "channel resume bj-gz --to gz.main", 0).await;
    compared_under_load(deployment).await;
    let journals = finish(writers).await;
    ended(deployment).await;
    churn.finish().await;
    wait_rows(gz, "SELECT v FROM shop.users WHERE id >= 2999", &["missed"]).await;
    assert_alike(deployment, &[sh, bj, gz], &journals).await;
}

/// An older write of it is still at bj, which has not heard of the delete.
async fn a_row_that_was_deleted_before_a_third_site_got_its_dump_does_not_come_back_there(flavour: Flavour) {
    let [sh, bj, gz] = &servers(flavour).await;
    for server in [sh, bj] {
        make_users(server, 3).await;
    }
    let mut deployment =
        Deployment::new(&SITES, &[sh, bj, gz], "", &format!("{}# more", channel("sh", "bj")));
    deployment.start_all().await;
    let deployment = &deployment;
    weft(deployment, "channel pause sh-bj", 0).await;
    for (node, from) in [(SH, "bj.main"), (BJ, "sh.main")] {
        deployment.wait_state(node, "sh-bj", from, ChannelState::Paused).await;
    }
    bj.execute("UPDATE shop.users SET v = 'bj' WHERE id < 3").await;
    // Versions have whole seconds, so the next write must be in a later second.
    tokio::time::sleep(std::time::Duration::from_millis(1_100)).await;
    sh.execute("DELETE FROM shop.users WHERE id = 1").await;
    let dump = deployment.directory.path().join("dump.sql");
    std::fs::write(&dump, "CREATE DATABASE shop; USE shop;\n").expect("writable");
    dump_table(sh, "shop", "users", &dump).await;
    load(gz, &dump).await;

    edit(
        deployment,
        "# more",
        &[channel("sh", "gz"), channel("bj", "gz")].map(|one| one + "# start\n").concat(),
    );
    assert_says(&weft(deployment, "apply", 1).await, &["start = \"copy\""]);
    edit(deployment, "# start\n", COPY);
    weft(deployment, "apply", 0).await;
    waits_for(deployment, "bj-gz").await;
    weft(deployment, "channel resume sh-bj", 0).await;
    ended(deployment).await;
    for server in [sh, bj, gz] {
        wait_rows(server, "SELECT id, v FROM shop.users ORDER BY id", &["2|bj", "3|old"]).await;
    }
}

#[tokio::test]
async fn a_mesh_becomes_a_chain_while_changes_are_on_their_way() {
    let servers = servers(Flavour::MariaDb).await;
    let [sh, bj, gz] = &servers;
    for server in &servers {
        make_users(server, 300).await;
    }
    let meshed = mesh().replace("tables =", "accept = ['auto-increment']\ntables =");
    let mut deployment = Deployment::new(&SITES, &[sh, bj, gz], "", &meshed);
    deployment.start_all().await;
    let (deployment, churn) = (&deployment, Churn::start(bj, 200));
    weft(deployment, "channel pause sh-gz --to sh.main", 0).await;
    gz.execute("DELETE FROM shop.users WHERE id = 300; UPDATE shop.users SET v = 'missed' WHERE id = 299")
        .await;
    let last = "SELECT v FROM shop.users WHERE id >= 299";
    wait_rows(bj, last, &["missed"]).await;
    edit(deployment, &meshed, &[channel("bj", "sh"), channel("gz", "bj")].map(|one| one + COPY).concat());
    weft(deployment, "apply", 0).await;
    wait_rows(sh, last, &["missed"]).await;
    ended(deployment).await;
    churn.finish().await;
    wait_equal(&[sh, bj, gz], &["shop.users"]).await;
    assert_eq!(sh.text(last).await, ["missed"]);
}

#[tokio::test]
async fn two_empty_sites_begin_together_with_a_filled_one() {
    for channels in [chain(), mesh()] {
        let [sh, bj, gz] = &servers(Flavour::MariaDb).await;
        make_users(sh, 3_000).await;
        let channels = channels.replace("tables =", &format!("{COPY}limit.rows = 2000\ntables ="));
        let mut deployment = Deployment::new(&SITES, &[sh, bj, gz], "", &channels);
        let churn = Churn::start(sh, 2_000);
        deployment.accept(&["auto-increment"]);
        deployment.start_all().await;
        ended(&deployment).await;
        assert_eq!(gz.text("SELECT COUNT(*) FROM shop.users WHERE id > 2000").await, ["1000"]);
        churn.finish().await;
        wait_equal(&[sh, bj, gz], &["shop.users"]).await;
    }
}
